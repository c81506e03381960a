/**
 * Builds the URLs of the server's routes.
 *
 * The URLs are relative to the page's own path, because a proxy may serve the page under a prefix. That path may or may
 * not end with a slash.
 */

/** Returns the path of the page, with a slash at its end. */
export const pagePath = (): string => location.pathname.replace(/\/?$/, '/');

/** Returns the absolute URL of a route. Pass the route without a leading slash, such as `counters/incr`. */
export const urlOf = (route: string): string => `${location.origin}${pagePath()}${route}`;
