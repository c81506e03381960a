/**
 * The function through which code writes a line to the log. Programs send it to stderr; simulations usually discard it.
 */

export type Log = (text: string) => void;

export const silent: Log = () => {};
