import { expect, test } from 'vitest';
import type { ActiveFault } from '../../../src/common/sim/faults/fault.ts';
import { ActiveFaults } from '../../../src/common/sim/nemesis.ts';
import { streams } from '../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';

const message = { src: 'a', dest: 'b', body: { type: 'any' } };

/** Starts the given faults, in order. */
function begun(...faults: readonly Omit<ActiveFault, 'description'>[]) {
  const active = new ActiveFaults(new VirtualClock(), streams(1));
  return {
    active,
    all: faults.map((fault) => active.begin('some', () => ({ description: '', ...fault }))),
  };
}

test('active faults change the delays of a message in the order in which they began, and an ended fault has no effect', () => {
  const { active, all } = begun(
    { reroute: (copiesMs) => copiesMs.map((ms) => ms + 100) },
    { reroute: (copiesMs) => copiesMs.flatMap((ms) => [ms, 2 * ms]) },
    {},
  );
  expect(active.copiesMs(1, message)).toEqual([101, 202]);
  if (all[0] !== undefined) active.end(all[0]);
  expect(active.copiesMs(1, message)).toEqual([1, 2]);
});

test('a message is lost if any active fault blocks it', () => {
  const { active, all } = begun({ isBlocked: (src) => src === 'a' }, { isBlocked: (src) => src === 'b' }, {});
  const blocked = (): boolean[] => ['a', 'b', 'c'].map((src) => active.isBlocked(src, 'd'));
  expect(blocked()).toEqual([true, true, false]);
  if (all[1] !== undefined) active.end(all[1]);
  expect(blocked()).toEqual([true, false, false]);
});
