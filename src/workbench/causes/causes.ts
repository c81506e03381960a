/**
 * Defines causes: the common mistakes that the workbench can recognize in the trace of a run.
 *
 * Code that recognizes a mistake returns a `Finding`, usually with `because(id, evidence)`. The ids and their remedies
 * are listed in remedies.ts. A cause is named only if the trace proves it; otherwise, the user gets the advice in
 * general-advice.ts. Causes only explain a failure, and no verdict depends on them.
 */
import assert from 'node:assert';
import type { Message } from '../../common/message.ts';
import type { Operation } from '../run/trace.ts';
import { shown } from '../run/words.ts';
import { type CauseId, type Page, REMEDIES } from './remedies.ts';

/** One occurrence of a known mistake in a run. */
export interface Finding {
  readonly id: CauseId;
  /** One or two sentences that describe what happened, with the node names and values of this run. */
  readonly evidence: string;
  /** The ids of the messages that show the mistake. They refer to messages.jsonl, which `test` writes. */
  readonly messages?: readonly number[];
  /**
   * The messages that `evidence` mentions. The story of the run always includes them, and its diagram highlights them.
   */
  readonly cited?: readonly Message[];
  /** The client operations that `evidence` mentions. The story of the run always includes them. */
  readonly operations?: readonly Operation[];
  /** Replaces the standard remedy of `id` when the evidence calls for different advice. */
  readonly remedy?: string;
}

/** A recognized mistake together with its remedy, in the form that is printed and stored in results.json. */
export interface Cause {
  readonly id: CauseId;
  /** A description of the first occurrence, with the node names, values and times of this run. */
  readonly evidence: string;
  /** What the user should change in their program. */
  readonly remedy: string;
  /** The section of the manual that explains this cause, such as `docs/diagnoses.md#stale-read`. */
  readonly docs: string;
  /** How often this mistake occurred in the run. */
  readonly count: number;
  /** The ids in messages.jsonl of the messages that show the first occurrence. */
  readonly messages: readonly number[];
}

/** Creates a finding. `cited` are the messages that `evidence` mentions. */
export const because = (id: CauseId, evidence: string, ...cited: readonly Message[]): Finding => ({
  id,
  evidence,
  ...(cited.length > 0 && { cited }),
});

/** Returns the finding for a node that keeps its counter in lww-kv. This can make both adds and reads go wrong. */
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

/**
 * Groups findings by id, and attaches the remedy and the link to the manual. Some ids are on both pages of the manual,
 * with different remedies. For those, the `preferred` page is used, which is the page of the current challenge.
 */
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
