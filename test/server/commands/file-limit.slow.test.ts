/** Tests a server with a low limit on open files. Connections must never use the descriptors that the store needs. */
import { connect } from 'node:net';
import { expect, test } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import { startServer } from '../../support/process/server-process.ts';

test.each([64, 128])(
  'with a limit of %i open files, the server warns, refuses excess idle connections, and still counts and saves its data',
  async (maxOpenFiles) => {
    const server = await startServer({ maxOpenFiles });
    const note = server.notes.find(({ message }) => String(message).includes('limit on open files'));
    expect(note?.['level']).toBe('warning');
    // Opens a keep-alive connection before the idle ones, so that the later requests can use it.
    await server.ask('POST', '/counter/incr/k');
    const idle = Array.from({ length: 2 * maxOpenFiles }, () => connect(server.port, '127.0.0.1'));
    let refused = 0;
    for (const socket of idle) {
      socket.on('error', () => {});
      socket.on('close', () => refused++);
    }
    await eventually(() => expect(refused).toBeGreaterThan(maxOpenFiles));
    for (let count = 2; count <= 20; count++) {
      const { status, body } = await server.ask('POST', '/counter/incr/k');
      expect([status, body]).toEqual([200, expect.stringContaining(`"new_value":${count}}`)]);
    }
    for (const socket of idle) socket.destroy();
    await server.kill('SIGTERM');
    const again = await server.restart();
    expect((await again.ask('GET', '/counter/k')).body).toContain('"value":20');
  },
);
