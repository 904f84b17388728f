/** Assertions about layout balance, written independently of the claim algorithm. */
import { expect } from 'chai';
import type { MemberCandidate } from '../../../lib/model/ring/claim.ts';
import type { Layout } from '../../../lib/model/ring/layout.ts';
import { countPartitions } from '../../../lib/model/ring/preference-list.ts';
import { memberId } from './arbitraries.ts';

/** Returns the smallest feasible limit on replicas of a partition per zone. */
export function replicaLimitPerZone({ n, zones }: Layout): number {
  const sizes = new Map<string, number>();
  for (const zone of zones) sizes.set(zone, (sizes.get(zone) ?? 0) + 1);
  const capacity = (most: number): number =>
    [...sizes.values()].reduce((total, size) => total + Math.min(size, most), 0);
  return (
    Array.from({ length: n }, (_, index) => index + 1).find((most) => capacity(most) >= n) ?? n
  );
}

export function ownersByPartition({
  n,
  partitions,
  owners,
}: Layout): readonly (readonly number[])[] {
  return Array.from({ length: partitions }, (_, partition) =>
    Array.from(owners.subarray(partition * n, (partition + 1) * n)),
  );
}

/** Asserts that no zone has more replicas of a partition than necessary. */
export function expectSpreadOverZones(layout: Layout): void {
  const maxZone = replicaLimitPerZone(layout);
  const crowded = ownersByPartition(layout).findIndex((row) => {
    const zones = row.map((owner) => layout.zones[owner]);
    return zones.some((zone) => zones.filter((other) => other === zone).length > maxZone);
  });
  expect(crowded, 'partition with too many owners in one zone').to.equal(-1);
}

/**
 * Asserts that no member with spare capacity is underloaded relative to another, allowing for
 * weights and rounding.
 */
export function expectBalancedLoad(layout: Layout): void {
  const { partitions, weights, zones } = layout;
  const { owned } = countPartitions(layout);
  const maxZone = replicaLimitPerZone(layout) * partitions;
  const heldBy = (zone: string): number =>
    owned.reduce((all, held, at) => all + (zones[at] === zone ? held : 0), 0);
  for (const [underloaded, has] of owned.entries()) {
    if (has === partitions) continue;
    const zone = zones[underloaded] ?? '';
    const zoneIsFull = heldBy(zone) === maxZone;
    const least = (has + 1) / (weights[underloaded] ?? 1);
    for (const [overloaded, holds] of owned.entries()) {
      if (zoneIsFull && zones[overloaded] !== zone) continue;
      const most = (holds - 1) / (weights[overloaded] ?? 1);
      if (least <= most - 1e-9)
        expect.fail(
          `member ${underloaded} holds ${has} partitions, but member ${overloaded} holds ${holds}`,
        );
    }
  }
}

/** True if no member's weighted share exceeds one replica of every partition. */
export function hasUncappedShares(
  candidates: readonly { readonly weight: number }[],
  n: number,
): boolean {
  const total = candidates.reduce((sum, { weight }) => sum + weight, 0);
  return candidates.every(({ weight }) => weight * Math.min(n, candidates.length) <= total);
}

export function expectCoordinatorsByWeight(layout: Layout): void {
  const { partitions, weights } = layout;
  const total = weights.reduce((sum, weight) => sum + weight, 0);
  for (const [member, first] of countPartitions(layout).first.entries()) {
    const share = (partitions * (weights[member] ?? 1)) / total;
    expect(Math.abs(first - share), `partitions coordinated by member ${member}`).to.be.below(1);
  }
}

/**
 * For equal weights, asserts that no path could move a coordinator role from an overloaded member
 * to an underloaded one.
 */
export function expectCoordinatorsBalanced(layout: Layout): void {
  const { first } = countPartitions(layout);
  const share = layout.partitions / first.length;
  const reaches = first.map((_, member) => new Set([member]));
  for (const row of ownersByPartition(layout))
    for (const owner of row) reaches[row[0] ?? 0]?.add(owner);
  for (const middle of first.keys()) {
    for (const reached of reaches) {
      if (reached.has(middle)) for (const further of reaches[middle] ?? []) reached.add(further);
    }
  }
  for (const bound of [Math.floor(share), Math.ceil(share)]) {
    for (const [overloaded, count] of first.entries()) {
      if (count <= bound) continue;
      const underloaded = [...(reaches[overloaded] ?? [])].filter(
        (other) => (first[other] ?? 0) < bound,
      );
      expect(underloaded, `member ${overloaded} could give up a coordinator role`).to.deep.equal(
        [],
      );
    }
  }
}

export function spreadOf(counts: readonly number[]): number {
  return Math.max(...counts) - Math.min(...counts);
}

/** Three zones, each with one node of weight 1 and one of weight 2. */
export const sixNodesInThreeZones: readonly MemberCandidate[] = ['a', 'b', 'c'].flatMap(
  (zone, at) => [1, 2].map((weight) => ({ id: memberId(at * 2 + weight), weight, zone })),
);

export function expectSixNodesBalanced(layout: Layout): void {
  for (const row of ownersByPartition(layout)) {
    expect(new Set(row.map((owner) => layout.zones[owner])).size).to.equal(3);
  }
  const { owned } = countPartitions(layout);
  for (const [member, weight] of layout.weights.entries()) {
    expect(owned[member]).to.be.within(
      Math.floor((layout.partitions * weight) / 3),
      Math.ceil((layout.partitions * weight) / 3),
    );
  }
  expectCoordinatorsByWeight(layout);
}
