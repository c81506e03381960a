/** Lists all routes, and finds the one for a path. */
import { badge, countView } from './badge.ts';
import { discovery, peer, peers, register, removePeer } from './cluster-routes.ts';
import { count, merge, mergeMany, read, readMany, sync, syncShared } from './counter-routes.ts';
import { increment, incrementMany, incrementShared } from './increment-routes.ts';
import { list, watch } from './list-routes.ts';
import type { Route } from './route.ts';
import { backup, health, metrics, openApi, page, robots, slots } from './server-routes.ts';

export const routes: readonly Route[] = [
  page,
  robots,
  openApi,
  health,
  metrics,
  list,
  watch,
  readMany,
  incrementMany,
  mergeMany,
  backup,
  slots,
  count,
  incrementShared,
  syncShared,
  peers,
  register,
  removePeer,
  discovery,
  peer,
  increment,
  read,
  merge,
  sync,
  badge,
  countView,
];

const fixed: ReadonlyMap<string, Route> = new Map(
  routes.filter(({ path }) => !path.includes('{key}')).map((route) => [route.path, route]),
);

/** The routes whose path has a key, each with the text before and after `{key}`. The longest prefix comes first. */
const withKey = routes
  .filter(({ path }) => path.includes('{key}'))
  .map((route) => ({ route, around: route.path.split('{key}') }))
  .toSorted((a, b) => (b.around[0]?.length ?? 0) - (a.around[0]?.length ?? 0));

/**
 * Matches a key with an empty, `.` or `..` path segment. Clients and proxies normalize such paths, so we cannot be sure
 * which key was meant.
 */
const UNCERTAIN = /^\/|\/\/|\/$|(?:^|\/)\.\.?(?:\/|$)/;

/**
 * Finds the route for a path, and the counter's key in it, still percent-encoded. Returns undefined if there is none.
 *
 * Slashes in a key are normally sent as `%2F`, so the key is one path segment, and `/counter/incr` reads the counter
 * `incr`. Some proxies decode those slashes, however. The route with the longest matching prefix then wins, so
 * `/counter/incr/a/b` increments the counter `a/b`.
 */
export function routeOf(path: string): { route: Route; segment: string } | undefined {
  const route = fixed.get(path);
  if (route !== undefined) return { route, segment: '' };
  for (const { route: candidate, around } of withKey) {
    const [before = '', after = ''] = around;
    if (!path.startsWith(before) || !path.endsWith(after)) continue;
    const segment = path.slice(before.length, path.length - after.length);
    if (!segment.includes('/')) return { route: candidate, segment };
    return UNCERTAIN.test(segment)
      ? undefined
      : { route: candidate, segment: segment.replaceAll('/', '%2F') };
  }
  return undefined;
}
