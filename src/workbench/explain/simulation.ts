/**
 * Conducts one whole run without a record on disk, and checks it.
 *
 * In virtual time, the options, which include the seed, determine everything. Hosts with a clock of their own run in real time.
 */
import type { Delivery } from '../../common/sim/network.ts';
import { VirtualClock } from '../../common/sim/virtual-clock.ts';
import type { Check } from '../challenges/challenge.ts';
import { challengeOf } from '../challenges/course.ts';
import { type Checked, checkRun } from '../challenges/results.ts';
import { type CreateNode, type HostsOn, inMemory } from '../hosts/host.ts';
import type { RunOptions } from '../run/options.ts';
import { Run } from '../run/run.ts';

/** The settings of a simulation besides the options of its run. */
interface SimulationSettings {
  /** The program that results.json names. */
  readonly program?: readonly string[];
  /** The check that decides. */
  readonly check?: Check;
  /** The stage that the user has named. */
  readonly stage?: string;
  readonly onDelivery?: (delivery: Delivery) => void;
  readonly keepsMessages?: boolean;
  /** Ends the run early. */
  readonly stop?: AbortSignal;
}

/** Resolves when the run has ended or was cut short. Rejects if the workbench itself fails. */
export async function simulate(
  options: RunOptions,
  node: CreateNode | { readonly hostsOn: HostsOn },
  { program = [], check = 'strict', stage, stop, ...observers }: SimulationSettings = {},
): Promise<Checked & { readonly run: Run }> {
  const clock = new VirtualClock();
  const hostsOn = typeof node === 'function' ? inMemory(node, options.seed) : node.hostsOn;
  const { startHost, takeTurn, realClock } = hostsOn(clock);
  const run = new Run(options, challengeOf(options), { clock: realClock ?? clock, startHost, ...observers });
  const trace = await (realClock === undefined ? clock.run(run.execute(stop), takeTurn) : run.execute(stop));
  return { run, ...checkRun(trace, run, { options, program, check, stage }) };
}
