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

interface SlotWait extends Wait {
  readonly slot: number;
}

/** The disk wait of one batch of writes. */
interface BatchWait extends Wait {
  readonly slots: ReadonlySet<number>;
}

/** Slots share a fixed number of lists, which bounds memory use. */
const listCount = 256;
const maxListLength = 32;

export class WaitTracker {
  /** Waits shorter than this are ignored. */
  thresholdMs = Number.POSITIVE_INFINITY;
  readonly #clock: Clock;
  /** The most recent waits for each group of slots, oldest first. */
  readonly #lists: SlotWait[][] = Array.from({ length: listCount }, () => []);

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
    const list = this.#listOf(slot);
    list.push({ reason, slot, sinceMs, untilMs });
    if (list.length > maxListLength) list.shift();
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
    for (const slot of slots) {
      for (const wait of this.#listOf(slot)) if (wait.slot === slot) waits.push(wait);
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

  #listOf(slot: number): SlotWait[] {
    return this.#lists[slot % listCount] as SlotWait[];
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
