/**
 * Declares the messages of Maelstrom's protocol, and decodes them.
 *
 * Decoding only checks that a message has a source, a destination, and a body that is an object. Each handler checks
 * the fields of the body that it uses.
 */
import { asError } from './runtime/error.ts';
import { isObject, isTooDeep, MAX_DEPTH, parseJson } from './runtime/json.ts';
import { MAX_LINE_CHARS } from './runtime/lines.ts';
import { printable } from './runtime/quoting.ts';

/** One message between clients, nodes and services; on stdin and stdout, one JSON object per line. */
export interface Message {
  readonly src: string;
  readonly dest: string;
  readonly body: Body;
}

/**
 * The body of a message. `type` names the kind of message. A request that expects a reply has a `msg_id`, which the
 * reply repeats as `in_reply_to`. The other fields depend on the type.
 */
export type Body = Readonly<Record<string, unknown>>;

/** The body of a message that is about to be sent. */
export interface OutgoingBody {
  readonly type: string;
  msg_id?: number;
  in_reply_to?: unknown;
  [field: string]: unknown;
}

/** Decodes one line. If the line is not a message, returns the reason as a phrase for the user. */
export function decodeMessage(line: string): Message | string {
  if (line.length > MAX_LINE_CHARS) return `it is longer than the limit of ${MAX_LINE_CHARS} characters`;
  if (isTooDeep(line)) return `it is nested deeper than the limit of ${MAX_DEPTH} levels`;
  try {
    const json: unknown = parseJson(line);
    return isMessage(json) ? json : 'a message needs the strings "src" and "dest" and the object "body"';
  } catch (error) {
    return `${printable(asError(error).message)}; write one JSON message per line, in UTF-8`;
  }
}

/** Whether a line of a fixture is blank or a `#` comment. A line that is too long is neither, because it has been cut. */
export const isBlankOrComment = (line: string): boolean =>
  !line.startsWith('{') && line.length <= MAX_LINE_CHARS && /^\s*(?:#|$)/.test(line);

function isMessage(json: unknown): json is Message {
  return (
    isObject(json) &&
    isObject(json['body']) &&
    typeof json['src'] === 'string' &&
    typeof json['dest'] === 'string'
  );
}

/** Whether a value is valid as `msg_id` or `in_reply_to`. Any safe integer is, including 0. */
export const isMessageId = (json: unknown): json is number => Number.isSafeInteger(json);
