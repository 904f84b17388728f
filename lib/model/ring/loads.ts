/**
 * How many partitions each member should hold: proportional to its weight, as far as the rules
 * allow. Water is poured into vessels as wide as the weights: a member is full at Q partitions (it
 * holds each once), a zone at Q * zmax. The common level L satisfies
 *
 *   sum over zones of min(Q * zmax, sum over members of min(Q, L * weight)) = Q * N
 *
 * Loads are rounded to whole numbers by largest remainder, per zone, then per member, so each is
 * less than a partition away from the exact one. Members that already hold more than their share
 * rounded down are rounded up first, which saves a move. Targets of this kind can always be met
 * exactly (McNaughton's wrap-around rule).
 */

/** A vessel has a width and takes no more than `max`. */
export interface Vessel {
  readonly weight: number;
  readonly max: number;
}

/** Members of one zone, by index. */
type Zone = readonly number[];

/** The rules that a table of owners must follow. */
export interface Goal {
  readonly partitions: number;
  /** N, capped by the members. */
  readonly replicas: number;
  readonly zones: readonly Zone[];
  /** The most replicas of one partition in one zone. */
  readonly zoneMax: number;
  readonly weights: readonly number[];
  /** How many partitions each member should hold, not rounded. */
  readonly loads: readonly number[];
}

export function goalOf(
  members: readonly { readonly weight: number; readonly zone: string }[],
  partitions: number,
  n: number,
): Goal {
  const replicas = Math.min(n, members.length);
  const zones = zonesOf(members.map(({ zone }) => zone));
  const zoneMax = zoneMaxOf(zones, replicas);
  const weights = members.map(({ weight }) => weight);
  const vessels = weights.map((weight) => ({ weight, max: partitions }));
  const loads = loadsOf(vessels, zones, zoneMax * partitions, partitions * replicas);
  return { partitions, replicas, zones, zoneMax, weights, loads };
}

function zonesOf(zoneOf: readonly string[]): readonly Zone[] {
  const zones = new Map<string, number[]>();
  for (const [index, zone] of zoneOf.entries()) {
    const known = zones.get(zone);
    if (known === undefined) zones.set(zone, [index]);
    else known.push(index);
  }
  return [...zones.values()];
}

/** The fewest replicas that a zone has to take; ceil(N / zones) unless some zone is too small. */
function zoneMaxOf(zones: readonly Zone[], replicas: number): number {
  let zoneMax = 1;
  const room = (): number =>
    zones.reduce((total, zone) => total + Math.min(zoneMax, zone.length), 0);
  while (room() < replicas) zoneMax += 1;
  return zoneMax;
}

/**
 * How many partitions each member should hold, not rounded. They add up to `total`, which the zones
 * can take.
 */
function loadsOf(
  vessels: readonly Vessel[],
  zones: readonly Zone[],
  zoneMax: number,
  total: number,
): readonly number[] {
  const inZone = (zone: Zone): Vessel[] => zone.flatMap((member) => vessels[member] ?? []);
  const heldBy = (zone: Zone, level: number): number =>
    Math.min(zoneMax, sum(inZone(zone).map((vessel) => held(vessel, level))));
  const common = levelOf((level) => sum(zones.map((zone) => heldBy(zone, level))), total);
  const loads = new Array<number>(vessels.length).fill(0);
  for (const zone of zones) {
    const inside = poured(inZone(zone), heldBy(zone, common));
    for (const [at, member] of zone.entries()) loads[member] = inside[at] ?? 0;
  }
  return loads;
}

/** The loads in whole numbers; `held` is what each member holds now. */
export function targetsOf(goal: Goal, held: readonly number[]): readonly number[] {
  const { partitions, replicas, zones, loads } = goal;
  const inZone = (values: readonly number[]): readonly (readonly number[])[] =>
    zones.map((zone) => zone.map((member) => values[member] ?? 0));
  const shares = inZone(loads);
  const holdings = inZone(held);
  const wholes = rounded(shares.map(sum), holdings.map(sum), partitions * replicas);
  const targets = new Array<number>(loads.length).fill(0);
  for (const [index, zone] of zones.entries()) {
    const inside = rounded(shares[index] ?? [], holdings[index] ?? [], wholes[index] ?? 0);
    for (const [at, member] of zone.entries()) targets[member] = inside[at] ?? 0;
  }
  return targets;
}

/** How much each vessel holds when `total` is poured in, not rounded. */
export function poured(vessels: readonly Vessel[], total: number): readonly number[] {
  const level = levelOf((at) => sum(vessels.map((vessel) => held(vessel, at))), total);
  return vessels.map((vessel) => held(vessel, level));
}

function held({ weight, max }: Vessel, level: number): number {
  return Math.min(max, level * weight);
}

/** The lowest level at which `contents` reaches the total, as exactly as doubles allow. */
function levelOf(contents: (level: number) => number, total: number): number {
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
 * Rounds all down, and gives the difference first to members that hold it already, then to those
 * that lost most by rounding.
 */
function rounded(
  shares: readonly number[],
  held: readonly number[],
  total: number,
): readonly number[] {
  const exact = shares.map((share) => (isWhole(share) ? Math.round(share) : share));
  const wholes = exact.map(Math.floor);
  const left = total - sum(wholes);
  const lost = exact.flatMap((share, index) => {
    const whole = Math.floor(share);
    if (share === whole) return [];
    return { index, part: share - whole, keeps: (held[index] ?? 0) > whole ? 1 : 0 };
  });
  lost.sort((a, b) => b.keeps - a.keeps || b.part - a.part || a.index - b.index);
  for (const { index } of lost.slice(0, left)) wholes[index] = (wholes[index] ?? 0) + 1;
  return wholes;
}

/** Whether the share is a whole number, within the precision of doubles. */
export function isWhole(share: number): boolean {
  return Math.abs(share - Math.round(share)) < 1e-6;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
