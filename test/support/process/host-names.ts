/** Gives host names to the servers of a test, without the machine's hosts file or resolver. */
import { writeFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { temporaryDirectory } from './program.ts';

export const hasIpv6 = Object.values(networkInterfaces()).some((all) =>
  all?.some(({ address }) => address === '::1'),
);

/** A suffix for the name of a test that needs IPv6. If the test is skipped, the suffix says why. */
export const ipv6Suffix = hasIpv6 ? '' : ' (skipped: this machine has no IPv6)';

/** Returns IP addresses in the form in which `dns.lookup` reports them. */
export const lookupResult = (ips: readonly string[]) =>
  ips.map((address) => ({ address, family: isIP(address) }));

/** Returns the environment for a process in which every name that ends in `.test` resolves to `ips`, in this order. */
export function resolvingTo(...ips: readonly string[]) {
  const path = join(temporaryDirectory(), 'resolver.cjs');
  const script = `
    const dns = require('node:dns');
    const found = ${JSON.stringify(lookupResult(ips))};
    const { lookup } = dns;
    dns.lookup = (name, ...rest) => name.endsWith('.test') ? setImmediate(rest.at(-1), null, found) : lookup(name, ...rest);
    dns.promises.lookup = require('node:util').promisify(dns.lookup);`;
  writeFileSync(path, script);
  return { NODE_OPTIONS: `--require ${JSON.stringify(path)}` };
}
