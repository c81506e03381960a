/**
 * Warns of an import into views that a server has counted itself, which an analytics service has usually seen too.
 *
 * The rule: import warns if it would raise a counter under `views/` that has a total of a server. Other prefixes get no
 * warning, because there a server usually counts other events than the file has, such as a site's likes beside those of
 * a forum. A file does not show which period it covers, so a correct file gets the warning too.
 *
 * The only exception is a file with the form of an export that keeps its keys. Such a file has the visits of another
 * server, as in a rescue, or when the counts of a standalone server are added to a cluster.
 */
import type { NamedCounter } from '../../store/store.ts';
import type { Counts } from './counts/counts.ts';
import { shown } from './counts/table.ts';

/** The prefix under which docs/views.js counts. */
const VIEWS = 'views/';

/** Matches the names of the totals that an import, or the recipes for a rename and a start value, have copied. */
const COPIED = /~(?:imported|renamed|start)$/;

export class CountedViews {
  /** The counter in which servers have counted the most views so far. */
  #example: { readonly key: string; readonly views: number } | undefined;

  /** Takes a counter that the import would raise. */
  add({ key, nodes }: NamedCounter): void {
    if (!key.startsWith(VIEWS)) return;
    let views = 0;
    for (const [name, total] of nodes) if (!COPIED.test(name)) views += total;
    if (views > (this.#example?.views ?? 0)) this.#example = { key, views };
  }

  /** Returns at most one warning. `--paths` plays no part, because without a prefix its keys all begin with a slash. */
  warnings({ isExport }: Counts, prefix: string): string[] {
    if (this.#example === undefined || (isExport && prefix === '')) return [];
    const { key, views } = this.#example;
    return [
      `the server has counted views itself, such as ${views} of ${shown(key)}. If the file has the same visits, they count twice. Import only the time before the server began to count: such a file gets this warning too, and still has to be confirmed. Or use another prefix, such as --prefix analytics. Never force a job whose file has visits that the server has counted. If earlier runs have imported such visits, see 'Repair an import that was too high' in docs/recipes.md`,
    ];
  }
}
