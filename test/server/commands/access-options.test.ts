/** Tests the rules by which a server refuses to start open, on every store. */
import { describe, expect, test } from 'vitest';
import { serverOptionsFrom } from '../../../src/server/commands/server-options.ts';

const TOKEN = 'c47d'.repeat(16);
const CLUSTER_KEY = '81bf'.repeat(16);

type Variables = Readonly<Record<string, string>>;

describe.each<[string, Variables]>([
  ['on a disk', {}],
  ['in a cluster with a key', { CLUSTER_KEY, PEERS: 'b:1' }],
  ['on etcd', { STORE: 'etcd://a' }],
])('a server %s', (_, store) => {
  const optionsOf = (args: string[], variables: Variables = {}) =>
    serverOptionsFrom(args, { ...store, ...variables });

  test.each<[string[], Variables]>([
    [['--host', '0.0.0.0'], {}],
    [['--host', '::'], {}],
    [['--host', 'count.example.org'], { TOKEN: '' }],
    [['--host', '0.0.0.0', '--public'], { INSECURE: 'no' }],
    [['--allow-host', 'count.example.org'], {}],
    [[], { ALLOW_HOST: 'count.example.org' }],
  ])(
    'a server that others can reach through %j %j only starts with a token or --insecure',
    (args, variables) => {
      expect(() => optionsOf(args, variables)).toThrow(/opens this server .* --token-file, or --insecure/);
      expect(optionsOf(args, { ...variables, TOKEN }).tokens).toEqual([TOKEN]);
      expect(optionsOf([...args, '--insecure'], variables).isInsecure).toBe(true);
      expect(optionsOf(args, { ...variables, INSECURE: 'yes' }).isInsecure).toBe(true);
    },
  );

  test.each(['127.0.0.1', '127.0.0.2', 'localhost', '::1'])(
    'a server starts without a token on %s',
    (host) => {
      expect(optionsOf(['--host', host], { PRIVATE: 'no' }).tokens).toBeUndefined();
    },
  );

  test.each<[string[], Variables, boolean]>([
    [[], {}, false],
    [['--private'], {}, false],
    [['--insecure'], {}, false],
    [[], { PRIVATE: 'yes', PUBLIC: 'no' }, false],
    [[], { PRIVATE: '', PUBLIC: '' }, false],
    [['--private'], { PRIVATE: 'no' }, false],
    [['--public'], {}, true],
    [['--public'], { PRIVATE: 'no' }, true],
    [[], { PRIVATE: 'off', PUBLIC: 'yes' }, true],
  ])(
    'whether a server with a token is public follows from the flags %j and the variables %j: %s',
    (args, variables, isPublic) => {
      expect(optionsOf(args, { ...variables, TOKEN }).isPublic).toBe(isPublic);
    },
  );

  test.each<[string[], Variables]>([
    [['--public', '--private'], {}],
    [['--public'], { PRIVATE: 'yes' }],
    [['--private'], { PUBLIC: 'yes' }],
    [[], { PRIVATE: 'no' }],
    [[], { PRIVATE: '0', PUBLIC: 'no' }],
  ])('a server with a token refuses to start with %j and %j, and names --public', (args, variables) => {
    expect(() => optionsOf(args, { ...variables, TOKEN })).toThrow('--public');
  });
});
