/**
 * Looks up the names in `--peers` at intervals, and reports their addresses to the cluster.
 *
 * One name can resolve to several servers that come and go, like the name of a service in Docker Compose or a headless
 * service in Kubernetes.
 */
import dns from 'node:dns/promises';
import { isIP } from 'node:net';
import type { Clock, Timer } from '../../../common/runtime/clock.ts';
import { type Address, formatAddress, parseAddress } from '../address.ts';
import type { Cluster } from '../cluster.ts';

const LOOKUP_MS = 15_000;
/**
 * When the entries that have not become peers are first logged. This is shortly after the second look-up, because the
 * name of a container that starts together with this server often has no address at the first.
 */
const FIRST_CHECK_MS = LOOKUP_MS + 2000;

type Listener = Pick<Cluster, 'addConfiguredPeer' | 'dropConfiguredPeer' | 'checkConfiguredPeers'>;

export class ConfiguredPeers {
  /** The addresses of each configured peer at the last look-up that succeeded. */
  readonly #addresses: Map<Address, readonly Address[]>;
  readonly #clock: Clock;
  readonly #cluster: Listener;
  #lookupTimer: Timer | undefined;
  #checkTimer: Timer | undefined;
  #isStopped = false;

  constructor(peers: readonly Address[], clock: Clock, cluster: Listener) {
    this.#addresses = new Map(peers.map((peer) => [peer, []]));
    this.#clock = clock;
    this.#cluster = cluster;
    void this.#resolve();
    this.#checkIn(FIRST_CHECK_MS);
  }

  stop(): void {
    this.#isStopped = true;
    this.#lookupTimer?.cancel();
    this.#checkTimer?.cancel();
  }

  /** The checks have a timer of their own, so that a look-up that hangs does not delay them. */
  #checkIn(delayMs: number): void {
    this.#checkTimer = this.#clock.after(delayMs, () => {
      this.#cluster.checkConfiguredPeers(this.#addresses);
      this.#checkIn(LOOKUP_MS);
    });
  }

  async #resolve(): Promise<void> {
    const startMs = this.#clock.nowMs();
    await Promise.all(
      Array.from(this.#addresses, async ([peer, before]) => {
        const found = await addressesOf(peer);
        if (found.length === 0 || this.#isStopped) return;
        this.#addresses.set(peer, found);
        const all = new Set([...this.#addresses.values()].flat());
        for (const address of before) if (!all.has(address)) this.#cluster.dropConfiguredPeer(address);
        for (const address of found) this.#cluster.addConfiguredPeer(address);
      }),
    );
    // A slow first look-up must not delay the second until after the first check.
    const spentMs = this.#lookupTimer === undefined ? this.#clock.nowMs() - startMs : 0;
    if (!this.#isStopped)
      this.#lookupTimer = this.#clock.after(Math.max(0, LOOKUP_MS - spentMs), () => void this.#resolve());
  }
}

/**
 * Resolves a configured peer to the addresses to contact, or to none if the lookup fails. A name with a single IP
 * address is returned as the name, because operators recognize it and it stays valid when the IP address changes.
 */
async function addressesOf(peer: Address): Promise<Address[]> {
  const { host, port } = parseAddress(peer) ?? { host: '', port: 0 };
  if (isIP(host) !== 0) return [peer];
  try {
    const found = await dns.lookup(host, { all: true });
    const ipv4 = found.filter(({ family }) => family === 4);
    const hosts = ipv4.length > 0 ? ipv4 : found;
    return hosts.length === 1 ? [peer] : hosts.map(({ address }) => formatAddress({ host: address, port }));
  } catch {
    return [];
  }
}
