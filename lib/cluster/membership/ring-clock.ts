/**
 * The time by which a ring goes: expiry, stamps, TIME. Wall clocks of machines differ and may jump.
 * So each member counts on from its own monotonic clock, and steers by what pings tell:
 *
 *   agreement   toward the median of the members' ring times, at most 2 ms a second
 *   truth       toward the median of the wall clocks, at most 0.5 ms a second
 *
 * Both are far slower than time itself, so ring time never runs backwards. One clock that jumps
 * changes nothing. If most of them say that the ring is more than a second off, it jumps there. A
 * node that starts takes over the time of those that serve. One that is alone in its ring goes by
 * its own wall clock, as Redis does.
 */
import type { Clock } from '../../base/runtime/ports.ts';
import { clockErrorMaxMs, clockErrorMs, medians } from './clock-watch.ts';

/** What a ping says of its sender's clocks, ms since 1970. */
export interface Told {
  readonly wallMs: number;
  readonly ringMs: number;
  /** Whether it coordinates; until then it may still set its ring time. */
  readonly isServing: boolean;
}

/** The clocks of a member, as far as they are ahead of this node's monotonic clock. */
interface Reading extends Told {
  /** It is right within so much, either way. */
  readonly errorMs: number;
  readonly atMs: number;
}

const agreementRate = 0.002;
const truthRate = 0.0005;
/** Two members may drift apart by so much, with the drift of their monotonic clocks. */
const driftRate = 2 * (agreementRate + truthRate) + 0.0005;
/** A standstill is not made up for at once. */
const stepMsMax = 1000;
const beginningErrorMs = 5;
/** Whole milliseconds are told. */
const roundingMs = 0.5;

export class RingClock implements Clock {
  /** The clock of this machine. */
  readonly own: Clock;
  readonly #readings = new Map<number, Reading>();
  /** Ring time against the own monotonic clock; undefined: this node is alone. */
  #aheadMs: number | undefined;
  #latestMs = 0;
  /** Calls of `timeUs` in this millisecond. */
  #told = { ms: 0, count: 0 };
  #steeredAtMs = 0;
  /** How far ring times were apart when this node last steered. */
  #spreadMs = 0;

  constructor(own: Clock) {
    this.own = own;
  }

  monotonicMs(): number {
    return this.own.monotonicMs();
  }

  processorMs(): number {
    return this.own.processorMs();
  }

  /** Ring time. */
  wallMs(): number {
    if (this.#aheadMs === undefined) return this.own.wallMs();
    const nowMs = Math.floor(this.own.monotonicMs() + this.#aheadMs);
    if (nowMs > this.#latestMs) this.#latestMs = nowMs;
    return this.#latestMs;
  }

  /**
   * Ring time in microseconds. Clocks tell milliseconds: within one the calls are counted, so that
   * no two get the same.
   */
  timeUs(): number {
    const ms = this.wallMs();
    const count = ms === this.#told.ms ? this.#told.count + 1 : 0;
    this.#told = { ms, count };
    return 1000 * ms + Math.min(count, 999);
  }

  /** The ring time of any other member differs by less. */
  get spreadMs(): number {
    if (this.#aheadMs === undefined) return 0;
    const sinceMs = this.own.monotonicMs() - this.#steeredAtMs;
    return Math.min(clockErrorMaxMs, Math.ceil(this.#spreadMs + sinceMs * driftRate));
  }

  /** Takes a ping, or an answer to one, that was sent after that moment of the monotonic clock. */
  hear(member: number, { wallMs, ringMs, isServing }: Told, sentAfterMs: number): void {
    const atMs = this.own.monotonicMs();
    const sentMs = (atMs + sentAfterMs) / 2 - roundingMs;
    const errorMs = atMs - sentMs;
    const reading = { wallMs: wallMs - sentMs, ringMs: ringMs - sentMs, isServing, errorMs, atMs };
    const known = this.#readings.get(member);
    if (known === undefined || errorMs <= errorAt(known, atMs) || contradicts(reading, known)) {
      this.#readings.set(member, reading);
    }
  }

  /** How far this node's wall clock is ahead of the median of all, or of the only other one, ms. */
  get offsetMs(): number {
    const offsetsMs = [...this.#readings.values()].map(({ wallMs }) => this.#ownAheadMs - wallMs);
    const [first = 0] = offsetsMs;
    return Math.round(offsetsMs.length === 1 ? first : clockErrorMs(offsetsMs));
  }

  /** How far this node's wall clock is ahead of those of these members at least, ms. */
  offsetsMs(members: readonly number[]): readonly number[] {
    return this.#of(members).map(({ wallMs, errorMs }) => {
      const offsetMs = this.#ownAheadMs - wallMs;
      return Math.sign(offsetMs) * Math.max(0, Math.round(Math.abs(offsetMs) - errorMs));
    });
  }

  /**
   * Whether the clocks of these members are known so well that this node may begin: what it is off
   * by then takes long to steer away. One slow ping is enough to know them badly.
   */
  knows(members: readonly number[]): boolean {
    return this.#of(members).every(({ errorMs }) => errorMs <= beginningErrorMs);
  }

  /**
   * Before this node serves. `others`: the members that are there. A ring that starts as a whole
   * begins at the median of its wall clocks.
   */
  begin(others: readonly number[]): void {
    const ownMs = this.#ownAheadMs;
    const serving = this.#of(others).filter(({ isServing }) => isServing);
    const timesMs = serving.map((one) => nearest(one.ringMs, one, ownMs));
    const wallsMs = this.#of(others).map((one) => nearest(one.wallMs, one, ownMs));
    this.#aheadMs = median(timesMs.length > 0 ? timesMs : [ownMs, ...wallsMs]);
    this.#latestMs = 0;
    this.#measure(this.#of(others));
  }

  /** Call it all the time. `others`: the members that are there. */
  steer(others: readonly number[]): void {
    const readings = this.#of(others).filter(({ isServing }) => isServing);
    const nowMs = this.own.monotonicMs();
    const sinceMs = Math.min(nowMs - this.#steeredAtMs, stepMsMax);
    let aheadMs = this.#aheadMs ?? this.#ownAheadMs;
    if (readings.length > 0) {
      const timesMs = readings.map((one) => nearest(one.ringMs, one, aheadMs));
      aheadMs += step(median([aheadMs, ...timesMs]) - aheadMs, sinceMs * agreementRate);
      const wallsMs = readings.map((one) => nearest(one.wallMs, one, aheadMs));
      const toMedianMs = distanceToMedian(aheadMs, [this.#ownAheadMs, ...wallsMs]);
      aheadMs += step(toMedianMs, sinceMs * truthRate);
    }
    this.#turnTo(aheadMs);
    this.#measure(readings);
  }

  /** All other members have left. */
  beAlone(): void {
    this.#aheadMs = undefined;
    this.#readings.clear();
  }

  get #ownAheadMs(): number {
    return this.own.wallMs() + roundingMs - this.own.monotonicMs();
  }

  #of(members: readonly number[]): readonly Reading[] {
    return members.map((member) => this.#readings.get(member)).filter((one) => one !== undefined);
  }

  #turnTo(aheadMs: number): void {
    if (Math.abs(aheadMs - (this.#aheadMs ?? aheadMs)) > clockErrorMaxMs) this.#latestMs = 0;
    this.#aheadMs = aheadMs;
  }

  #measure(readings: readonly Reading[]): void {
    const nowMs = this.own.monotonicMs();
    const aheadMs = this.#aheadMs ?? 0;
    this.#steeredAtMs = nowMs;
    this.#spreadMs = readings.reduce((widest, reading) => {
      const apartMs = Math.abs(reading.ringMs - aheadMs) + errorAt(reading, nowMs);
      return Math.max(widest, apartMs);
    }, 0);
  }
}

function errorAt({ errorMs, atMs }: Reading, nowMs: number): number {
  return errorMs + (nowMs - atMs) * driftRate;
}

/** What a clock may show that is nearest to this: what may be an error is not followed. */
function nearest(shownMs: number, { errorMs }: Reading, toMs: number): number {
  return Math.max(shownMs - errorMs, Math.min(shownMs + errorMs, toMs));
}

/** One of the clocks has been set since. */
function contradicts(reading: Reading, known: Reading): boolean {
  const errorMs = reading.errorMs + errorAt(known, reading.atMs);
  return (
    reading.isServing !== known.isServing ||
    Math.abs(reading.wallMs - known.wallMs) > errorMs ||
    Math.abs(reading.ringMs - known.ringMs) > errorMs
  );
}

/** Between two the middle; or the earlier one if they are so far apart that one must be wrong. */
function median(values: readonly number[]): number {
  const [low, high] = medians(values);
  return high - low > clockErrorMaxMs ? low : (low + high) / 2;
}

/** How far it is to the nearer median; between two it is nothing. */
function distanceToMedian(value: number, values: readonly number[]): number {
  const [low, high] = medians(values);
  return Math.max(low, Math.min(high, value)) - value;
}

/** A small distance is made up for in steps. */
function step(distanceMs: number, mostMs: number): number {
  if (Math.abs(distanceMs) > clockErrorMaxMs) return distanceMs;
  return Math.max(-mostMs, Math.min(mostMs, distanceMs));
}
