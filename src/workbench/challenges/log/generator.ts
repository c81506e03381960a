/**
 * Generates the operations of a whole run on logs, as Jepsen's Kafka workload does.
 *
 * Each client sends, and polls the keys that it is assigned to. It commits what it has polled. Now and then it is assigned to
 * other keys, or crashes and forgets its offsets.
 */
import { type Clock, pause } from '../../../common/runtime/clock.ts';
import { isObject } from '../../../common/runtime/json.ts';
import type { Random } from '../../../common/runtime/random.ts';
import type { RunOptions } from '../../run/options.ts';
import type { Completion, Fields } from '../../run/trace.ts';
import type { Script, Session, When } from '../../run/workload.ts';
import { accesses } from '../keys.ts';

const ASSIGN_SHARE = 1 / 64;
/** The share of assignments that also take the keys with messages that nobody has polled. */
const UNSEEN_SHARE = 1 / 3;
/** The mean time between two crashes of one client. */
const CRASH_INTERVAL_MS = 30_000;
/** The final polls go on for this long at most, with this mean time between them. */
const FINAL_POLLS_MS = 10_000;
const FINAL_GAP_MS = 200;

/** An offset for each key. */
type Offsets = Map<string, number>;

const raise = (offsets: Offsets, key: string, offset: number): void => {
  offsets.set(key, Math.max(offsets.get(key) ?? -1, offset));
};

export function consumers(options: RunOptions, random: Random, clock: Clock): Script {
  const nextAccess = accesses(options, random);
  /** Where each client's next poll begins. */
  const positions = new Map<Session, Offsets>();
  /** The highest offsets that any client has been told of, and has polled. */
  const highest: Offsets = new Map();
  const polled: Offsets = new Map();
  let crashMs = 0;

  /** A client whose request has an unknown outcome is replaced by one that knows nothing. */
  const ask = async (session: Session, f: string, fields: Fields, when?: When): Promise<Completion> => {
    const completion = await session.ask(f, fields, when);
    if (completion.outcome === 'info') positions.delete(session);
    return completion;
  };
  const send = async (session: Session, key: string, msg: number): Promise<void> => {
    const { outcome, value } = await ask(session, 'send', { key, msg });
    if (outcome === 'ok') raise(highest, key, Number(value));
  };
  const poll = async (session: Session, offsets: Offsets, when?: When): Promise<void> => {
    const { value } = await ask(session, 'poll', { offsets: Object.fromEntries(offsets) }, when);
    const reached: Offsets = new Map();
    for (const [key, entries] of Object.entries(isObject(value) ? value : {}))
      for (const [offset] of Array.isArray(entries) ? entries : []) raise(reached, key, Number(offset));
    for (const [key, offset] of reached) {
      raise(offsets, key, offset + 1);
      raise(highest, key, offset);
      raise(polled, key, offset);
    }
    if (reached.size > 0) await ask(session, 'commit', { offsets: Object.fromEntries(reached) }, when);
  };
  const assign = async (session: Session, key: string): Promise<void> => {
    const unseen =
      random.next() < UNSEEN_SHARE
        ? [...highest].filter(([each, offset]) => offset > (polled.get(each) ?? -1))
        : [];
    const keys = [...new Set([key, ...unseen.map(([each]) => each)])];
    const { outcome } = await ask(session, 'list', { keys });
    // Maelstrom's client asks for the committed offsets, and then does not use them.
    const before = positions.get(session);
    if (outcome === 'ok') positions.set(session, new Map(keys.map((each) => [each, before?.get(each) ?? 0])));
  };

  return {
    next(session) {
      if (clock.nowMs() >= crashMs) {
        crashMs = clock.nowMs() + (2 * random.next() * CRASH_INTERVAL_MS) / options.concurrency;
        session.crash();
        positions.delete(session);
      }
      const [f, key, msg] = nextAccess();
      if (random.next() < (options.assignShare ?? ASSIGN_SHARE)) return assign(session, String(key));
      if (f === 'w') return send(session, String(key), msg);
      const offsets = positions.get(session) ?? new Map<string, number>();
      positions.set(session, offsets);
      return poll(session, offsets);
    },
    async final(session) {
      session.crash();
      const goals = [...highest];
      const offsets: Offsets = new Map(goals.map(([key]) => [key, 0]));
      const isBehind = (): boolean => goals.some(([key, offset]) => (offsets.get(key) ?? 0) <= offset);
      const endMs = clock.nowMs() + FINAL_POLLS_MS;
      while (isBehind() && clock.nowMs() < endMs) {
        await poll(session, offsets, { final: true });
        if (isBehind()) await pause(clock, 2 * random.next() * FINAL_GAP_MS);
      }
    },
  };
}
