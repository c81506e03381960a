/**
 * Chooses what the story of a counterexample shows. A long run has thousands of operations, so its story is an excerpt
 * with only the few that make up the problem.
 */
import { isService } from '../hosts/addresses.ts';
import { isLong } from '../run/plan.ts';
import type { Event, Moment, Operation } from '../run/trace.ts';
import { counted } from '../run/words.ts';
import { type Counterexample, involvedIn } from './counterexample.ts';
import type { Diagnosed } from './diagnose.ts';
import { type Focus, type Line, sentence, storyOf } from './story.ts';

/** We assume that a store's reply is recorded within this many events after the last operation of the excerpt. */
const ANSWERS_WITHIN = 1000;

/** Returns the story of a counterexample: all of a small run, or the relevant requests of a long run. */
export function linesOf(found: Diagnosed): Line[] {
  // If a run only broke the protocol, all of its requests succeeded, so there is no story to tell.
  if (found.level === 'protocol') return [];
  const focus: Focus = {
    operations: [...involvedIn(found), ...(found.citedOperations ?? [])],
    messages: found.cited ?? [],
    key: found.kind === 'violation' ? found.key : undefined,
    describeRequest: found.challenge.describeRequest,
  };
  return isLong(found.trace.plan) ? excerptOf(found, focus) : storyOf(found.trace, found.operation, focus);
}

function excerptOf(found: Counterexample, focus: Focus): Line[] {
  const { trace, challenge, kind, level, operation } = found;
  const involved = [...new Set(focus.operations)];
  const first = Math.min(...involved.map(({ invoked }) => invoked.index));
  const last = Math.max(...involved.map(({ completed }) => completed.index));
  // A long run can have several faults in sequence. Only those that overlap with one of the shown requests are
  // included.
  const isHeal = (event: Event): boolean => event.kind === 'step' && event.step.f === 'heal';
  const lastAsked = Math.max(first, ...involved.map(({ final, completed }) => (final ? 0 : completed.index)));
  // A node can crash or hang because of a partition that has already healed, so earlier faults are shown in that case.
  const faultsFrom =
    kind === 'violation' ? trace.events.findLastIndex((event, at) => at < first && isHeal(event)) : -1;
  const faultsTo = trace.events.findIndex((event, at) => at > lastAsked && isHeal(event));
  const isShown = (event: Event, at: number): boolean => {
    if (event.kind === 'step') return at > faultsFrom && (at <= faultsTo || faultsTo === -1);
    // Requests that were still open when a node exited have no result to show.
    if (event.kind === 'ended' && event.operation.outcome !== 'ok' && event.operation.failure === undefined)
      return false;
    if (event.kind === 'settle') return at === trace.events.findLastIndex((each) => each.kind === 'settle');
    if (event.kind !== 'message')
      return involved.some(({ invoked, completed }) => at === invoked.index || at === completed.index);
    // Keep the replies of stores, because the story shows each of them on the line of its request.
    if (isService(event.delivery.message.src)) return at > first && at < last + ANSWERS_WITHIN;
    const { src, dest } = event.delivery.message;
    return involved.some(
      ({ node, invoked, completed }) =>
        at > invoked.index && at < completed.index && (node === src || node === dest),
    );
  };
  const places = trace.events.flatMap((event, at) => (isShown(event, at) ? [at] : []));
  const moved = ({ index, timeMs }: Moment): Moment => ({ index: places.indexOf(index), timeMs });
  const copies = new Map(
    involved.map((each): [Operation, Operation] => [
      each,
      { ...each, invoked: moved(each.invoked), completed: moved(each.completed) },
    ]),
  );
  const events = places.flatMap((at): Event[] => {
    const event = trace.events[at];
    if (event?.kind === 'ended')
      return [{ kind: 'ended', operation: copies.get(event.operation) ?? event.operation }];
    return event === undefined ? [] : [event];
  });
  const story = storyOf(
    { events, operations: [...copies.values()], isEndless: trace.isEndless },
    operation?.final ? copies.get(operation) : undefined,
    { ...focus, operations: [...copies.values()] },
  );
  const requests = counted(trace.operations.length, 'request');
  // Only violations can be counted. Any other problem ends the run, or lasts from then on.
  const times = kind === 'violation' ? [...challenge.check(trace, level)].length : undefined;
  const howOften = times === undefined ? 'in a run of' : `${times === 1 ? 'once' : `${times} times`} in`;
  return [...story, sentence(`(this happened ${howOften} ${requests}; the others are not shown)`)];
}
