/** Tests which lines of the files of tokens and keys get a warning, and which do not. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { below, streams } from '../../../src/common/sim/random.ts';
import { secretWarnings } from '../../../src/server/commands/secret-warnings.ts';
import { serverOptionsFrom } from '../../../src/server/commands/server-options.ts';
import { temporaryDirectory } from '../../support/process/program.ts';

const [MAIN, OLD, PUBLIC] = ['c47d'.repeat(16), '3e9a'.repeat(16), '8c3f6a0d9b'];
const TOKENS_FILE = join(temporaryDirectory(), 'tokens');

function warningsWith(env: Readonly<Record<string, string>>): string[] {
  const { readSecrets, isPublic } = serverOptionsFrom([], { TOKEN: MAIN, ...env });
  const secrets = readSecrets();
  return secrets === undefined ? [] : secretWarnings(secrets, isPublic);
}

function warningsAbout(lines: string, env: Readonly<Record<string, string>> = {}): string[] {
  writeFileSync(TOKENS_FILE, lines);
  return warningsWith({ TOKENS_FILE, ...env });
}

const starting = (text: string) => expect.toSatisfy((warning: string) => warning.startsWith(text), text);

const VARIABLES = ['__SHOP_TOKEN__', 'null', 'undefined', 'None'];

describe('warnings about a main token', () => {
  const expectWarning = (token: string) =>
    expect(warningsWith({ TOKEN: `${MAIN}\n\n${token}` })).toEqual([
      starting(`main token 2 of 2 looks like a placeholder`),
    ]);

  test.each([
    '__TOKEN_OF_THE_SHOP__',
    'your-token-goes-here',
    '/run/secrets/token',
    'REPLACE_ME_BEFORE_2028',
    'changeme12345678',
    'YOUR_TOKEN_HERE_123',
    'xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx',
    '0'.repeat(32),
  ])('a main token gets a warning if it is the placeholder %s', (token) => expectWarning(token));

  test('a main token gets a warning only once if it also serves as the cluster key', () => {
    expect(warningsWith({ TOKEN: 'your-token-goes-here' })).toEqual([starting('the main token looks')]);
  });
});

describe('warnings about a cluster key', () => {
  test('a cluster key gets a warning of its own if the main token has the same mistake, because each has to be replaced', () => {
    const secret = 'your-secret-goes-here';
    expect(warningsWith({ TOKEN: secret, CLUSTER_KEY: secret })).toEqual([
      starting('the main token looks'),
      starting('the cluster key looks'),
    ]);
  });
});

describe('a line of the file of restricted tokens', () => {
  test.each(VARIABLES)(
    'a line of the tokens file gets a warning if its token is %s, whatever it permits',
    (token) => {
      expect(warningsAbout(`# The shop\n\n${token} increment orders/`)).toEqual([
        starting('--tokens-file, line 3: the token looks like a placeholder'),
      ]);
    },
  );

  test.each(['TOKEN_OF_THE_SHOP', 'your-token-goes-here'])(
    'a line of the tokens file with the token %s only gets a warning if it permits reading all counters',
    (token) => {
      expect(warningsAbout(`${token} read likes/\n${token} increment likes/\n${token} read`)).toEqual([
        starting('--tokens-file, line 3: the token '),
      ]);
    },
  );

  test.each([
    ['read likes/ # badges', 'prefix seems to include a comment'],
    ['increment likes/# The shop', 'prefix seems to include a comment'],
    ['read # Prometheus', 'prefix seems to include a comment'],
    ['read likes/ // badges', 'prefix seems to include a comment'],
    ['read-key likes/tea #badge', 'key seems to include a comment'],
    [`increment-key:1 likes/tea${PUBLIC} read likes/`, 'key seems to include another permission'],
    [`increment likes/${OLD} read`, 'prefix seems to include another permission'],
    ['increment a/pub increment:1 views', 'prefix seems to include another permission'],
    ['increment likes/ read likes/', 'prefix seems to include another permission'],
    ['read increment likes/', 'prefix seems to include another permission'],
    ['read *', 'prefix seems to include a wildcard'],
    ['increment likes/*', 'prefix seems to include a wildcard'],
    ['increment-key posts/*/likes', 'key seems to include a wildcard'],
    ['read ""', 'prefix seems to include quotes'],
    ["read-key 'likes/green tea'", 'key seems to include quotes'],
    ['read “likes/”', 'prefix seems to include quotes'],
  ])('a line of the tokens file gets a warning for the permission %s', (permission, warning) => {
    expect(warningsAbout(`${PUBLIC} ${permission}`)).toEqual([
      starting(`--tokens-file, line 1: the ${warning}`),
    ]);
  });

  test.each([
    'likes/c#',
    'tags/#tea',
    '#tea',
    'bugs/issue #12',
    'likes/green tea',
    'books/how to read a map',
    'posts/must read',
    'notifications read',
    'https://example.org/tea',
    'sums/2*3',
    "likes/rock 'n' roll",
  ])('a line of the tokens file gets no warning for the key %s', (key) => {
    expect(warningsAbout(`${PUBLIC} increment-key:1 ${key}`)).toEqual([]);
  });
});

test('a server that is public gets one warning about all permissions to read, and none about other permissions', () => {
  const open = { PUBLIC: 'yes' };
  expect(warningsAbout(`${PUBLIC} read likes/\n${PUBLIC} read-key views`, open)).toEqual([
    starting('the read permissions in --tokens-file have no effect'),
  ]);
  expect(warningsAbout(`${PUBLIC} increment likes/`, open)).toEqual([]);
});

test('a file with a mistake on every line gets 20 warnings and their total, which hide no warning about another file', () => {
  const warnings = warningsAbout('null increment orders/\n', {
    TOKEN: 'your-token-goes-here\n'.repeat(1000),
  });
  expect(warnings.slice(19)).toEqual([
    starting('main token 20 of 1000 '),
    starting('only the first 20 of 1000 warnings about main tokens are shown'),
    starting('--tokens-file, line 1: '),
  ]);
});

describe('good secrets', () => {
  test.each([
    MAIN.slice(0, 16),
    'secret_QwLkmBvRtsWzyHcdNfgJ',
    '0b9e4f1c-7a52-4d36-9c80-e1f2a3b4c5d6',
    `exchange-me-${OLD}`,
    'monkey-kettle-lantern-fog',
  ])('good secrets get no warning: %s', (secret) => {
    expect(warningsWith({ TOKEN: secret, CLUSTER_KEY: secret })).toEqual([]);
    expect(warningsAbout(`${secret} read`)).toEqual([]);
  });

  const SAMPLES = 2000;
  const LETTERS_AND_DIGITS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789';

  /** Returns the share of random secrets that get a warning. They have 16 characters, which is the hardest case. */
  function shareOfWarnings(alphabet: string): number {
    const random = streams(1)('secrets');
    const keys = Array.from({ length: SAMPLES }, () =>
      Array.from({ length: 16 }, () => alphabet[below(random, alphabet.length)]).join(''),
    );
    return keys.flatMap((key) => secretWarnings({ tokens: undefined, keys: [key] }, false)).length / SAMPLES;
  }

  test.each([
    ['hex', '0123456789abcdef'],
    ['Base64', `${LETTERS_AND_DIGITS}+/`],
    ['Base64 for URLs', `${LETTERS_AND_DIGITS}-_`],
  ])('good secrets get no warning if they are random texts in %s', (_, alphabet) => {
    expect(shareOfWarnings(alphabet)).toBe(0);
  });
});
