/**
 * Decides how to import the increments that a data directory counted under its plain node id, such as `node-1`.
 *
 * If the directory had no peers at its first import, those increments are its own, and are added to its total in
 * etcd. Otherwise its peers may have a copy of them, so they keep a separate name. Every later import of the
 * directory must decide the same way, or the increments would count twice, so the decision is stored in etcd. A store that
 * was restored from an export lacks the decision, which is then inferred from the totals of the first import.
 */
import { sharedName } from '../../../common/crdt/carried-over.ts';
import { nodesOf } from '../../../common/crdt/counter-state.ts';
import { boolean, decodeJson } from '../../../common/runtime/decode.ts';
import type { Counters } from '../../store/counters.ts';
import type { Directory } from '../../data-directory.ts';
import { NODE_ID } from '../../store/etcd/log-state.ts';
import type { ConnectedEtcd } from '../etcd-command.ts';

/**
 * Resolves with whether the directory had no peers when it was first imported, after making sure that this answer is
 * stored in etcd. `name` is the name of the directory's own totals in etcd.
 */
export async function wasAloneAtFirst(
  directory: Directory,
  name: string,
  { endpoints, keys, untilMs, log }: ConnectedEtcd,
): Promise<boolean> {
  const key = keys.of('imported', name);
  const [known] = await endpoints.range({ range: key }, untilMs());
  if (known !== undefined) return boolean(decodeJson(known.value));
  const wasAlone = directory.isAlone || showsAlone(directory, name, log.state.counters);
  const put = { put: key, value: String(wasAlone) };
  await endpoints.txnUntil({ compare: [], success: [put], failure: [] }, untilMs());
  return wasAlone;
}

/**
 * Whether this directory was imported before, as one without peers. That is the case if some counter in etcd has
 * the directory's own total, under `name`, but no separate total for the directory's plain node id.
 */
function showsAlone({ identity, counters }: Directory, name: string, inEtcd: Counters): boolean {
  for (const counter of counters.list('')) {
    const [plain, there] = [nodesOf(identity, counter).get(identity.nodeId), inEtcd.get(counter.key)];
    if (plain === undefined || there === undefined) continue;
    const nodes = nodesOf({ nodeId: NODE_ID }, there);
    if ((nodes.get(name) ?? 0) >= plain && !nodes.has(sharedName(identity.nodeId))) return true;
  }
  return false;
}
