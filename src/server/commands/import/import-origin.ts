/**
 * Decides once whether a directory's total in etcd includes that of its plain node id.
 *
 * It does if the directory had no peers at its first import. Etcd keeps that; earlier versions did not, but what they
 * imported shows it.
 */
import { sharedName } from '../../../common/crdt/carried-over.ts';
import { nodesOf } from '../../../common/crdt/counter-state.ts';
import { boolean, decodeJson } from '../../../common/runtime/decode.ts';
import type { Counters } from '../../store/counters.ts';
import type { Directory } from '../../data-directory.ts';
import { NODE_ID } from '../../store/etcd/log-state.ts';
import type { ConnectedEtcd } from '../etcd-command.ts';

/** Resolves when the decision is in etcd. `name` is that of the directory there. */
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

/** Whether a counter in etcd has the directory's total, but not that of its plain node id. */
function showsAlone({ identity, counters }: Directory, name: string, inEtcd: Counters): boolean {
  for (const counter of counters.list('')) {
    const [plain, there] = [nodesOf(identity, counter).get(identity.nodeId), inEtcd.get(counter.key)];
    if (plain === undefined || there === undefined) continue;
    const nodes = nodesOf({ nodeId: NODE_ID }, there);
    if ((nodes.get(name) ?? 0) >= plain && !nodes.has(sharedName(identity.nodeId))) return true;
  }
  return false;
}
