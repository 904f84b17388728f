/**
 * Scans and key counts in Redis Cluster mode, restricted to the slots for which this node is the
 * master. Cluster clients query every master and combine the results, so each key is reported once.
 * Scans still read a quorum of owners. Counts are local, and exact once this node has received all
 * its hints.
 */
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { SlotMapCache } from '../../cluster/leadership/slot-map-cache.ts';
import { slotCount } from '../../model/ring/slots.ts';
import {
  clusterDatabase,
  type SlotCount,
  type SlotCounts,
} from '../../storage/replica/rows/slot-counts.ts';
import type { KeyScanner } from '../../storage/replica/scanner.ts';
import type { KeyScanPage } from '../operations/coordinator.ts';
import { type RingScanDeps, scanRing } from './ring-scan.ts';

export class MasterSlots {
  readonly #maps: SlotMapCache;
  readonly #counts: SlotCounts;

  constructor(maps: SlotMapCache, counts: SlotCounts) {
    this.#maps = maps;
    this.#counts = counts;
  }

  scan(deps: RingScanDeps, from: number, count: number, prefix?: Buffer): Promise<KeyScanPage> {
    const slots = this.#maps.ownSlots();
    return scanRing(deps, { db: clusterDatabase, from, count, slots, prefix });
  }

  /** Falls back to scanning the slots while the per-slot counters are being rebuilt. */
  count({ scanner }: { readonly scanner: KeyScanner }): MaybePromise<SlotCount> {
    const slots = this.#maps.ownSlots();
    return this.#counts.complete ? this.#counts.sum(slots) : scanner.count(clusterDatabase, slots);
  }

  /** Returns the first key found from a random slot onwards, or undefined if there are no keys. */
  async randomKey(deps: RingScanDeps): Promise<Buffer | undefined> {
    const { random } = deps.system;
    for (const start of [random.below(slotCount) * 2 ** 32, 0]) {
      let next = start;
      do {
        const page = await this.scan(deps, next, 1);
        const pick = page.keys[random.below(Math.max(1, page.keys.length))];
        if (pick !== undefined) return pick;
        next = Number(page.cursor);
      } while (next !== 0);
    }
    return undefined;
  }
}
