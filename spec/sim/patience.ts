/**
 * Long-running plans with few operations. They last several minutes, long enough for the ring to
 * purge deleted and expired keys and for a stale node to resurrect them. Keys are written, deleted,
 * left idle and written again, under one of these scenarios:
 *
 *   absent    a node is down while keys are deleted
 *   apart     the link between two nodes is cut, so hints stay undelivered
 *   stranded  like apart, but one of the two also misses the first writes, so hints hold values
 *   late      duplicate requests arrive long after they were sent
 *   back      a node is restored from a backup taken before the deletes
 *   early     a node's clock runs an hour ahead, while keys expire within minutes
 *   calm      no faults
 */
import { noChaos } from './chaos-transport.ts';
import type { Action, Plan } from './plan.ts';
import { type SeededRandom, stream } from './seeded-random.ts';
import type { Operation, OperationKind } from './workload.ts';

const troubles = [
  'absent',
  'absent',
  'apart',
  'stranded',
  'late',
  'back',
  'early',
  'calm',
] as const;
const quorums = [
  [3, 2, 2],
  [3, 2, 2],
  [3, 1, 1],
  [2, 1, 1],
  [3, 1, 3],
] as const;
/** Stays below one minute, after which nodes reject a message as too old. */
const lateMsMax = 50_000;
/** Enough concurrent writes to trigger version vector pruning. */
const crowd = 12;
/** A TTL longer than the ring takes to purge a record. */
const minutesMs = 200_000;

export function patientPlan(seed: number): Plan {
  const random = stream(seed, 'patient plan');
  const nodes = random.between(3, 4);
  const trouble = random.pick(troubles);
  const deletedAtMs = random.between(3000, 20_000);
  const againAtMs = deletedAtMs + random.between(100_000, 160_000);
  const zeros = Array.from({ length: nodes }, () => 0);
  const isLate = trouble === 'late';
  return {
    seed,
    nodes,
    partitions: 64,
    quorum: random.pick(quorums),
    quorumByDb: false,
    strict: false,
    siblingLimit: 100,
    appendfsync: random.chance(0.6) ? 'always' : 'everysec',
    timeoutMs: 300,
    offsetsMs: random.chance(0.5) ? zeros : zeros.map(() => random.between(-2000, 2000)),
    drifts: zeros,
    chaos: isLate ? { ...noChaos, repeat: 0.3, delayMaxMs: lateMsMax } : noChaos,
    durationMs: againAtMs + random.between(20_000, 120_000),
    coldKeys: 0,
    clients: [],
    operations: drawOperations(random, { nodes, deletedAtMs, againAtMs, trouble }),
    actions: drawTrouble(random, trouble, nodes, deletedAtMs),
  };
}

function drawTrouble(
  random: SeededRandom,
  trouble: (typeof troubles)[number],
  nodes: number,
  deletedAtMs: number,
): Action[] {
  const [first = 0, second = 1] = random.shuffled([...Array(nodes).keys()]);
  const atMs = random.below(deletedAtMs);
  const forMs = random.between(100_000, 240_000);
  if (trouble === 'absent') {
    const kind = random.pick(['crash', 'stop', 'power'] as const);
    return [{ atMs, forMs, fault: { kind, nodes: [first] } }];
  }
  if (trouble === 'back') {
    const fault = { kind: 'restore', nodes: [first], stopped: random.chance(0.5) } as const;
    return [{ atMs, forMs, fault }];
  }
  if (trouble === 'early') {
    const fault = { kind: 'clock', nodes: [first], byMs: 3_600_000 } as const;
    return [{ atMs: deletedAtMs + 10_000, forMs, fault }];
  }
  const cut = { kind: 'cut', nodes: [first], others: [second], oneWay: false } as const;
  if (trouble !== 'stranded') return trouble === 'apart' ? [{ atMs, forMs, fault: cut }] : [];
  return [
    { atMs: 0, forMs, fault: cut },
    { atMs: 0, forMs: atMs, fault: { kind: 'stop', nodes: [second] } },
  ];
}

interface Course {
  readonly trouble: (typeof troubles)[number];
  readonly nodes: number;
  readonly deletedAtMs: number;
  readonly againAtMs: number;
}

function drawOperations(random: SeededRandom, course: Course) {
  const { nodes, deletedAtMs, againAtMs } = course;
  const isEarly = course.trouble === 'early';
  const drawn: Pick<Operation, 'atMs' | 'kind' | 'key' | 'context' | 'ttlMs'>[] = [];
  const add = (atMs: number, kind: OperationKind, key: string, context: Operation['context']) => {
    const ttlMs = random.pick([500, 5000, 20_000]);
    drawn.push({ atMs, kind, key, context, ttlMs: isEarly ? minutesMs : ttlMs });
  };
  const write = (fromMs: number, forMs: number, key: string): void => {
    const many = key.startsWith('dyn') && random.chance(0.3);
    for (let left = many ? crowd : random.between(1, 4); left > 0; left -= 1) {
      const kind = key.startsWith('dyn')
        ? 'dyn-put'
        : random.pick(['set', 'set', 'append'] as const);
      add(fromMs + random.below(forMs), kind, key, many ? 'none' : 'stale');
    }
  };
  const remove = (atMs: number, key: string): void => {
    const usual = random.pick(['del', 'del', 'getdel', 'dyn-del', 'expire', 'set'] as const);
    const kind = isEarly ? 'expire' : usual;
    add(atMs, 'dyn-get', key, 'last');
    add(atMs + 500, kind, key, 'last');
  };
  for (let at = random.between(2, 6); at > 0; at -= 1) {
    const key = `${random.pick(['mixed', 'dyn'])}${at}`;
    write(0, deletedAtMs, key);
    remove(deletedAtMs + random.below(5000), key);
    if (random.chance(0.5)) continue;
    write(againAtMs, 3000, key);
    if (random.chance(0.5)) remove(againAtMs + 4000, key);
  }
  const sorted = drawn.sort((a, b) => a.atMs - b.atMs);
  return sorted.map((operation, id): Operation => {
    const [client, node] = [random.below(2), random.below(nodes)];
    return { ...operation, id, client, node, other: 'plain9', group: id, together: 'pipeline' };
  });
}
