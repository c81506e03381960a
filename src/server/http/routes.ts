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

/** The routes with a key, and the texts around it. */
const withKey = routes
  .filter(({ path }) => path.includes('{key}'))
  .map((route) => ({ route, around: route.path.split('{key}') }))
  .toSorted((a, b) => (b.around[0]?.length ?? 0) - (a.around[0]?.length ?? 0));

/** What a client or a proxy may have made of a path that has more or fewer segments than the key. */
const UNCERTAIN = /^\/|\/\/|\/$|(?:^|\/)\.\.?(?:\/|$)/;

/**
 * Finds the route of a path, and the key in it, still encoded. A key is one segment, because slashes in it are
 * encoded. So `/counter/incr` is the counter `incr`. Some proxies decode slashes: then the longest route counts, and
 * `/counter/incr/a/b` increments `a/b`.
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
