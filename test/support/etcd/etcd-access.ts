/** Sets up an etcd that requires client certificates and has users, whose tokens expire after a few seconds. */
import { readFileSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import type { IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import type { GatewayOptions } from '../../../src/server/store/etcd/gateway.ts';
import { listFrom, objectFrom } from '../json.ts';
import { temporaryDirectory } from '../process/program.ts';

/** A self-signed certificate. It has no common name, because etcd would treat that name as a user. */
const CERTIFICATE = 'test/support/etcd/etcd-tls.pem';
const KEY = 'test/support/etcd/etcd-tls.key';
const PREFIX = 'counters/';
const [cert = '', key] = [CERTIFICATE, KEY].map((path) => readFileSync(path, 'utf8'));

/** The gateway options for connecting to such an etcd. */
export const securedWay: GatewayOptions = { tls: { ca: cert, cert, key } };

/** The flags that make etcd require certificates and issue short-lived tokens. */
export const securedArguments: readonly string[] = [
  '--client-cert-auth',
  `--trusted-ca-file=${CERTIFICATE}`,
  `--cert-file=${CERTIFICATE}`,
  `--key-file=${KEY}`,
  `--auth-token=jwt,priv-key=${KEY},sign-method=HS256,ttl=3s`,
  '--bcrypt-cost=4',
];

/** The flags that make etcdctl connect as etcd's administrator. */
export const rootFlags: readonly string[] = [
  `--cacert=${CERTIFICATE}`,
  `--cert=${CERTIFICATE}`,
  `--key=${KEY}`,
  '--user=root:first',
];

const base64 = (text: string): string => Buffer.from(text).toString('base64');

/** Manages etcd's users, and the file from which servers read their user and password. */
export class EtcdAccess {
  /** The flags that a server needs in addition to `--store`. */
  readonly arguments: readonly string[];
  readonly #endpoints: readonly string[];
  readonly #userFile = join(temporaryDirectory(), 'user');
  readonly #agent = new Agent({ ca: cert, cert, key });
  #changes = 0;

  constructor(endpoints: readonly string[]) {
    this.#endpoints = endpoints;
    const files = { ca: CERTIFICATE, cert: CERTIFICATE, key: KEY, 'user-file': this.#userFile };
    this.arguments = Object.entries(files).flatMap(([name, path]) => [`--etcd-${name}`, path]);
  }

  /** Returns the value of `--store` for the given member addresses. */
  storeAt = (members: readonly string[]): string => `etcds://${members.join()}/${PREFIX}`;

  /** Creates the users, and makes etcd require logins from then on. */
  async enable(): Promise<void> {
    for (const name of ['root', 'app']) {
      await this.#ask('auth/user/add', { name, password: 'first' });
      await this.#ask('auth/role/add', { name });
      await this.#ask('auth/user/grant', { user: name, role: name });
    }
    const perm = { permType: 'READWRITE', key: base64(PREFIX), range_end: base64(`${PREFIX.slice(0, -1)}0`) };
    await this.#ask('auth/role/grant', { name: 'app', perm });
    await this.#ask('auth/enable', {});
    this.#write('first');
  }

  /**
   * Adds a user and changes the servers' password. Resolves with a function that writes the new password to their file.
   */
  async change(): Promise<() => void> {
    const password = `password ${++this.#changes}`;
    try {
      await this.#asRoot('auth/user/add', { name: `user-${this.#changes}`, password });
      await this.#asRoot('auth/user/changepw', { name: 'app', password });
      return () => this.#write(password);
    } catch {
      // etcd may be electing a leader, so try again.
      return this.change();
    }
  }

  /** Deactivates all of etcd's alarms. */
  async disarm(): Promise<void> {
    const { alarms = [] } = await this.#asRoot('maintenance/alarm', { action: 'GET' });
    for (const alarm of listFrom(alarms))
      await this.#asRoot('maintenance/alarm', { ...objectFrom(alarm), action: 'DEACTIVATE' });
  }

  #write(password: string): void {
    writeFileSync(this.#userFile, `app:${password}\n`);
  }

  async #asRoot(path: string, body: object): Promise<Readonly<Record<string, unknown>>> {
    const { token } = await this.#ask('auth/authenticate', { name: 'root', password: 'first' });
    return this.#ask(path, body, { authorization: String(token) });
  }

  /** Sends a request to the first member, and rejects unless the status is 200. */
  async #ask(path: string, body: object, headers = {}): Promise<Readonly<Record<string, unknown>>> {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const url = `https://${this.#endpoints[0]}/v3/${path}`;
      request(url, { method: 'POST', agent: this.#agent, headers }, resolve)
        .on('error', reject)
        .end(JSON.stringify(body));
    });
    const answer = objectFrom(await json(response));
    if (response.statusCode !== 200) throw new Error(`${path}: ${JSON.stringify(answer)}`);
    return answer;
  }
}
