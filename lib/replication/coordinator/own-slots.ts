/**
 * Scans and counts for a node that shows itself as a Redis Cluster: only the slots that it is the
 * master of. Cluster clients ask every master and add up, so each key is reported once. Scans still
 * ask enough owners; counts are those of this node, exact once it has all hints.
 */
import type { Later } from '../../base/later.ts';
import type { SlotMaps } from '../../cluster/leadership/slot-maps.ts';
import { SlotSet } from '../../model/ring/slot-set.ts';
import { slotCount } from '../../model/ring/slots.ts';
import {
  clusterDatabase,
  type SlotCount,
  type SlotCounts,
} from '../../storage/replica/rows/slot-counts.ts';
import type { Scanner } from '../../storage/replica/scanner.ts';
import type { Page } from './common/coordinator.ts';
import { type ScanParts, scanRing } from './ring-scan.ts';

/** The number of keys of a slot at this node, also if another node is its master. */
export function keysInSlot(counts: SlotCounts, scanner: Scanner, slot: number): Later<number> {
  if (counts.complete) return counts.of(slot).keys;
  return scanner
    .count(clusterDatabase, SlotSet.of([{ start: slot, end: slot }]))
    .then(({ keys }) => keys);
}

export class OwnSlots {
  readonly #maps: SlotMaps;
  readonly #counts: SlotCounts;

  constructor(maps: SlotMaps, counts: SlotCounts) {
    this.#maps = maps;
    this.#counts = counts;
  }

  scan(parts: ScanParts, from: number, count: number): Promise<Page> {
    const slots = this.#maps.ofSelf();
    return scanRing(parts, { db: clusterDatabase, from, count, slots });
  }

  /** Reads the rows of the slots until all rows have been counted. */
  count({ scanner }: { readonly scanner: Scanner }): Later<SlotCount> {
    const slots = this.#maps.ofSelf();
    return this.#counts.complete ? this.#counts.sum(slots) : scanner.count(clusterDatabase, slots);
  }

  /** A key, the first one from a random slot on; undefined if there is none. */
  async randomKey(parts: ScanParts): Promise<Buffer | undefined> {
    const { random } = parts.system;
    for (const start of [random.below(slotCount) * 2 ** 32, 0]) {
      let next = start;
      do {
        const page = await this.scan(parts, next, 1);
        const pick = page.keys[random.below(Math.max(1, page.keys.length))];
        if (pick !== undefined) return pick;
        next = Number(page.cursor);
      } while (next !== 0);
    }
    return undefined;
  }
}
