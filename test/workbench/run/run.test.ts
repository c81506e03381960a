/** Tests how a run is scheduled: when operations are invoked, by which clients, and in which order. */
import { expect, test } from 'vitest';
import type { Message } from '../../../src/common/message.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { counter } from '../../../src/workbench/challenges/counter/counter.ts';
import { simulate } from '../../../src/workbench/explain/simulation.ts';
import type { StartHost } from '../../../src/workbench/hosts/host.ts';
import { receiveLine } from '../../../src/workbench/hosts/node-lines.ts';
import { drawOptions, type RunOptions } from '../../../src/workbench/run/options.ts';
import { Run } from '../../../src/workbench/run/run.ts';
import type { Operation, Trace } from '../../../src/workbench/run/trace.ts';
import { shippedNode, standard } from '../../support/workbench/run-options.ts';

const calm: RunOptions = { ...standard, faults: new Set(), network: 'maelstrom' };

/** Runs nodes that answer each request after a delay. `delayMs` computes that delay from the time of the request. */
async function conduct(
  options: RunOptions,
  delayMs: (nowMs: number) => number,
  answer: (request: Message) => object = ({ body }) =>
    body['type'] === 'read' ? { type: 'read_ok', value: 0 } : { type: `${String(body['type'])}_ok` },
  as?: string,
) {
  const clock = new VirtualClock();
  const messages: Message[] = [];
  const startHost: StartHost = (nodeId, { onMessage }) => ({
    deliver: (request) => {
      const body = { ...answer(request), in_reply_to: request.body['msg_id'] } as Message['body'];
      const waitMs = request.body['type'] === 'init' ? 0 : delayMs(clock.nowMs());
      clock.after(waitMs, () => onMessage({ src: as ?? nodeId, dest: request.src, body }));
    },
    kill: () => Promise.resolve(),
    pause: () => {},
    resume: () => {},
  });
  const onSend = (message: Message): void => void messages.push(message);
  const run = new Run(options, counter, {
    clock,
    startHost,
    onSend,
    onProtocolProblem: () => {},
  });
  return { run, trace: await clock.run(run.execute()), messages };
}

const invokedMs = ({ operations }: Trace): number[] =>
  operations
    .filter(({ final }) => !final)
    .map(({ invoked }) => invoked.timeMs)
    .toSorted((a, b) => a - b);

test("on Maelstrom's network, operations start at once, and those missed while all clients were busy are not made up", async () => {
  const options: RunOptions = { ...calm, rate: 20, timeLimitMs: 10_000 };
  const stall = (nowMs: number): number => (nowMs < 4900 ? 4900 - nowMs : 0);
  const { trace } = await conduct(options, stall);
  const times = invokedMs(trace);
  expect(times[0]).toBe(0);
  // Each of the three clients has one operation until 4.9 s. Then one operation follows at once, and 20 a second after
  // that.
  expect(times.filter((ms) => ms < 4900)).toHaveLength(3);
  expect(times.filter((ms) => ms === 4900)).toHaveLength(1);
  expect(times.length).toBeGreaterThan(80);
  expect(times.length).toBeLessThan(125);
  const ideal = invokedMs((await conduct({ ...options, network: 'ideal' }, stall)).trace);
  expect(ideal.length).toBeGreaterThan(170);
});

test('the gaps between operations, across all clients, are uniformly distributed from 0 to twice the mean', async () => {
  const { trace } = await conduct({ ...calm, rate: 10, concurrency: 30, timeLimitMs: 200_000 }, () => 0);
  const times = invokedMs(trace);
  const gaps = times.slice(1).map((ms, i) => ms - (times[i] ?? 0));
  expect(Math.max(...gaps)).toBeLessThan(200);
  expect(gaps.length / 200).toBeGreaterThan(9.5);
  expect(gaps.length / 200).toBeLessThan(10.5);
  expect(gaps.filter((ms) => ms < 100).length / gaps.length).toBeCloseTo(0.5, 1);
});

test('operations go to the clients in rotation, and the first client gets two per round, as in Jepsen', async () => {
  const { trace } = await conduct({ ...calm, concurrency: 6, timeLimitMs: 1000 }, () => 0);
  const processes = trace.operations.filter(({ final }) => !final).map(({ process }) => process);
  expect(processes).toEqual(processes.map((_, i) => (i % 7) % 6));
});

test('after the recovery time, every client does a final read, and then an extra add and read for the strict check', async () => {
  const { trace } = await conduct({ ...calm, timeLimitMs: 1000, recoveryTimeMs: 5000 }, () => 2);
  const finals = trace.operations.filter(({ final }) => final);
  const endedMs = Math.max(
    ...trace.operations.filter(({ final }) => !final).map(({ completed }) => completed.timeMs),
  );
  const readMs = Math.max(1000, endedMs) + 5000;
  expect(finals.map(({ f, extra = false, invoked }) => [f, extra, invoked.timeMs])).toEqual([
    ...[0, 1, 2].map(() => ['read', false, readMs]),
    ...[0, 1, 2].map(() => ['add', true, readMs + 2]),
    ...[0, 1, 2].map(() => ['read', true, readMs + 4]),
  ]);
});

test('a client whose final read times out skips the extra add and read of the strict check', async () => {
  const { trace } = await conduct({ ...calm, timeLimitMs: 1000 }, (nowMs) => (nowMs > 1500 ? 60_000 : 0));
  expect(trace.operations.filter(({ final }) => final).map(({ f }) => f)).toEqual(['read', 'read', 'read']);
});

test('a late reply is tolerated until its client starts the next operation, and silences the node after that', async () => {
  const slowAdds = (options: Partial<RunOptions>, afterMs: number) =>
    conduct({ ...calm, nodeIds: ['n0'], concurrency: 1, ...options }, () => afterMs);
  // The worker is idle for a while after it has given up on an operation.
  const { trace: idle } = await slowAdds({ rate: 0.1, timeLimitMs: 60_000 }, 5200);
  const { trace: busy } = await slowAdds({ rate: 100, timeLimitMs: 60_000 }, 5200);
  const silencedBy = ({ protocolProblems }: Trace): boolean[] =>
    protocolProblems.map(({ silenced }) => silenced);
  expect(silencedBy(idle)).toContain(false);
  expect(silencedBy(busy)).toEqual([true]);
  expect(busy.protocolProblems[0]?.text).toMatch(/^replied \d+ ms after c\d+ had gone: /);
});

test('with fewer clients than nodes, the nodes without a client are not read', async () => {
  const { trace } = await conduct({ ...calm, concurrency: 1, timeLimitMs: 1000 }, () => 0);
  expect(new Set(trace.operations.map(({ node }) => node))).toEqual(new Set(['n0']));
});

test('after an error reply, a client is replaced by a new client and process on the same node', async () => {
  const options = { ...calm, concurrency: 1, timeLimitMs: 1000 };
  const { trace, messages } = await conduct(
    options,
    () => 0,
    ({ body }) => (body['type'] === 'init' ? { type: 'init_ok' } : { type: 'error', code: 11 }),
  );
  const requests = messages.filter(({ body }) => body['type'] === 'add' || body['type'] === 'read');
  expect(new Set(requests.map(({ src }) => src)).size).toBe(requests.length);
  expect(new Set(requests.map(({ dest }) => dest))).toEqual(new Set(['n0']));
  expect(trace.operations.map(({ process }) => process)).toEqual(trace.operations.map((_, i) => i));
});

test.each([
  ['maelstrom', (ms: number) => ms === 0],
  ['ideal', (ms: number) => ms > 0],
] as const)(
  "faults begin at time 0 on Maelstrom's network, and later on the ideal network (%s)",
  async (network, holds) => {
    const options: RunOptions = { ...calm, network, faults: new Set(['partition', 'loss']) };
    const { run } = await conduct({ ...options, nemesisIntervalMs: 1000 }, () => 0);
    const first = (fault: string) => run.faultIntervals.find((interval) => interval.fault === fault);
    for (const fault of options.faults) expect(holds(first(fault)?.fromMs ?? NaN)).toBe(true);
  },
);

test.each([
  ['{"type":"read_ok","value":0}', 'ok'],
  ['{"type":"read_ok","value":0,"msg_id":5577006791947779410}', 'ok'],
  ['{"type":"read_ok","value":1152921504606846977}', 'ok'],
  ['{"type":"read_ok","value":18446744073709551617}', 'fail'],
  ['{"type":"read_ok","value":0.0}', 'fail'],
  ['{"type":"read_ok","value":"0"}', 'fail'],
  ['{"type":"read_ok","value":0,"msg_id":"a"}', 'fail'],
  ['{"type":"read_ok","value":0,"msg_id":7.0}', 'fail'],
  ['{"type":"read_ok","value":0,"note":1}', 'fail'],
])('the reply %s gives a read the outcome "%s", and does not silence the node', async (reply, outcome) => {
  const none = (): void => {};
  let body = {};
  const onMessage = (message: Message): void => void (body = message.body);
  const line = `{"src":"n0","dest":"c0","body":${reply}}`;
  receiveLine(line, { onMessage, onIgnored: none, onGarbage: none, onOverLimit: none, onEnd: none });
  const { trace } = await conduct(
    { ...calm, timeLimitMs: 1000 },
    () => 0,
    ({ body: { type } }) => (type === 'read' ? body : { type: `${String(type)}_ok` }),
  );
  expect(trace.protocolProblems).toEqual([]);
  const outcomesOf = (f: Operation['f']) =>
    new Set(trace.operations.filter((operation) => operation.f === f).map((operation) => operation.outcome));
  expect([outcomesOf('read'), outcomesOf('add')]).toEqual([new Set([outcome]), new Set(['ok'])]);
});

test('a client accepts a reply whose src is a different node than the one it asked', async () => {
  const { trace } = await conduct({ ...calm, timeLimitMs: 1000 }, () => 0, undefined, 'n2');
  expect(trace.operations.filter(({ outcome }) => outcome !== 'ok')).toEqual([]);
});

test('a node that asks the store before it answers init survives a restart while the store is cut off', async () => {
  const clock = new VirtualClock();
  /** This node repeats its request to the store until it gets a reply, and only then answers init. */
  const startHost: StartHost = (nodeId, { onMessage }) => {
    let client: string | undefined;
    let isAlive = true;
    const send = (dest: string, body: Message['body']): void => {
      if (isAlive) onMessage({ src: nodeId, dest, body });
    };
    const ask = (): void => {
      if (client === undefined || !isAlive) return;
      send('seq-kv', { type: 'read', key: 'total', msg_id: 1 });
      clock.after(500, ask);
    };
    return {
      deliver: ({ src, body }) => {
        if (body['type'] === 'init') {
          client = src;
          ask();
        } else if (src === 'seq-kv' && client !== undefined) {
          send(client, { type: 'init_ok', in_reply_to: 1 });
          client = undefined;
        }
      },
      kill: async () => void (isAlive = false),
      pause: () => {},
      resume: () => {},
    };
  };
  const faults = new Set(['kill', 'isolate-store'] as const);
  const options = { ...calm, concurrency: 0, timeLimitMs: 600_000, faults, nemesisIntervalMs: 20_000 };
  const run = new Run(options, counter, {
    clock,
    startHost,
    onSend: () => {},
    onDelivery: () => {},
    onOperation: () => {},
    onProtocolProblem: () => {},
  });
  expect((await clock.run(run.execute())).stopped).toBeUndefined();
});

test('a service replies with in_reply_to null to a request without msg_id', async () => {
  const clock = new VirtualClock();
  const received: Message[] = [];
  const startHost: StartHost = (nodeId, { onMessage }) => ({
    deliver: (message) => {
      if (message.src === 'seq-kv') received.push(message);
      if (message.body['type'] !== 'init') return;
      onMessage({
        src: nodeId,
        dest: message.src,
        body: { type: 'init_ok', in_reply_to: message.body['msg_id'] },
      });
      onMessage({ src: nodeId, dest: 'seq-kv', body: { type: 'write', key: 'k', value: 1 } });
    },
    kill: () => Promise.resolve(),
    pause: () => {},
    resume: () => {},
  });
  const options = { ...calm, nodeIds: ['n0'], concurrency: 0, timeLimitMs: 100 };
  const run = new Run(options, counter, {
    clock,
    startHost,
    onSend: () => {},
    onDelivery: () => {},
    onOperation: () => {},
    onProtocolProblem: () => {},
  });
  await clock.run(run.execute());
  expect(received.map(({ body }) => body)).toEqual([{ type: 'write_ok', in_reply_to: null }]);
});

test.each([7, 13, 21])(
  'the shipped node passes the strict check on a slow network: seed %i',
  async (seed) => {
    const latency = { latencyMs: 300, latencyDistribution: 'exponential' } as const;
    const { results } = await simulate({ ...drawOptions(seed), ...latency }, shippedNode, {
      check: 'strict',
    });
    expect(results.verdicts.strict).toMatchObject({ valid: true });
  },
);
