/** Tests that a flag's parsing, environment variable, help and formatting all follow from its one declaration. */
import { describe, expect, test } from 'vitest';
import { UsageError } from '../../../src/common/cli/arguments.ts';
import * as flag from '../../../src/common/cli/flags.ts';
import { argumentsFor, helpOf, parseOptions, Settings } from '../../../src/common/cli/settings.ts';

const flags = {
  maxCats: flag.count('--max-cats N', 'how many cats there can be', { default: 3, max: 9 }),
  napMs: flag.number('--nap SECONDS', 'how long they sleep (default {default}; 0 for cats that never do)', {
    default: 1.5,
    unit: 1000,
    min: 0,
  }),
  name: flag.text('-n, --name NAME', 'what the first is called', String),
  isLoud: flag.toggle('--loud', 'let them purr'),
};

const valuesOf = (args: string[], environment = {}) =>
  new Settings(parseOptions(args, [flags]).values, environment).valuesOf(flags);

test('a flag takes its value from the command line, then from its environment variable, and then from its default', () => {
  expect(valuesOf([])).toEqual({ maxCats: 3, napMs: 1500, name: undefined, isLoud: false });
  const environment = { MAX_CATS: '4', NAP: '2', NAME: '', LOUD: 'yes' };
  expect(valuesOf([], environment)).toEqual({ maxCats: 4, napMs: 2000, name: undefined, isLoud: true });
  expect(valuesOf(['--max-cats', '5', '-nTom'], environment)).toMatchObject({ maxCats: 5, name: 'Tom' });
});

test.each([
  [['--max-cats', '10'], {}, "--max-cats takes a whole number from 1 to 9, not '10'"],
  [[], { MAX_CATS: 'x' }, "MAX_CATS takes a whole number from 1 to 9, not 'x'"],
  [['--max-cat=3'], {}, "Unknown option '--max-cat' (did you mean --max-cats?)"],
  [['--name='], {}, "--name takes a value, not ''"],
])(
  'the arguments %j with the environment %j are rejected with the message: %s',
  (args, environment, message) => {
    expect(() => valuesOf(args, environment)).toThrow(new UsageError(message));
  },
);

describe('a flag that takes a whole number', () => {
  const limit = flag.count('--limit N', 'a limit', { default: 1, max: 10_000_000 });

  test.each([
    ['1e+06', 1_000_000],
    ['1E6', 1_000_000],
    ['2.5e+06', 2_500_000],
    ['1.000000e+06', 1_000_000],
    ['600.0', 600],
    [' +600 ', 600],
  ])('reads %j as %d', (text, value) => {
    expect(limit.read(text, 'LIMIT')).toBe(value);
  });

  test.each(['1.000', '1.000.000', '1,000', '1.5', '1.25e1', '1e-1', '1e8', '1e999', '1e', '600.', '0x10'])(
    'refuses %j',
    (text) => {
      expect(() => limit.read(text, 'LIMIT')).toThrow(
        new UsageError(`LIMIT takes a whole number from 1 to 10000000, not '${text}'`),
      );
    },
  );
});

test.each([
  ['y', true],
  ['Y', true],
  ['n', false],
  ['N', false],
])('the word %j sets the variable of a switch to %s', (LOUD, isLoud) => {
  expect(valuesOf([], { LOUD })).toMatchObject({ isLoud });
});

test('the help for flags shows their defaults, and is wrapped to the given width', () => {
  expect(`\n${helpOf(flags, 18, 60)}`).toBe(`
  --max-cats N    how many cats there can be (default 3)
  --nap SECONDS   how long they sleep (default 1.5; 0 for
                  cats that never do)
  -n, --name NAME what the first is called
  --loud          let them purr`);
});

test('argumentsFor formats values as arguments that parse back to the same values, and omits unset flags', () => {
  const values = { maxCats: 7, napMs: 250, name: 'Tom', isLoud: true };
  const args = argumentsFor(flags, values);
  expect(args).toBe('--max-cats 7 --nap 0.25 --name Tom --loud');
  expect(valuesOf(args.split(' '))).toEqual(values);
  expect(argumentsFor(flags, { maxCats: 7, name: undefined, isLoud: false })).toBe('--max-cats 7');
});
