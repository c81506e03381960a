/** Runs the real Maelstrom node as a process. The test acts as its clients and as the services. */
import { type Body, decodeMessage, type Message } from '../../../src/common/message.ts';
import type { Service } from '../../../src/workbench/run/services.ts';
import { type Exit, Program } from './program.ts';

export const startNode = (...args: string[]): NodeProcess =>
  new NodeProcess('bin/g-counter', args, { stdin: 'pipe' });

export class NodeProcess extends Program {
  /** The number of characters of stdout that the test has consumed. */
  #read = 0;

  /** The complete lines of stdout that the test has not consumed yet. */
  get unread(): readonly string[] {
    return this.stdout.slice(this.#read).split('\n').slice(0, -1);
  }

  /** Writes to the node's stdin. A message becomes a line of JSON, and a string is written unchanged. */
  send(...messages: (Message | string)[]): void {
    const text = messages.map((message) =>
      typeof message === 'string' ? message : `${JSON.stringify(message)}\n`,
    );
    this.child.stdin?.write(text.join(''));
  }

  async nextLine(): Promise<string> {
    const start = this.#read;
    await this.until(() => this.stdout.includes('\n', start));
    this.#read = this.stdout.indexOf('\n', start) + 1;
    return this.stdout.slice(start, this.#read - 1);
  }

  async next(): Promise<Message> {
    return messageFrom(await this.nextLine());
  }

  /**
   * Resolves with the node's next message to a client. Until then, `service` handles the node's requests to `seq-kv`,
   * and each reply is delivered `copies` times.
   */
  async nextToClient(service: Service, copies = 1): Promise<Message> {
    for (;;) {
      const message = await this.next();
      if (message.dest !== 'seq-kv') return message;
      const reply = service.handle(message.src, message.body);
      if (reply === undefined) throw new Error(`seq-kv does not understand ${JSON.stringify(message)}`);
      for (let copy = 0; copy < copies; copy++) this.send(replyTo(message, reply));
    }
  }

  /** Closes stdin and waits for the process to exit. */
  end(): Promise<Exit> {
    this.child.stdin?.end();
    return this.exit;
  }
}

export function messageFrom(line: string): Message {
  const message = decodeMessage(line);
  if (typeof message === 'string') throw new Error(`not a message: ${line}`);
  return message;
}

export const replyTo = ({ src, dest, body }: Message, reply: Body): Message => ({
  src: dest,
  dest: src,
  body: { ...reply, in_reply_to: body['msg_id'] },
});

export const toNode = (body: Body): Message => ({ src: 'c1', dest: 'n1', body });

export const init = (nodeId = 'n1', nodeIds: readonly string[] = [nodeId]): Message =>
  toNode({ type: 'init', msg_id: 1, node_id: nodeId, node_ids: nodeIds });

export const add = (msgId: number, delta: unknown): Message => toNode({ type: 'add', msg_id: msgId, delta });
export const read = (msgId: number): Message => toNode({ type: 'read', msg_id: msgId });

/**
 * Sends all messages at once to a node with `--store memory`, and resolves with the lines that it prints. Rejects if
 * the node fails or writes to stderr.
 */
export async function converse(...messages: (Message | string)[]): Promise<readonly string[]> {
  const node = startNode('--store', 'memory');
  node.send(...messages);
  const { status, stderr } = await node.end();
  if (status !== 0 || stderr !== '') throw new Error(`the node exited with ${status}: ${stderr}`);
  return node.unread;
}

/** `initOk`, `addOk` and `readOk` are the exact lines with which node n1 replies to client c1. */
export const initOk = '{"src":"n1","dest":"c1","body":{"type":"init_ok","in_reply_to":1}}';
export const addOk = (id: number): string =>
  `{"src":"n1","dest":"c1","body":{"type":"add_ok","in_reply_to":${id}}}`;
export const readOk = (id: number, value: number): string =>
  `{"src":"n1","dest":"c1","body":{"type":"read_ok","value":${value},"in_reply_to":${id}}}`;

/** Returns the error code in a line of output, or undefined if the line is missing or is not an error. */
export const errorCode = (line: string | undefined): unknown =>
  line === undefined ? undefined : messageFrom(line).body['code'];

/** Returns the id of the request that an error replies to, and the error's code. */
export const told = (line: string): readonly unknown[] => {
  const { body } = messageFrom(line);
  return [body['in_reply_to'], body['code']];
};
