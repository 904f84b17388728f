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
import type { ScheduledFault, SimPlan } from './plan-types.ts';
import { randomStream, type SeededRandom } from './seeded-random.ts';
import type { Operation, OperationKind } from './workload.ts';

const scenarios = [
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
const maxDuplicateDelayMs = 50_000;
/** Enough concurrent writes to trigger version vector pruning. */
const manySiblings = 12;
/** A TTL longer than the ring takes to purge a record. */
const longTtlMs = 200_000;

export function createLongPlan(seed: number): SimPlan {
  const random = randomStream(seed, 'patient plan');
  const nodes = random.between(3, 4);
  const scenario = random.pick(scenarios);
  const deletedAtMs = random.between(3000, 20_000);
  const rewriteAtMs = deletedAtMs + random.between(100_000, 160_000);
  const zeros = Array.from({ length: nodes }, () => 0);
  const isLate = scenario === 'late';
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
    chaos: isLate ? { ...noChaos, repeat: 0.3, delayMaxMs: maxDuplicateDelayMs } : noChaos,
    durationMs: rewriteAtMs + random.between(20_000, 120_000),
    coldKeys: 0,
    clients: [],
    operations: randomOperations(random, { nodes, deletedAtMs, rewriteAtMs, scenario }),
    actions: randomFaults(random, scenario, nodes, deletedAtMs),
  };
}

function randomFaults(
  random: SeededRandom,
  scenario: (typeof scenarios)[number],
  nodes: number,
  deletedAtMs: number,
): ScheduledFault[] {
  const [first = 0, second = 1] = random.shuffled([...Array(nodes).keys()]);
  const atMs = random.below(deletedAtMs);
  const forMs = random.between(100_000, 240_000);
  if (scenario === 'absent') {
    const kind = random.pick(['crash', 'stop', 'power'] as const);
    return [{ atMs, forMs, fault: { kind, nodes: [first] } }];
  }
  if (scenario === 'back') {
    const fault = { kind: 'restore', nodes: [first], stopped: random.chance(0.5) } as const;
    return [{ atMs, forMs, fault }];
  }
  if (scenario === 'early') {
    const fault = { kind: 'clock', nodes: [first], byMs: 3_600_000 } as const;
    return [{ atMs: deletedAtMs + 10_000, forMs, fault }];
  }
  const cut = { kind: 'cut', nodes: [first], others: [second], oneWay: false } as const;
  if (scenario !== 'stranded') return scenario === 'apart' ? [{ atMs, forMs, fault: cut }] : [];
  return [
    { atMs: 0, forMs, fault: cut },
    { atMs: 0, forMs: atMs, fault: { kind: 'stop', nodes: [second] } },
  ];
}

interface Timeline {
  readonly scenario: (typeof scenarios)[number];
  readonly nodes: number;
  readonly deletedAtMs: number;
  readonly rewriteAtMs: number;
}

function randomOperations(random: SeededRandom, timeline: Timeline) {
  const { nodes, deletedAtMs, rewriteAtMs } = timeline;
  const isEarly = timeline.scenario === 'early';
  const drawn: Pick<Operation, 'atMs' | 'kind' | 'key' | 'context' | 'ttlMs'>[] = [];
  const add = (atMs: number, kind: OperationKind, key: string, context: Operation['context']) => {
    const ttlMs = random.pick([500, 5000, 20_000]);
    drawn.push({ atMs, kind, key, context, ttlMs: isEarly ? longTtlMs : ttlMs });
  };
  const write = (fromMs: number, forMs: number, key: string): void => {
    const many = key.startsWith('dyn') && random.chance(0.3);
    for (let left = many ? manySiblings : random.between(1, 4); left > 0; left -= 1) {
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
    write(rewriteAtMs, 3000, key);
    if (random.chance(0.5)) remove(rewriteAtMs + 4000, key);
  }
  const sorted = drawn.sort((a, b) => a.atMs - b.atMs);
  return sorted.map((operation, id): Operation => {
    const [client, node] = [random.below(2), random.below(nodes)];
    return { ...operation, id, client, node, other: 'plain9', group: id, together: 'pipeline' };
  });
}
