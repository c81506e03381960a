import { expect, test } from 'vitest';
import { StatusLine } from '../../../src/common/runtime/status-line.ts';
import { TestScreen } from '../../support/process/screen.ts';

test('a new status replaces the previous one on the same line', () => {
  const screen = new TestScreen(40);
  const line = new StatusLine(screen);
  line.show('a long status');
  line.show('short');
  expect(screen.rows).toEqual(['short']);
});

test('a status that is too wide for the terminal is truncated with an ellipsis', () => {
  const screen = new TestScreen(10);
  const line = new StatusLine(screen);
  line.show('1234567');
  expect(screen.rows).toEqual(['1234567']);
  line.show('12345678');
  expect(screen.rows).toEqual(['123456…']);
});

test('a status is truncated to the current width of the terminal after a resize', () => {
  const screen = new TestScreen(10);
  const line = new StatusLine(screen);
  screen.columns = 8;
  line.show('1234567890');
  expect(screen.rows).toEqual(['1234…']);
  screen.columns = 20;
  line.show('1234567890');
  expect(screen.rows).toEqual(['1234567890']);
});

test('a terminal that reports a width of 0 is assumed to have 80 columns', () => {
  const screen = new TestScreen(0);
  new StatusLine(screen).show('x'.repeat(100));
  expect(screen.text).toBe(`\r\x1b[K${'x'.repeat(76)}…`);
});

test('erase removes the whole status, and also a ^C that the terminal has printed after it', () => {
  const screen = new TestScreen(20);
  const line = new StatusLine(screen);
  line.show('a status that is as wide as the terminal');
  screen.write('^C');
  line.erase();
  screen.write('next\n');
  expect(screen.rows).toEqual(['next', '']);
});

test('erase writes nothing if no status is shown', () => {
  const screen = new TestScreen(20);
  const line = new StatusLine(screen);
  line.erase();
  line.show('x');
  line.erase();
  line.erase();
  expect(screen.text).toBe('\r\x1b[Kx\r\x1b[K');
});
