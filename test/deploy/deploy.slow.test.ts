/** Checks that the files in deploy/, which operators copy, are valid and match the server. */
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { rareMetrics } from '../support/http/rare-metrics.ts';
import { temporaryDirectory } from '../support/process/program.ts';
import { CLUSTER } from '../support/process/servers.ts';
import { startServer } from '../support/process/server-process.ts';

const server = await startServer({ args: CLUSTER });
await server.increment('measured');

const has = (program: string): boolean => spawnSync('sh', ['-c', `command -v ${program}`]).status === 0;

const skipped = (program: string): string => (has(program) ? '' : ', which is not installed: skipped');

/** Runs a program, and returns its exit status and its output (stdout followed by stderr). */
function run(program: string, args: readonly string[], input = ''): { status: number | null; said: string } {
  const { status, stdout, stderr } = spawnSync(program, args, { encoding: 'utf8', input });
  return { status, said: stdout + stderr };
}

const metricsIn = (file: string): string[] => [
  ...new Set(
    [...readFileSync(file, 'utf8').matchAll(/\b(?:g_counter|process)_[a-z_]+\b/g)].map(([name]) =>
      name.replace(/_(?:bucket|sum|count)$/, ''),
    ),
  ),
];

test.each([
  ['deploy/grafana-dashboard.json', 15],
  ['deploy/prometheus-alerts.yaml', 12],
])('the server exports every metric that %s uses', async (file, least) => {
  const text = `${(await server.get('/metrics')).body}${rareMetrics}`;
  const families = new Set([...text.matchAll(/^# TYPE (\w+)/gm)].map(([, name]) => name));
  const used = metricsIn(file);
  expect(used.length).toBeGreaterThanOrEqual(least);
  expect(used.filter((name) => !families.has(name))).toEqual([]);
});

test('docs/server-reference.md lists every Prometheus alert', () => {
  const names = [...readFileSync('deploy/prometheus-alerts.yaml', 'utf8').matchAll(/- alert: (\w+)/g)].map(
    ([, name = '']) => name,
  );
  const rows = [...readFileSync('docs/server-reference.md', 'utf8').matchAll(/^\| (GCounter\w+)/gm)].map(
    ([, name]) => name,
  );
  expect(rows).toEqual(names);
});

test.each([
  'deploy/kubernetes.yaml',
  'deploy/g-counter-server.service',
  'deploy/compose.yaml',
  'deploy/compose.etcd.yaml',
])('every environment variable that %s sets for the server is one that the server supports', (file) => {
  const text = readFileSync(file, 'utf8');
  const set = [
    ...[...text.matchAll(/^ *- (?:\{ )?name: ([A-Z_]+)/gm)].map(([, name = '']) => name),
    ...[...text.matchAll(/^Environment=([A-Z_]+)=/gm)].map(([, name = '']) => name),
    ...[...text.matchAll(/^ {2,}([A-Z_]+): /gm)].map(([, name = '']) => name),
  ].filter(
    (name) =>
      !['NODE_IMAGE', 'NODE_OPTIONS', 'OPTIONS'].includes(name) &&
      !(file.includes('etcd') && name.startsWith('ETCD_')),
  );
  const { said } = run('bin/g-counter-server', ['--help']);
  const flags = [...said.matchAll(/--([a-z-]+)/g)].map(([, flag = '']) =>
    flag.toUpperCase().replaceAll('-', '_'),
  );
  const known = new Set([...flags, 'TOKEN', 'CLUSTER_KEY']);
  expect(set.length).toBeGreaterThan(0);
  expect(set.filter((name) => !known.has(name))).toEqual([]);
});

describe.skipIf(!has('promtool'))(`promtool${skipped('promtool')}`, () => {
  test('accepts the output of GET /metrics, except for the word counter in the metric names', async () => {
    const { body } = await server.get('/metrics?counters=');
    const { status, said } = run('promtool', ['check', 'metrics'], body);
    // promtool objects to the word "counter" in the name of a metric, but that is the name of the program.
    const others = said
      .split('\n')
      .filter((line) => line !== '' && !line.endsWith("should not include type 'counter'"));
    expect([status, others]).toEqual([3, []]);
  });

  test('accepts the alert rules, and confirms that each alert fires when it should', () => {
    expect(run('promtool', ['check', 'rules', 'deploy/prometheus-alerts.yaml'])).toMatchObject({ status: 0 });
    expect(run('promtool', ['test', 'rules', 'test/deploy/prometheus-alerts.test.yaml'])).toMatchObject({
      status: 0,
    });
  });
});

test('the systemd unit gives each variable in its command a default, without which systemd warns at every start', () => {
  const unit = readFileSync('deploy/g-counter-server.service', 'utf8');
  const used = unit.match(/(?<=^ExecStart=.*\$)\w+/gm);
  expect(used).toEqual(['OPTIONS']);
  expect(unit.match(/(?<=^Environment=)\w+/gm)).toEqual(expect.arrayContaining(used ?? []));
});

test('the systemd unit restarts a server whose token file does not exist yet', () => {
  const { status } = run('bin/g-counter-server', ['--token-file', join(temporaryDirectory(), 'late')]);
  const unit = readFileSync('deploy/g-counter-server.service', 'utf8');
  expect(status).not.toBe(0);
  expect(unit).toMatch(/^Restart=always$/m);
  expect(unit).not.toMatch(new RegExp(`^RestartPreventExitStatus=.*\\b${status}\\b`, 'm'));
});

test('the systemd unit allows AF_NETLINK, which the server needs to list its networks and send beacons', () => {
  expect(readFileSync('deploy/g-counter-server.service', 'utf8')).toMatch(
    /^RestrictAddressFamilies=.*\bAF_NETLINK\b/m,
  );
});

test.skipIf(!has('shellcheck'))(
  `the backup scripts are POSIX shell scripts without warnings from ShellCheck${skipped('shellcheck')}`,
  () => {
    const scripts = ['deploy/backup.sh', 'deploy/etcd-backup.sh'];
    expect(run('shellcheck', ['--shell=sh', '--severity=warning', ...scripts])).toEqual({
      status: 0,
      said: '',
    });
  },
);

test.each([
  ['', 'a command is missing'],
  ['backup', 'unknown command backup'],
  ['save --force', 'unknown option --force'],
  ['save folder', 'save takes no file'],
  ['save --project-name', '--project-name needs a value'],
  ['save', 'missing.yaml does not exist'],
  ['restore', 'restore needs the name of a file'],
  ['restore a.db b.db', 'too many arguments'],
  ['restore a.db --without-quorum', 'only save takes --without-quorum'],
])('the backup script for etcd refuses the arguments "%s" with one line', (words, reason) => {
  // Without a Compose file, the script cannot reach a developer's own containers even if it accepts the arguments.
  const args = ['--file=missing.yaml', ...words.split(' ')];
  const { status, said } = run('deploy/etcd-backup.sh', args);
  expect([status, said.split('\n')]).toEqual([1, [expect.stringContaining(reason), '']]);
});

describe.skipIf(!has('systemd-analyze'))(`systemd-analyze${skipped('systemd-analyze')}`, () => {
  const unit = 'deploy/g-counter-server.service';

  /** Returns the status and the warnings about our unit. The command also warns about this machine's own units. */
  function verify(file: string) {
    const { status, said } = run('systemd-analyze', ['verify', file]);
    return { status, warnings: said.split('\n').filter((line) => line.includes(basename(unit))) };
  }

  test('accepts the systemd unit in deploy/', () => {
    expect(verify(unit)).toEqual({ status: 0, warnings: [] });
  });

  test.each([
    ['an unknown option', 'Descriptions=typo', 'Descriptions'],
    ['a missing dependency', 'Requires=no-such.service', 'no-such.service'],
  ])('reports %s in that unit, so the test above does not pass vacuously', (_, line, reported) => {
    const copy = join(temporaryDirectory(), basename(unit));
    writeFileSync(copy, readFileSync(unit, 'utf8').replace('[Unit]', `[Unit]\n${line}`));
    expect(verify(copy).warnings.join('\n')).toContain(reported);
  });
});

const compose = has('docker-compose') ? ['docker-compose'] : ['docker', 'compose'];
const hasCompose = spawnSync(compose[0] ?? '', [...compose.slice(1), 'version']).status === 0;

describe.skipIf(!hasCompose)(`Docker Compose${hasCompose ? '' : ', which is not installed: skipped'}`, () => {
  test.each(['deploy/compose.yaml', 'deploy/compose.etcd.yaml'])('accepts %s', (file) => {
    const [program = '', ...args] = compose;
    expect(run(program, [...args, '--file', file, 'config', '--quiet'])).toEqual({ status: 0, said: '' });
  });
});

describe.skipIf(!has('haproxy'))(`HAProxy${skipped('haproxy')}`, () => {
  test('accepts deploy/haproxy.cfg as a valid configuration', () => {
    expect(run('haproxy', ['-c', '-f', 'deploy/haproxy.cfg'])).toMatchObject({ status: 0 });
  });
});
