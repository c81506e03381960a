/**
 * Reads the bodies of requests, up to a limit.
 *
 * The first byte shows whether there is a body, whatever the head says; only then does its content type matter.
 * Reading also rejects, with the connection's error, if the client leaves before the end.
 */
import type { IncomingMessage } from 'node:http';
import { MAX_MESSAGE_BYTES } from '../cluster/net/http-transport.ts';
import { DecodeError } from '../../common/runtime/decode.ts';
import { parseJson } from '../../common/runtime/json.ts';
import { utf8Text } from '../../common/runtime/utf8.ts';
import { ApiError } from '../store/api-error.ts';
import type { Schema } from './shape.ts';

export const MAX_BODY_BYTES = 65_536;
/** An escaped name of 256 bytes takes up to 768, and its total 16 digits, with quotes, a colon and a comma. */
const MAX_TOTAL_BYTES = 800;
/** How much of a body beyond the limit is read and dropped, which gives the client a chance to read the error. */
const MAX_DROPPED_BYTES = 2 ** 20;

/** The longest body of a merge: room for a counter with `maxNodes` totals. */
export const maxMergeBytesOf = (maxNodes: number): number => MAX_BODY_BYTES + maxNodes * MAX_TOTAL_BYTES;

/**
 * Resolves with a body that is JSON or, if `canBeForm`, an HTML form: pages can send one without a script, or while being
 * left. Rejects with an ApiError, for example if it is longer than `maxBytes`.
 */
export const readBody = (
  request: IncomingMessage,
  canBeForm = false,
  maxBytes = MAX_BODY_BYTES,
): Promise<Buffer> => readBytes(request, maxBytes, canBeForm ? checkFields : checkJson);

/** Decodes what `readBody` has read. The fields of a form become members, and no body is `{}`. Throws an ApiError. */
export const decodeBody = (request: IncomingMessage, bytes: Buffer, schema: Schema): unknown =>
  isOfType(FORM_TYPE, request) ? fieldsOfForm(bytes.toString(), schema) : jsonFrom(bytes);

function jsonFrom(bytes: Buffer): unknown {
  if (bytes.length === 0) return {};
  try {
    return parseJson(utf8Text(bytes));
  } catch (error) {
    const reason = error instanceof DecodeError ? error.message : 'is not JSON in UTF-8';
    throw new ApiError('invalid_json', `the body ${reason}`);
  }
}

function checkJson(request: IncomingMessage): void {
  if (isOfType(JSON_TYPE, request)) return;
  throw new ApiError('not_json', 'the body must have content-type application/json');
}

function checkFields(request: IncomingMessage): void {
  if (isOfType(JSON_TYPE, request) || isOfType(FORM_TYPE, request)) return;
  throw new ApiError(
    'not_json',
    'the body must have content-type application/json or application/x-www-form-urlencoded (URLSearchParams)',
  );
}

const isOfType = (type: RegExp, { headers }: IncomingMessage): boolean =>
  type.test(headers['content-type'] ?? '');

const JSON_TYPE = /^application\/json\s*(?:;|$)/i;
const FORM_TYPE = /^application\/x-www-form-urlencoded\s*(?:;|$)/i;

/** Resolves with the body of a peer's request. Rejects with an ApiError. */
export async function readMessage(request: IncomingMessage): Promise<string> {
  return (await readBytes(request, MAX_MESSAGE_BYTES, () => {})).toString();
}

/** Throws an ApiError if the body is encoded. */
function checkCodings({ headers }: IncomingMessage): void {
  const { 'content-encoding': encoding = '', 'transfer-encoding': transfer = 'chunked' } = headers;
  if (encoding !== '' && encoding.toLowerCase() !== 'identity') {
    throw new ApiError('unsupported_encoding', `bodies must have no Content-Encoding, not ${encoding}`);
  }
  if (transfer.toLowerCase() !== 'chunked') {
    throw new ApiError(
      'unsupported_transfer',
      `the only supported transfer coding is chunked, not ${transfer}`,
    );
  }
}

/**
 * Calls `check` with the request as soon as a body arrives. Rejects with an ApiError, or with the error that `check`
 * throws.
 */
function readBytes(
  request: IncomingMessage,
  maxBytes: number,
  check: (request: IncomingMessage) => void,
): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let received = 0;
    const tooLong = (): ApiError =>
      new ApiError('body_too_large', `the body is longer than ${maxBytes} bytes`);
    request.on('data', (chunk: Buffer) => {
      try {
        if (received === 0) {
          checkCodings(request);
          check(request);
        }
      } catch (error) {
        reject(error);
      }
      received += chunk.length;
      if (received <= maxBytes) chunks.push(chunk);
      else if (received > maxBytes + MAX_DROPPED_BYTES) reject(tooLong());
    });
    request.on('end', () => {
      if (received > maxBytes) return reject(tooLong());
      // Nearly every body arrives in one piece, which needs no copy.
      const [first = NOTHING] = chunks;
      resolve(chunks.length > 1 ? Buffer.concat(chunks) : first);
    });
    request.on('error', reject);
  });
}

const NOTHING = Buffer.alloc(0);

/** Decodes the fields of a form as if they were JSON. Throws an ApiError if a field occurs twice. */
function fieldsOfForm(text: string, { properties }: Schema): Readonly<Record<string, unknown>> {
  if (/^\s*[[{]/.test(text)) {
    throw new ApiError('invalid_body', 'the body is JSON, not a form: send Content-Type: application/json');
  }
  const fields = [...new URLSearchParams(text)];
  const names = new Set(fields.map(([name]) => name));
  if (names.size < fields.length) throw new ApiError('invalid_body', 'the form has a field twice');
  const schemas = new Map<string, Schema>(Object.entries(Object(properties)));
  return Object.fromEntries(fields.map(([name, value]) => [name, fieldFrom(value, schemas.get(name))]));
}

/** Decodes a field of a form or a query as if it were JSON: its schema says whether a whole number is one. */
export const fieldFrom = (text: string, { type }: Schema = {}): string | number =>
  type === 'integer' && WHOLE.test(text) ? Number(text) : text;

const WHOLE = /^\d{1,16}$/;
