/** Generates short sequences: a request with an idempotency key, an event such as a restart, and the request again. */
import type { Case, Operation } from './requests.ts';

/**
 * `main` is the main token, and the others are restricted tokens. `new` replaces `shop`. `wide` belongs to another
 * caller, who may increment the same counters and more.
 */
export type Token = 'main' | 'shop' | 'new' | 'wide';

export const secretOf = (token: Token): string => `${token}-token-of-the-comparison`;

export const tokensFile = (isReplaced: boolean): string =>
  `${secretOf(isReplaced ? 'new' : 'shop')} increment k\n${secretOf('wide')} increment k\n${secretOf('wide')} increment x\n`;

/** What happens to the server between the first request and the last. */
export interface Event {
  readonly isTokenReplaced: boolean;
  readonly server: 'stays' | 'restarts' | 'is upgraded';
}

export const events: readonly Event[] = (['stays', 'restarts', 'is upgraded'] as const).flatMap((server) =>
  [false, true].map((isTokenReplaced) => ({ server, isTokenReplaced })),
);

export interface Sequence extends Event {
  readonly operation: Operation;
  readonly key: string;
  readonly first: Token;
  readonly second: Token;
  /**
   * What the last request is. `retry` repeats the first request. `late` repeats it too, but after the client has
   * reported that it knows the outcome. `other` is a different request with the same idempotency key.
   */
  readonly again: 'retry' | 'late' | 'other';
}

/**
 * The forms of idempotency keys. `N` is the number of a request, and `DONE` is the number of the last request whose
 * outcome the client knows.
 */
const KEYS = ['OWN', 'OWN;n=N;done=DONE', '4294967295-1234567890-1234567890-DIGITS;n=N;done=DONE'];

export function sequencesOf(operations: readonly Operation[], event: Event): Sequence[] {
  const keyed = operations.filter(
    ({ isShared, parameters, body }) =>
      !isShared &&
      body?.type === 'application/json' &&
      parameters.some(({ name }) => name === 'Idempotency-Key'),
  );
  const seconds: Token[] = ['main', event.isTokenReplaced ? 'new' : 'shop', 'wide'];
  return keyed.flatMap((operation) =>
    KEYS.flatMap((key) =>
      (['main', 'shop'] as const).flatMap((first) =>
        seconds.flatMap((second) =>
          (['retry', 'late', 'other'] as const).map((again) => ({
            ...event,
            operation,
            key,
            first,
            second,
            again,
          })),
        ),
      ),
    ),
  );
}

/** Returns the request with the given `number` that the client of a sequence sends with `token`. */
export const stepOf = ({ operation, key }: Sequence, index: number, number: number, token: Token): Case => ({
  operation,
  added: [
    {
      name: 'Idempotency-Key',
      text: key
        .replace('DIGITS', String(index))
        .replace('DONE', String(number - 1))
        .replace(/(?<==)N/, String(number))
        .replace(/^OWN$/, `OWN-${number}`),
    },
    { name: 'Authorization', text: `Bearer ${secretOf(token)}` },
  ],
});

export const textOfSequence = (each: Sequence): string =>
  `${each.operation.route} with ${each.key} and ${each.first}; the server ${each.server}; ${each.again} with ${each.second}`;
