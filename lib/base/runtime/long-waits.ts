/**
 * What requests have waited for of late, by the slots of their keys, so that SLOWLOG can name it.
 * Only waits that help to make a request slow are kept; any other costs one comparison.
 */
import type { Clock } from './ports.ts';

/**
 *   queue   others that had the key, or too many operations at once
 *   quorum  other nodes
 *   disk    the disk of this node
 */
const waitReasons = ['queue', 'quorum', 'disk'] as const;
export type WaitReason = (typeof waitReasons)[number];

export interface Span {
  readonly sinceMs: number;
  readonly untilMs: number;
}

interface Wait extends Span {
  readonly reason: WaitReason;
}

interface LongWait extends Wait {
  readonly slot: number;
}

/** The wait of writes that have reached the disk together. */
interface LongWrite extends Wait {
  readonly slots: ReadonlySet<number>;
}

/** Slots share lists, so that memory is bounded whatever is slow. */
const listsCount = 256;
const listLengthMax = 32;

export class LongWaits {
  /** Shorter waits are not kept. */
  shortestMs = Number.POSITIVE_INFINITY;
  readonly #clock: Clock;
  /** The latest of each list, oldest first. */
  readonly #lists: LongWait[][] = Array.from({ length: listsCount }, () => []);

  /** The latest, oldest first. */
  readonly #writes: LongWrite[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get nowMs(): number {
    return this.#clock.monotonicMs();
  }

  /** Something on this slot has waited. */
  note(reason: WaitReason, slot: number, sinceMs: number, untilMs = this.nowMs): void {
    if (untilMs - sinceMs < this.shortestMs) return;
    const list = this.#listOf(slot);
    list.push({ reason, slot, sinceMs, untilMs });
    if (list.length > listLengthMax) list.shift();
  }

  /** As `note`, for all slots of something that has waited until now. */
  noteAll(reason: WaitReason, sinceMs: number, slots: () => readonly number[]): void {
    const { nowMs } = this;
    if (nowMs - sinceMs < this.shortestMs) return;
    for (const slot of new Set(slots())) this.note(reason, slot, sinceMs, nowMs);
  }

  /** The disk has these writes by now, often hundreds: they are kept as one. */
  noteWrites(sinceMs: number, slots: () => ReadonlySet<number>): void {
    const untilMs = this.nowMs;
    if (untilMs - sinceMs < this.shortestMs) return;
    this.#writes.push({ reason: 'disk', sinceMs, untilMs, slots: slots() });
    if (this.#writes.length > listLengthMax) this.#writes.shift();
  }

  /** How many milliseconds a request on these slots has waited for what, in that time. */
  during(time: Span, slots: readonly number[]): ReadonlyMap<WaitReason, number> {
    const waits: Wait[] = [];
    for (const slot of slots) {
      for (const wait of this.#listOf(slot)) if (wait.slot === slot) waits.push(wait);
      for (const wait of this.#writes) {
        if (overlap(wait, time) && wait.slots.has(slot)) waits.push(wait);
      }
    }
    const queue = spanOf('queue', waits, time);
    // Other nodes are asked once the request has its turn.
    const inTurn = { ...time, sinceMs: queue?.untilMs ?? time.sinceMs };
    const spans = {
      queue,
      quorum: spanOf('quorum', waits, inTurn),
      disk: spanOf('disk', waits, time),
    };
    const named = new Map<WaitReason, number>();
    for (const reason of waitReasons) {
      const span = spans[reason];
      if (span !== undefined) named.set(reason, span.untilMs - span.sinceMs);
    }
    return named;
  }

  #listOf(slot: number): LongWait[] {
    return this.#lists[slot % listsCount] as LongWait[];
  }
}

function overlap(a: Span, b: Span): boolean {
  return a.untilMs > b.sinceMs && a.sinceMs < b.untilMs;
}

/** From the first to the last of the waits for this reason, as far as they lie in `time`. */
function spanOf(reason: WaitReason, waits: readonly Wait[], time: Span): Span | undefined {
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
