/**
 * Collects the server's metrics, and formats them in the Prometheus text format.
 *
 * Dashboards and alerts depend on the names of metrics, so they must not change. Other metrics are declared in
 * server-routes.ts and in src/server/commands.
 */
import type { Socket } from 'node:net';
import type { Clock } from '../../common/runtime/clock.ts';

/** A Prometheus histogram: counts observed values in buckets with fixed upper bounds. */
class Histogram {
  readonly #bounds: readonly number[];
  readonly #counts: number[];
  #sum = 0;

  /** `bounds` are the upper bounds of the buckets, in ascending order. */
  constructor(bounds: readonly number[]) {
    this.#bounds = bounds;
    this.#counts = Array.from({ length: bounds.length + 1 }, () => 0);
  }

  observe(value: number): void {
    this.#sum += value;
    let index = 0;
    while (index < this.#bounds.length && value > (this.#bounds[index] ?? 0)) index++;
    this.#counts[index] = (this.#counts[index] ?? 0) + 1;
  }

  /**
   * Formats the histogram's samples. `labels` is empty, or extra labels with a trailing comma, such as `route="read",`.
   */
  lines(name: string, labels = ''): string[] {
    const lines: string[] = [];
    let count = 0;
    for (const [index, bound] of [...this.#bounds, '+Inf'].entries()) {
      count += this.#counts[index] ?? 0;
      lines.push(`${name}_bucket{${labels}le="${bound}"} ${count}`);
    }
    const suffix = labels === '' ? '' : `{${labels.slice(0, -1)}}`;
    return [...lines, `${name}_sum${suffix} ${this.#sum}`, `${name}_count${suffix} ${count}`];
  }
}

const SECONDS = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5];
const COMMIT_SIZES = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 5000];

/** A gauge or counter metric. `value` is a single number, or a map from label strings (see `labelsText`) to numbers. */
export interface Figure {
  /** The metric's name. The prefix `g_counter_` is added on output, unless the name begins with `process_`. */
  readonly name: string;
  readonly type?: 'gauge' | 'counter';
  readonly help: string;
  readonly value: number | ReadonlyMap<string, number>;
  /** The used fraction of the metric's limit, if that is not `value` divided by the server's own flag. */
  readonly limitUsed?: number;
}

/** Formats Prometheus labels as `a="1",b="2"`, and escapes their values. */
export const labelsText = (labels: Readonly<Record<string, string>>): string =>
  Object.entries(labels)
    .map(
      ([name, value]) =>
        `${name}="${value.replaceAll(/[\\"\n]/g, (it) => (it === '\n' ? '\\n' : `\\${it}`))}"`,
    )
    .join(',');

const samplesOf = (value: Figure['value']): string[] =>
  typeof value === 'number' ? [` ${value}`] : [...value].map(([labels, each]) => `{${labels}} ${each}`);

/** The server's configured limits, keyed by the name of their flag, such as `--max-counters`. */
export type Limits = Readonly<Record<string, number>>;

export class Metrics {
  readonly #routes = new Map<string, { duration: Histogram; counts: Map<string, number> }>();
  readonly #commitSizes = new Histogram(COMMIT_SIZES);
  readonly #commitSeconds = new Histogram(SECONDS);
  readonly #readSeconds = new Histogram(SECONDS);
  readonly #loopLagSeconds = new Histogram(SECONDS);
  readonly #processFigures: () => readonly Figure[];
  readonly #limits: Limits;
  #increments = 0;
  #connections = 0;

  /**
   * `processFigures` is called at each scrape, and returns the current values of metrics that are collected elsewhere.
   */
  constructor(processFigures: () => readonly Figure[] = () => [], limits: Limits = {}) {
    this.#processFigures = processFigures;
    this.#limits = limits;
  }

  /** Includes a new connection in the gauge of open connections until it closes. */
  connection(socket: Socket): void {
    this.#connections++;
    socket.once('close', () => this.#connections--);
  }

  /** Adds a completed request to the request count and to the latency histogram of its route. */
  request(route: string, method: string, status: number, durationMs: number): void {
    let entry = this.#routes.get(route);
    if (entry === undefined) {
      entry = { duration: new Histogram(SECONDS), counts: new Map() };
      this.#routes.set(route, entry);
    }
    entry.duration.observe(durationMs / 1000);
    const labels = `method="${method}",status="${status}"`;
    entry.counts.set(labels, (entry.counts.get(labels) ?? 0) + 1);
  }

  /** Records the number of increments in a batch that was written to the store, and how long the write took. */
  commit(increments: number, durationMs: number): void {
    this.#increments += increments;
    this.#commitSizes.observe(increments);
    this.#commitSeconds.observe(durationMs / 1000);
  }

  /** Records the duration of one read from etcd, which may have served several HTTP requests. */
  read(durationMs: number): void {
    this.#readSeconds.observe(durationMs / 1000);
  }

  loopLag(lagMs: number): void {
    this.#loopLagSeconds.observe(lagMs / 1000);
  }

  /** Returns all metrics in the Prometheus text format, including the additional ones in `figures`. */
  text(figures: readonly Figure[]): string {
    const routes = [...this.#routes];
    const all: readonly Figure[] = [
      ...figures,
      { name: 'connections', help: 'Open connections.', value: this.#connections },
      ...this.#processFigures(),
    ];
    return [
      ...family(
        'http_requests_total',
        'counter',
        'HTTP requests answered.',
        routes.flatMap(([route, { counts }]) =>
          [...counts].map(([labels, count]) => `{route="${route}",${labels}} ${count}`),
        ),
      ),
      ...histogramFamily(
        'http_request_duration_seconds',
        'Time from receiving a request to sending its response.',
        (name) => routes.flatMap(([route, { duration }]) => duration.lines(name, `route="${route}",`)),
      ),
      ...family('increments_total', 'counter', 'Increments stored since the server started.', [
        ` ${this.#increments}`,
      ]),
      ...histogramFamily(
        'flush_increments',
        'Number of increments in each commit, which is one disk sync or one etcd transaction.',
        (name) => this.#commitSizes.lines(name),
      ),
      ...histogramFamily(
        'flush_duration_seconds',
        'Duration of each commit to the disk or to etcd.',
        (name) => this.#commitSeconds.lines(name),
      ),
      ...histogramFamily(
        'store_read_duration_seconds',
        'Duration of each read from etcd. Concurrent requests share one read.',
        (name) => this.#readSeconds.lines(name),
      ),
      ...histogramFamily(
        'event_loop_lag_seconds',
        'Event loop delay: how long a new request has to wait before the server can look at it.',
        (name) => this.#loopLagSeconds.lines(name),
      ),
      ...[...all, ...limitFigures(this.#limits, all)].flatMap(({ name, type = 'gauge', help, value }) =>
        family(name, type, help, samplesOf(value)),
      ),
      '',
    ].join('\n');
  }
}

/**
 * Returns the metric with the fraction of each limit that is in use. A limit is matched to a metric by its name: for
 * example, `--max-counters` is compared with the metric `counters`.
 */
function limitFigures(limits: Limits, figures: readonly Figure[]): Figure[] {
  const used = figures.flatMap(({ name, value, limitUsed }): [string, number][] => {
    const flag = `--max-${name.replaceAll('_', '-')}`;
    if (limitUsed !== undefined) return [[labelsText({ flag }), limitUsed]];
    const limit = limits[flag];
    return limit === undefined || typeof value !== 'number' ? [] : [[labelsText({ flag }), value / limit]];
  });
  const help = 'Fraction of each limit that is in use, by the flag that sets the limit.';
  return used.length === 0 ? [] : [{ name: 'limit_used_ratio', help, value: new Map(used) }];
}

const fullName = (name: string): string => (name.startsWith('process_') ? name : `g_counter_${name}`);

const family = (name: string, type: string, help: string, samples: readonly string[]): string[] => [
  `# HELP ${fullName(name)} ${help}`,
  `# TYPE ${fullName(name)} ${type}`,
  ...samples.map((sample) => `${fullName(name)}${sample}`),
];

const histogramFamily = (name: string, help: string, lines: (name: string) => string[]): string[] => [
  ...family(name, 'histogram', help, []),
  ...lines(fullName(name)),
];

/** The interval at which the lag of the event loop is measured. */
export const LAG_EVERY_MS = 100;

/**
 * Repeatedly measures the lag of the event loop, as the time by which a timer fires late, and passes it to `observe`.
 */
export function measureLag(clock: Clock, observe: (lagMs: number) => void): void {
  const dueMs = clock.nowMs() + LAG_EVERY_MS;
  clock.after(LAG_EVERY_MS, () => {
    observe(Math.max(0, clock.nowMs() - dueMs));
    measureLag(clock, observe);
  });
}
