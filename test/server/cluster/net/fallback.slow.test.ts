/** Tests at which of its IP addresses the transport reaches a peer's name. */
import dns from 'node:dns';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { BlockList, connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { HttpTransport } from '../../../../src/server/cluster/net/http-transport.ts';
import { eventually } from '../../../support/eventually.ts';
import { hasIpv6, ipv6Suffix, lookupResult } from '../../../support/process/host-names.ts';
import { Program } from '../../../support/process/program.ts';
import { freePort } from '../../../support/process/servers.ts';

const [V4, V6] = ['127.0.0.1', '::1'];

/** Returns a transport for which `peer.test` resolves to `ips`, and functions that start servers on the peer's port. */
async function peerAt(ips: readonly string[], ranges?: BlockList) {
  const port = await freePort();
  const { lookup } = dns;
  const spy = vi.spyOn(dns, 'lookup').mockImplementation((name: string, ...rest: unknown[]) => {
    if (name === 'peer.test') setImmediate(() => Object(rest.at(-1))(null, lookupResult(ips)));
    else Reflect.apply(lookup, dns, [name, ...rest]);
  });
  const transport = new HttpTransport(ranges);
  onTestFinished(() => {
    spy.mockRestore();
    transport.close();
  });
  return {
    send: (timeoutMs = 120_000) => transport.send(`peer.test:${port}`, '', timeoutMs),
    dropFallback: () => transport.dropFallback(`peer.test:${port}`),
    /** Starts a server that responds with its IP address. */
    async listen(ip: string) {
      const server = createServer({ keepAliveTimeout: 0 }, (_, response) => response.end(ip));
      onTestFinished(() => server.close().closeAllConnections());
      await once(server.listen(port, ip), 'listening');
      return server;
    },
    /** Starts such a server, stops its process and fills its backlog. Linux then drops further attempts to connect. */
    async dropPackets(ip: string) {
      const script = `http.createServer((_, response) => response.end('${ip}'))
        .listen({ host: '${ip}', port: ${port}, backlog: 1 }, () => {
          fs.writeSync(1, 'listening\\n');
          process.kill(process.pid, 'SIGSTOP');
        })`;
      const program = new Program(process.execPath, ['-e', script]);
      await program.says('listening');
      for (let count = 0; count < 2; count++) {
        const socket = connect(port, ip);
        onTestFinished(() => void socket.destroy());
        await once(socket, 'connect');
      }
      return program;
    },
  };
}

describe.skipIf(!hasIpv6).each([
  [V6, V4],
  [V4, V6],
])(`a name with the addresses %s and %s${ipv6Suffix}`, (first, second) => {
  test('is reached at the first if both answer', async () => {
    const peer = await peerAt([first, second]);
    await Promise.all([peer.listen(first), peer.listen(second)]);
    expect(await peer.send()).toBe(first);
  });

  test('is reached at the second if the first refuses, and at the first again once the fallback is dropped', async () => {
    const peer = await peerAt([first, second]);
    await peer.listen(second);
    expect(await peer.send()).toBe(second);
    await peer.listen(first);
    expect(await peer.send()).toBe(second);
    peer.dropFallback();
    expect(await peer.send()).toBe(first);
  });

  test('keeps its connection to the first when the fallback is dropped', async () => {
    const peer = await peerAt([first, second]);
    let connections = 0;
    (await peer.listen(first)).on('connection', () => connections++);
    await peer.send();
    peer.dropFallback();
    await peer.send();
    expect(connections).toBe(1);
  });

  test('is not tried at the second if that is outside --peer-ranges', async () => {
    const ranges = new BlockList();
    ranges.addAddress(first, first === V6 ? 'ipv6' : 'ipv4');
    const peer = await peerAt([first, second], ranges);
    await peer.listen(second);
    await expect(peer.send()).rejects.toThrow(`ECONNREFUSED ${first}`);
  });

  test('is tried at no further address, and the error names both', async () => {
    const peer = await peerAt([first, second, `::ffff:${V4}`]);
    await expect(peer.send()).rejects.toThrow(
      new RegExp(`^connect ECONNREFUSED ${first}:\\d+, connect ECONNREFUSED ${second}:\\d+$`),
    );
  });

  describe.skipIf(process.platform !== 'linux')('on Linux', () => {
    test('is reached at the first even if connecting takes a second', async () => {
      const peer = await peerAt([first, second]);
      const [slow] = await Promise.all([peer.dropPackets(first), peer.listen(second)]);
      const sent = peer.send();
      await sleep(800);
      slow.signal('SIGCONT');
      expect(await sent).toBe(first);
    });

    test('is reached at the second if the first drops packets, and further connections do not wait for half their timeout', async () => {
      const peer = await peerAt([first, second]);
      await Promise.all([peer.dropPackets(first), peer.listen(second)]);
      expect(await eventually(() => peer.send(1000))).toBe(second);
      const both = Promise.all([peer.send(3_600_000), peer.send(3_600_000)]);
      // Linux itself gives up on the first address after about two minutes.
      expect(await Promise.race([both, sleep(60_000, 'waits', { ref: false })])).toEqual([second, second]);
    });
  });
});
