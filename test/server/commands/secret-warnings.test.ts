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
  const { readSecrets, isPrivate } = serverOptionsFrom([], { TOKEN: MAIN, PRIVATE: 'yes', ...env });
  const secrets = readSecrets();
  return secrets === undefined ? [] : secretWarnings(secrets, isPrivate);
}

function warningsAbout(lines: string, env: Readonly<Record<string, string>> = {}): string[] {
  writeFileSync(TOKENS_FILE, lines);
  return warningsWith({ TOKENS_FILE, ...env });
}

const starting = (text: string) => expect.toSatisfy((warning: string) => warning.startsWith(text), text);

const VARIABLES = [
  '${TOKEN}',
  '${SHOP_TOKEN_2:-default}',
  '${var.shop_token_2}',
  'shop-2-${SUFFIX}',
  '$(SHOP_TOKEN_2)',
  '$SHOP_TOKEN_2',
  '$shop_token_2',
  '$env:SHOP_TOKEN_2',
  '%SHOP_TOKEN_2%',
  '@SHOP_TOKEN@',
  '__SHOP_TOKEN__',
  '{{shop.token2}}',
  '<shop-token-2>',
  '$ANSIBLE_VAULT;1.1;AES256',
  'null',
  'undefined',
];

describe('a main token gets a warning', () => {
  const expectWarning = (token: string, weakness: string) =>
    expect(warningsWith({ TOKEN: `${MAIN}\n\n${token}` })).toEqual([
      starting(`main token 2 of 2 ${weakness}`),
    ]);

  test.each([
    ...['#', '##', ';', '//', '--'].map((marker) => marker + OLD),
    '#/xQ7+Lk2mB9vRt4sWz1yHc6dNf3gJp8aEu5iOo0Ab+c=',
    '#eyJhbGci.eyJzdWIi.c2lnbmF0',
    `#old:${OLD}(leaked)`,
    '#',
    '#'.repeat(40),
    'production:',
    '[production-cluster-2]',
  ])('if it is the comment or label %s', (token) => expectWarning(token, 'looks like a comment'));

  test.each([
    ...VARIABLES,
    'your-token-goes-here',
    '/run/secrets/token',
    'REPLACE_ME_BEFORE_2028',
    'changeme12345678',
    'YOUR_TOKEN_HERE_123',
    'xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx',
    '0'.repeat(32),
  ])('if it is the placeholder %s', (token) => expectWarning(token, 'looks like a placeholder'));

  test.each(['hunter2', MAIN.slice(0, 15)])('if it is as short as %s', (token) =>
    expectWarning(token, 'is shorter than 16 characters'),
  );

  test('only once if it also serves as the cluster key', () => {
    expect(warningsWith({ TOKEN: 'hunter2' })).toEqual([starting('the main token is shorter')]);
  });
});

describe('a cluster key gets a warning', () => {
  test.each([
    ['# the key of our cluster', 'comment'],
    ['#rotated on 2027-01-01', 'comment'],
    ['// rotated on 2027-01-01', 'comment'],
    ['/* rotated in 2027 */', 'comment'],
    ['Production cluster 2:', 'comment'],
    ['-----BEGIN PRIVATE KEY-----', 'comment'],
    ['$(openssl rand -hex 32)', 'placeholder'],
    ['$(cat /etc/counter2.txt)', 'placeholder'],
    ['`head -c 32 /dev/urandom`', 'placeholder'],
    ['${{ secrets.CLUSTER_2 }}', 'placeholder'],
    ['<%= @cluster_2 %>', 'placeholder'],
    ['<the output of openssl rand -hex 32>', 'placeholder'],
  ])('if it is %s', (key, what) => {
    expect(warningsWith({ CLUSTER_KEY: `${key}\n${OLD}\n` })).toEqual([
      starting(`cluster key 1 of 2 looks like a ${what}`),
    ]);
  });

  test('of its own if the main token has the same mistake, because each has to be replaced', () => {
    const secret = '${COUNTER_SECRET}';
    expect(warningsWith({ TOKEN: secret, CLUSTER_KEY: secret })).toEqual([
      starting('the main token looks'),
      starting('the cluster key looks'),
    ]);
  });
});

describe('a line of the file of restricted tokens', () => {
  test.each(VARIABLES)('gets a warning if its token is %s, whatever it permits', (token) => {
    expect(warningsAbout(`# The shop\n\n${token} increment orders/`)).toEqual([
      starting('--tokens-file, line 3: the token looks like a placeholder'),
    ]);
  });

  test.each(['TOKEN', PUBLIC, 'your-token-goes-here'])(
    'with the token %s only gets a warning if it permits reading all counters',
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
  ])('gets a warning for the permission %s', (permission, warning) => {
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
  ])('gets no warning for the key %s', (key) => {
    expect(warningsAbout(`${PUBLIC} increment-key:1 ${key}`)).toEqual([]);
  });
});

test('a server that is not private gets one warning about all permissions to read, and none about other permissions', () => {
  const open = { PRIVATE: 'no' };
  expect(warningsAbout(`${PUBLIC} read likes/\n${PUBLIC} read-key views`, open)).toEqual([
    starting('the read permissions in --tokens-file have no effect'),
  ]);
  expect(warningsAbout(`${PUBLIC} increment likes/`, open)).toEqual([]);
});

test('a file with a mistake on every line gets 20 warnings and their total, which hide no warning about another file', () => {
  const warnings = warningsAbout('${SHOP} increment orders/\n', { TOKEN: 'null\n'.repeat(1000) });
  expect(warnings.slice(19)).toEqual([
    starting('main token 20 of 1000 '),
    starting('only the first 20 of 1000 warnings about main tokens are shown'),
    starting('--tokens-file, line 1: '),
  ]);
});

describe('good secrets', () => {
  test.each([
    MAIN.slice(0, 16),
    '//Q7+Lk2mB9vRt4sWz1yHc6dNf3gJp8aEu5iOo0Ab+c=',
    '--Q7_Lk2mB9vRt4sWz1yHc',
    'secret_QwLkmBvRtsWzyHcdNfgJ',
    '0b9e4f1c-7a52-4d36-9c80-e1f2a3b4c5d6',
    '$b3N@f8Kx!5Vd%1Hs6Y',
    '$b3Nf8Kx5Vd1Hs6Y',
    '#4hT!w^9Qe&2Zr*7Lp',
    `exchange-me-${OLD}`,
    'monkey-kettle-lantern-fog',
  ])('get no warning: %s', (secret) => {
    expect(warningsWith({ TOKEN: secret, CLUSTER_KEY: secret })).toEqual([]);
    expect(warningsAbout(`${secret} read`)).toEqual([]);
  });

  test('get no warning if the cluster key is a phrase, or if its variable ends with a line break', () => {
    expect(warningsWith({ CLUSTER_KEY: 'tea and bees in the fog\n' })).toEqual([]);
  });

  const SAMPLES = 2000;
  const LETTERS_AND_DIGITS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789';

  /** Returns the share of random secrets that get a warning. They have 16 characters, which is the hardest case. */
  function shareOfWarnings(alphabet: string): number {
    const random = streams(1)('secrets');
    const keys = Array.from({ length: SAMPLES }, () =>
      Array.from({ length: 16 }, () => alphabet[below(random, alphabet.length)]).join(''),
    );
    return keys.flatMap((key) => secretWarnings({ tokens: undefined, keys: [key] }, true)).length / SAMPLES;
  }

  test.each([
    ['hex', '0123456789abcdef'],
    ['Base64', `${LETTERS_AND_DIGITS}+/`],
    ['Base64 for URLs', `${LETTERS_AND_DIGITS}-_`],
  ])('get no warning if they are random texts in %s', (_, alphabet) => {
    expect(shareOfWarnings(alphabet)).toBe(0);
  });

  test.each(['!@#$%^&*', '!"#$%&\'()*+,-./:;<=>?@[\\]^_`{|}~'])(
    'get a warning in less than 1 percent of cases if they are random passwords with the symbols %s',
    (symbols) => {
      expect(shareOfWarnings(LETTERS_AND_DIGITS + symbols)).toBeLessThan(0.01);
    },
  );
});
