/** Runs a written plan against an in-memory node, and returns the first counterexample with its diagnosis. */
import assert from 'node:assert';
import { challengeNamed } from '../../../src/workbench/challenges/course.ts';
import type { Diagnosed } from '../../../src/workbench/explain/diagnose.ts';
import { searchPlan } from '../../../src/workbench/explain/search.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { planFrom } from '../../../src/workbench/run/plan.ts';
import { hosted, type Node } from './nodes.ts';

export const foundIn = (stage: string, text: string, node: Node): Promise<Diagnosed> =>
  foundOn(stage, text, hosted(node));

export async function foundOn(stage: string, text: string, hostsOn: HostsOn): Promise<Diagnosed> {
  const challenge = challengeNamed(stage);
  const plan = challenge && planFrom(text, challenge);
  assert(challenge && plan, 'there is such a plan');
  const [found] = (await searchPlan(plan, { challenge, hostsOn })).counterexamples;
  assert(found, 'the plan fails');
  return found;
}
