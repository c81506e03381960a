/** Tests how the addresses of peers are parsed, normalized and classified. */
import { BlockList } from 'node:net';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  addressOf,
  formatAddress,
  isAllowed,
  isLoopback,
  normalAddress,
  parseAddress,
} from '../../../src/server/cluster/address.ts';

test.each([
  ['localhost:8080', 'localhost', 8080],
  ['10.0.0.1:1', '10.0.0.1', 1],
  ['a.b-c_d.example:65535', 'a.b-c_d.example', 65_535],
  ['Node-1.Example:7000', 'node-1.example', 7000],
  ['_srv:80', '_srv', 80],
  ['[::1]:8080', '::1', 8080],
  ['[fe80::1%eth0]:8080', 'fe80::1%eth0', 8080],
  ['[::ffff:10.0.0.1]:8080', '::ffff:10.0.0.1', 8080],
  ['a:00080', 'a', 80],
])('parses %s into a host and a port', (text, host, port) => {
  expect(parseAddress(text)).toEqual({ host, port });
});

test.each([
  ['an empty string', ''],
  ['an address without a port', 'localhost'],
  ['an address with an empty port', 'localhost:'],
  ['an address without a host', ':8080'],
  ['port 0', 'localhost:0'],
  ['a port that is too large', 'localhost:65536'],
  ['a port of six digits', 'localhost:008080'],
  ['a negative port', 'localhost:-1'],
  ['a port that is not a number', 'localhost:http'],
  ['a port in hexadecimal', 'localhost:0x50'],
  ['a port with a fraction', 'localhost:80.0'],
  ['a port in Arabic-Indic digits', 'localhost:\u0661\u0662'],
  ['an address with a URL scheme', 'http://localhost:8080'],
  ['an address with a path', 'localhost:8080/peer'],
  ['an address with a path before the port', 'localhost/peer:8080'],
  ['an address with a query', 'localhost:8080?x'],
  ['an address with a query before the port', 'localhost?x:8080'],
  ['an address with a fragment before the port', 'localhost#x:8080'],
  ['an address with a user name', 'user@localhost:8080'],
  ['an address with a user name and a password', 'user:secret@localhost:8080'],
  ['a host with a backslash', 'localhost\\x:8080'],
  ['a host with a percent sign', 'local%68ost:8080'],
  ['a host with a space', 'local host:8080'],
  ['an address with a leading space', ' localhost:8080'],
  ['an address with a trailing line feed', 'localhost:8080\n'],
  ['a host with a line feed', 'local\nhost:8080'],
  ['a host with a NUL character', 'localhost\0:8080'],
  ['an address with two ports', 'localhost:80:80'],
  ['a host with a leading dot', '.localhost:80'],
  ['a host with a trailing dot', 'localhost.:80'],
  ['a host with a leading dash', '-localhost:80'],
  ['a host with non-ASCII letters', 'b\u00fccher:80'],
  ['an IPv4 address with only two parts', '127.1:80'],
  ['an IPv4 address as one number', '2130706433:80'],
  ['an IPv4 address with a part that is too large', '127.0.0.256:80'],
  ['an IPv4 address with leading zeros', '127.0.0.01:80'],
  ['an IPv4 address with five parts', '1.2.3.4.5:80'],
  ['an IPv4 address with an empty part', '1..2.3:80'],
  ['an IPv4 address in brackets', '[127.0.0.1]:80'],
  ['an IPv6 address without brackets', '::1:80'],
  ['an IPv6 address without a port', '[::1]'],
  ['an IPv6 address without its closing bracket', '[::1:80'],
  ['a host name in brackets', '[localhost]:80'],
  ['empty brackets as the host', '[]:80'],
  ['text before the opening bracket', 'a[::1]:80'],
  ['a host of 254 characters', `${'a'.repeat(254)}:80`],
])('parseAddress rejects %s', (_what, text) => {
  expect(parseAddress(text)).toBeUndefined();
});

test.each(['0x7f000001:80', '0x7f.0.0.1:80', '0x7f.1:80', '0177.0.0.0x1:80'])(
  'parseAddress rejects %s, an IPv4 address in hexadecimal or octal notation that resolvers would accept',
  (text) => {
    expect(parseAddress(text)).toBeUndefined();
  },
);

test('parseAddress accepts a host name of 253 characters, the maximum in DNS', () => {
  const host = 'a'.repeat(253);
  expect(parseAddress(`${host}:80`)).toEqual({ host, port: 80 });
});

test('normalAddress removes spaces, upper case, leading zeros and the IPv4-mapped prefix, and rejects a URL', () => {
  expect(normalAddress('  LocalHost:08080 ')).toBe('localhost:8080');
  expect(normalAddress('[::FFFF:10.0.0.1]:80')).toBe('10.0.0.1:80');
  expect(normalAddress('10.0.0.1:00080')).toBe('10.0.0.1:80');
  expect(normalAddress('[::1]:80')).toBe('[::1]:80');
  expect(normalAddress('http://localhost:80')).toBeUndefined();
});

test('normalAddress gives the same result for different spellings of an IPv6 address', () => {
  expect(normalAddress('[FE80:0:0::0001]:80')).toBe(normalAddress('[fe80::1]:80'));
});

test('normalizing an address twice changes nothing, and the normalized address can be parsed', () => {
  const host = fc.oneof(
    fc.domain(),
    fc.ipV4(),
    fc.ipV6().map((ip) => `[${ip}]`),
    fc.string(),
  );
  fc.assert(
    fc.property(host, fc.integer({ min: -1, max: 70_000 }), (name, port) => {
      const normal = normalAddress(`${name}:${port}`);
      fc.pre(normal !== undefined);
      expect(normalAddress(normal)).toBe(normal);
      expect(parseAddress(normal)).toMatchObject({ port });
    }),
  );
});

test('normalAddress turns any text into either a plain host:port or undefined', () => {
  const text = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.string({ unit: fc.constantFrom(...'a1.:[]/@#?%\\ -_:f0'.split('')), maxLength: 30 }),
    fc.webUrl(),
  );
  fc.assert(
    fc.property(text, (candidate) => {
      const normal = normalAddress(candidate);
      expect(normal ?? 'a:1').toMatch(/^(?:[a-z0-9_.-]+|\[[0-9A-Fa-f:.]+(?:%[^\]]+)?\]):[1-9]\d{0,4}$/);
    }),
    { numRuns: 2000 },
  );
});

test('formatAddress writes an IPv4-mapped address as IPv4, and other IPv6 addresses in brackets', () => {
  expect(formatAddress({ host: '::ffff:127.0.0.1', port: 80 })).toBe('127.0.0.1:80');
  expect(formatAddress({ host: '::1', port: 80 })).toBe('[::1]:80');
  expect(formatAddress({ host: 'node-1', port: 80 })).toBe('node-1:80');
});

test('isAllowed accepts only addresses in the given ranges, also in IPv4-mapped form, and any address if there are no ranges', () => {
  const ranges = new BlockList();
  ranges.addSubnet('10.0.0.0', 8, 'ipv4');
  expect(isAllowed(undefined, '192.168.1.1')).toBe(true);
  expect(isAllowed(ranges, '10.1.2.3')).toBe(true);
  expect(isAllowed(ranges, '192.168.1.1')).toBe(false);
  expect(isAllowed(ranges, '::ffff:10.1.2.3')).toBe(true);
  expect(isAllowed(ranges, '::1')).toBe(false);
});

test('isLoopback recognizes localhost and the IPv4 and IPv6 loopback addresses, and nothing else', () => {
  const own = ['127.0.0.1', '127.255.0.1', '::1', '::ffff:127.0.0.1', '::FFFF:127.1.2.3', 'localhost'];
  const others = ['128.0.0.1', '10.127.0.1', '::', '0.0.0.0', '::2', 'example'];
  expect([...own, ...others].filter(isLoopback)).toEqual(own);
});

test('addressOf returns the address that a sender advertises, or combines its IP address with the port that it advertises', () => {
  expect(addressOf({ at: 'node-1:80' }, '10.0.0.9')).toBe('node-1:80');
  expect(addressOf({ at: 80 }, '::ffff:10.0.0.9')).toBe('10.0.0.9:80');
  expect(addressOf({ at: 80 }, '::1')).toBe('[::1]:80');
});
