/**
 * Reads and decodes request bodies, up to a size limit.
 *
 * The content type is only checked when the first byte of a body arrives, so a request with an empty body is accepted
 * with any content type. If the client disconnects before the body is complete, reading rejects with the socket's
 * error.
 */
import type { IncomingMessage } from 'node:http';
import { MAX_MESSAGE_BYTES } from '../cluster/net/http-transport.ts';
import { ByteCollector } from '../../common/runtime/byte-collector.ts';
import { parseJson } from '../../common/runtime/json.ts';
import { ApiError } from '../store/api-error.ts';
import { OVERLOADED } from './errors.ts';
import type { Schema } from './shape.ts';
import type { Transfers } from './transfers.ts';

export const MAX_BODY_BYTES = 65_536;
/**
 * The maximum size of one entry of `nodes` in JSON: 768 bytes for an escaped replica id, 16 digits, and punctuation.
 */
const MAX_TOTAL_BYTES = 800;
/**
 * If a body is too long, up to this many more bytes are read and discarded before the error is sent. A client that is
 * still sending might otherwise never see the error.
 */
const MAX_DROPPED_BYTES = 2 ** 20;

/** Returns the size limit for the body of a merge, which must have room for a counter with `maxNodes` totals. */
export const maxMergeBytesOf = (maxNodes: number): number => MAX_BODY_BYTES + maxNodes * MAX_TOTAL_BYTES;

/**
 * Resolves with the raw body of a request. Its content type must be JSON or, if `canBeForm` is true, a URL-encoded
 * form. Rejects with an ApiError if it has another type, is longer than `maxBytes`, or is given up by `transfers`.
 */
export const readBody = (
  request: IncomingMessage,
  transfers: Transfers,
  canBeForm = false,
  maxBytes = MAX_BODY_BYTES,
): Promise<Buffer> => readBytes(request, transfers, maxBytes, canBeForm ? checkFields : checkJson);

/**
 * Parses a body from `readBody` as JSON or as a form. An empty body gives `{}`. Throws an ApiError if it is malformed.
 */
export const decodeBody = (request: IncomingMessage, bytes: Buffer, schema: Schema): unknown =>
  isOfType(FORM_TYPE, request) ? fieldsOfForm(bytes, schema) : jsonFrom(bytes);

const UTF8 = new TextDecoder('utf-8', { fatal: true });

function jsonFrom(bytes: Buffer): unknown {
  if (bytes.length === 0) return {};
  try {
    return parseJson(UTF8.decode(bytes));
  } catch {
    throw new ApiError('invalid_json', 'the body is not JSON in UTF-8');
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

/** Resolves with the body of a peer's request. Rejects with an ApiError if it is too long, compressed or given up. */
export async function readMessage(request: IncomingMessage, transfers: Transfers): Promise<string> {
  return (await readBytes(request, transfers, MAX_MESSAGE_BYTES, () => {})).toString();
}

/** Throws an ApiError if the body has a content encoding such as gzip, or a transfer encoding other than chunked. */
function checkCodings({ headers }: IncomingMessage): void {
  const { 'content-encoding': encoding = '', 'transfer-encoding': transfer = 'chunked' } = headers;
  if (encoding !== '' && encoding.toLowerCase() !== 'identity') {
    throw new ApiError(
      'unsupported_encoding',
      `Content-Encoding: ${encoding} is not supported: send the body uncompressed`,
    );
  }
  if (transfer.toLowerCase() !== 'chunked') {
    throw new ApiError(
      'unsupported_transfer',
      `the only supported transfer coding is chunked, not ${transfer}`,
    );
  }
}

/**
 * Resolves with the body of a request. Calls `check` when the first bytes arrive, and rejects with any error that it
 * throws. Rejects with an ApiError if the body is compressed or longer than `maxBytes`, or if `transfers` gives it up.
 * The rest of a body that was given up is read and discarded first, because a client that is still sending might never
 * see the error.
 */
function readBytes(
  request: IncomingMessage,
  transfers: Transfers,
  maxBytes: number,
  check: (request: IncomingMessage) => void,
): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const { socket } = request;
    const declaredBytes = Number(request.headers['content-length'] ?? Infinity);
    /** Undefined once the body has been discarded. */
    let body: ByteCollector | undefined = new ByteCollector(Math.min(declaredBytes, maxBytes));
    let received = 0;
    const tooLong = (): ApiError =>
      new ApiError('body_too_large', `the body is longer than ${maxBytes} bytes`);
    const discard = (): void => {
      body = undefined;
      transfers.releaseBody(socket);
    };
    const stop = (): void => {
      discard();
      // The listeners would keep the promise, and with it the body, for as long as the response is unread.
      request.off('data', onData).off('end', onEnd).off('error', fail);
    };
    const fail = (error: unknown): void => {
      reject(error);
      stop();
    };
    const add = (chunk: Buffer): void => {
      if (received === 0) {
        checkCodings(request);
        check(request);
      }
      received += chunk.length;
      if (received > maxBytes + MAX_DROPPED_BYTES) throw tooLong();
      if (received > maxBytes) discard();
      if (body === undefined) return;
      body.add(chunk);
      if (received < declaredBytes) transfers.holdBody(socket, body, discard);
    };
    const onData = (chunk: Buffer): void => {
      try {
        add(chunk);
      } catch (error) {
        fail(error);
      }
    };
    const onEnd = (): void => {
      if (body === undefined) return fail(received > maxBytes ? tooLong() : OVERLOADED);
      resolve(body.take());
      stop();
    };
    request.on('data', onData).on('end', onEnd).on('error', fail);
  });
}

/**
 * Converts a URL-encoded form to the object that the equivalent JSON body would give. Throws an ApiError if a field
 * occurs twice, or if the text is actually JSON.
 */
function fieldsOfForm(bytes: Buffer, { properties }: Schema): Readonly<Record<string, unknown>> {
  const text = bytes.toString();
  if (/^\s*[[{]/.test(text)) {
    throw new ApiError('invalid_body', 'the body is JSON, not a form: send Content-Type: application/json');
  }
  const fields = [...new URLSearchParams(text)];
  const names = new Set(fields.map(([name]) => name));
  if (names.size < fields.length)
    throw new ApiError('invalid_body', 'the form has the same field more than once');
  const schemas = new Map<string, Schema>(Object.entries(Object(properties)));
  return Object.fromEntries(fields.map(([name, value]) => [name, fieldFrom(value, schemas.get(name))]));
}

/**
 * Converts a form or query value to a number if its schema is `integer` and it consists of digits. Otherwise keeps it.
 */
export const fieldFrom = (text: string, { type }: Schema = {}): string | number =>
  type === 'integer' && WHOLE.test(text) ? Number(text) : text;

const WHOLE = /^\d{1,16}$/;
