/**
 * Computes each member's target partition count, proportional to its weight within the placement
 * limits. This is a water-filling problem: with Q partitions, a member is full at Q (one replica of
 * each) and a zone at Q * zmax, where zmax is `maxPerZone`. The common level L satisfies
 *
 *   sum over zones of min(Q * zmax, sum over members of min(Q, L * weight)) = Q * N
 *
 * Loads are rounded by the largest remainder method, first per zone and then per member, so each is
 * within one partition of its exact value. Members that already hold more than their rounded-down
 * share are rounded up first, which saves a move. Such targets can always be met exactly
 * (McNaughton's wrap-around rule).
 */

/** A water-filling bucket, which receives a share proportional to `weight`, capped at `max`. */
export interface WeightedBucket {
  readonly weight: number;
  readonly max: number;
}

/** The indexes of the members in one zone. */
type Zone = readonly number[];

/** The constraints and target loads for assigning partitions to members. */
export interface PlacementGoal {
  readonly partitions: number;
  /** N, capped at the number of members. */
  readonly replicas: number;
  readonly zones: readonly Zone[];
  /** Maximum number of replicas of a partition in one zone. */
  readonly maxPerZone: number;
  readonly weights: readonly number[];
  /** Each member's ideal partition count, before rounding. */
  readonly loads: readonly number[];
}

export function createPlacementGoal(
  members: readonly { readonly weight: number; readonly zone: string }[],
  partitions: number,
  n: number,
): PlacementGoal {
  const replicas = Math.min(n, members.length);
  const zones = groupByZone(members.map(({ zone }) => zone));
  const maxPerZone = computeMaxPerZone(zones, replicas);
  const weights = members.map(({ weight }) => weight);
  const buckets = weights.map((weight) => ({ weight, max: partitions }));
  const loads = computeLoads(buckets, zones, maxPerZone * partitions, partitions * replicas);
  return { partitions, replicas, zones, maxPerZone, weights, loads };
}

function groupByZone(zoneOf: readonly string[]): readonly Zone[] {
  const zones = new Map<string, number[]>();
  for (const [index, zone] of zoneOf.entries()) {
    const known = zones.get(zone);
    if (known === undefined) zones.set(zone, [index]);
    else known.push(index);
  }
  return [...zones.values()];
}

/**
 * Returns the smallest feasible per-zone replica limit: ceil(N / zones), unless some zone has too
 * few members.
 */
function computeMaxPerZone(zones: readonly Zone[], replicas: number): number {
  let maxPerZone = 1;
  const capacity = (): number =>
    zones.reduce((total, zone) => total + Math.min(maxPerZone, zone.length), 0);
  while (capacity() < replicas) maxPerZone += 1;
  return maxPerZone;
}

/**
 * Returns each member's ideal partition count, before rounding. The counts add up to `total`, which
 * must fit in the zones.
 */
function computeLoads(
  buckets: readonly WeightedBucket[],
  zones: readonly Zone[],
  maxPerZone: number,
  total: number,
): readonly number[] {
  const inZone = (zone: Zone): WeightedBucket[] => zone.flatMap((member) => buckets[member] ?? []);
  const heldBy = (zone: Zone, level: number): number =>
    Math.min(maxPerZone, sum(inZone(zone).map((bucket) => held(bucket, level))));
  const common = findLevel((level) => sum(zones.map((zone) => heldBy(zone, level))), total);
  const loads = new Array<number>(buckets.length).fill(0);
  for (const zone of zones) {
    const memberShares = distributeByWeight(inZone(zone), heldBy(zone, common));
    for (const [at, member] of zone.entries()) loads[member] = memberShares[at] ?? 0;
  }
  return loads;
}

/** Rounds the ideal loads to whole partition counts. `held` is each member's current count. */
export function computePartitionTargets(
  goal: PlacementGoal,
  held: readonly number[],
): readonly number[] {
  const { partitions, replicas, zones, loads } = goal;
  const inZone = (values: readonly number[]): readonly (readonly number[])[] =>
    zones.map((zone) => zone.map((member) => values[member] ?? 0));
  const shares = inZone(loads);
  const holdings = inZone(held);
  const counts = roundShares(shares.map(sum), holdings.map(sum), partitions * replicas);
  const targets = new Array<number>(loads.length).fill(0);
  for (const [index, zone] of zones.entries()) {
    const memberShares = roundShares(
      shares[index] ?? [],
      holdings[index] ?? [],
      counts[index] ?? 0,
    );
    for (const [at, member] of zone.entries()) targets[member] = memberShares[at] ?? 0;
  }
  return targets;
}

/**
 * Distributes `total` over the buckets by weight, respecting their caps. The shares are not
 * rounded.
 */
export function distributeByWeight(
  buckets: readonly WeightedBucket[],
  total: number,
): readonly number[] {
  const level = findLevel((at) => sum(buckets.map((bucket) => held(bucket, at))), total);
  return buckets.map((bucket) => held(bucket, level));
}

function held({ weight, max }: WeightedBucket, level: number): number {
  return Math.min(max, level * weight);
}

/** Bisects for the lowest level at which `contents` reaches `total`, to double precision. */
function findLevel(contents: (level: number) => number, total: number): number {
  let low = 0;
  let high = total + 1;
  for (let step = 0; step < 80; step += 1) {
    const middle = (low + high) / 2;
    if (contents(middle) < total) low = middle;
    else high = middle;
  }
  return high;
}

/**
 * Rounds every share down, then hands out the rest: first to members that already hold the extra
 * partition, then by largest remainder.
 */
function roundShares(
  shares: readonly number[],
  held: readonly number[],
  total: number,
): readonly number[] {
  const exact = shares.map((share) => (isNearInteger(share) ? Math.round(share) : share));
  const counts = exact.map(Math.floor);
  const left = total - sum(counts);
  const remainders = exact.flatMap((share, index) => {
    const whole = Math.floor(share);
    if (share === whole) return [];
    return { index, part: share - whole, keeps: (held[index] ?? 0) > whole ? 1 : 0 };
  });
  remainders.sort((a, b) => b.keeps - a.keeps || b.part - a.part || a.index - b.index);
  for (const { index } of remainders.slice(0, left)) counts[index] = (counts[index] ?? 0) + 1;
  return counts;
}

/** True if the share is an integer, allowing for floating-point error. */
export function isNearInteger(share: number): boolean {
  return Math.abs(share - Math.round(share)) < 1e-6;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
