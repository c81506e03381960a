import { describe, expect, test } from 'vitest';
import { lastReason, stderrAtExit } from '../../../src/workbench/hosts/stderr-reason.ts';

const PANIC = "thread '<unnamed>' (4711) panicked at src/main.rs:41:37:";
const NOTE = 'note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace';
const CAUSES = '\n\nCaused by:\n    0: parsing the total\n    1: invalid digit';

const frames = (count: number): string =>
  Array.from(
    { length: count },
    (_, at) => `\n   ${at}: counter::frame\n             at ./src/main.rs:9:5`,
  ).join('');

/** Checks the reason of a node that keeps running and logging, and the reason and excerpt of a node that exits. */
function expectReason(text: string, reason: string): void {
  const log = `Error: an earlier one\n\nStack backtrace:${frames(1)}\nreceived add\n${text}`.split('\n');
  expect(lastReason([...log, ' INFO received read'])).toBe(reason);
  const exit = stderrAtExit(log);
  expect(exit.reason).toBe(reason);
  expect(exit.stderr.filter((line) => line !== '…').length).toBeLessThanOrEqual(10);
  expect(exit.stderr.join('\n').split(reason.slice(-7))).toHaveLength(2);
}

describe.each([
  ['the note about backtraces', `\n${NOTE}`],
  ['nothing', ''],
  ['a short backtrace', `\nstack backtrace:${frames(4)}`],
  ['a long backtrace', `\nstack backtrace:${frames(40)}`],
])('the reason for a panic in Rust that is followed by %s', (_, after) => {
  test.each([
    ['its message', 'no such key', 'no such key'],
    ['a message that looks like an error', 'ParseError: bad digit', 'ParseError: bad digit'],
    [
      'the values of an assertion',
      'assertion failed\n  left: 1\n right: 2',
      'assertion failed left: 1 right: 2',
    ],
    [
      'the causes of an unwrapped error',
      `add failed${CAUSES}`,
      'add failed: parsing the total: invalid digit',
    ],
  ])('includes %s', (__, message, reason) => {
    expectReason(`${PANIC}\n${message}${after}`, `${PANIC} ${reason}`);
  });

  test('is a single line in the format of older versions', () => {
    const line = "thread 'main' panicked at 'no such key', src/main.rs:41:37";
    expectReason(line + after, line);
  });
});

test('the message of a panic includes lines that are not indented, if Rust marks its end', () => {
  expectReason(`${PANIC}\nbad state:\nno such key\n${NOTE}`, `${PANIC} bad state: no such key`);
});

describe.each([0, 2, 3, 40])('the reason for an error from anyhow with %i stack frames', (count) => {
  const after = count === 0 ? '' : `\n\nStack backtrace:${frames(count)}`;
  const many = Array.from({ length: 100 }, (_, at) => `\n${`${at}`.padStart(5)}: step ${at}`).join('');

  test.each([
    ['no cause', 'Error: no such key', 'Error: no such key'],
    ['one cause', 'Error: add\n\nCaused by:\n    ParseError: bad digit', 'Error: add: ParseError: bad digit'],
    ['several causes', `Error: add${CAUSES}`, 'Error: add: parsing the total: invalid digit'],
    [
      'a context of two lines',
      `Error: add\n{}\n${CAUSES}`,
      'Error: add {}: parsing the total: invalid digit',
    ],

    [
      '100 causes',
      `Error: add\n\nCaused by:${many}`,
      'Error: add: step 0: step 1 …: step 97: step 98: step 99',
    ],
  ])('ends with the most specific message if the error has %s', (_, text, reason) => {
    expectReason(text + after, reason);
  });

  test('is found if a program prints the error itself and exits', () => {
    expect(stderrAtExit(`add${CAUSES}${after}`.split('\n')).reason).toBe(
      'add: parsing the total: invalid digit',
    );
    expect(stderrAtExit(`no such key${after}`.split('\n')).reason).toBe('no such key');
  });
});

test.each([
  ['JavaScript', 'Error: no key', '\n    at f (/a.js:1:1) {\n  code: 20\n}\n\nNode.js v20.20.2'],
  ['Java', 'java.lang.IllegalStateException: no key', '\n\tat A.f(A.java:1)\nCaused by: java.io.IOException'],
])('the reason for an error in %s is a single line', (_, line, after) => {
  expectReason(line + after, line);
});

test.each([
  ['a warning with causes', `${'received gossip\n'.repeat(3)}WARN retrying${CAUSES}`],
  ['the panic of a thread that joins it', `${PANIC}\nunwrap on an Err value: Any { .. }`],
  ['a panic at its poisoned mutex', `${PANIC}\nlock failed: PoisonError { .. }`],
])('the reason for a panic is neither hidden nor changed by %s', (_, later) => {
  expectReason(`${PANIC}\nno such key\n${later}`, `${PANIC} no such key`);
});

test('an ordinary log line long before an exit is not taken for its reason', () => {
  expect(stderrAtExit(`received add${frames(6)}`.split('\n')).reason).toBeUndefined();
});

test('a panic at a poisoned mutex is the reason if the error before it is not a panic', () => {
  expectReason(`${PANIC}\nlock failed: PoisonError { .. }`, `${PANIC} lock failed: PoisonError { .. }`);
});
