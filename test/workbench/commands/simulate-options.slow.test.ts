/** Tests how `simulate` parses its command line. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { UsageError } from '../../../src/common/cli/arguments.ts';
import { type Flags, type Given, parseOptions } from '../../../src/common/cli/settings.ts';
import {
  applyFlags,
  maelstromDefaults,
  runFlags,
  seedFlag,
  toFlags,
} from '../../../src/workbench/commands/run-options.ts';
import {
  applyServerFlags,
  etcd,
  peers,
  toServerFlags,
} from '../../../src/workbench/commands/server-run-options.ts';
import { seedOptions, simulateCommand } from '../../../src/workbench/commands/simulate-command.ts';
import { drawEtcdOptions, smallerEtcdOptions } from '../../../src/server/simulation/etcd/options.ts';
import { drawOptions, smallerOptions } from '../../../src/workbench/run/options.ts';
import { drawPeersOptions, smallerPeersOptions } from '../../../src/server/simulation/peers/options.ts';

const seeds = Array.from({ length: 50 }, (_, index) => index + 1);

describe('the flags that are printed for a run parse back to exactly the same options', () => {
  const numbers = ['rate', 'time-limit', 'recovery-time', 'latency', 'nemesis-interval'];
  const number = fc.double({ min: 0.001, max: 1000, noNaN: true }).map(String);
  const given = fc.dictionary(fc.constantFrom(...numbers), number);

  /** `changed` applies flags to the options `base`. */
  function testRuns<Options extends object>(
    name: string,
    flags: Flags,
    changed: (base: Options, values: Given) => Options,
    draw: (seed: number) => Options,
    smaller: (options: Options) => Iterable<Options>,
    defaults: (seed: number) => Options,
    print: (options: Options) => string,
  ): void {
    test(`for a simulation of ${name}`, () => {
      fc.assert(
        fc.property(fc.nat(), given, fc.array(fc.nat(), { maxLength: 8 }), (seed, values, choices) => {
          // A search can produce options that are drawn at random, changed by flags, and then shrunk several times.
          let options = changed(draw(seed), values);
          for (const choice of choices) {
            const candidates = [...smaller(options)];
            options = candidates[choice % candidates.length] ?? options;
          }
          const printed = parseOptions(print(options).split(' '), [{ seed: seedFlag('') }, flags]).values;
          expect(changed(defaults(Number(printed['seed'])), printed)).toEqual(options);
        }),
      );
    });
  }

  testRuns(
    'nodes',
    runFlags('simulate'),
    applyFlags,
    drawOptions,
    smallerOptions,
    maelstromDefaults,
    toFlags,
  );
  testRuns(
    'servers among peers',
    peers.flags,
    (base, values) => applyServerFlags(peers.flags, base, values),
    drawPeersOptions,
    smallerPeersOptions,
    peers.defaults,
    (options) => toServerFlags(peers.flags, options),
  );
  testRuns(
    'servers on etcd',
    etcd.flags,
    (base, values) => applyServerFlags(etcd.flags, base, values),
    drawEtcdOptions,
    smallerEtcdOptions,
    etcd.defaults,
    (options) => toServerFlags(etcd.flags, options),
  );
});

describe('the network model', () => {
  const networks = (flags: Given): Set<string> =>
    new Set(seeds.map((seed) => seedOptions(seed, flags).network));

  test('is chosen at random for each seed of a search, unless --network is given', () => {
    expect(networks({})).toEqual(new Set(['maelstrom', 'ideal']));
    expect(networks({ network: 'ideal' })).toEqual(new Set(['ideal']));
  });

  test("defaults to Maelstrom's network for a single run", () => {
    expect(applyFlags(maelstromDefaults(1), {}).network).toBe('maelstrom');
  });
});

test.each([
  ['peers', '--check', 'cannot be used with -w peers'],
  ['etcd', '--network', 'cannot be used with -w etcd'],
  ['peers', '--store-model', 'cannot be used with -w peers'],
  ['etcd', '--concurrency', 'cannot be used with -w etcd'],
  ['g-counter', '--clock-skew', 'requires -w peers'],
  ['peers', '--members', 'requires -w etcd'],
])('with -w %s, %s is refused', async (workload, flag, why) => {
  const args = ['-w', workload, flag, '1'];
  await expect(simulateCommand(args, AbortSignal.abort())).rejects.toThrow(new UsageError(`${flag} ${why}`));
});

test.each([
  [{ 'time-limit': '1.5' }, { timeLimitMs: 1500 }],
  [{ 'time-limit': '0' }, { timeLimitMs: 0 }],
  [{ latency: '0.5' }, { latencyMs: 0.5 }],
  [{ nemesis: '' }, { faults: new Set() }],
])('simulate accepts %j, although Maelstrom refuses it', (flags, options) => {
  expect(applyFlags(maelstromDefaults(1), flags)).toMatchObject(options);
});

test.each([
  [{ concurrency: '0' }, "--concurrency takes a number like 6 or 2n, not '0'"],
  [{ 'nemesis-interval': '1/2' }, "--nemesis-interval takes a number from 0.001 to 1000000, not '1/2'"],
])('simulate refuses %j, although Maelstrom accepts it', (flags, complaint) => {
  expect(() => applyFlags(maelstromDefaults(1), flags)).toThrow(new UsageError(complaint));
});
