/**
 * Measures how costs grow with the size of the work: `npm run bench -- growth`. Further arguments select measurements,
 * as in `growth node server`. Prints each plot as a table, and draws it into docs/images/.
 */
import { writeFileSync } from 'node:fs';
import { finish } from '../../support/process/program.ts';
import { FRONT_END, runFrontEnd } from '../etcd-front-end.ts';
import { clusterGrowth } from './cluster.ts';
import { frontEndsGrowth } from './front-ends.ts';
import { nodeGrowth } from './node.ts';
import { serverGrowth } from './server.ts';
import { watchersGrowth } from './watchers.ts';
import { type Plot, drawn, tabled } from './plot.ts';

const MEASUREMENTS: Readonly<Record<string, () => Promise<Plot[]>>> = {
  node: nodeGrowth,
  server: serverGrowth,
  cluster: clusterGrowth,
  watchers: watchersGrowth,
  etcd: frontEndsGrowth,
};

async function main(wanted: readonly string[]): Promise<void> {
  const names = Object.keys(MEASUREMENTS);
  const unknown = wanted.filter((name) => !names.includes(name));
  if (unknown.length > 0) throw new Error(`${unknown.join(' ')}: there are ${names.join(' ')}`);
  for (const name of wanted.length > 0 ? wanted : names) {
    for (const plot of (await MEASUREMENTS[name]?.()) ?? []) {
      const path = `docs/images/${plot.name}.svg`;
      writeFileSync(path, drawn(plot));
      console.log(`${plot.title}: ${plot.note} (${path})\n\n${tabled(plot)}\n`);
    }
  }
}

const [, , role, prefix = '', ...endpoints] = process.argv;
void (role === FRONT_END ? runFrontEnd(prefix, endpoints) : finish(main(process.argv.slice(2))));
