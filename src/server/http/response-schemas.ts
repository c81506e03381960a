/**
 * Declares the schemas of the responses for the OpenAPI document.
 *
 * Later versions can add members, so clients must ignore unknown ones.
 */
import { TOTAL, type Schema } from './shape.ts';

export type SchemaName = keyof typeof schemas;

const text = (description: string): Schema => ({ type: 'string', description });
const orNull = (description: string, type: string): Schema => ({ type: [type, 'null'], description });
const listOf = (items: Schema): Schema => ({ type: 'array', items });

/** Returns the schema of an object with these required and optional properties. */
const object = (
  required: Readonly<Record<string, Schema>>,
  optional: Readonly<Record<string, Schema>> = {},
): Schema => ({ type: 'object', required: Object.keys(required), properties: { ...required, ...optional } });

const ref = (name: string): Schema => ({ $ref: `#/components/schemas/${name}` });

const key = text('The key of the counter.');
const value: Schema = { ...TOTAL, description: 'The value of the counter.' };
const nodeId = text('The node id of the server that has responded; on etcd, the slot that it holds.');
const nodes: Schema = {
  type: 'object',
  additionalProperties: TOTAL,
  description: 'The total that each server has counted, by replica id. Their sum is the value.',
};
const lowerBound: Schema = {
  ...TOTAL,
  description: 'A lower bound that a client has set: the value is at least this.',
};
const counted: Schema = {
  type: 'boolean',
  description: 'After an increment with `once`: false if the visitor had counted before.',
};
const address = text('Where a server is: `host:port`.');
const peers = listOf(address);
const secondsAgo: Schema = { type: 'number', minimum: 0 };

const healthFields = {
  node_id: nodeId,
  counters: { ...TOTAL, description: 'How many counters there are.' },
  idempotency_scope: {
    type: 'string',
    enum: ['server', 'store'],
    description:
      'Who knows the idempotency keys of increments: this server only, or every server on the same counters.',
  },
  idempotency_window_s: { type: 'number', description: 'How long they are known, in seconds.' },
  idempotency_numbered: {
    type: 'boolean',
    description: 'Whether keys such as `k3f9qz;n=17;done=15` free the memory of earlier ones.',
  },
  once_days: {
    type: 'number',
    description: 'How long visitors are remembered, for increments with `once`; 0 if there can be none.',
  },
};

const idempotencyAt = text(
  'The name of this server in keys such as `k3f9qz;at=q83vEjRWeJA1;n=17;done=15`, which no other server counts.',
);

const maxAmount: Schema = {
  ...TOTAL,
  description: 'The most that a request can add to a counter with the token that came with this one.',
};

const balance: Schema = {
  type: 'integer',
  description: 'In a list with `order=balance`: the value without that of `KEY/undone`.',
};

export const schemas = {
  Counter: object({ key, value, nodes }, { floor: lowerBound, balance }),
  CounterState: object({ key, nodes }, { floor: lowerBound }),
  Incremented: object(
    {
      key,
      node_id: { ...nodeId, description: 'The node id that the increment was counted under.' },
      new_value: { ...TOTAL, description: 'The value of the counter after the increment.' },
    },
    { counted },
  ),
  BatchResult: object({
    results: { ...listOf(ref('Incremented')), description: 'In the order of the request.' },
  }),
  CounterPage: object({
    counters: listOf(ref('Counter')),
    next_cursor: orNull('The `cursor` of the next page; null on the last one.', 'string'),
  }),
  Values: object({ counters: listOf(object({ key, value })) }),
  Count: object(
    { count: { ...value, description: 'The value of the shared counter.' }, node_id: nodeId },
    { counted },
  ),
  Peers: peers,
  Registration: object(
    {
      id: address,
      status: { type: 'string', enum: ['peer', 'pending'], description: 'Whether it is a peer yet.' },
      peers,
    },
    {
      node_id: text('The node id of the server there, if it has said who it is.'),
      reason: text('Why it is not a peer yet.'),
    },
  ),
  Removal: object({ id: address, node_id: orNull('The node id of the server there.', 'string'), peers }),
  Discovery: object({
    node_id: nodeId,
    peers,
    contacts: listOf(ref('Contact')),
    heard: listOf(ref('Beacon')),
  }),
  Contact: object({
    id: address,
    node_id: orNull('The node id of the server there; null until it has said who it is.', 'string'),
    state: {
      type: 'string',
      enum: [
        'new',
        'alive',
        'suspect',
        'unreachable',
        'removed',
        'excluded',
        'duplicate',
        'alias',
        'self',
        'stranger',
      ],
      description:
        '`new`: not yet verified; `excluded`: it says that this server has been removed; `duplicate`: another server ' +
        'with the same node id; `alias`: a second address of a peer; `stranger`: of another cluster.',
    },
    reason: text('Why it is in this state, for people; may be empty.'),
    source: {
      type: 'string',
      enum: ['static', 'registered', 'remembered', 'beacon', 'peer', 'request'],
      description: 'How the address became known; `static` are those of `--peers`.',
    },
    answered_s_ago: {
      type: ['number', 'null'],
      description: 'When it last answered, in seconds before now; null if never.',
    },
    lag_ms: {
      type: ['integer', 'null'],
      description:
        'For how long it has lacked changes of this server, in milliseconds; null if it is no peer.',
    },
  }),
  Beacon: object({
    id: address,
    node_id: text('The node id of the server that has sent it.'),
    beacon: { type: 'integer', description: 'The number of the last beacon.' },
    first_s_ago: { ...secondsAgo, description: 'When the first was heard, in seconds before now.' },
    last_s_ago: { ...secondsAgo, description: 'When the last was heard, in seconds before now.' },
  }),
  Health: object(
    { status: { type: 'string', const: 'ok' }, ...healthFields },
    { idempotency_at: idempotencyAt, max_amount: maxAmount },
  ),
  Unhealthy: object(
    {
      status: {
        type: 'string',
        enum: ['starting', 'joining', 'out', 'read-only', 'no-slot', 'etcd-unavailable', 'etcd-full'],
      },
    },
    {
      ...healthFields,
      idempotency_at: idempotencyAt,
      max_amount: maxAmount,
      reason: text('What is wrong, for people.'),
    },
  ),
  Slots: object({
    node_id: nodeId,
    slots: listOf(
      object({
        slot: text('The name of its holder, which responses have as `node_id`.'),
        state: {
          type: 'string',
          enum: ['held', 'free', 'retired'],
          description: '`retired`: nobody will hold it again.',
        },
        held_by: orNull('The address of the server that holds it; null if none does.', 'string'),
      }),
    ),
  }),
} as const satisfies Readonly<Record<string, Schema>>;
