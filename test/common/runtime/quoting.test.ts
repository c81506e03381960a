/** Tests that text from users stays text in a terminal, in XML and in a shell. */
import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { printable, replaceControls, shellWord } from '../../../src/common/runtime/quoting.ts';

test('printable escapes control characters and changes of direction, and keeps other text', () => {
  expect(printable('é\n\t\u001b\u007f\u009b\u202e🦀')).toBe(String.raw`é\n\t\u001b\u007f\u009b\u202e🦀`);
});

test('replaceControls replaces the characters that XML forbids, apart from those that the caller keeps', () => {
  expect(replaceControls('a\n\r\ud800\uffff🦀', '\n')).toBe('a\n\ufffd\ufffd\ufffd🦀');
});

test('a shell reads the result of shellWord as the original word', () => {
  const words = ['plain/path.txt', '', 'two words', "it's", '$HOME', '*', '~', '=ls', 'a\\b', 'a\nb', '#x'];
  const script = `printf '%s\\0' ${words.map((word) => shellWord(word)).join(' ')}`;
  expect(execFileSync('/bin/sh', ['-c', script], { encoding: 'utf8' }).split('\0').slice(0, -1)).toEqual(
    words,
  );
});
