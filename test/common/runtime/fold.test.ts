import { expect, test } from 'vitest';
import { COLUMNS, fold } from '../../../src/common/runtime/fold.ts';

test('text that fits in 80 columns stays on one line', () => {
  const text = 'x'.repeat(39) + ' ' + 'y'.repeat(40);
  expect(text).toHaveLength(COLUMNS);
  expect(fold(text)).toEqual([text]);
  expect(fold('')).toEqual(['']);
});

test('longer text is broken between words, and the following lines are indented', () => {
  const text = `${'x'.repeat(39)} ${'y'.repeat(41)} z`;
  expect(fold(text, '    ')).toEqual(['x'.repeat(39), `    ${'y'.repeat(41)} z`]);
});

test('lines are broken after a comma if possible, so that a phrase stays on one line', () => {
  const text = `${'x'.repeat(60)}, one phrase, another one, ${'y'.repeat(40)} ${'z'.repeat(40)}`;
  expect(fold(text)).toEqual([
    `${'x'.repeat(60)}, one phrase,`,
    `  another one, ${'y'.repeat(40)}`,
    `  ${'z'.repeat(40)}`,
  ]);
});

test('a word that is longer than a line keeps its end, and its beginning is replaced by an ellipsis', () => {
  const path = `/${'long/'.repeat(40)}node`;
  const lines = fold(`${path} and ${path}: 3 nodes`);
  expect(lines.map((line) => line.length)).toEqual([80, 80, 9]);
  expect(lines[0]).toMatch(/^….*long\/node$/);
  expect(lines[1]).toMatch(/^ {2}and ….*long\/node:$/);
});
