/** Declares causes: what people do wrong. Code that finds one returns `because(id, evidence)`, with an id of remedies.ts. */
import type { Message } from '../../common/message.ts';
import { type CauseId, type Page, REMEDIES } from './remedies.ts';

/** A cause as it showed in a run. */
export interface Found {
  readonly id: CauseId;
  /** What happened, with the names and values of the run. */
  readonly evidence: string;
  /** The ids of the messages that show it, if the run is recorded. */
  readonly messages?: readonly number[];
  /** The messages of a small run that the evidence speaks of. Its story keeps them, and its diagram marks them. */
  readonly cited?: readonly Message[];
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

export const because = (id: CauseId, evidence: string, ...cited: readonly Message[]): Found => ({
  id,
  evidence,
  ...(cited.length > 0 && { cited }),
});

/** The cause is the same for reads and for adds. */
export const losesWrites = (node: string): Found =>
  because(
    'loses-writes',
    `${node} counts in lww-kv. That may answer from an old state and lose what was written, and no swap creates a key there.`,
  );

/** Returns each cause once, as people are told of it. `preferred` is the page of the challenge. */
export function causesFrom(found: readonly Found[], preferred: Page): Cause[] {
  const byId = new Map<CauseId, Cause>();
  const other = preferred === 'docs/course.md' ? 'docs/diagnoses.md' : 'docs/course.md';
  for (const { id, evidence, messages = [] } of found) {
    const page = id in REMEDIES[preferred] ? preferred : other;
    const { [id]: remedy = '' }: Partial<Record<CauseId, string>> = REMEDIES[page];
    const first = byId.get(id) ?? { id, evidence, messages, remedy, docs: `${page}#${id}`, count: 0 };
    byId.set(id, { ...first, count: first.count + 1 });
  }
  return [...byId.values()];
}
