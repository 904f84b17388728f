/**
 * A few seeds take minutes, with little to do: long enough for a ring to forget what was deleted or
 * has expired, and for a node that was away meanwhile to bring it back. Keys are written, deleted,
 * left alone, written again. One of these happens on the way:
 *
 *   absent   a node is down while keys are deleted
 *   apart    two nodes cannot reach each other, and everybody else can: hints wait
 *   stranded as apart, and one of the two misses the first writes: hints of values wait
 *   late     requests arrive again long after they were sent
 *   back     a node gets back its disk of before they were deleted
 *   early    the clock of a node runs an hour ahead for a while, and keys expire in minutes
 *   calm     nothing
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
/** No message is taken after a minute. */
const lateMsMax = 50_000;
/** More siblings than a version vector may have actors before some are forgotten. */
const crowd = 12;
/** Longer than a ring takes to forget. */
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
