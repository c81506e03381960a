/**
 * Performs one whole run and checks it, without writing anything to disk.
 *
 * In virtual time, the options and their seed determine the run completely. If the hosts provide their own clock, the
 * run takes place in real time.
 */
import type { Delivery } from '../../common/sim/network.ts';
import { VirtualClock } from '../../common/sim/virtual-clock.ts';
import type { Check } from '../challenges/challenge.ts';
import { challengeOf } from '../challenges/course.ts';
import { type CheckedRun, checkRun } from '../challenges/results.ts';
import { type CreateNode, type HostsOn, inMemory } from '../hosts/host.ts';
import type { RunOptions } from '../run/options.ts';
import { Run } from '../run/run.ts';

/** The settings of a simulation that are not part of its `RunOptions`. */
interface SimulationSettings {
  /** The program and its arguments, as recorded in the results. */
  readonly program?: readonly string[];
  /** The check that determines whether the run is valid. The default is `strict`. */
  readonly check?: Check;
  /** The stage that the user asked for with --challenge, if any. */
  readonly stage?: string;
  readonly onDelivery?: (delivery: Delivery) => void;
  readonly keepsMessages?: boolean;
  /** Aborting this signal ends the run early. */
  readonly stop?: AbortSignal;
}

/** Resolves when the run has ended or was cut short. Rejects if the workbench itself fails. */
export async function simulate(
  options: RunOptions,
  node: CreateNode | { readonly hostsOn: HostsOn },
  { program = [], check = 'strict', stage, stop, ...observers }: SimulationSettings = {},
): Promise<CheckedRun & { readonly run: Run }> {
  const clock = new VirtualClock();
  const hostsOn = typeof node === 'function' ? inMemory(node, options.seed) : node.hostsOn;
  const { startHost, takeTurn, realClock } = hostsOn(clock);
  const run = new Run(options, challengeOf(options), { clock: realClock ?? clock, startHost, ...observers });
  const trace = await (realClock === undefined ? clock.run(run.execute(stop), takeTurn) : run.execute(stop));
  return { run, ...checkRun(trace, run, { options, program, check, stage }) };
}
