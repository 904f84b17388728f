/**
 * The size classes of simulation plans. Nine in ten seeds are small: three nodes, one or two keys
 * and about a second of load. Small runs find more bugs per CPU second. The larger ones cover
 * behaviour that needs more time, more members or ring changes.
 */
import { drawShape, type Shape, steadyShape, swingingShape } from './ring-changes.ts';
import { type SeededRandom, stream } from './seeded-random.ts';

type Range = readonly [from: number, to: number];

export interface Size {
  /** Fraction of all seeds that have this size. */
  readonly share: number;
  readonly founders: Range;
  readonly durationMs: Range;
  readonly clients: Range;
  readonly operations: Range;
  readonly keys: Range;
  readonly partitions: number;
  /** The possible fault durations. */
  readonly faultsMs: readonly number[];
  /** Chooses the ring changes for a run. */
  shape(random: SeededRandom, steady: Pick<Shape, 'nodes' | 'durationMs'>): Shape;
}

const usual: Size = {
  share: 0.084,
  founders: [3, 5],
  durationMs: [2500, 8000],
  clients: [2, 5],
  operations: [60, 250],
  keys: [1, 4],
  partitions: 64,
  faultsMs: [30, 200, 700, 2000, 5000],
  shape: drawShape,
};

export const sizes = {
  small: {
    share: 0.9,
    founders: [3, 3],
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
    founders: [5, 6],
    durationMs: [10_000, 40_000],
    clients: [2, 8],
    operations: [60, 600],
  },
  swinging: {
    ...usual,
    share: 0.003,
    founders: [4, 5],
    durationMs: [10_000, 14_000],
    clients: [12, 20],
    operations: [400, 600],
    keys: [30, 40],
    shape: swingingShape,
  },
  /** Long-running plans, which are generated separately in patience.ts. */
  patient: { ...usual, share: 0.003 },
} as const satisfies { readonly [name: string]: Size };

export type SizeName = keyof typeof sizes;

export function sizeOf(seed: number): SizeName {
  let left = stream(seed, 'size').unit();
  for (const [name, { share }] of Object.entries(sizes)) {
    left -= share;
    if (left < 0) return name as SizeName;
  }
  return 'small';
}
