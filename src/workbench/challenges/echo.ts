/** Defines challenge 1, echo: a node replies with the text that it received. */
import { below } from '../../common/sim/random.ts';
import type { Finding } from '../causes/causes.ts';
import { toJson } from '../hosts/node-lines.ts';
import { isEqual } from '../run/services.ts';
import { counted, shownInFull } from '../run/words.ts';
import { besides, challenge } from './challenge.ts';

/** Strings keep their quotes, so that a difference in white space or in type is visible. */
const asJson = (value: unknown): string => shownInFull(toJson(value));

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
      returns: { name: 'echo', valueOf: (json) => json, text: 'present' },
    },
  },
  isAvailable: true,
  *check({ operations }) {
    // Maps each text to the request that most recently carried it, since texts repeat in a long run. The map starts
    // with the first request for each text, so that it also covers requests that were still open and so appear later in
    // the list.
    const byText = new Map(operations.toReversed().map((each) => [each.fields['echo'], each]));
    for (const operation of operations) {
      const { node, value, fields, failure, error } = operation;
      byText.set(fields['echo'], operation);
      // Maelstrom counts a failed request as a wrong echo.
      if (failure !== undefined)
        yield {
          operation,
          anomaly: 'no-echo',
          problem: `${node} did not answer the echo request: ${shownInFull(error)}`,
        };
      if (value === undefined || isEqual(value, fields['echo'])) continue;
      const others = besides(operation, byText.get(value));
      const whyFromReplies = (): Finding => ({
        id: 'changes-echo',
        evidence:
          others.length > 0
            ? 'The reply contains the echo of a different request.'
            : 'No request contained the text that was returned.',
      });
      const problem = `${node} returned ${asJson(value)} instead of ${asJson(fields['echo'])}`;
      yield { operation, others, anomaly: 'wrong-echo', problem, whyFromReplies, isContradiction: true };
    }
  },
  review: ({ trace }) => ({ claim: `${counted(trace.operations.length, 'request')}, each with its echo` }),
});
