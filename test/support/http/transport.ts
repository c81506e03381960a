/** Lets one test run over both plain TCP and TLS. */
import { readFileSync } from 'node:fs';
import { type Socket, connect } from 'node:net';
import { Duplex } from 'node:stream';
import { TLSSocket, connect as connectTls } from 'node:tls';
import { tlsFixture } from '../process/tls.ts';

export type Transport = 'TCP' | 'TLSv1.2' | 'TLSv1.3';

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

/** The stream between TLS and TCP of each socket that can send an alert. */
const wires = new WeakMap<Socket, Duplex>();

/**
 * Starts to connect to an address, or to a local port over plain TCP. The socket accepts writes at once. `canAlert`
 * prepares it for `sendAlert`.
 */
export function openSocket(to: Address | number, { allowHalfOpen = false, canAlert = false } = {}): Socket {
  const address: Address = typeof to === 'number' ? { port: to } : to;
  const { port, host = '127.0.0.1', transport = 'TCP' } = address;
  const tcp = connect({ port, host, allowHalfOpen, noDelay: true });
  if (transport === 'TCP') return tcp;
  const wire = canAlert ? wireTo(tcp) : undefined;
  const socket = connectTls({ socket: wire ?? tcp, host, ca: textOf('ca.pem'), maxVersion: transport });
  tcpSockets.set(socket, tcp);
  if (wire !== undefined) wires.set(socket, wire);
  return socket;
}

/** Returns a stream that passes bytes to and from a socket. It never closes that socket; `closeTcp` does. */
function wireTo(tcp: Socket): Duplex {
  const write = (bytes: Buffer, _: string, done: () => void): void => void tcp.write(bytes, () => done());
  const wire = new Duplex({ read: () => {}, write });
  tcp.on('data', (bytes) => wire.push(bytes)).on('error', () => {});
  tcp.on('close', () => wire.destroy());
  return wire;
}

/** Resolves when a new socket has connected, and has finished its handshake if it uses TLS. Never rejects. */
export const connected = (socket: Socket): Promise<void> =>
  new Promise((resolve) => socket.once(socket instanceof TLSSocket ? 'secureConnect' : 'connect', resolve));

/** Ends a connection from `openSocket` with a TCP reset. */
export function reset(socket: Socket): void {
  (tcpSockets.get(socket) ?? socket).resetAndDestroy();
}

/** Closes the TCP connection of a socket from `openSocket` at once, without ending TLS first. */
export function closeTcp(socket: Socket): void {
  (tcpSockets.get(socket) ?? socket).destroy();
}

/** A TLS record with application data, which fails its integrity check. */
export const CORRUPT_RECORD = Buffer.concat([Buffer.from([23, 3, 3, 0, 40]), Buffer.alloc(40)]);

export function sendCorruptRecord(socket: Socket): void {
  tcpSockets.get(socket)?.write(CORRUPT_RECORD);
}

/**
 * Sends a fatal TLS alert. Node.js has no method for that, but it answers a corrupt record with such an alert. The
 * socket must have no empty write in progress: Node.js does not queue the alert behind such a write, and fails an
 * internal assertion.
 */
export function sendAlert(socket: Socket): void {
  const wire = wires.get(socket);
  if (wire === undefined) throw new Error('open the socket with `canAlert`');
  wire.push(CORRUPT_RECORD);
}
