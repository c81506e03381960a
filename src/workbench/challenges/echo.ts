/** Challenge 1: a node sends back what it gets. */
import { isEqual } from '../run/services.ts';
import { shown } from '../run/words.ts';
import type { Challenge } from './challenge.ts';

export const echo: Challenge = {
  name: '1',
  title: 'echo',
  nodes: 1,
  requests: {
    echo: {
      fields: (words, nth) => ({ echo: words.length === 0 ? `Please echo ${nth + 1}` : words.join(' ') }),
      returns: { name: 'echo', valueOf: (json) => json, text: 'there' },
    },
  },
  last: 'echo',
  isAvailable: true,
  first: ['echo n0', 'echo n0, echo n0', 'echo n0 + echo n0'],
  afterStart: 'rest, echo n0',
  plans: {},
  check({ operations }) {
    const operation = operations.find(({ value, fields }) => !isEqual(value, fields['echo']));
    if (operation === undefined) return undefined;
    const { node, value, fields } = operation;
    const problem = `${node} returned ${shown(value)} for ${shown(fields['echo'])}`;
    const isOther = operations.some((other) => other !== operation && isEqual(value, other.fields['echo']));
    const evidence = `${shown(value)} came with ${isOther ? 'another' : 'no'} request.`;
    return { operation, problem, cause: { id: 'changes-echo', evidence }, isContradiction: true };
  },
  remedies: {
    'changes-echo':
      'Return the echo of the same request as it came. Keep it with the request, not in a variable that others change.',
  },
};
