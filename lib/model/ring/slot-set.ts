/**
 * A set of slots as a bitmap. A node that shows itself as a Redis Cluster scans only the slots that
 * it is the first owner of. These come in hundreds of short runs, so one bit for each slot is small
 * enough.
 */
import { assert } from '../../base/assert.ts';
import { slotCount } from './slots.ts';

/** First and last slot, both included. */
export interface SlotRange {
  readonly start: number;
  readonly end: number;
}

export const slotSetBytes = slotCount / 8;

export class SlotSet {
  /** Bit `slot % 8` of byte `slot / 8`. Never changed. */
  readonly bytes: Buffer;

  /** The set keeps `bytes`; the caller must not change them. */
  constructor(bytes: Buffer) {
    assert(bytes.length === slotSetBytes, 'a set of slots has one bit for each');
    this.bytes = bytes;
  }

  static of(ranges: Iterable<SlotRange>): SlotSet {
    const bytes = Buffer.alloc(slotSetBytes);
    for (const { start, end } of ranges) {
      for (let slot = start; slot <= end; slot += 1) {
        bytes[slot >> 3] = (bytes[slot >> 3] ?? 0) | (1 << (slot & 7));
      }
    }
    return new SlotSet(bytes);
  }

  has(slot: number): boolean {
    return ((this.bytes[slot >> 3] ?? 0) & (1 << (slot & 7))) !== 0;
  }

  /** The first slot of the set from `slot` on; `slotCount` if there is none. */
  nextFrom(slot: number): number {
    for (let at = slot; at < slotCount; at += 1) {
      if (this.has(at)) return at;
      if ((at & 7) === 0 && this.bytes[at >> 3] === 0) at += 7;
    }
    return slotCount;
  }

  *[Symbol.iterator](): IterableIterator<number> {
    for (let slot = this.nextFrom(0); slot < slotCount; slot = this.nextFrom(slot + 1)) yield slot;
  }
}
