/** Declares causes: what people do wrong. Code that finds one returns `because(id, evidence)`, with an id of remedies.ts. */
import assert from 'node:assert';
import type { Message } from '../../common/message.ts';
import type { Operation } from '../run/trace.ts';
import { shown } from '../run/words.ts';
import { type CauseId, type Page, REMEDIES } from './remedies.ts';

/** A cause as it showed in a run. */
export interface Finding {
  readonly id: CauseId;
  /** What happened, with the names and values of the run. */
  readonly evidence: string;
  /** The ids of the messages that show it, if the run is recorded. */
  readonly messages?: readonly number[];
  /** The messages of a small run that the evidence speaks of. Its story keeps them, and its diagram marks them. */
  readonly cited?: readonly Message[];
  /** The client operations that `evidence` mentions. The story of the run always includes them. */
  readonly operations?: readonly Operation[];
  /** Replaces the standard remedy of `id` when the evidence calls for different advice. */
  readonly remedy?: string;
}

/** A cause that was recognised in a run, as results.json holds it for people. */
export interface Cause {
  readonly id: CauseId;
  /** The first occurrence, with the names, values and moments of this run. */
  readonly evidence: string;
  /** What to try. */
  readonly remedy: string;
  /** The section of the documents that has more. */
  readonly docs: string;
  /** How often it happened. */
  readonly count: number;
  /** The ids in messages.jsonl of the messages that show it, the first time. */
  readonly messages: readonly number[];
}

export const because = (id: CauseId, evidence: string, ...cited: readonly Message[]): Finding => ({
  id,
  evidence,
  ...(cited.length > 0 && { cited }),
});

/** The cause is the same for reads and for adds. */
export const losesWrites = (node: string): Finding =>
  because(
    'loses-writes',
    `${node} keeps its count in lww-kv. That store can return stale values and lose writes, and cas cannot create a key in it.`,
  );

/** Whether a store key can stand in a sentence without quotes, as `total` can and `len 1` or `7` cannot. */
export const isPlainKey = (key: unknown): boolean => typeof key === 'string' && /^[a-z][\w./:-]*$/i.test(key);

/** Formats a store key for a message: `key total`, or `key "len 1"`. */
export const keyName = (key: unknown): string =>
  `key ${typeof key === 'string' && !isPlainKey(key) ? shown(JSON.stringify(key)) : shown(key)}`;

/** Returns each cause once, as people are told of it. `preferred` is the page of the challenge. */
export function causesFrom(found: readonly Finding[], preferred: Page): Cause[] {
  const byId = new Map<CauseId, Cause>();
  const other = preferred === 'docs/course.md' ? 'docs/diagnoses.md' : 'docs/course.md';
  for (const { id, evidence, messages = [], remedy: ownRemedy } of found) {
    const page = id in REMEDIES[preferred] ? preferred : other;
    const remedies: Partial<Record<CauseId, string>> = REMEDIES[page];
    const remedy = ownRemedy ?? remedies[id];
    assert(remedy !== undefined, `the cause ${id} has a remedy`);
    const first = byId.get(id) ?? { id, evidence, messages, remedy, docs: `${page}#${id}`, count: 0 };
    byId.set(id, { ...first, count: first.count + 1 });
  }
  return [...byId.values()];
}
