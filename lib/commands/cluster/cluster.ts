/**
 * CLUSTER, READONLY, READWRITE and ASKING. With `cluster-enabled yes`, this node presents the ring
 * as a Redis Cluster whose slot map follows the preference lists. Every node accepts every key, so
 * clients are never redirected. Manual slot management (ADDSLOTS, SETSLOT, FAILOVER, ...) is not
 * supported, because the ring handles it automatically.
 */
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { slotCount, slotOf } from '../../model/ring/slots.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import { maxScanPageKeys } from '../../replication/operations/coordinator.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { argument, parseClampedInteger } from '../protocol/arguments.ts';
import { clusterDisabledError } from '../protocol/errors.ts';
import { isClusterEnabled } from '../settings/settings.ts';
import { clientSlotMap } from './client-slot-map.ts';
import {
  clusterInfoReply,
  clusterNodesReply,
  clusterShardsReply,
  clusterSlotsReply,
  clusterSlotsWithoutReplicasReply,
} from './cluster-views.ts';

/** Wraps a handler so that it fails unless `cluster-enabled yes` is set. */
function requireClusterMode(handler: Handler): Handler {
  return (call, args) => {
    if (!isClusterEnabled(call.deps)) throw new RedisError(clusterDisabledError);
    return handler(call, args);
  };
}

const countKeysInSlot: Handler = ({ deps }, args) => {
  const slot = parseClampedInteger(argument(args, 2));
  if (!isSlot(slot)) throw new RedisError('ERR Invalid slot');
  return deps.keyspace.clusterSlots?.count(slot) ?? 0;
};

function isSlot(slot: number): boolean {
  return slot >= 0 && slot < slotCount;
}

const getKeysInSlot: Handler = (call, args) => {
  const slot = parseClampedInteger(argument(args, 2));
  const count = parseClampedInteger(argument(args, 3));
  if (!isSlot(slot) || count < 0) {
    throw new RedisError('ERR Invalid slot or number of keys');
  }
  return keysInSlot(call, slot, count);
};

async function keysInSlot(
  { coordinator, deps }: CommandContext,
  slot: number,
  count: number,
): Promise<Reply> {
  const found: Buffer[] = [];
  // Keys are stored in slot order, so a slot is a contiguous range of SCAN cursors.
  const search = async (stored: number, pageKeys: number, scope?: 'whole ring'): Promise<void> => {
    const end = BigInt(stored + 1) << 32n;
    for (let cursor = BigInt(stored) << 32n; cursor < end && found.length < count;) {
      const page = await coordinator.scan(0, cursor, pageKeys, { scope });
      for (const key of page.keys)
        if (slotOf(key) === slot && deps.cluster.placement.slotOf(key) === stored) found.push(key);
      cursor = page.cursor === 0n ? end : page.cursor;
    }
  };
  await search(slot, Math.min(count, maxScanPageKeys));
  for (const displaced of (await deps.keyspace.clusterSlots?.findDisplaced(slot)) ?? [])
    await search(displaced.slot, maxScanPageKeys, 'whole ring');
  return found.slice(0, count);
}

const meet: Handler = ({ deps }, args) => {
  const host = argument(args, 2).toString();
  const port = parsePort(args, 3, 'base');
  const busPort = args.length > 4 ? parsePort(args, 4, 'bus') : 0;
  const peerPort = busPort === 0 ? port + peerPortOffset : busPort;
  if (args.length > 5)
    throw new RedisError(`ERR wrong number of arguments for 'cluster|meet' command`);
  if (host === '' || !isPort(port) || !isPort(peerPort)) {
    throw new RedisError(`ERR Invalid node address specified: ${host}:${port}`);
  }
  return andThen(deps.cluster.changes.join(host, peerPort), () => ok);
};

/** Redis' default offset from the client port to the cluster bus port. */
const peerPortOffset = 10_000;

function parsePort(args: readonly Buffer[], at: number, kind: 'base' | 'bus'): number {
  const text = argument(args, at);
  return parseClampedInteger(text, `ERR Invalid TCP ${kind} port specified: ${text}`);
}

function isPort(port: number): boolean {
  return port >= 1 && port <= 65_535;
}

/**
 * Always fails. Redis bans a forgotten node for only a minute, whereas removal from the ring is
 * permanent.
 */
const forget: Handler = (call, args) => {
  const { id, isSelf } = requireMember(call, args);
  if (isSelf) throw new RedisError("ERR I tried hard but I can't forget myself...");
  throw new RedisError(
    'ERR CLUSTER FORGET is not supported because removing a node is permanent; use ' +
      `DYN.RING REMOVE ${id} if the node is dead, or DYN.RING LEAVE ${id} if it is running`,
  );
};

/** Looks up the member whose id is `args[2]`. Throws if the id is unknown. */
function requireMember(
  { deps }: CommandContext,
  args: readonly Buffer[],
): { id: string; isSelf: boolean } {
  const id = argument(args, 2).toString();
  const { members, self } = deps.cluster.slotMap();
  const index = members.findIndex((member) => member.id === id);
  if (index < 0) throw new RedisError(`ERR Unknown node ${id}`);
  return { id, isSelf: index === self };
}

function constantMemberHandler(reply: Reply): Handler {
  return (call, args): MaybePromise<Reply> => {
    requireMember(call, args);
    return reply;
  };
}

const myId: Handler = ({ deps }) => deps.cluster.ring().selfId;

const group = { group: 'cluster' } as const;
const view = { ...group, flags: ['stale'], arity: 2, syntax: '' } as const;
const admin = { ...group, flags: ['admin', 'stale'] } as const;
const change = { ...group, flags: ['admin', 'stale', 'no_async_loading'] } as const;

/**
 * With `useReplicas`, node-redis closes its connection to a master that is also listed as a replica,
 * and then fails to start. Without replicas it reads from the masters, which saves a hop anyway.
 */
const clusterSlots: Handler = (call) => {
  const isNodeRedis = call.session.libraryName.startsWith('node-redis');
  return (isNodeRedis ? clusterSlotsWithoutReplicasReply : clusterSlotsReply)(clientSlotMap(call));
};

const views: readonly Command[] = [
  {
    ...view,
    name: 'slots',
    since: '3.0.0',
    summary: 'Return the slot ranges and their owners in preference order',
    handler: clusterSlots,
  },
  {
    ...view,
    name: 'shards',
    since: '7.0.0',
    summary: 'Return each distinct list of owners and its slots',
    handler: (call) => clusterShardsReply(clientSlotMap(call)),
  },
  {
    ...view,
    name: 'nodes',
    since: '3.0.0',
    summary: 'Return the members and the slots that each one coordinates',
    handler: (call) => clusterNodesReply(clientSlotMap(call)),
  },
  {
    ...view,
    name: 'info',
    since: '3.0.0',
    summary: 'Return the cluster state, including whether every slot has a live owner',
    handler: (call) => clusterInfoReply(clientSlotMap(call)),
  },
  {
    ...view,
    name: 'myid',
    since: '3.0.0',
    summary: 'Return the id of the node',
    handler: myId,
  },
  {
    ...view,
    name: 'myshardid',
    since: '7.2.0',
    summary: 'Return the id of the shard, which consists of this node alone',
    handler: myId,
  },
  {
    ...view,
    name: 'keyslot',
    arity: 3,
    since: '3.0.0',
    summary: 'Return the slot of a key',
    syntax: 'key',
    handler: (_call, args) => slotOf(argument(args, 2)),
  },
  {
    ...view,
    name: 'countkeysinslot',
    arity: 3,
    since: '3.0.0',
    summary: 'Return the number of keys that this node stores in a slot',
    syntax: 'slot',
    handler: countKeysInSlot,
  },
  {
    ...view,
    name: 'getkeysinslot',
    arity: 4,
    since: '3.0.0',
    summary: 'Return key names in a slot that this node coordinates',
    syntax: 'slot count',
    handler: getKeysInSlot,
  },
];

const changes: readonly Command[] = [
  {
    ...change,
    name: 'meet',
    arity: -4,
    since: '3.0.0',
    summary: 'Join this node and another node into one ring',
    syntax: 'ip port [cluster-bus-port]',
    handler: meet,
  },
  {
    ...change,
    name: 'forget',
    arity: 3,
    since: '3.0.0',
    summary: 'Not supported: use DYN.RING REMOVE or DYN.RING LEAVE',
    syntax: 'node-id',
    handler: forget,
  },
  {
    ...change,
    name: 'saveconfig',
    arity: 2,
    since: '3.0.0',
    summary: 'Do nothing: every node saves the ring layout automatically',
    syntax: '',
    handler: () => ok,
  },
  {
    ...admin,
    name: 'replicas',
    arity: 3,
    since: '5.0.0',
    summary: 'Return an empty list: every member is a master',
    syntax: 'node-id',
    handler: constantMemberHandler([]),
  },
  {
    ...admin,
    name: 'slaves',
    arity: 3,
    since: '3.0.0',
    summary: 'Return an empty list: every member is a master',
    syntax: 'node-id',
    handler: constantMemberHandler([]),
  },
  {
    ...admin,
    name: 'count-failure-reports',
    arity: 3,
    since: '3.0.0',
    summary: 'Return 0: failures are detected by gossip',
    syntax: 'node-id',
    handler: constantMemberHandler(0),
  },
];

const mode = {
  ...group,
  arity: 1,
  since: '3.0.0',
  syntax: '',
  handler: requireClusterMode(() => ok),
} as const;

export const clusterCommands: readonly Command[] = [
  {
    ...group,
    name: 'cluster',
    arity: -2,
    flags: [],
    since: '3.0.0',
    summary: 'A container for cluster commands',
    syntax: '',
    subcommands: [...views, ...changes, helpSubcommand('cluster', '5.0.0')].map((row) => ({
      ...row,
      ...(row.handler && { handler: requireClusterMode(row.handler) }),
    })),
  },
  {
    ...mode,
    name: 'readonly',
    flags: ['loading', 'stale', 'fast'],
    summary: 'Do nothing: every node already serves reads for every slot',
  },
  {
    ...mode,
    name: 'readwrite',
    flags: ['loading', 'stale', 'fast'],
    summary: 'Do nothing: READONLY has no effect to undo',
  },
  {
    ...mode,
    name: 'asking',
    flags: ['fast'],
    summary: 'Do nothing: nodes never send -ASK redirects',
  },
];
