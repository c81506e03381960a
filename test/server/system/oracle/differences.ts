/**
 * Lists each intended difference between an earlier release and the current server. Any other difference fails the
 * comparison of the versions.
 *
 * Each `note` says what has changed. The changelog must mention every difference from a published release.
 */
import type { Oracle } from '../../../support/process/releases.ts';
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
  readonly from: Oracle;
  readonly note: string;
  readonly isOnlyOnEtcd?: true;
  readonly explains: (subject: Subject, compared: Compared) => boolean;
}

const A_KEY = /idempoten/i;
const A_KEY_ELSEWHERE = /^(?!Idempotency-Key$).*[Ii]dempoten/;
const A_NUMBER = /^-?\d+(?:[.e]\d+)?$/;
const A_RANDOM_NUMBER = /^\?n(?:um)?=0\.731$/;

const has = ({ added }: Case, name: RegExp, text = /^/): boolean =>
  added.some((each) => name.test(each.name) && text.test(each.text));
const isView = ({ operation }: Case): boolean => operation.route.startsWith('GET /views/');
const isAccepted = ({ statuses }: Outcome): boolean => statuses.every((status) => status === '200');
const isRefused = ({ statuses, counted }: Outcome, how: RegExp): boolean =>
  counted === 0 && statuses.every((status) => how.test(status));
/** Whether two requests that both counted in the earlier release count only once in the current server. */
const countsOnce = ({ before, now }: Compared): boolean =>
  isAccepted(now) && 2 * now.counted === before.counted;

export const ofRequests: readonly Difference<Case>[] = [
  {
    from: 'ee53c80',
    note: 'several reads or merges in one request',
    explains: (_, { before }) => isRefused(before, /^404/),
  },
  {
    from: 'ee53c80',
    note: 'Servers on etcd share their visitors',
    isOnlyOnEtcd: true,
    explains: (_, { before, now, isOnEtcd }) => isOnEtcd && isRefused(before, /^501/) && isAccepted(now),
  },
  {
    from: 'ee53c80',
    note: '`X-Idempotency-Key` and `?idempotency_key=` were ignored',
    explains: (each, compared) => has(each, A_KEY_ELSEWHERE, /./) && countsOnce(compared),
  },
  {
    from: 'ee53c80',
    note: 'A view ignored `?once=` and idempotency keys',
    explains: (each, compared) =>
      isView(each) && has(each, /^\?once$|idempoten/i, /./) && countsOnce(compared),
  },
  {
    from: 'ee53c80',
    note: 'A request for a reset (`?reset=true`) or a period (`?period=week`, `?days=7`, `?since=2026-01-01`, `?from=7d`) gets 400',
    explains: (each, { now }) =>
      isRefused(now, /^400 invalid_query/) &&
      (has(each, /^\?(?:reset|days|period|range|interval|window|timeframe|since|until)$/) ||
        has(each, /^/, /^(?:7d|2026-)/)),
  },
  {
    from: 'ee53c80',
    note: '`?nonce=1`, `?by=ann` and `?n=0.731` were taken for mistakes',
    explains: ({ added }, { before, now }) =>
      isRefused(before, /^400 invalid_(?:amount|body)/) &&
      isAccepted(now) &&
      added.some(
        ({ name, text }) =>
          name === '?nonce' || !A_NUMBER.test(text) || A_RANDOM_NUMBER.test(`${name}=${text}`),
      ),
  },
  {
    from: 'a7cf8b44',
    note: 'An amount under a wrong name, such as `?value=9.99` or `?quantity=1e3`, gets 400 instead of adding 1',
    explains: (each, { now }) => has(each, /^\?/, /^\d+[.e]\d+$/) && isRefused(now, /^400 invalid_amount/),
  },
  {
    from: 'a7cf8b44',
    note: 'Requests got 400 for an empty or unusual `X-Idempotency-Key` or `?idempotency_key=`, or for two different keys',
    explains: (each, { before, now }) =>
      has(each, A_KEY) && isRefused(before, /^400 invalid_idempotency_key/) && isAccepted(now),
  },
  {
    from: 'a7cf8b44',
    note: 'A view with `?amount=3` or an empty `?once=` was a broken picture',
    explains: (each, { before, now }) => isView(each) && isRefused(before, /^400/) && isAccepted(now),
  },
  {
    from: 'a7cf8b44',
    note: 'A read with `?from=daily` got 400',
    explains: (each, { before, now }) =>
      has(each, /^\?/, /^daily$/) && isRefused(before, /^400 invalid_query/) && isAccepted(now),
  },
  {
    from: '4d7a9ba5',
    note: 'A value that is not a number, such as `?by=10.0.0.7`, got 400 as a misnamed amount',
    explains: (each, { before, now }) =>
      has(each, /^\?/, /^10\.0\.0\.7$/) && isRefused(before, /^400 invalid_amount/) && isAccepted(now),
  },
];

/**
 * Whether an idempotency key that the token `shop` has used is sent again with another token, while `shop` is still
 * valid.
 */
const isOtherValidToken = ({ key, first, second, isTokenReplaced }: Sequence): boolean =>
  key.startsWith('OWN') && first === 'shop' && second !== 'shop' && !isTokenReplaced;

const isNumbered = ({ key }: Sequence): boolean => key.includes(';n=');

export const ofSequences: readonly Difference<Sequence>[] = [
  {
    from: 'ee53c80',
    note: 'Each restricted token has idempotency keys of its own',
    explains: (each, { now }) => {
      const { again, first, second, key, server } = each;
      // The idempotency records that this release has stored have no owner.
      const isOtherOwner = first !== second || (server === 'is upgraded' && second !== 'main');
      const isOtherRequest = key.startsWith('OWN') && isOtherOwner && again === 'other';
      return (isOtherRequest || isOtherValidToken(each)) && isAccepted(now);
    },
  },
  {
    from: 'ee53c80',
    note: 'refuse late copies of numbered requests',
    isOnlyOnEtcd: true,
    explains: (each, { before, now, isOnEtcd }) =>
      isOnEtcd && each.again === 'late' && isNumbered(each) && now.counted === before.counted,
  },
  {
    from: 'a7cf8b44',
    note: 'A retry counted twice if it came with another token',
    explains: (each, { before, now }) =>
      each.again !== 'other' &&
      each.first !== each.second &&
      !isOtherValidToken(each) &&
      now.counted < before.counted,
  },
  {
    from: '4d7a9ba5',
    note: 'A request is no longer taken for a retry of a request from another restricted token that is still valid',
    explains: (each, { before, now }) =>
      each.again !== 'other' && isOtherValidToken(each) && isAccepted(now) && now.counted > before.counted,
  },
  {
    from: '4d7a9ba5',
    note: 'A late copy of a numbered request counted again if its token had been removed and the new token was for other counters',
    explains: (each, { before, now }) =>
      each.again === 'late' && isNumbered(each) && each.isTokenReplaced && now.counted < before.counted,
  },
];
