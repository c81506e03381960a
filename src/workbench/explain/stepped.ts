/** Runs a plan in lockstep if the program allows that, and in real time otherwise. */
import type { Hosts, HostsOn } from '../hosts/host.ts';
import { NeverIdle } from '../hosts/lockstep.ts';
import type { Plan } from '../run/plan.ts';
import { type PlanOptions, type PlanTrace, runPlan } from '../run/planned-run.ts';

/**
 * If one node is busy for longer than this in a small run, the program is judged in real time, which is then faster.
 */
const BUDGET_MS = 2000;

/** The programs for which lockstep has already given up. Their later plans go straight to real time. */
const neverIdle = new WeakSet<HostsOn>();

export async function playStepped(plan: Plan, options: PlanOptions & Hosts): Promise<PlanTrace> {
  const { hostsOn, inRealTime } = options;
  if (inRealTime === undefined) return runPlan(plan, options);
  try {
    const stepped: HostsOn = (clock, hosting) => hostsOn(clock, { ...hosting, budgetMs: BUDGET_MS });
    if (!neverIdle.has(hostsOn)) return await runPlan(plan, { ...options, hostsOn: stepped });
  } catch (error) {
    if (!(error instanceof NeverIdle)) throw error;
    neverIdle.add(hostsOn);
  }
  return runPlan(plan, { ...options, hostsOn: inRealTime });
}
