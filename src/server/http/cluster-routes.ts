/**
 * Declares the HTTP routes that list, register and remove peers, and the route that peers use to talk to each other.
 *
 * The API has its own words for some things in src/server/cluster: `contacts` for members, `static` for configured, and
 * `new` for a candidate. Only this file translates between the two.
 */
import { type Address, normalAddress } from '../cluster/address.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { isPeer, type Member, type MemberState, type Source } from '../cluster/member.ts';
import { PEER_PATH } from '../cluster/net/http-transport.ts';
import { DecodeError } from '../../common/runtime/decode.ts';
import { ApiError } from '../store/api-error.ts';
import { readMessage } from './body.ts';
import { jsonReply } from './reply.ts';
import { json, type RequestBody, route } from './route.ts';
import { objectOf, type Shape } from './shape.ts';

const address = '192.0.2.2:8080';

export const peers = route('GET /peers', {
  name: 'peers',
  needs: 'cluster',
  access: 'read-all',
  words: {
    tag: 'Cluster',
    summary: 'List the peers',
    description: 'The addresses of the peers that are alive or suspect.',
    responses: { 200: json('The addresses.', 'Peers', [address]) },
  },
  handle: ({ cluster }) => jsonReply(JSON.stringify(cluster.peers)),
});

const invalidId = (): ApiError =>
  new ApiError('invalid_id', 'the id must be host:port, such as 127.0.0.1:8081');

const id: Shape<Address> = {
  schema: {
    type: 'string',
    description: 'The address of the server as `host:port`, with an IPv6 address in brackets.',
  },
  errors: ['invalid_id'],
  decode(text) {
    const normal = typeof text === 'string' ? normalAddress(text) : undefined;
    if (normal !== undefined) return normal;
    throw invalidId();
  },
};

/** Decodes an address into its normal form. Any other text is passed on, because it may be a node id. */
const addressOrNodeId: Shape<string> = {
  schema: {
    type: 'string',
    description:
      'The address of the server as `host:port`, with an IPv6 address in brackets, or its node id.',
  },
  errors: ['invalid_id'],
  decode(text) {
    if (typeof text !== 'string') throw invalidId();
    return normalAddress(text) ?? text;
  },
};

const peerRequest: RequestBody<{ readonly id: Address }> = {
  name: 'PeerRequest',
  shape: objectOf('the body', { id }),
  example: { id: address },
};

const removalRequest: RequestBody<{ readonly id: string }> = {
  name: 'RemovalRequest',
  shape: objectOf('the body', { id: addressOrNodeId }),
  example: { id: address },
};

const STORED =
  'The server responds once the change is on its disk. After `unknown_outcome`, the change is in effect, but a restart may undo it.';

export const register = route('POST /register', {
  name: 'register',
  needs: 'cluster',
  access: 'local',
  body: peerRequest,
  words: {
    tag: 'Cluster',
    summary: 'Add a server',
    description: `Makes a server a peer of this one, and so of the whole cluster. ${STORED}`,
    responses: {
      200: json('The server is now a peer.', 'Registration', {
        id: address,
        node_id: 'node-2',
        status: 'peer',
        peers: [address],
      }),
      202: json('The server does not answer yet. It becomes a peer when it does.', 'Registration', {
        id: address,
        status: 'pending',
        reason: 'it does not answer',
        peers: [],
      }),
    },
    errors: ['not_a_peer', 'too_many_peers', 'unknown_outcome'],
  },
  async handle({ cluster }, { body }) {
    const member = await cluster.register(body.id);
    if (member === undefined) {
      throw new ApiError(
        'too_many_peers',
        'the server cannot keep track of any more addresses: remove unused peers, or raise --max-peers',
      );
    }
    const status = statusOf(member);
    await save(cluster);
    const result = { id: body.id, node_id: member.process?.id, status, reason: member.reason || undefined };
    return jsonReply(JSON.stringify({ ...result, peers: cluster.peers }), status === 'pending' ? 202 : 200);
  },
});

/** Returns the `status` for the response to `POST /register`. Throws an ApiError if the member cannot become a peer. */
function statusOf({ state, address: where, reason }: Member): 'peer' | 'pending' {
  switch (state) {
    case 'alive':
    case 'suspect':
    case 'alias':
      return 'peer';
    case 'candidate':
    case 'unreachable':
    case 'removed':
    case 'excluded':
      return 'pending';
    case 'self':
    case 'duplicate':
    case 'stranger':
      throw new ApiError('not_a_peer', `${where} cannot be a peer: ${reason}`);
  }
}

export const removePeer = route('POST /remove-peer', {
  name: 'remove_peer',
  needs: 'cluster',
  access: 'local',
  body: removalRequest,
  words: {
    tag: 'Cluster',
    summary: 'Remove a server',
    description: `Removes a server from the whole cluster until it is registered again. Its counts are kept. ${STORED}`,
    responses: {
      200: json('The server has been removed.', 'Removal', { id: address, node_id: 'node-2', peers: [] }),
    },
    errors: ['unknown_peer', 'unknown_outcome'],
  },
  async handle({ cluster }, { body }) {
    const result = await cluster.remove(body.id);
    if (result.kind === 'unknown') {
      if (normalAddress(body.id) !== undefined)
        throw new ApiError('unknown_peer', `no peer has the address ${body.id}: see GET /discovery`);
      throw new ApiError(
        'invalid_id',
        'the id must be host:port, such as 127.0.0.1:8081, or the node id of another server that was a peer of this one or has a total on it',
      );
    }
    await save(cluster);
    const nodeId = result.kind === 'removed' ? result.nodeId : null;
    return jsonReply(JSON.stringify({ id: body.id, node_id: nodeId, peers: cluster.peers }));
  },
});

/** Resolves when a removal or registration is on the disk. Rejects with an ApiError if the disk fails. */
async function save(cluster: Cluster): Promise<void> {
  try {
    await cluster.save();
  } catch {
    throw new ApiError(
      'unknown_outcome',
      'the change is in effect, but it could not be written to the disk, so a restart may undo it: repeat the request',
    );
  }
}

/** The words of `GET /discovery` for states and sources, where they differ from the cluster's. */
const apiWords: ReadonlyMap<string, string> = new Map([
  ['candidate', 'new'],
  ['configured', 'static'],
]);
const apiWordOf = (word: MemberState | Source): string => apiWords.get(word) ?? word;

export const discovery = route('GET /discovery', {
  name: 'discovery',
  needs: 'cluster',
  access: 'read-all',
  words: {
    tag: 'Cluster',
    summary: 'Show the state of other servers',
    description:
      'Lists every known address with the state of the server there, and the servers whose beacons have arrived. A peer whose address another server has taken over is listed by its node id.',
    responses: {
      200: json('The known addresses and beacons.', 'Discovery', {
        node_id: 'node-1',
        peers: [address],
        contacts: [
          {
            id: address,
            node_id: 'node-2',
            state: 'alive',
            reason: '',
            source: 'static',
            answered_s_ago: 0.4,
            lag_ms: 0,
          },
        ],
        heard: [{ id: address, node_id: 'node-2', beacon: 17, first_s_ago: 80.2, last_s_ago: 2.1 }],
      }),
    },
  },
  handle({ store, cluster, clock }) {
    const nowMs = clock.nowMs();
    const ago = (atMs: number): number => Math.round(nowMs - atMs) / 1000;
    const members = [...cluster.members].map((member) => ({
      id: member.address,
      node_id: member.process?.id ?? null,
      state: apiWordOf(member.state),
      reason: member.reason,
      source: apiWordOf(member.source),
      answered_s_ago: member.heardMs === undefined ? null : ago(member.heardMs),
      lag_ms: isPeer(member) ? Math.round(cluster.lagMs(member)) : null,
    }));
    // The `id` of a displaced peer is its node id. Passing its last address to /remove-peer would remove another server.
    const displaced = [...cluster.displaced].map(([nodeId, lastAddress]) => ({
      id: nodeId,
      node_id: nodeId,
      state: 'unreachable',
      reason: `it no longer answers at its last address, ${lastAddress}`,
      source: 'remembered',
      answered_s_ago: null,
      lag_ms: null,
    }));
    const body = {
      node_id: store.nodeId,
      peers: cluster.peers,
      contacts: [...members, ...displaced],
      heard: [...cluster.heard].map((beacon) => ({
        id: beacon.address,
        node_id: beacon.id,
        beacon: beacon.seq,
        first_s_ago: ago(beacon.firstMs),
        last_s_ago: ago(beacon.lastMs),
      })),
    };
    return jsonReply(JSON.stringify(body));
  },
});

/** The route for all messages between servers. They are signed with the cluster key, and need no token. */
export const peer = route(`POST ${PEER_PATH}`, {
  name: 'peer',
  needs: 'cluster',
  async handle({ cluster, transfers }, { request }) {
    const text = await readMessage(request, transfers);
    try {
      const { remoteAddress } = request.socket;
      if (remoteAddress === undefined) {
        throw new ApiError('no_peer', 'the peer has closed the connection', { hasHungUp: true });
      }
      return jsonReply(await cluster.receive(text, remoteAddress));
    } catch (error) {
      if (error instanceof DecodeError) throw new ApiError('no_peer', error.message);
      throw error;
    }
  },
});
