/**
 * Generates the timed client operations of a simulation before it starts. The prefix of a key names
 * its role. A key that receives only one kind of workload can be checked more strictly.
 *
 * A client sends the operations of one group together, either pipelined or inside MULTI/EXEC.
 */
import type { SeededRandom } from './seeded-random.ts';

const operationKinds = [
  'get',
  'mget',
  'set',
  'del',
  'getdel',
  'setnx',
  'append',
  'setrange',
  'incr',
  'expire',
  'mset',
  'msetnx',
  'rename',
  'copy',
  /** WATCH, GET, then SET inside MULTI. */
  'exchange',
  'wait',
  'scan',
  'keys',
  'dyn-get',
  'dyn-put',
  'dyn-del',
  'flush',
] as const;
export type OperationKind = (typeof operationKinds)[number];

export interface Operation {
  /** Unique id, embedded in the written value. */
  readonly id: number;
  readonly atMs: number;
  readonly client: number;
  readonly node: number;
  readonly kind: OperationKind;
  readonly key: string;
  /** The second key of a two-key operation. */
  readonly other: string;
  /** Selects which of the client's saved causal contexts for this key is sent. */
  readonly context: 'last' | 'stale' | 'none';
  readonly ttlMs: number;
  /** Operations of one client with the same group number are sent together. */
  readonly group: number;
  readonly together: 'pipeline' | 'exec';
}

/** Settings that a client applies to each of its connections. */
export interface ClientSettings {
  /** R and W, as set with DYN.QUORUM. */
  readonly quorum?: readonly [r: number, w: number];
  /** True if the client enables DYN.CONTEXT TRACK. */
  readonly tracks: boolean;
}

export type KeyRole =
  'mixed' | 'dyn' | 'plain' | 'counter' | 'log' | 'range' | 'moved' | 'tag' | 'exchanged';

type Weights = readonly (readonly [OperationKind, number])[];

const burstMs = 400;

type RoleWeights = { readonly [role in KeyRole]: Weights };

const roleOperations: RoleWeights = {
  mixed: [
    ['get', 3],
    ['mget', 1],
    ['set', 4],
    ['del', 1],
    ['getdel', 0.5],
    ['setnx', 1],
    ['append', 1],
    ['expire', 1],
    ['mset', 1],
    ['dyn-get', 2],
    ['dyn-put', 4],
    ['dyn-del', 1],
    ['wait', 1],
  ],
  dyn: [
    ['dyn-get', 3],
    ['dyn-put', 6],
    ['dyn-del', 1],
    ['get', 1],
  ],
  plain: [
    ['get', 4],
    ['mget', 1],
    ['set', 5],
    ['del', 1],
    ['setnx', 2],
    ['append', 1],
    ['mset', 1],
    ['expire', 1],
    ['wait', 1],
  ],
  counter: [
    ['incr', 4],
    ['get', 1],
    ['wait', 0.3],
  ],
  log: [
    ['append', 4],
    ['get', 1],
    ['wait', 0.3],
  ],
  range: [
    ['setrange', 4],
    ['get', 1],
  ],
  moved: [
    ['set', 3],
    ['rename', 2],
    ['copy', 1],
    ['del', 1],
    ['get', 2],
  ],
  tag: [
    ['msetnx', 3],
    ['del', 2],
    ['mget', 2],
    ['get', 1],
  ],
  exchanged: [
    ['exchange', 4],
    ['get', 1],
  ],
};
/** Factors by which a seed randomly scales the default rates (swarm testing). */
export const swarmRates = [0.3, 1, 1, 3] as const;

const roles = Object.keys(roleOperations) as KeyRole[];

export function roleOf(key: string): KeyRole {
  return roles.find((role) => key.startsWith(role)) ?? 'mixed';
}

/**
 * Roles whose keys may be combined in one operation. The checks for all other roles assume that no
 * other workload writes to their keys.
 */
const combinableRoles: readonly KeyRole[] = ['mixed', 'plain'];
/** Operations that are never grouped, because each must wait for its own replies. */
const ungroupedKinds: readonly OperationKind[] = ['exchange', 'scan', 'keys', 'flush'];
/** Operations that are never sent inside MULTI/EXEC. */
const nonTransactionalKinds: readonly OperationKind[] = [
  ...ungroupedKinds,
  'wait',
  'rename',
  'copy',
];

export interface WorkloadOptions {
  readonly nodes: number;
  readonly durationMs: number;
  readonly clients: number;
  readonly count: number;
  readonly keys: number;
  readonly flushes: boolean;
  readonly scans: boolean;
  /** If set, half of the operations arrive in a burst that starts at this time. */
  readonly rushAtMs?: number | undefined;
}

export function generateOperations(random: SeededRandom, load: WorkloadOptions): Operation[] {
  // Blind writes supersede nothing, so their siblings survive until the partition moves back.
  const isBlind = load.rushAtMs !== undefined && random.chance(0.7);
  const keys = Array.from({ length: load.keys }, (_, index) => {
    const role = random.pick(isBlind ? (['dyn'] as const) : roles);
    return role === 'tag' ? `tag{t}${index}` : `${role}${index}`;
  });
  const weights = drawWeights(random);
  const blind = isBlind ? 1 : random.unit();
  const pipelined = random.chance(0.4) ? 0.3 : 0;
  const batched = load.rushAtMs === undefined && random.chance(0.3) ? 0.2 : 0;
  const count = Math.ceil(load.count / (1 + 2 * (pipelined + batched)));
  const { durationMs, rushAtMs } = load;
  const times = Array.from({ length: count }, () => {
    if (rushAtMs === undefined || random.chance(0.5)) return random.below(durationMs);
    return rushAtMs + random.below(burstMs);
  });
  const operations: Operation[] = [];
  for (const [group, atMs] of times.sort((a, b) => a - b).entries()) {
    const first = drawKind(random, load, weights, random.pick(keys));
    const together =
      random.chance(batched) && !nonTransactionalKinds.includes(first.kind) ? 'exec' : 'pipeline';
    const isGroup = together === 'exec' || random.chance(pipelined);
    const size = isGroup && !ungroupedKinds.includes(first.kind) ? random.between(2, 5) : 1;
    const shared = { atMs, group, together, client: random.below(load.clients) } as const;
    const node = random.below(load.nodes);
    // A transaction must not write a key twice: only the last value is stored, so the checker would
    // find the first value on no disk.
    const used: string[] = [];
    for (let at = 0; at < size; at += 1) {
      const free = together === 'exec' ? keys.filter((name) => !used.includes(name)) : keys;
      const [usual = ''] = free;
      if (usual === '') break;
      const last = free.includes(first.key) ? first.key : usual;
      const { key, kind } =
        at === 0 ? first : drawNext(random, { keys: free, weights, last, together });
      const other = drawOther(random, free, key);
      if (used.includes(other)) break;
      used.push(...(together === 'exec' ? [key, other] : []));
      operations.push({
        ...shared,
        id: operations.length,
        node,
        kind,
        key,
        other,
        context: random.chance(blind) ? 'none' : random.chance(0.2) ? 'stale' : 'last',
        ttlMs: random.pick([50, 500, 5000, 100_000]),
      });
    }
  }
  return operations;
}

/** Randomizes the operation mix, so that each seed favours some operations and omits others. */
function drawWeights(random: SeededRandom): RoleWeights {
  const rates = new Map(operationKinds.map((kind) => [kind, random.pick([0, ...swarmRates])]));
  const drawn = roles.map((role) => {
    const weights = roleOperations[role].map(([kind, weight]) => {
      return [kind, weight * (rates.get(kind) ?? 1)] as const;
    });
    return [role, weights.some(([, weight]) => weight > 0) ? weights : roleOperations[role]];
  });
  return Object.fromEntries(drawn);
}

interface Kind {
  readonly key: string;
  readonly kind: OperationKind;
}

function drawKind(
  random: SeededRandom,
  { flushes, scans }: WorkloadOptions,
  weights: RoleWeights,
  key: string,
): Kind {
  if (flushes && random.chance(0.01)) return { key, kind: 'flush' };
  if (scans && random.chance(0.08)) return { key, kind: random.chance(0.7) ? 'scan' : 'keys' };
  return { key, kind: pickWeighted(random, weights[roleOf(key)]) };
}

/** Picks a follow-up operation for a group, usually on the same key. */
function drawNext(
  random: SeededRandom,
  {
    keys,
    weights,
    last,
    together,
  }: {
    readonly keys: readonly string[];
    readonly weights: RoleWeights;
    readonly last: string;
    readonly together: 'pipeline' | 'exec';
  },
): Kind {
  const key = random.chance(0.8) ? last : random.pick(keys);
  const kind = pickWeighted(random, weights[roleOf(key)]);
  const excluded = together === 'exec' ? nonTransactionalKinds : ungroupedKinds;
  return { key, kind: excluded.includes(kind) ? 'get' : kind };
}

/** Picks a second key whose role is compatible with the role of `key`. */
function drawOther(random: SeededRandom, keys: readonly string[], key: string): string {
  const role = roleOf(key);
  const spare = role === 'moved' ? 'moved99' : role === 'tag' ? 'tag{t}99' : 'plain99';
  const isCompatible = (name: string): boolean => {
    return combinableRoles.includes(role)
      ? combinableRoles.includes(roleOf(name))
      : roleOf(name) === role;
  };
  return random.pick([...keys.filter((name) => name !== key && isCompatible(name)), spare]);
}

export function pickWeighted<T>(random: SeededRandom, items: readonly (readonly [T, number])[]): T {
  let at = random.unit() * items.reduce((sum, [, weight]) => sum + weight, 0);
  for (const [item, weight] of items) {
    at -= weight;
    if (at < 0) return item;
  }
  throw new Error('nothing to choose from');
}
