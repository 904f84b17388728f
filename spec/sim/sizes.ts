/**
 * The size classes of simulation plans. Nine in ten seeds are small: three nodes, one or two keys
 * and about a second of load. Small runs find more bugs per CPU second. The larger ones cover
 * behaviour that needs more time, more members or ring changes.
 */
import { type RunShape, randomShape, rebalancingShape, steadyShape } from './ring-changes.ts';
import { randomStream, type SeededRandom } from './seeded-random.ts';

type Range = readonly [from: number, to: number];

export interface PlanSize {
  /** Fraction of all seeds that have this size. */
  readonly share: number;
  readonly initialNodes: Range;
  readonly durationMs: Range;
  readonly clients: Range;
  readonly operations: Range;
  readonly keys: Range;
  readonly partitions: number;
  /** The possible fault durations. */
  readonly faultsMs: readonly number[];
  /** Chooses the ring changes for a run. */
  shape(random: SeededRandom, steady: Pick<RunShape, 'nodes' | 'durationMs'>): RunShape;
}

const usual: PlanSize = {
  share: 0.084,
  initialNodes: [3, 5],
  durationMs: [2500, 8000],
  clients: [2, 5],
  operations: [60, 250],
  keys: [1, 4],
  partitions: 64,
  faultsMs: [30, 200, 700, 2000, 5000],
  shape: randomShape,
};

export const planSizes = {
  small: {
    share: 0.9,
    initialNodes: [3, 3],
    durationMs: [200, 1200],
    clients: [2, 3],
    operations: [8, 40],
    keys: [1, 2],
    partitions: 8,
    faultsMs: [30, 100, 300, 1000],
    shape: (_, steady) => steadyShape(steady),
  },
  usual,
  large: {
    ...usual,
    share: 0.01,
    initialNodes: [5, 6],
    durationMs: [10_000, 40_000],
    clients: [2, 8],
    operations: [60, 600],
  },
  swinging: {
    ...usual,
    share: 0.003,
    initialNodes: [4, 5],
    durationMs: [10_000, 14_000],
    clients: [12, 20],
    operations: [400, 600],
    keys: [30, 40],
    shape: rebalancingShape,
  },
  /** Long-running plans, which are generated separately in long-plan.ts. */
  patient: { ...usual, share: 0.003 },
} as const satisfies { readonly [name: string]: PlanSize };

export type PlanSizeName = keyof typeof planSizes;

export function planSizeOf(seed: number): PlanSizeName {
  let left = randomStream(seed, 'size').unit();
  for (const [name, { share }] of Object.entries(planSizes)) {
    left -= share;
    if (left < 0) return name as PlanSizeName;
  }
  return 'small';
}
