/** Challenge 1: a node sends back what it gets. */
import { below } from '../../common/sim/random.ts';
import type { Found } from '../causes/causes.ts';
import { isEqual } from '../run/services.ts';
import { counted, shown } from '../run/words.ts';
import { besides, challenge } from './challenge.ts';

export const echo = challenge({
  name: '1',
  title: 'echo',
  workloads: ['echo'],
  course: { rate: 5, seconds: 10 },
  generator: (_, random) => ({
    next: ({ ask }) => ask('echo', { echo: `Please echo ${below(random, 128)}` }),
  }),
  requests: {
    echo: {
      fields: (words, nth) => ({ echo: words.length === 0 ? `Please echo ${nth + 1}` : words.join(' ') }),
      returns: { name: 'echo', valueOf: (json) => json, text: 'there' },
    },
  },
  isAvailable: true,
  *check({ operations }) {
    // Texts repeat in a long run, so the latest request of each counts. One that is still open comes later in the list.
    const byText = new Map(operations.toReversed().map((each) => [each.fields['echo'], each]));
    for (const operation of operations) {
      const { node, value, fields, failure, error } = operation;
      byText.set(fields['echo'], operation);
      // Maelstrom takes a request without an answer for a wrong echo.
      if (failure !== undefined)
        yield { operation, anomaly: 'no-echo', problem: `${node} did not echo: ${shown(error)}` };
      if (value === undefined || isEqual(value, fields['echo'])) continue;
      const others = besides(operation, byText.get(value));
      const why = (): Found => ({
        id: 'changes-echo',
        evidence: `${shown(value)} came with ${others.length > 0 ? 'another' : 'no'} request.`,
      });
      const problem = `${node} returned ${shown(value)} for ${shown(fields['echo'])}`;
      yield { operation, others, anomaly: 'wrong-echo', problem, why, isContradiction: true };
    }
  },
  review: ({ trace }) => ({ claim: `${counted(trace.operations.length, 'request')}, each with its echo` }),
});
