/**
 * Measures the working copies that a fallback keeps of other nodes' keys. It cannot evict them, so
 * they must not displace its own keys. Like the hints that they accompany, they are bounded by
 * `hint-quota-bytes` instead.
 *
 * Copies from before a restart or a flush are not included, so the total errs on the low side.
 */
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { FlushTimestamps } from '../../storage/records/flush-timestamps.ts';
import type { Replica } from '../../storage/replica/replica.ts';

export class UnownedBytes {
  readonly #ring: RingView;
  readonly #replica: Replica;
  readonly #bySlot = new Map<number, number>();
  #total = 0;
  #layouts: RingView['layouts'];
  #flushed: FlushTimestamps;

  constructor(ring: RingView, replica: Replica) {
    this.#ring = ring;
    this.#replica = replica;
    this.#layouts = ring.layouts;
    this.#flushed = replica.flushed;
  }

  get total(): number {
    this.#refresh();
    return this.#total;
  }

  /** Call for each change to the size of the live rows. */
  add(slot: number, bytes: number): void {
    if (bytes === 0 || this.#ring.isOwner(slot)) return;
    this.#refresh();
    this.#set(slot, Math.max((this.#bySlot.get(slot) ?? 0) + bytes, 0));
  }

  #set(slot: number, bytes: number): void {
    this.#total += bytes - (this.#bySlot.get(slot) ?? 0);
    this.#bySlot.set(slot, bytes);
  }

  #refresh(): void {
    const isFlushed = this.#flushed !== this.#replica.flushed;
    if (!isFlushed && this.#layouts === this.#ring.layouts) return;
    this.#flushed = this.#replica.flushed;
    this.#layouts = this.#ring.layouts;
    for (const slot of this.#bySlot.keys())
      if (isFlushed || this.#ring.isOwner(slot)) this.#set(slot, 0);
  }
}
