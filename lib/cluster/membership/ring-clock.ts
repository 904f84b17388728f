/**
 * Ring time: the shared clock used for expiry, timestamps and TIME. Wall clocks differ between
 * machines and can jump, so each member advances ring time with its monotonic clock and slews it
 * using the readings in pings:
 *
 * - toward the median of the members' ring times, by at most 2 ms per second
 * - toward the median of their wall clocks, by at most 0.5 ms per second
 *
 * These rates are small, so slewing never moves ring time backwards. A jump in one wall clock has
 * no effect. If most wall clocks are more than a second from ring time, it steps to match them. A
 * starting node adopts the time of the serving members. A single-node ring uses its wall clock, as
 * Redis does.
 */

import type { Clock } from '../../base/runtime/interfaces.ts';
import { clockSkewMs, maxClockSkewMs, medians } from './clock-skew-monitor.ts';

/** The clock values in a ping, as Unix time in ms. */
export interface ClockReport {
  readonly wallMs: number;
  readonly ringMs: number;
  /** True if the sender is coordinating. Until then it may still reset its ring time. */
  readonly isServing: boolean;
}

/** A member's clocks, expressed as offsets from this node's monotonic clock. */
interface Reading extends ClockReport {
  /** Maximum measurement error in either direction. */
  readonly errorMs: number;
  readonly atMs: number;
}

const agreementRate = 0.002;
const wallClockRate = 0.0005;
/** Maximum rate at which two members drift apart, including the drift of their monotonic clocks. */
const driftRate = 2 * (agreementRate + wallClockRate) + 0.0005;
/**
 * Caps the interval used for one adjustment, so that a process pause does not cause a large
 * correction.
 */
const maxStepMs = 1000;
const maxInitialErrorMs = 5;
/** Compensates for pings carrying whole milliseconds. */
const roundingMs = 0.5;

export class RingClock implements Clock {
  /** The local machine's clock. */
  readonly local: Clock;
  expiryFrozenAtMs: number | undefined;
  readonly #readings = new Map<number, Reading>();
  /** Ring time minus the local monotonic time. Undefined in a single-node ring. */
  #aheadMs: number | undefined;
  #latestMs = 0;
  /** Counts the calls to `timeUs` within the current millisecond. */
  #lastCall = { ms: 0, count: 0 };
  #steeredAtMs = 0;
  /** The largest difference from a peer's ring time at the last adjustment. */
  #spreadMs = 0;

  constructor(local: Clock) {
    this.local = local;
  }

  monotonicMs(): number {
    return this.local.monotonicMs();
  }

  cpuMs(): number {
    return this.local.cpuMs();
  }

  /** Returns ring time in milliseconds. */
  wallMs(): number {
    if (this.#aheadMs === undefined) return this.local.wallMs();
    const nowMs = Math.floor(this.local.monotonicMs() + this.#aheadMs);
    if (nowMs > this.#latestMs) this.#latestMs = nowMs;
    return this.#latestMs;
  }

  /**
   * Returns ring time in microseconds. The clock has millisecond resolution, so a call counter
   * supplies the last three digits to keep the results distinct.
   */
  timeUs(): number {
    const ms = this.wallMs();
    const count = ms === this.#lastCall.ms ? this.#lastCall.count + 1 : 0;
    this.#lastCall = { ms, count };
    return 1000 * ms + Math.min(count, 999);
  }

  /** An upper bound on the difference between this node's ring time and any other member's. */
  get spreadMs(): number {
    if (this.#aheadMs === undefined) return 0;
    const sinceMs = this.local.monotonicMs() - this.#steeredAtMs;
    return Math.min(maxClockSkewMs, Math.ceil(this.#spreadMs + sinceMs * driftRate));
  }

  /**
   * Records the clocks from a ping or ping reply that was sent after the local monotonic time
   * `sentAfterMs`.
   */
  record(member: number, { wallMs, ringMs, isServing }: ClockReport, sentAfterMs: number): void {
    const atMs = this.local.monotonicMs();
    const sentMs = (atMs + sentAfterMs) / 2 - roundingMs;
    const errorMs = atMs - sentMs;
    const reading = { wallMs: wallMs - sentMs, ringMs: ringMs - sentMs, isServing, errorMs, atMs };
    const known = this.#readings.get(member);
    if (known === undefined || errorMs <= errorAt(known, atMs) || contradicts(reading, known)) {
      this.#readings.set(member, reading);
    }
  }

  /**
   * How far this node's wall clock is ahead of the median, or ahead of its peer if it has only one.
   */
  get offsetMs(): number {
    const offsetsMs = [...this.#readings.values()].map(({ wallMs }) => this.#ownAheadMs - wallMs);
    const [first = 0] = offsetsMs;
    return Math.round(offsetsMs.length === 1 ? first : clockSkewMs(offsetsMs));
  }

  /** Returns this node's wall-clock lead over each member, reduced by the measurement error. */
  offsetsMs(members: readonly number[]): readonly number[] {
    return this.#readingsOf(members).map(({ wallMs, errorMs }) => {
      const offsetMs = this.#ownAheadMs - wallMs;
      return Math.sign(offsetMs) * Math.max(0, Math.round(Math.abs(offsetMs) - errorMs));
    });
  }

  /**
   * True if the members' clocks have been measured precisely enough to initialize ring time. An
   * initial error takes a long time to slew away, and one slow ping gives a poor measurement.
   */
  hasPreciseReadings(members: readonly number[]): boolean {
    return this.#readingsOf(members).every(({ errorMs }) => errorMs <= maxInitialErrorMs);
  }

  /**
   * Initializes ring time from the live members in `others`. Call it before serving. If the whole
   * ring is starting, uses the median wall clock.
   */
  initialize(others: readonly number[]): void {
    const ownMs = this.#ownAheadMs;
    const serving = this.#readingsOf(others).filter(({ isServing }) => isServing);
    const timesMs = serving.map((reading) => clampToError(reading.ringMs, reading, ownMs));
    const wallsMs = this.#readingsOf(others).map((reading) =>
      clampToError(reading.wallMs, reading, ownMs),
    );
    this.#aheadMs = median(timesMs.length > 0 ? timesMs : [ownMs, ...wallsMs]);
    this.#latestMs = 0;
    this.#measure(this.#readingsOf(others));
  }

  /** Adjusts ring time toward the live members in `others`. Call it periodically. */
  steer(others: readonly number[]): void {
    const readings = this.#readingsOf(others).filter(({ isServing }) => isServing);
    const nowMs = this.local.monotonicMs();
    const sinceMs = Math.min(nowMs - this.#steeredAtMs, maxStepMs);
    let aheadMs = this.#aheadMs ?? this.#ownAheadMs;
    if (readings.length > 0) {
      const timesMs = readings.map((reading) => clampToError(reading.ringMs, reading, aheadMs));
      aheadMs += step(median([aheadMs, ...timesMs]) - aheadMs, sinceMs * agreementRate);
      const wallsMs = readings.map((reading) => clampToError(reading.wallMs, reading, aheadMs));
      const toMedianMs = distanceToMedian(aheadMs, [this.#ownAheadMs, ...wallsMs]);
      aheadMs += step(toMedianMs, sinceMs * wallClockRate);
    }
    this.#setOffset(aheadMs);
    this.#measure(readings);
  }

  /** Reverts to the local wall clock after all other members have left. */
  useLocalClock(): void {
    this.#aheadMs = undefined;
    this.#readings.clear();
  }

  get #ownAheadMs(): number {
    return this.local.wallMs() + roundingMs - this.local.monotonicMs();
  }

  #readingsOf(members: readonly number[]): readonly Reading[] {
    return members
      .map((member) => this.#readings.get(member))
      .filter((reading) => reading !== undefined);
  }

  #setOffset(aheadMs: number): void {
    if (Math.abs(aheadMs - (this.#aheadMs ?? aheadMs)) > maxClockSkewMs) this.#latestMs = 0;
    this.#aheadMs = aheadMs;
  }

  #measure(readings: readonly Reading[]): void {
    const nowMs = this.local.monotonicMs();
    const aheadMs = this.#aheadMs ?? 0;
    this.#steeredAtMs = nowMs;
    this.#spreadMs = readings.reduce((widest, reading) => {
      const differenceMs = Math.abs(reading.ringMs - aheadMs) + errorAt(reading, nowMs);
      return Math.max(widest, differenceMs);
    }, 0);
  }
}

function errorAt({ errorMs, atMs }: Reading, nowMs: number): number {
  return errorMs + (nowMs - atMs) * driftRate;
}

/**
 * Returns the value within the reading's error bounds that is closest to `toMs`, so that
 * measurement noise is not followed.
 */
function clampToError(measuredMs: number, { errorMs }: Reading, toMs: number): number {
  return Math.max(measuredMs - errorMs, Math.min(measuredMs + errorMs, toMs));
}

/**
 * True if the new reading is inconsistent with the previous one, which means that a clock was
 * reset.
 */
function contradicts(reading: Reading, known: Reading): boolean {
  const errorMs = reading.errorMs + errorAt(known, reading.atMs);
  return (
    reading.isServing !== known.isServing ||
    Math.abs(reading.wallMs - known.wallMs) > errorMs ||
    Math.abs(reading.ringMs - known.ringMs) > errorMs
  );
}

/**
 * With two medians, returns their midpoint, or the earlier one if they are so far apart that one
 * must be wrong.
 */
function median(values: readonly number[]): number {
  const [low, high] = medians(values);
  return high - low > maxClockSkewMs ? low : (low + high) / 2;
}

/** Returns the signed distance to the nearer median, or 0 if the value lies between the two. */
function distanceToMedian(value: number, values: readonly number[]): number {
  const [low, high] = medians(values);
  return Math.max(low, Math.min(high, value)) - value;
}

/**
 * Limits a small correction to `maxStepMs`. A correction of more than a second is applied in full.
 */
function step(distanceMs: number, maxStepMs: number): number {
  if (Math.abs(distanceMs) > maxClockSkewMs) return distanceMs;
  return Math.max(-maxStepMs, Math.min(maxStepMs, distanceMs));
}
