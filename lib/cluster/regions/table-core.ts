/**
 * The list of linked regions. Nodes merge their copies instead of voting, so any of them can spread a
 * change (rule: region table). An entry is never dropped, and a removal is final.
 */

import type { PeerAddress } from '../transport/transport.ts';

export const maxRegions = 4;
/** The ID of the region that created the ring key. The others choose a random one. */
export const firstRegionId = 0;

export interface Region {
  readonly id: number;
  readonly name: string;
  /** Below `maxRegions`, and unique among the regions that are not removed. */
  readonly number: number;
  /** In link time, or 0 for the first region. */
  readonly admittedAtMs: number;
  readonly isRemoved: boolean;
  /** The members' region ports. The list with the later `addressesAtMs` wins. */
  readonly addresses: readonly PeerAddress[];
  readonly addressesAtMs: number;
}

/** Oldest region first. Empty until a second region has been admitted. */
export type RegionTable = readonly Region[];

export function currentRegions(table: RegionTable): readonly Region[] {
  return table.filter(({ isRemoved }) => !isRemoved);
}

/** Increases with every admission and removal. */
export function tableVersion(table: RegionTable): number {
  return 2 * table.length - currentRegions(table).length;
}

export function mergeTables(a: RegionTable, b: RegionTable): RegionTable {
  const byId = new Map(a.map((region) => [region.id, region]));
  for (const region of b) byId.set(region.id, mergeRegions(byId.get(region.id) ?? region, region));
  const merged: Region[] = [];
  for (const region of [...byId.values()].sort(oldestFirst)) {
    // Two nodes may have admitted a region each. Neither newcomer has served a client yet.
    const isDuplicate = currentRegions(merged).some(
      ({ name, number }) => name === region.name || number === region.number,
    );
    merged.push(isDuplicate || region.isRemoved ? asRemoved(region) : region);
  }
  return merged;
}

export function asRemoved(region: Region): Region {
  return { ...region, isRemoved: true, addresses: [], addressesAtMs: 0 };
}

/** Returns the lowest free number, or undefined if the table is full. */
export function freeNumber(table: RegionTable): number | undefined {
  const taken = currentRegions(table).map(({ number }) => number);
  return Array.from({ length: maxRegions }, (_, at) => at).find((at) => !taken.includes(at));
}

function mergeRegions(a: Region, b: Region): Region {
  const { addresses, addressesAtMs } = b.addressesAtMs > a.addressesAtMs ? b : a;
  const admission = (b.admittedAtMs - a.admittedAtMs || b.number - a.number) < 0 ? b : a;
  return { ...admission, isRemoved: a.isRemoved || b.isRemoved, addresses, addressesAtMs };
}

function oldestFirst(a: Region, b: Region): number {
  return a.admittedAtMs - b.admittedAtMs || a.id - b.id;
}
