/** Tests how the local launchers show the log lines of their processes. */
import { expect, test } from 'vitest';
import { readableLogLine } from '../../../src/server/local/supervisor.ts';

test.each([
  ['{"level":"info","message":"serving","counters":3}', 'serving (counters 3)'],
  ['{"level":"warning","message":"slow","data_dir":"data"}', 'warning: slow'],
  ['{"level":"error","msg":"no disk","caller":"etcd"}', 'error: no disk'],
  ['not JSON', 'not JSON'],
  ['WARNING: no disk', 'WARNING: no disk'],
])('the launcher shows the log line %s as %s', (line, shown) => {
  expect(readableLogLine(line)).toBe(shown);
});

test('the launcher hides the gRPC warning that etcd repeats for as long as another member is down', () => {
  const line =
    'WARNING: 2026/12/01 07:04:15 [core] grpc: addrConn.createTransport failed to connect to {127.0.0.1:25497 ' +
    '127.0.0.1:25497 <nil> 0 <nil>}. Err: connection error: desc = "transport: Error while dialing dial tcp ' +
    '127.0.0.1:25497: operation was canceled". Reconnecting...';
  expect(readableLogLine(line)).toBeUndefined();
});

test.each([
  ['http: Server closed', undefined],
  ['mux: server closed', undefined],
  ['accept tcp 127.0.0.1:8093: use of closed network connection', undefined],
  ['too many open files', expect.stringContaining('too many open files')],
])('a listener error of etcd is hidden only if it comes from a normal shutdown: %s', (error, shown) => {
  const msg = 'setting up serving from embedded etcd failed.';
  expect(readableLogLine(JSON.stringify({ level: 'error', msg, error }))).toEqual(shown);
});
