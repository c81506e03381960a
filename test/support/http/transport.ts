/** Lets one test run over both plain TCP and TLS. */
import { readFileSync } from 'node:fs';
import { type Socket, connect } from 'node:net';
import { type SecureVersion, TLSSocket, connect as connectTls } from 'node:tls';
import { tlsFixture } from '../process/tls.ts';

export type Transport = 'TCP' | SecureVersion;

/** Both versions of TLS are tested, because they end their handshakes and their connections in different ways. */
export const TRANSPORTS: readonly Transport[] = ['TCP', 'TLSv1.2', 'TLSv1.3'];

export interface Address {
  readonly port: number;
  /** The default is 127.0.0.1. */
  readonly host?: string;
  /** The default is plain TCP. */
  readonly transport?: Transport;
}

const textOf = (name: string): string => readFileSync(tlsFixture(name), 'utf8');

/** Returns the option `tls` for a server in this process. */
export const tlsFor = (transport: Transport) =>
  transport === 'TCP' ? undefined : { cert: textOf('first.pem'), key: textOf('first.key'), ca: undefined };

/** Returns the flags for a server process. */
export const flagsFor = (transport: Transport): string[] =>
  transport === 'TCP' ? [] : ['--tls-cert', tlsFixture('first.pem'), '--tls-key', tlsFixture('first.key')];

/** The TCP socket under each TLS socket, which cannot send a reset itself. */
const tcpSockets = new WeakMap<Socket, Socket>();

/** Starts to connect to an address, or to a local port over plain TCP. The socket accepts writes at once. */
export function openSocket(to: Address | number, { allowHalfOpen = false } = {}): Socket {
  const address: Address = typeof to === 'number' ? { port: to } : to;
  const { port, host = '127.0.0.1', transport = 'TCP' } = address;
  const tcp = connect({ port, host, allowHalfOpen, noDelay: true });
  if (transport === 'TCP') return tcp;
  const socket = connectTls({ socket: tcp, host, ca: textOf('ca.pem'), maxVersion: transport });
  tcpSockets.set(socket, tcp);
  return socket;
}

/** Resolves when a new socket has connected, and has finished its handshake if it uses TLS. Never rejects. */
export const connected = (socket: Socket): Promise<void> =>
  new Promise((resolve) => socket.once(socket instanceof TLSSocket ? 'secureConnect' : 'connect', resolve));

/** Ends a connection from `openSocket` with a TCP reset. */
export function reset(socket: Socket): void {
  (tcpSockets.get(socket) ?? socket).resetAndDestroy();
}
