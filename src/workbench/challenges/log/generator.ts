/**
 * Generates the client operations for the log challenge, in the same way as Jepsen's Kafka workload.
 *
 * Each client sends messages, polls the keys that are assigned to it, and commits the offsets that it has polled.
 * Occasionally a client is assigned different keys, or it crashes and forgets its offsets.
 */
import { type Clock, pause } from '../../../common/runtime/clock.ts';
import { isObject } from '../../../common/runtime/json.ts';
import type { Random } from '../../../common/runtime/random.ts';
import type { RunOptions } from '../../run/options.ts';
import type { Completion, Fields } from '../../run/trace.ts';
import type { Script, Session, When } from '../../run/workload.ts';
import { accesses } from '../keys.ts';

/** The fraction of operations that assign new keys to a client. */
const ASSIGN_SHARE = 1 / 64;
/** The fraction of assignments that also include all keys with messages that no client has polled yet. */
const UNSEEN_SHARE = 1 / 3;
/** The mean time between two crashes of one client. */
const CRASH_INTERVAL_MS = 30_000;
/** The maximum duration of the final polls. `FINAL_GAP_MS` is the mean pause between two of them. */
const FINAL_POLLS_MS = 10_000;
const FINAL_GAP_MS = 200;

/** An offset for each key. */
type Offsets = Map<string, number>;

const raise = (offsets: Offsets, key: string, offset: number): void => {
  offsets.set(key, Math.max(offsets.get(key) ?? -1, offset));
};

export function consumers(options: RunOptions, random: Random, clock: Clock): Script {
  const nextAccess = accesses(options, random);
  /** For each client, the offsets at which its next poll starts. */
  const positions = new Map<Session, Offsets>();
  /** The highest offset of each key in any reply. `polled` is the highest offset that a poll has returned. */
  const highest: Offsets = new Map();
  const polled: Offsets = new Map();
  let crashMs = 0;

  /**
   * Sends a request. If its outcome is unknown, Jepsen replaces the client with a new one, so its offsets are
   * forgotten.
   */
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
