/**
 * Records recent long waits by hash slot, so that SLOWLOG can show why a request was slow. A wait
 * below the threshold is ignored at the cost of one comparison.
 */

import type { Clock } from './interfaces.ts';

/**
 * The reasons for which a request waits:
 *
 *   queue   earlier requests on the key, or the concurrency limit
 *   quorum  replies from other nodes
 *   disk    the local disk
 */
const waitReasons = ['queue', 'quorum', 'disk'] as const;
export type WaitReason = (typeof waitReasons)[number];

export interface TimeSpan {
  readonly sinceMs: number;
  readonly untilMs: number;
}

interface Wait extends TimeSpan {
  readonly reason: WaitReason;
}

/** The disk wait of one batch of writes. */
interface BatchWait extends Wait {
  readonly slots: ReadonlySet<number>;
}

/** Slots share a fixed number of lists, which bounds memory use. */
const listCount = 256;
const maxListLength = 32;
/** An entry consists of the slot, the reason's index, the start and the end. */
const entryLength = 4;

export class WaitTracker {
  /** Waits shorter than this are ignored. */
  thresholdMs = Number.POSITIVE_INFINITY;
  readonly #clock: Clock;
  /**
   * The most recent waits, in one circular list per group of slots. Under heavy load every request
   * adds one, and objects would live long enough to burden the garbage collector.
   */
  #lists: Float64Array | undefined;
  readonly #nextEntry = new Uint8Array(listCount);

  /** The most recent slow batches, oldest first. */
  readonly #writes: BatchWait[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get nowMs(): number {
    return this.#clock.monotonicMs();
  }

  /** Records that a request on this slot had to wait. */
  record(reason: WaitReason, slot: number, sinceMs: number, untilMs = this.nowMs): void {
    if (untilMs - sinceMs < this.thresholdMs) return;
    const list = slot % listCount;
    const entry = this.#nextEntry[list] ?? 0;
    const at = (list * maxListLength + entry) * entryLength;
    this.#nextEntry[list] = (entry + 1) % maxListLength;
    this.#lists ??= new Float64Array(listCount * maxListLength * entryLength).fill(-1);
    this.#lists[at] = slot;
    this.#lists[at + 1] = waitReasons.indexOf(reason);
    this.#lists[at + 2] = sinceMs;
    this.#lists[at + 3] = untilMs;
  }

  /** Records a wait that has just ended for each of a request's slots. */
  recordAll(reason: WaitReason, sinceMs: number, slots: () => readonly number[]): void {
    const { nowMs } = this;
    if (nowMs - sinceMs < this.thresholdMs) return;
    for (const slot of new Set(slots())) this.record(reason, slot, sinceMs, nowMs);
  }

  /**
   * Records the disk wait of a batch that has just committed. One entry covers all its writes, of
   * which there are often hundreds.
   */
  recordBatch(sinceMs: number, slots: () => ReadonlySet<number>): void {
    const untilMs = this.nowMs;
    if (untilMs - sinceMs < this.thresholdMs) return;
    this.#writes.push({ reason: 'disk', sinceMs, untilMs, slots: slots() });
    if (this.#writes.length > maxListLength) this.#writes.shift();
  }

  /** Returns the milliseconds, by reason, that a request on these slots waited during `time`. */
  during(time: TimeSpan, slots: readonly number[]): ReadonlyMap<WaitReason, number> {
    const waits: Wait[] = [];
    for (const slot of new Set(slots)) {
      waits.push(...this.#waitsOn(slot));
      for (const wait of this.#writes) {
        if (overlap(wait, time) && wait.slots.has(slot)) waits.push(wait);
      }
    }
    const queue = spanOf('queue', waits, time);
    // A request contacts other nodes only after it leaves the queue.
    const afterQueue = { ...time, sinceMs: queue?.untilMs ?? time.sinceMs };
    const spans = {
      queue,
      quorum: spanOf('quorum', waits, afterQueue),
      disk: spanOf('disk', waits, time),
    };
    const durations = new Map<WaitReason, number>();
    for (const reason of waitReasons) {
      const span = spans[reason];
      if (span !== undefined) durations.set(reason, span.untilMs - span.sinceMs);
    }
    return durations;
  }

  #waitsOn(slot: number): readonly Wait[] {
    const waits: Wait[] = [];
    for (let entry = 0; entry < maxListLength; entry += 1) {
      const at = ((slot % listCount) * maxListLength + entry) * entryLength;
      if (this.#lists?.[at] !== slot) continue;
      const [reason = 0, sinceMs = 0, untilMs = 0] = this.#lists.subarray(at + 1, at + entryLength);
      waits.push({ reason: waitReasons[reason] as WaitReason, sinceMs, untilMs });
    }
    return waits;
  }
}

function overlap(a: TimeSpan, b: TimeSpan): boolean {
  return a.untilMs > b.sinceMs && a.sinceMs < b.untilMs;
}

/** Returns the span from the first to the last wait with this reason, clipped to `time`. */
function spanOf(reason: WaitReason, waits: readonly Wait[], time: TimeSpan): TimeSpan | undefined {
  let sinceMs = Number.POSITIVE_INFINITY;
  let untilMs = Number.NEGATIVE_INFINITY;
  for (const wait of waits) {
    if (wait.reason !== reason || !overlap(wait, time)) continue;
    sinceMs = Math.min(sinceMs, wait.sinceMs);
    untilMs = Math.max(untilMs, wait.untilMs);
  }
  if (sinceMs > untilMs) return undefined;
  return { sinceMs: Math.max(time.sinceMs, sinceMs), untilMs: Math.min(time.untilMs, untilMs) };
}
