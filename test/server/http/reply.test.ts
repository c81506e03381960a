/** Tests the parts of an error response that depend on more than the error's code and message. */
import { expect, test } from 'vitest';
import { errorReply } from '../../../src/server/http/reply.ts';
import { ApiError, type ErrorCode, type ErrorDetails } from '../../../src/server/store/api-error.ts';

test.each<[code: ErrorCode, details: ErrorDetails, headers: Record<string, string>]>([
  ['starting', {}, { 'retry-after': '1' }],
  ['too_many_idempotency_keys', {}, { 'retry-after': '10' }],
  ['too_many_watchers', {}, { 'retry-after': '10' }],
  ['unauthorized', {}, { 'www-authenticate': 'Bearer realm="g-counter"' }],
  ['method_not_allowed', { allow: 'GET, HEAD' }, { allow: 'GET, HEAD' }],
  ['overflow', {}, {}],
])('the error %s with the details %j is sent with the headers %j', (code, details, headers) => {
  expect(replyTo(code, details).headers).toEqual(headers);
});

test('the error no_peer has status 400 if the peer closed its connection before it could be identified', () => {
  expect(replyTo('no_peer', { hasHungUp: true }).status).toBe(400);
});

const replyTo = (code: ErrorCode, details?: ErrorDetails): ReturnType<typeof errorReply> =>
  errorReply(new ApiError(code, 'a sentence', details));
