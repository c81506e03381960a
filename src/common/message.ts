/**
 * Declares the messages of Maelstrom's protocol, and decodes them.
 *
 * Decoding only checks that a message has a source, a destination, and a body that is an object. Each handler checks
 * the fields of the body that it uses.
 */
import { isObject, parseJson } from './runtime/json.ts';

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

/** Decodes one line. Returns undefined if it is not a message. */
export function decodeMessage(line: string): Message | undefined {
  try {
    const message: unknown = parseJson(line);
    return isMessage(message) ? message : undefined;
  } catch {
    return undefined;
  }
}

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
