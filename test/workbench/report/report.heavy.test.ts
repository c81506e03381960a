import { describe, expect, test } from 'vitest';
import { report } from '../../../src/workbench/report/report.ts';
import type { ReportInput } from '../../../src/workbench/report/view.ts';
import { INTERRUPTED, type Operation, type ProtocolProblem } from '../../../src/workbench/run/trace.ts';
import { picture, visible } from './report-pictures.ts';
import {
  add,
  delivery,
  inputOf,
  longHistory,
  read,
  unanswered,
} from '../../support/workbench/report-runs.ts';

const missing = [add(0, 1, 3), add(2, 3, 4, { node: 'n2' }), read(4, 5, 3)];
/** An add that may have happened at any time. */
const maybe = (delta: number): Operation => add(0, 99, delta, { outcome: 'info' });

/** Returns a protocol problem: n0 wrote an invalid line, after which its output is ignored. */
const silencing = (line: number): ProtocolProblem => ({
  node: 'n0',
  timeMs: 2,
  kind: 'line',
  text: `wrote line ${line}`,
  silenced: true,
});

const pictureNames = [
  'latency-quantiles.svg',
  'latency-raw.svg',
  'messages.svg',
  'rate.svg',
  'timeline.svg',
  'value.svg',
];

/** Returns the number of crosses that mark incorrect reads in a picture. */
const crosses = (svg: string): number =>
  [...svg.matchAll(/<(?:g|path) class="stroke thick bad"[^]*?(?:<\/g>|\/>)/g)].flatMap(([group]) => [
    ...group.matchAll(/m-3 -3l6 6m0 -6l-6 6/g),
  ]).length;

/** Whether every tag that is opened is closed, in order. */
function isBalanced(markup: string): boolean {
  const open: (string | undefined)[] = [];
  for (const [, closing, name, own] of markup.matchAll(/<(\/?)([a-z][\w-]*)(?:\s[^<>]*?)?(\/?)>/gi)) {
    if (closing === '/' && open.pop() !== name) return false;
    if (closing === '' && own === '') open.push(name);
  }
  return open.length === 0;
}

describe('the summary at the top of the report', () => {
  const before = (html: string): string => visible(html.slice(0, html.indexOf('id="value"')));

  test('says that a read misses adds, and which', () => {
    const text = before(report(inputOf(missing)).html);
    for (const part of [
      'INVALID',
      'n1 answered 3; the only correct answer was 7',
      '1 of 1 read',
      '0.004 s',
      'the last add of n2',
    ]) {
      expect(text.toLowerCase()).toContain(part.toLowerCase());
    }
    expect(text).toContain('history.jsonl, index 4 and 5');
  });

  test.each<[string, Operation[], string]>([
    ['returns too much', [add(0, 1, 3), read(2, 3, 6)], 'n1 answered 6; no more than 3 had ever been added'],
    [
      'returns a sum that no subset of the adds has',
      [add(0, 1, 1), add(2, 9, 5, { outcome: 'info' }), read(4, 5, 3)],
      'n1 answered 3, but no combination of the adds has that sum',
    ],
    [
      'returns less than another read',
      [add(0, 9, 5, { outcome: 'info' }), read(1, 2, 5), read(3, 4, 0)],
      'n1 answered 0 after 5 had already been reached',
    ],
    [
      'is a final add without an acknowledgement',
      [add(0, 1, 1, { outcome: 'info', final: true })],
      'n0 left its final add without a successful answer',
    ],
    [
      'returns less than another read and the adds after it',
      [maybe(3), add(1, 98, 5, { outcome: 'info' }), read(2, 3, 5), add(4, 5, 2), read(6, 7, 5)],
      'n1 answered 5 after 7 had already been reached',
    ],
    [
      'is a final read without a reply',
      [unanswered(0, 1, { final: true })],
      'n1 left its final read without a successful answer',
    ],
    [
      'returns a sum that only becomes correct later',
      [read(0, 1, 3), add(2, 3, 3)],
      'no more than 0 had ever been added',
    ],
  ])('says what is wrong with an operation that %s', (_, operations, headline) => {
    expect(before(report(inputOf(operations)).html)).toContain(headline);
  });

  test('says VALID for a valid run, with the number of reads that were checked', () => {
    const text = before(report(inputOf([add(0, 1, 3), read(2, 3, 3), read(4, 5, 3, { final: true })])).html);
    expect(text).toContain('VALID');
    expect(text).not.toContain('INVALID');
    expect(text).toContain('2 reads, each with all adds');
  });

  test('names the problems of a run that was interrupted', () => {
    const { html } = report(inputOf(missing, {}, {}, { stopped: INTERRUPTED }));
    for (const part of ['interrupted', 'n1 answered 3; the only correct answer was 7']) {
      expect(before(html)).toContain(part);
    }
  });

  test('shows the command of the program with shell quoting and HTML escaping', () => {
    const program = ['./my node', '--greeting', "it's <me>", ''];
    const { html } = report(inputOf(missing, {}, {}, { program }));
    expect(html).toContain(
      String.raw`<code>&#39;./my node&#39; --greeting &#39;it&#39;\&#39;&#39;s &lt;me&gt;&#39; &#39;&#39;</code>`,
    );
  });

  test('shows why a run never started, and neither figures nor empty plots', () => {
    const reason = 'n1 exited with status 3; its last words: <oh & no>';
    const { html, pictures } = report(inputOf([], {}, {}, { stopped: { kind: 'protocol', text: reason } }));
    const text = visible(html);
    expect(text).toContain('n1 exited with status 3; its last words: &lt;oh &amp; no&gt;');
    for (const part of ['latency, ms', 'per operation', '0 %', 'final reads'])
      expect(text).not.toContain(part);
    expect(text).toContain('time limit');
    expect([...pictures.keys()]).toEqual(['messages.svg']);
  });

  test('lists all protocol violations, although it shows only some of them in detail', () => {
    const protocolProblems = Array.from({ length: 9 }, (_, i) => silencing(i));
    const { html } = report(inputOf(missing, {}, {}, { protocolProblems }));
    expect(before(html)).toContain('The check “every read” found 10 problems');
    expect(html.match(/broken-rule/g)?.length).toBeLessThan(9);
    for (const { text } of protocolProblems) expect(before(html)).toContain(text);
  });
});

describe('the verdicts', () => {
  /** Returns the CSS class and the text of a verdict's card. */
  function verdict(html: string, name: string): { readonly look: string; readonly text: string } {
    const [, look = '', text = ''] =
      new RegExp(`class="verdict (\\w+)"><h2>(${name}[^]*?)</div>`).exec(html) ?? [];
    return { look, text: visible(text).trim() };
  }

  const final = (value: number): Operation => read(8, 9, value, { final: true });
  const right = [add(0, 1, 3), read(2, 3, 3)];
  const stale = [add(0, 1, 3), read(2, 3, 0)];

  test.each<[string, ReportInput, string, string]>([
    [
      'a correct run',
      inputOf([...right, final(3)]),
      'good VALID 1 final read, each an acceptable sum.',
      'good VALID 2 reads, each with all adds acknowledged before it.',
    ],
    [
      'a stale read before the end',
      inputOf([...stale, final(3)]),
      'good VALID 1 final read',
      'bad INVALID 1 problem, in 1 of 2 reads',
    ],
    [
      'wrong final reads',
      inputOf([...right, final(2), read(10, 11, 1, { node: 'n2', final: true })]),
      'bad INVALID The final read of 2 from n1 is not in [3 3], and 1 more.',
      'bad INVALID 2 problems, in 2 of 3 reads',
    ],
    [
      'a final read without an answer',
      inputOf([...right, unanswered(8, 9, { final: true })]),
      'warned VALID, though no final read was answered.',
      'bad INVALID 1 problem, in 1 of',
    ],
    [
      'a silenced node',
      inputOf([...right, final(3)], {}, {}, { protocolProblems: [silencing(0)] }),
      'warned VALID, though the output of n0 was ignored after 0.002 s, because it wrote line 0.',
      'bad INVALID 1 problem.',
    ],
    [
      'no reads at all',
      inputOf([add(0, 1, 3)]),
      'warned VALID, though there was no final read.',
      'warned VALID, though no read was answered.',
    ],
    [
      'a node that crashed at once',
      inputOf([], {}, {}, { stopped: { kind: 'protocol', text: 'n0 exited' } }),
      'bad NONE No verdict, because a node crashed',
      'bad INVALID 1 problem.',
    ],
    [
      'an interruption',
      inputOf(right, {}, {}, { stopped: INTERRUPTED }),
      'unsure UNKNOWN The run was cut short.',
      'unsure UNKNOWN The run was cut short; until then, nothing was wrong',
    ],
  ])(
    'of both checks are shown for %s, each with a style and an explanation',
    (_, input, maelstrom, strict) => {
      const { html } = report(input);
      const both = ["Maelstrom's check", 'every read'].map((name) => {
        const { look, text } = verdict(html, name);
        return `${look} ${text.replace(name, '').replace('decides the exit status', '').trim()}`;
      });
      expect(both).toEqual([expect.stringContaining(maelstrom), expect.stringContaining(strict)]);
    },
  );

  test.each([
    ['maelstrom', "Maelstrom's check", 'every read'],
    ['strict', 'every read', "Maelstrom's check"],
  ] as const)(
    'mark only the deciding check with "decides the exit status", under --check %s',
    (check, deciding, other) => {
      const { html } = report(inputOf(missing, {}, {}, { check }));
      expect(verdict(html, deciding).text).toContain('decides the exit status');
      expect(verdict(html, other).text).not.toContain('decides');
    },
  );

  test.each<[string, Operation[], boolean]>([
    ["if only Maelstrom's check passes", [...stale, final(3)], true],
    ['if both checks pass', [...right, final(3)], false],
    ['if both checks fail', [...stale, final(2)], false],
  ])(
    'have a note about what is enough for the challenge only when they disagree (%s)',
    (_, operations, says) => {
      expect(report(inputOf(operations)).html.includes('enough for the challenge')).toBe(says);
    },
  );
});

describe('in the chart of values, incorrect reads', () => {
  test('are all drawn, however many operations there are', () => {
    const operations = longHistory(10_000, 100);
    const input = inputOf(operations);
    const offenders = new Set(input.problems.map(({ operation: { completed } }) => completed.timeMs));
    expect(offenders.size).toBeGreaterThan(60);
    // Each read is drawn twice, as its value and as its deviation. The legend has one more cross.
    expect(crosses(picture(input, 'value.svg'))).toBe(2 * offenders.size + 1);
  });

  test('are drawn at the edge if they are far out of range, so that they do not distort the scale', () => {
    const operations = [...longHistory(300, 1000), read(700, 701, 10 ** 12)];
    const svg = picture(inputOf(operations), 'value.svg');
    expect(crosses(svg)).toBe(3);
    expect(visible(svg)).toContain(' 200 ');
  });
});

describe('untrusted text, such as node names, errors and message bodies,', () => {
  const evil = `</title><script>alert('"&')</script>\u0000\uD800`;

  test('is escaped in the page and in every picture', () => {
    const operations = [
      add(0, 1, 3, { node: evil, outcome: 'fail', error: evil }),
      read(2, 3, 9, { node: evil }),
    ];
    const input = inputOf(
      operations,
      {
        title: evil,
        deliveries: [
          delivery(1, evil, 'n0', { type: evil, text: evil }),
          delivery(2, 'n0', evil, { type: 'add', delta: evil }),
        ],
        window: { fromMs: 0, toMs: 10 },
        faults: [{ fault: evil, description: evil, fromMs: 0, toMs: 5 }],
        messageTypes: { [evil]: 3 },
      },
      { nodeIds: [evil, 'n0'] },
    );
    const { html, pictures } = report(input);
    for (const markup of [html, ...pictures.values()]) {
      expect(markup).not.toContain('<script');
      expect(markup).not.toContain('\u0000');
      expect(markup).not.toMatch(/\p{Cs}/u);
    }
    for (const svg of pictures.values()) expect(isBalanced(svg)).toBe(true);
  });
});

describe('the files of a report', () => {
  test('the page has no scripts and no external references, and all its internal links have a target', () => {
    const { html } = report(inputOf(longHistory(1000, 50)));
    expect(html).not.toMatch(/<(?:script|link|img|iframe|object|embed|base)\b/i);
    expect(html).not.toMatch(/\b(?:src|srcset|action|xlink:href)=|url\(|@import/i);
    expect([...html.matchAll(/\bhref="([^"]*)"/g)].every(([, target]) => target?.startsWith('#'))).toBe(true);
    for (const [, target] of html.matchAll(/\bhref="#([^"]*)"/g)) expect(html).toContain(`id="${target}"`);
  });

  test('each picture is a standalone SVG file that supports light and dark mode', () => {
    const { pictures } = report(inputOf(missing));
    expect([...pictures.keys()].toSorted()).toEqual(pictureNames);
    for (const svg of pictures.values()) {
      expect(svg).toMatch(/^<svg xmlns="http:\/\/www\.w3\.org\/2000\/svg"/);
      expect(svg).toContain('prefers-color-scheme:dark');
      expect(isBalanced(svg)).toBe(true);
    }
  });

  test.each<[string, ReportInput]>([
    ['no operations', inputOf([])],
    ['one operation', inputOf([add(0, 1, 3)])],
    ['operations that take no time', inputOf([add(0, 0, 3), read(0, 0, 0)])],
    ['one node', inputOf(missing, {}, { nodeIds: ['n0'], concurrency: 1 })],
    [
      '25 nodes',
      inputOf(missing, {}, { nodeIds: Array.from({ length: 25 }, (_, i) => `n${i}`), concurrency: 250 }),
    ],
    ['only failures', inputOf([unanswered(0, 1), add(2, 3, 1, { outcome: 'info', error: 'silence' })])],
    [
      'adds of negative deltas',
      inputOf([add(0, 1, -5), add(2, 9, -3, { outcome: 'info' }), read(4, 5, -5), read(6, 7, -9)]),
    ],
    [
      'a fault that never ends',
      inputOf(missing, { faults: [{ fault: 'loss', description: 'all', fromMs: 0, toMs: Infinity }] }),
    ],
  ])('a report of %s contains no NaN, Infinity or undefined', (_, input) => {
    const { html, pictures } = report(input);
    for (const markup of [html, ...pictures.values()]) expect(markup).not.toMatch(/NaN|Infinity|undefined/);
    for (const svg of pictures.values()) expect(isBalanced(svg)).toBe(true);
  });

  test('the page for 50,000 operations stays under 3 MB, even if many of the reads are incorrect', () => {
    const input = inputOf(longHistory(50_000, 2));
    const { html } = report(input);
    expect(Buffer.byteLength(html)).toBeLessThan(3_000_000);
  });

  test('every picture with a time axis shades and names the faults', () => {
    const faults = [{ fault: 'partition', description: 'halves: n0 | n1', fromMs: 0, toMs: 4 }];
    const deliveries = [
      delivery(1, 'n0', 'n1', { type: 'gossip' }),
      delivery(4, 'n0', 'n1', { type: 'gossip' }),
    ];
    const { pictures } = report(inputOf(missing, { faults, deliveries, window: { fromMs: 0, toMs: 10 } }));
    for (const name of pictureNames) {
      expect(pictures.get(name)).toContain('class="shade"');
      expect(visible(pictures.get(name) ?? '')).toContain('partition');
      expect(pictures.get(name)).toContain('halves: n0 | n1');
    }
  });
});
