/**
 * Measures how the throughput and the CPU time per increment change with the number of front ends on one etcd. Each
 * front end is a separate process.
 */
import { EtcdCluster, hasEtcd } from '../../support/etcd/etcd-cluster.ts';
import { endAll } from '../../support/process/program.ts';
import { type Figures, inTurns, medians } from '../measure.ts';
import { FrontEnd, together } from '../etcd-front-end.ts';
import type { Line, Plot } from './plot.ts';

const FRONT_ENDS = [1, 2, 4, 6, 8];
const ROUNDS = 3;
/** The load of all front ends together. */
const LOAD = { counters: 100, batch: 1, atOnce: 1000, durationMs: 2000 };

export async function frontEndsGrowth(): Promise<Plot[]> {
  if (!hasEtcd) throw new Error('this takes etcd: apt-get install etcd-server');
  const cluster = await EtcdCluster.start(3);
  const frontEnds: FrontEnd[] = [];
  const costs: (readonly [frontEnds: number, figures: Figures])[] = [];
  for (const count of FRONT_ENDS) {
    while (frontEnds.length < count) frontEnds.push(await FrontEnd.start('growth/', cluster.endpoints));
    const [rounds = []] = await inTurns(ROUNDS, [() => together(frontEnds, LOAD, cluster.pids)]);
    costs.push([count, medians(rounds)]);
  }
  await endAll();
  const line = (text: string, colour: string, className: string, of: (figures: Figures) => number): Line => ({
    text,
    colour,
    className,
    points: costs.map(([count, figures]) => [count, of(figures)]),
  });
  const note = `${LOAD.atOnce} requests at once in all, ${LOAD.counters} counters`;
  return [
    {
      name: 'front-ends-increments',
      title: 'Increments per second',
      note,
      over: 'front ends',
      measured: 'thousands',
      lines: [line('', 'c0', 'thick', ({ perSecond }) => perSecond / 1000)],
    },
    {
      name: 'front-ends-cpu',
      title: 'CPU per increment',
      note,
      over: 'front ends',
      measured: 'µs',
      lines: [
        line('etcd', 'c0', 'thick', ({ engineUs }) => engineUs),
        line('front ends', 'c1', 'dashed thick', ({ ownUs }) => ownUs),
      ],
    },
  ];
}
