/**
 * Derives a simulation plan from a seed: the ring configuration, the operations and the faults,
 * with their times. Everything is generated up front, so a run can be repeated and shrunk from its
 * plan alone. Each seed enables only some kinds of fault (swarm testing), because faults can mask
 * each other.
 */
import type { MessageFaultRates } from './chaos-transport.ts';
import { noChaos } from './chaos-transport.ts';
import { createLongPlan } from './long-plan.ts';
import type { Fault, InfrastructureFaultKind, ScheduledFault, SimPlan } from './plan-types.ts';
import { type RunShape, randomRingChanges } from './ring-changes.ts';
import { randomStream, type SeededRandom } from './seeded-random.ts';
import { type PlanSize, planSizeOf, planSizes } from './sizes.ts';
import { type ClientSettings, generateOperations, pickWeighted, swarmRates } from './workload.ts';

const quorums = [
  [3, 2, 2],
  [3, 2, 2],
  [3, 2, 2],
  [3, 1, 1],
  [3, 1, 3],
  [3, 3, 1],
  [3, 1, 2],
  [2, 1, 1],
  [2, 2, 2],
  [5, 3, 3],
  [4, 2, 3],
] as const;

/** Relative frequency of each enabled kind of fault. Each seed scales it by a random factor. */
const faultWeights: { readonly [kind in InfrastructureFaultKind]: number } = {
  crash: 3,
  stop: 2,
  relapse: 2,
  pause: 2,
  power: 2,
  cut: 4,
  reset: 2,
  clock: 1,
  'slow-disk': 1,
  'failing-disk': 3,
  'failing-reads': 1,
  'full-disk': 1,
  wipe: 1,
  'lost-record': 1,
  'bit-flip': 1,
  'lost-batch': 1,
  'torn-tail': 1,
  restore: 1,
};
const faultKinds = Object.keys(faultWeights) as InfrastructureFaultKind[];

export function createPlan(seed: number): SimPlan {
  const name = planSizeOf(seed);
  if (name === 'patient') return createLongPlan(seed);
  const size: PlanSize = planSizes[name];
  const random = randomStream(seed, 'plan');
  const defaults = {
    nodes: random.between(...size.initialNodes),
    durationMs: random.between(...size.durationMs),
  };
  const shape = size.shape(randomStream(seed, 'shape'), defaults);
  const { nodes, joins, durationMs, loadMs } = shape;
  const machines = nodes + joins;
  const clients = random.between(...size.clients);
  const count = random.between(...size.operations);
  const skewed = random.chance(0.5);
  const flushes = random.chance(0.08);
  const scans = random.chance(0.2);
  // If every node is an owner, no partition ever moves.
  const candidates = shape.swings === undefined ? quorums : quorums.filter(([n]) => n < nodes);
  const quorum = random.pick(candidates);
  return {
    seed,
    nodes,
    partitions: size.partitions,
    quorum,
    quorumByDb: random.chance(0.15),
    strict: random.chance(0.2),
    siblingLimit: random.pick([100, 100, 5]),
    appendfsync: random.chance(0.6) ? 'always' : 'everysec',
    timeoutMs: random.pick([100, 300, 500]),
    offsetsMs: Array.from({ length: machines }, () => (skewed ? random.between(-50, 50) : 0)),
    drifts: Array.from({ length: machines }, () => (skewed ? (random.unit() * 2 - 1) * 1e-4 : 0)),
    chaos: random.chance(0.35) ? randomChaos(random) : noChaos,
    durationMs,
    coldKeys: scans || shape.changes ? random.between(3, 15) : 0,
    clients: shape.changes ? [] : randomTraits(random, clients, Math.min(nodes, quorum[0])),
    operations: generateOperations(randomStream(seed, 'workload'), {
      nodes: machines,
      durationMs: loadMs,
      clients,
      count,
      keys: random.between(...size.keys),
      flushes,
      scans,
      rushAtMs: shape.swings?.backAtMs,
    }),
    actions: randomActions(seed, size, shape, random.chance(shape.changes ? 0.5 : 0.2)),
  };
}

/** Returns the number of machines that the plan needs, including joiners and request targets. */
export function machineCount({ nodes, actions, operations }: SimPlan): number {
  const joiners = actions.flatMap(({ fault }) => {
    if (fault.kind === 'remove') return fault.heir ?? [];
    return fault.kind === 'join' ? fault.nodes : [];
  });
  const targets = operations.map(({ node }) => node);
  return Math.max(nodes, ...[...joiners, ...targets].map((node) => node + 1));
}

function randomActions(
  seed: number,
  size: PlanSize,
  shape: RunShape,
  isFaultFree: boolean,
): readonly ScheduledFault[] {
  const { nodes, joins, durationMs } = shape;
  const random = randomStream(seed, 'nemesis');
  const hasOwnFaults = shape.long || shape.swings !== undefined;
  const faults =
    isFaultFree || hasOwnFaults ? [] : randomFaults(random, size, nodes + joins, durationMs);
  const changes = randomRingChanges(randomStream(seed, 'changes'), shape);
  return [...faults, ...changes].sort((a, b) => a.atMs - b.atMs);
}

function randomTraits(random: SeededRandom, clients: number, n: number): readonly ClientSettings[] {
  const [some, tracking] = [random.chance(0.2), random.chance(0.15)];
  return Array.from({ length: clients }, () => ({
    ...(some && random.chance(0.5) && { quorum: [random.between(1, n), random.between(1, n)] }),
    tracks: tracking && random.chance(0.5),
  }));
}

function randomChaos(random: SeededRandom): MessageFaultRates {
  const some = (max: number): number => (random.chance(0.5) ? random.unit() * max : 0);
  return {
    lose: some(0.1),
    loseAnswer: some(0.1),
    repeat: some(0.2),
    delay: some(0.3),
    delayMaxMs: random.pick([5, 50, 500, 3000]),
  };
}

function randomFaults(
  random: SeededRandom,
  { faultsMs }: PlanSize,
  nodes: number,
  durationMs: number,
): ScheduledFault[] {
  const enabled = faultKinds.filter(() => random.chance(0.3));
  if (enabled.length === 0) enabled.push(random.pick(faultKinds));
  const weights = enabled.map((kind) => {
    return [kind, faultWeights[kind] * random.pick(swarmRates)] as const;
  });
  const count = random.between(1, 4 + Math.floor(durationMs / 1500));
  return Array.from({ length: count }, () => {
    const atMs = random.below(durationMs);
    const forMs = random.pick(faultsMs);
    return { atMs, forMs, fault: randomFault(random, pickWeighted(random, weights), nodes) };
  });
}

function randomFault(random: SeededRandom, kind: InfrastructureFaultKind, nodes: number): Fault {
  const shuffled = random.shuffled(Array.from({ length: nodes }, (_, index) => index));
  const one = shuffled.slice(0, 1);
  switch (kind) {
    case 'crash':
    case 'power':
      return { kind, nodes: shuffled.slice(0, random.pick([1, 1, 1, 2, nodes])) };
    case 'cut': {
      const size = random.chance(0.5) ? 1 : random.between(1, nodes - 1);
      const rest = shuffled.slice(size);
      const others = random.chance(0.3) ? rest.slice(0, 1) : rest;
      return { kind, nodes: shuffled.slice(0, size), others, oneWay: random.chance(0.3) };
    }
    case 'reset':
      return { kind, nodes: one, others: shuffled.slice(1) };
    case 'clock': {
      const hours = 3_600_000;
      const byMs = random.chance(0.5) ? random.between(-hours, hours) : random.between(-3000, 3000);
      return { kind, nodes: one, byMs };
    }
    case 'slow-disk':
      return { kind, nodes: one, factor: random.pick([10, 100, 1000]) };
    case 'relapse':
      return { kind, nodes: one, afterMs: random.between(1, 400) };
    case 'failing-disk':
      return { kind, nodes: one, outcome: random.chance(0.5) ? 'keep' : 'lose' };
    case 'restore':
      return { kind, nodes: one, stopped: random.chance(0.5) };
    case 'failing-reads':
      return { kind, nodes: one, count: random.pick([1, 5, 100]) };
    case 'full-disk':
      return { kind, nodes: one, roomBytes: random.pick([0, 5000, 50_000]) };
    default:
      return { kind, nodes: one };
  }
}
