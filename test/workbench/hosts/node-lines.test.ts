/** Tests how a line on a node's stdout is parsed. Each case was also tried on Maelstrom 0.2.4. */
import { expect, test } from 'vitest';
import { receiveLine, toJson } from '../../../src/workbench/hosts/node-lines.ts';

/** Parses a line. Returns the message as other nodes would receive it, and the complaint about any other text. */
function received(line: string): { readonly message?: string; readonly said?: string } {
  const all: { message?: string; said?: string } = {};
  const say = (text: string): void => void (all.said = text);
  receiveLine(line, {
    onMessage: (message) => (all.message = toJson(message)),
    onIgnored: say,
    onGarbage: say,
    onOverLimit: say,
    onEnd: say,
  });
  return all;
}

const message = '{"src":"n0","dest":"c1","body":{"type":"read_ok","value":5,"in_reply_to":1}}';
const withBody = (body: string): string => `{"src":"n0","dest":"c1","body":${body}}`;

test.each([
  ['an id that is a whole number', message.replace('{', '{"id":7,')],
  ['white space around it', ` ${message}\t\r`],
])('a message with %s is accepted', (_, line) => {
  expect(received(line)).toEqual({ message });
});

test.each([
  ['text', ' and so on'],
  ['another message', message],
  ['a bracket', '}'],
])(
  'if a message is followed by %s on the same line, the message is accepted and the rest is reported',
  (_, rest) => {
    expect(received(message + rest)).toEqual({
      message,
      said: `wrote more after a message, on the same line: ${rest.trim()}`,
    });
  },
);

test.each([
  ['no JSON', 'hello'],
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
  ['a body that is a number', withBody('5.0')],
  ['a body that is text', withBody('"hi"')],
])('a line with %s is reported as not a message', (_, line) => {
  expect(received(line)).toEqual({ said: `wrote a line that is not a message: ${line.slice(0, 500)}` });
});

test('a line that is nested too deeply is reported with the limit', () => {
  expect(received(withBody(`{"a":${'['.repeat(999)}${']'.repeat(999)}}`))).toEqual({
    said: 'wrote a line that is nested deeper than the limit of 1000 levels',
  });
});

test.each(['', '\r', ' \t'])('the line %j is reported as an empty line', (line) => {
  expect(received(line)).toEqual({ said: 'wrote an empty line' });
});

test('a message whose src is null, as from a node before init, is accepted with an empty src', () => {
  expect(received('{"src":null,"dest":"n1","body":{}}')).toEqual({
    message: '{"src":"","dest":"n1","body":{}}',
  });
});

test('a message with an unknown top-level key is rejected, and the complaint names the key', () => {
  const line = message.replace('{', '{"in_reply_to":1,');
  expect(received(line)).toEqual({ said: `wrote a message with in_reply_to outside of body: ${line}` });
});

test.each(['null', '[]', '""'])(
  'a body of %s, like a missing body, is treated as an empty object',
  (body) => {
    expect(received(withBody(body))).toEqual({ message: withBody('{}') });
    expect(received('{"src":"n0","dest":"c1"}')).toEqual({ message: withBody('{}') });
  },
);

test('an unescaped tab inside a string is accepted', () => {
  expect(received(withBody('{"text":"a\tb"}'))).toEqual({ message: withBody('{"text":"a\\tb"}') });
});

test('large integers and decimals such as 5.0 are passed on exactly, and 1e3 becomes 1000.0', () => {
  const body =
    '{"msg_id":5577006791947779410,"value":5.0,"all":[1,2.5,-3.0,9007199254740993],"text":"5.0 \\u0000 \\"1e3"}';
  expect(received(withBody(body))).toEqual({ message: withBody(body) });
  expect(received(withBody('{"value":1e3}'))).toEqual({ message: withBody('{"value":1000.0}') });
});

test('a message of several megabytes is accepted', () => {
  const body = `{"text":"${'\\n2.0'.repeat(2 ** 20)}","tab":"\t","value":5.0}`;
  expect(received(withBody(body)).message?.length).toBe(withBody(body).length + 1);
});
