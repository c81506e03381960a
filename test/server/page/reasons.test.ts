/** Tests which responses the page takes for a refusal, against the errors that the server declares. */
import { expect, test } from 'vitest';
import { errors, storeErrors } from '../../../src/server/http/errors.ts';
import { ApiError } from '../../../src/server/page/api-error.ts';
import { provesRefusal } from '../../../src/server/page/reasons.ts';

const isRefusal = (status: number, code: string): boolean =>
  provesRefusal(new ApiError({ error: { code, message: 'a message' } }, status));

test("each error with which a store fails an increment proves a refusal, except 'unknown_outcome'", () => {
  expect(storeErrors.increment.filter((code) => !isRefusal(errors[code][0], code))).toEqual([
    'unknown_outcome',
  ]);
});

test.each([
  'unauthorized',
  'forbidden',
  'foreign_origin',
  'not_local',
  'unknown_host',
  'invalid_key',
  'body_too_large',
  'too_many_idempotency_keys',
  'starting',
] as const)('%s, which the server sends before an increment reaches the store, proves a refusal', (code) => {
  expect(isRefusal(errors[code][0], code)).toBe(true);
});

test.each([404, 405, 500, 502, 504])('status %i proves no refusal, whichever error code it has', (status) => {
  expect(Object.keys(errors).filter((code) => isRefusal(status, code))).toEqual([]);
});

test('an error code proves no refusal with another status than the one that the server gives it', () => {
  const statuses = [...new Set(Object.values(errors).map(([status]) => status))];
  const mismatches = Object.entries(errors).flatMap(([code, [own]]) =>
    statuses.filter((status) => status !== own && isRefusal(status, code)).map((status) => [status, code]),
  );
  expect(mismatches).toEqual([]);
});
