/**
 * Makes a TLS connection end in the same way as a plain one.
 *
 * A client may close its sending side and still wait for responses, which Node allows by default only without TLS. The
 * TLS server's option `allowHalfOpen` is no solution, because it also applies before and during the handshake. Nothing
 * reacts to the end of the input there, so each TCP health check would keep a connection until the handshake times out.
 *
 * A reset can look like such a half-close. At the end of the handshake, Node writes messages of its own, such as the
 * session tickets of TLS 1.3. If the client has reset the connection by then, that write fails without an error event,
 * the input ends normally, and no later write ever finishes. So we ask the system whether the socket is still connected
 * when its input has ended, or is paused, as it is behind a pending response. Closing the socket any earlier would drop
 * the unread request of a client that sends an increment and leaves.
 */
import type { Socket } from 'node:net';
import type { Boundary } from './boundary.ts';

/** Keeps a connection open after a half-close, but not after a reset. Call this when the handshake has finished. */
export function allowHalfClose(socket: Socket, boundary: Boundary): void {
  socket.allowHalfOpen = true;
  const closeIfReset = (): void => {
    if ((socket.readableEnded || socket.isPaused()) && isDisconnected(socket)) socket.destroy();
  };
  // Node can emit these events before it has tried to write its own messages.
  for (const event of ['end', 'pause'])
    socket.on(event, () => boundary.runAfterThisTurn(socket, closeIfReset));
}

interface SocketWithHandle extends Socket {
  /** `getpeername` returns 0 or a negative error code. The handle is null once the socket has been destroyed. */
  readonly _handle?: { getpeername?(address: object): number } | null;
}

/**
 * Whether the system says that a socket has no peer. `remoteAddress` caches its first result, so this uses Node's
 * internal handle. If a version of Node lacks that handle, this returns false, and a timeout closes the connection.
 */
function isDisconnected({ _handle: handle }: SocketWithHandle): boolean {
  return (handle?.getpeername?.({}) ?? 0) < 0;
}
