/** What the lines of a node mean to Maelstrom 0.2.4: each was tried there. */
import { expect, test } from 'vitest';
import { receiveLine, toJson } from '../../../src/workbench/hosts/node-lines.ts';

/** What the workbench makes of a line: the message, as other nodes get it, and what it says of the rest. */
function received(line: string): { readonly message?: string; readonly said?: string } {
  const all: { message?: string; said?: string } = {};
  const say = (text: string): void => void (all.said = text);
  receiveLine(line, {
    onMessage: (message) => (all.message = toJson(message)),
    onIgnored: say,
    onGarbage: say,
    onEnd: say,
  });
  return all;
}

const message = '{"src":"n0","dest":"c1","body":{"type":"read_ok","value":5,"in_reply_to":1}}';
const withBody = (body: string): string => `{"src":"n0","dest":"c1","body":${body}}`;

test.each([
  ['an id that is a whole number', message.replace('{', '{"id":7,')],
  ['white space around it', ` ${message}\t\r`],
])('a message is taken with %s', (_, line) => {
  expect(received(line)).toEqual({ message });
});

test.each([
  ['text', ' and so on'],
  ['another message', message],
  ['a bracket', '}'],
])('of a line that goes on with %s, the message is taken, and the rest is told', (_, rest) => {
  expect(received(message + rest)).toEqual({
    message,
    said: `wrote more after a message, on the same line: ${rest.trim()}`,
  });
});

test.each([
  ['no JSON', 'hello'],
  ['nothing', ''],
  ['text before the message', `log: ${message}`],
  ['half a message', message.slice(0, -1)],
  ['a list of messages', `[${message}]`],
  ['a byte-order mark', `\ufeff${message}`],
  ['NaN', withBody('{"value":NaN}')],
  ['an id that is text', message.replace('{', '{"id":"x",')],
  ['an id that is null', message.replace('{', '{"id":null,')],
  ['an id with a fraction', message.replace('{', '{"id":1.0,')],
  ['no destination', '{"src":"n0","body":{}}'],
  ['a source that is a number', '{"src":1,"dest":"n1","body":{}}'],
  ['a type that is an object', withBody('{"type":{"toString":1}}')],
  ['a body that is nested too deeply', withBody(`{"a":${'['.repeat(2000)}${']'.repeat(2000)}}`)],
  ['a body that is a number', withBody('5.0')],
  ['a body that is text', withBody('"hi"')],
])('a line with %s ends all reading', (_, line) => {
  expect(received(line)).toEqual({ said: `wrote a line that is not a message: ${line.slice(0, 500)}` });
});

test('a node that does not know its name yet sends messages without a source', () => {
  expect(received('{"src":null,"dest":"n1","body":{}}')).toEqual({
    message: '{"src":"","dest":"n1","body":{}}',
  });
});

test('a message with another key ends all reading, and is told which', () => {
  const line = message.replace('{', '{"in_reply_to":1,');
  expect(received(line)).toEqual({ said: `wrote a message with in_reply_to outside of body: ${line}` });
});

test.each(['null', '[]', '""'])('a body of %s is empty', (body) => {
  expect(received(withBody(body))).toEqual({ message: withBody('{}') });
  expect(received('{"src":"n0","dest":"c1"}')).toEqual({ message: withBody('{}') });
});

test('strings may have tabs in them', () => {
  expect(received(withBody('{"text":"a\tb"}'))).toEqual({ message: withBody('{"text":"a\\tb"}') });
});

test('numbers reach others as they were written', () => {
  const body =
    '{"msg_id":5577006791947779410,"value":5.0,"all":[1,2.5,-3.0,9007199254740993],"text":"5.0 \\u0000 \\"1e3"}';
  expect(received(withBody(body))).toEqual({ message: withBody(body) });
  expect(received(withBody('{"value":1e3}'))).toEqual({ message: withBody('{"value":1000.0}') });
});

test('a message may be long', () => {
  const body = `{"text":"${'\\n2.0'.repeat(2 ** 20)}","tab":"\t","value":5.0}`;
  expect(received(withBody(body)).message?.length).toBe(withBody(body).length + 1);
});
