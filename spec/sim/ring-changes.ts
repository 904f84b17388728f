/**
 * Generates the membership changes of a plan: joins, leaves, removals, weight changes, cloned data
 * directories and foreign nodes. Only some seeds include them, and those rings may start with a
 * single member. A few seeds get one long network partition or process pause instead.
 */
import type { Fault, RingChange, ScheduledFault } from './plan-types.ts';
import type { SeededRandom } from './seeded-random.ts';

const kinds: readonly string[] = ['join', 'weigh', 'leave', 'remove', 'clone', 'stranger'];

export function isRingChange(fault: Fault): fault is RingChange {
  return kinds.includes(fault.kind);
}

export function changesRing({ actions }: { readonly actions: readonly ScheduledFault[] }): boolean {
  return actions.some(({ fault }) => isRingChange(fault));
}

/** True for changes that must be invisible to clients. */
export function isHarmless({ kind }: Fault): boolean {
  return kind === 'join' || kind === 'weigh' || kind === 'leave' || kind === 'stranger';
}

/** The outline of a run: initial ring size, later joins, duration and kinds of ring change. */
export interface RunShape {
  readonly nodes: number;
  readonly joins: number;
  readonly durationMs: number;
  /** How long clients keep starting operations. */
  readonly loadMs: number;
  /** True if the run includes any ring change. */
  readonly changes: boolean;
  /** True if a node fails permanently. The members need several seconds to agree on that. */
  readonly removes: boolean;
  /** If set, the only ring changes move partitions to one node and back again. */
  readonly swings?: { readonly goAtMs: number; readonly backAtMs: number };
  /** True if the only fault is one long network partition or pause. */
  readonly long: boolean;
}

const changesChance = 0.12;
const longChance = 0.004;
const closeMs = 500;
/** The initial weight of every node. Each requested weight is unique, so it can be traced. */
export const defaultWeight = 10;

type Steady = Pick<RunShape, 'nodes' | 'durationMs'>;

/** Returns a run without ring changes. */
export function steadyShape({ nodes, durationMs }: Steady): RunShape {
  return {
    nodes,
    joins: 0,
    durationMs,
    loadMs: durationMs,
    changes: false,
    removes: false,
    long: false,
  };
}

/** Moves partitions away and back, leaving the old owners a few seconds to drop their data. */
export function rebalancingShape(random: SeededRandom, steady: Steady): RunShape {
  const goAtMs = random.between(500, 2000);
  const backAtMs = goAtMs + random.between(4500, 7500);
  return { ...steadyShape(steady), changes: true, swings: { goAtMs, backAtMs } };
}

export function randomShape(random: SeededRandom, steady: Steady): RunShape {
  const usual = steadyShape(steady);
  const kind = random.unit();
  if (kind < longChance) {
    const durationMs = 5000 + random.between(60_000, random.chance(0.2) ? 300_000 : 90_000);
    return { ...usual, durationMs, long: true };
  }
  if (kind > longChance + changesChance) return usual;
  const nodes = random.pick([1, 1, 2, 3, 3, 4, 5]);
  const joins = nodes === 1 ? random.between(1, 2) : random.pick([0, 1, 1, 2]);
  const removes = nodes > 2 && random.chance(0.4);
  const durationMs = removes ? random.between(12_000, 16_000) : random.between(4000, 11_000);
  const loadMs = removes ? durationMs : Math.min(durationMs, steady.durationMs);
  return { ...usual, nodes, joins, durationMs, loadMs, changes: true, removes };
}

export function randomRingChanges(random: SeededRandom, shape: RunShape): ScheduledFault[] {
  if (shape.long) return randomLongOutage(random, shape);
  if (shape.swings !== undefined) return randomRebalance(random, shape.nodes, shape.swings);
  if (!shape.changes) return [];
  const { nodes, joins, durationMs } = shape;
  const machines = nodes + joins;
  const actions: ScheduledFault[] = [];
  const add = (atMs: number, forMs: number, fault: ScheduledFault['fault']): void => {
    actions.push({ atMs, forMs, fault });
  };
  const any = (count: number, of = machines): number[] =>
    random.shuffled(Array.from({ length: of }, (_, index) => index)).slice(0, count);
  const randomTimeMs = (): number => random.below(durationMs * (shape.removes ? 0.3 : 0.7));
  const mayLeave = any(machines).filter((node) => nodes > 1 || node > 0);
  const leaves = !shape.removes && machines > 2 && random.chance(0.2);
  const leaver = leaves ? (mayLeave[0] ?? machines) : machines;
  const lost = joins > 0 && random.chance(0.35) ? nodes : random.below(nodes);
  const departing = shape.removes ? lost : leaver;
  let joinAtMs = randomTimeMs();
  for (let joiner = nodes; joiner < machines; joiner += 1) {
    // Exclude the departing node, because a joiner without a live seed never finds the ring.
    const others = any(nodes, nodes).filter((node) => node !== departing);
    const seeds = others.slice(0, random.between(1, nodes));
    add(joinAtMs, 0, { kind: 'join', nodes: [joiner], seeds });
    joinAtMs = random.chance(0.5) ? joinAtMs + random.below(closeMs) : randomTimeMs();
  }
  const soonAfterJoin = (): number =>
    random.chance(0.5) ? joinAtMs + random.below(2000) : randomTimeMs();
  for (let round = random.chance(0.5) ? random.between(1, 2) : 0; round > 0; round -= 1) {
    const requesters = any(random.between(1, 2));
    const weights = requesters.map((_, index) => 2 * round + index);
    add(soonAfterJoin(), 0, { kind: 'weigh', nodes: requesters, target: any(1)[0] ?? 0, weights });
  }
  if (machines > 1 && random.chance(0.25)) {
    const [few, rest] = [any(1), any(machines)];
    const others = rest.filter((node) => !few.includes(node));
    const forMs = random.pick([700, 2000, 5000]);
    add(soonAfterJoin(), forMs, { kind: 'cut', nodes: few, others, oneWay: random.chance(0.2) });
  }
  if (random.chance(0.2)) {
    const forMs = random.pick([1500, 4000, 6000]);
    add(randomTimeMs(), forMs, { kind: 'clone', nodes: any(1), stopped: random.chance(0.5) });
  }
  if (random.chance(0.15)) {
    const of = random.chance(0.5) ? 'ring' : 'name';
    add(randomTimeMs(), 5000, { kind: 'stranger', nodes: any(1, nodes), of });
  }
  if (leaver < machines) {
    const at = any(2).find((node) => node !== leaver) ?? 0;
    add(randomTimeMs(), 0, { kind: 'leave', nodes: [leaver], at });
  }
  if (shape.removes) {
    const amid = lost === nodes || random.chance(0.5);
    const at = any(2, nodes).find((node) => node !== lost) ?? 0;
    const atMs = random.below(durationMs * 0.2);
    const heir = random.chance(0.5) ? { heir: machines } : {};
    add(atMs, durationMs, { kind: 'remove', nodes: [lost], at, amid, ...heir });
  }
  return actions;
}

/** Typical time for all members to adopt a layout. */
const adoptionMs = 15;

/**
 * Raises one node's weight sharply and later lowers it, so that the other nodes lose partitions and
 * regain them. Either one of them is isolated at the first change and holds hints for former
 * owners, or slow disks delay the transfer back.
 */
function randomRebalance(
  random: SeededRandom,
  nodes: number,
  { goAtMs, backAtMs }: NonNullable<RunShape['swings']>,
): ScheduledFault[] {
  const [target = 0, ...others] = random.shuffled([...Array(nodes).keys()]);
  const weigh = (atMs: number, weight: number): ScheduledFault => {
    const fault = { kind: 'weigh', nodes: [target], target, weights: [weight] } as const;
    return { atMs, forMs: 0, fault };
  };
  const actions = [weigh(goAtMs, 8 * defaultWeight), weigh(backAtMs, defaultWeight + 1)];
  if (random.chance(0.7)) {
    const fault = { kind: 'slow-disk', nodes: [target, ...others], factor: 50 } as const;
    return [...actions, { atMs: backAtMs + adoptionMs, forMs: 2000, fault }];
  }
  const rest = [target, ...others.slice(1)];
  const fault = { kind: 'cut', nodes: others.slice(0, 1), others: rest, oneWay: false } as const;
  const atMs = goAtMs - random.between(100, 500);
  return [...actions, { atMs, forMs: random.between(2000, 5000), fault }];
}

/** Returns one long network partition or pause, which starts after the initial client load. */
function randomLongOutage(random: SeededRandom, { nodes, durationMs }: RunShape): ScheduledFault[] {
  const all = random.shuffled(Array.from({ length: nodes }, (_, index) => index));
  const [atMs, forMs] = [4000, durationMs - 4500];
  if (random.chance(0.3)) {
    return [{ atMs, forMs: 60_000, fault: { kind: 'pause', nodes: all.slice(0, 1) } }];
  }
  const half = Math.floor(nodes / 2);
  const fault = {
    kind: 'cut',
    nodes: all.slice(0, half),
    others: all.slice(half),
    oneWay: false,
  } as const;
  return [{ atMs, forMs, fault }];
}
