/**
 * Lists each intended difference between the last release and the current server. Any other difference fails the
 * comparison, and so does an entry that the comparison never shows. The changelog must mention every entry. For example:
 *
 *   {
 *     note: 'An empty `?amount=` gets 400',
 *     explains: ({ added }, { now }) =>
 *       added.some(({ name, text }) => name === '?amount' && text === '') && now.statuses[0] === '400 invalid_amount',
 *   }
 */
import type { Case } from './requests.ts';
import type { Sequence } from './sequences.ts';

export interface Outcome {
  /** The result of each request: `200`, or a status with its error code. */
  readonly statuses: readonly string[];
  /** How much the requests have added to the counter. */
  readonly counted: number;
  /**
   * The content type, the header names and the JSON fields of the first response. Empty if that response is an error.
   */
  readonly fields: readonly string[];
}

export interface Compared {
  readonly isOnEtcd: boolean;
  readonly before: Outcome;
  readonly now: Outcome;
}

export interface Difference<Subject> {
  /** What has changed. */
  readonly note: string;
  readonly isOnlyOnEtcd?: true;
  /** The headers and JSON fields that a successful response may have lost. */
  readonly lostFields?: readonly string[];
  readonly explains: (subject: Subject, compared: Compared) => boolean;
}

/** The differences for a request that is sent twice (see requests.ts). */
export const ofRequests: readonly Difference<Case>[] = [];

/** The differences for a request that is repeated after an event, such as a restart (see sequences.ts). */
export const ofSequences: readonly Difference<Sequence>[] = [];
