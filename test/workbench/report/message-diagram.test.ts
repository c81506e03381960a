import { describe, expect, test } from 'vitest';
import { checkEveryRead } from '../../../src/workbench/challenges/counter/every-read.ts';
import { diagramWindow } from '../../../src/workbench/report/view.ts';
import { picture, visible } from './report-pictures.ts';
import { add, delivery, inputOf, longHistory, read } from '../../support/workbench/report-runs.ts';

describe('in the message diagram, messages', () => {
  const window = { fromMs: 0, toMs: 20 };

  test('that were lost end in a cross, the others do not', () => {
    const deliveries = [
      delivery(1, 'n0', 'seq-kv', { type: 'read', key: 'a' }),
      delivery(2, 'n0', 'seq-kv', { type: 'cas', key: 'a', from: 4, to: 7 }, { receivedMs: undefined }),
    ];
    const svg = picture(inputOf([], { deliveries, window }), 'messages.svg');
    expect([...svg.matchAll(/class="[^"]*\blost\b/g)]).toHaveLength(1);
    expect(visible(svg)).toContain('cas a 4→7');
  });

  test('of the first wrong read are highlighted, and no others', () => {
    const deliveries = [
      delivery(2, 'c0', 'n1', { type: 'read', msg_id: 1 }, { receivedMs: 2 }),
      delivery(3, 'n1', 'c0', { type: 'read_ok', value: 0, in_reply_to: 1 }, { receivedMs: 3 }),
      delivery(4, 'c1', 'n1', { type: 'read', msg_id: 1 }, { receivedMs: 4 }),
      delivery(5, 'n1', 'c1', { type: 'read_ok', value: 3, in_reply_to: 1 }, { receivedMs: 5 }),
    ];
    const svg = picture(
      inputOf([add(0, 1, 3), add(2, 3, 4, { node: 'n2' }), read(4, 5, 3)], { deliveries, window }),
      'messages.svg',
    );
    const loud = [...svg.matchAll(/<g class="bad"><title>([^<]*)/g)].map(([, title]) => title);
    expect(loud).toHaveLength(2);
    expect(loud.every((title) => title?.includes('c1'))).toBe(true);
  });

  test('are drawn between one lane for each node and service, and a shared lane for all clients', () => {
    const deliveries = [
      delivery(1, 'c0', 'n0', { type: 'add', delta: 3 }),
      delivery(2, 'c7', 'n0', { type: 'add', delta: 3 }),
      delivery(3, 'n0', 'seq-kv', { type: 'read', key: 'a' }),
    ];
    const text = visible(picture(inputOf([], { deliveries, window }), 'messages.svg'));
    for (const lane of ['clients', 'n0', 'n1', 'n2', 'seq-kv']) expect(text).toContain(` ${lane} `);
  });
});

describe('the time window of the message diagram', () => {
  test('contains the first wrong read and the add before it', () => {
    const operations = longHistory(3000, 500);
    const problems = checkEveryRead(operations);
    const window = diagramWindow(operations, problems);
    const first = problems[0]?.operation;
    expect(window.toMs).toBeGreaterThanOrEqual(first?.completed.timeMs ?? Infinity);
    expect(window.fromMs).toBeLessThan((first?.invoked.timeMs ?? 0) - 4);
    expect(window.toMs - window.fromMs).toBeLessThan(80);
  });

  test('is the beginning of the run if nothing is wrong, and is not empty even if nothing happened', () => {
    const operations = longHistory(3000, 5000);
    expect(diagramWindow(operations, checkEveryRead(operations))).toMatchObject({ fromMs: 0 });
    const { fromMs, toMs } = diagramWindow([], checkEveryRead([]));
    expect(fromMs).toBeLessThan(toMs);
  });
});
