/** Distinguishes nodes, services and clients by their names. */
import type { Message } from '../../common/message.ts';
import { isClient } from '../../common/sim/network.ts';

const SERVICES: ReadonlySet<string> = new Set(['seq-kv', 'lin-kv', 'lww-kv', 'lin-tso']);

export const isService = (name: string): boolean => SERVICES.has(name);

export const isNode = (name: string): boolean => !isClient(name) && !isService(name);

/** Whether a message goes from one node to a different node, as opposed to a client, a service or itself. */
export const isBetweenNodes = ({ src, dest }: Message): boolean =>
  src !== dest && isNode(src) && isNode(dest);
