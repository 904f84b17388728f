/**
 * A set of hash slots, stored as a bitmap. In Redis Cluster mode, a node scans only the slots for
 * which it is the master. These form hundreds of short ranges, so one bit per slot is compact
 * enough.
 */
import { assert } from '../../base/assert.ts';
import { slotCount } from './slots.ts';

/** An inclusive range of slots. */
export interface SlotRange {
  readonly start: number;
  readonly end: number;
}

export const slotSetBytes = slotCount / 8;

export class SlotSet {
  /** Immutable bitmap in which a slot is bit `slot % 8` of byte `slot / 8`. */
  readonly bytes: Buffer;

  /** Takes ownership of `bytes`; the caller must not modify the buffer afterwards. */
  constructor(bytes: Buffer) {
    assert(bytes.length === slotSetBytes, 'a slot set must have one bit per slot');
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

  /** Returns the first slot in the set at or after `slot`, or `slotCount` if there is none. */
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
