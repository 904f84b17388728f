/**
 * The counts of commands in INFO: calls and time for each command, errors by their first word, hits
 * and misses of keys, and the current rate. One object per node; CONFIG RESETSTAT clears it.
 */

import { errorPrefix } from '../../base/error-codes.ts';
import { nothing } from '../../base/later.ts';
import type { ErrorReply } from '../../redis/resp/reply.ts';
import { errorPrefixes } from '../protocol/error-prefixes.ts';
import { Durations } from './durations.ts';

/** The counts of one command (`get`, `client|list`). */
export class CommandCounters {
  calls = 0;
  /**
   * Time in which a call kept the process busy, reading it from its connection included; not the
   * wait for the disk or for others.
   */
  busyMs = 0;
  /** Until they were answered. */
  readonly durations = new Durations();
  /** Calls refused before they ran: wrong arity, NOAUTH, or refused by MULTI. */
  rejected = 0;
  /** Calls that ran and answered an error. */
  failed = 0;

  reset(): void {
    this.calls = 0;
    this.busyMs = 0;
    this.rejected = 0;
    this.failed = 0;
    this.durations.reset();
  }
}

/** The rate is that of the last 16 tenths of a second, as in Redis. */
const bucketMs = 100;
const bucketCount = 16;

/** First words beyond this many are counted together: clients can make up words (Redis: 128). */
const errorCodesMax = 128;

/** Alerts depend on these codes, so they are counted separately even beyond `errorCodesMax`. */
export const alertableErrors: readonly string[] = [
  ...errorPrefixes.map(({ code }) => code),
  ...['ERR', 'NOAUTH', 'NOPERM', 'WRONGPASS'],
];

export class Statistics {
  keyspaceHits = 0;
  keyspaceMisses = 0;
  commands = 0;
  /** Clients that wait for a key. */
  blockedClients = 0;
  errors = 0;
  /** Called for each answer that begins with `UNCERTAIN`. */
  onUncertain: () => void = nothing;
  readonly #errorsByCode = new Map<string, number>();
  readonly #buckets: number[] = new Array<number>(bucketCount).fill(0);
  #tick = 0;

  /** A reader found its key. */
  hit(): void {
    this.keyspaceHits += 1;
  }

  miss(): void {
    this.keyspaceMisses += 1;
  }

  /** A command begins to run. */
  started(nowMs: number): void {
    this.commands += 1;
    const tick = this.#turn(nowMs) % bucketCount;
    this.#buckets[tick] = (this.#buckets[tick] ?? 0) + 1;
  }

  answeredError(reply: ErrorReply): void {
    this.errors += 1;
    const word = errorPrefix(reply.text);
    if (word === 'UNCERTAIN') this.onUncertain();
    const known = this.#errorsByCode.has(word) || this.#errorsByCode.size < errorCodesMax;
    const code = known || alertableErrors.includes(word) ? word : 'ERR';
    this.#errorsByCode.set(code, (this.#errorsByCode.get(code) ?? 0) + 1);
  }

  /** Sorted by code. */
  errorsByCode(): readonly (readonly [code: string, count: number])[] {
    return [...this.#errorsByCode].sort(([a], [b]) => (a < b ? -1 : 1));
  }

  operationsPerSecond(nowMs: number): number {
    this.#turn(nowMs);
    const recent = this.#buckets.reduce((sum, count) => sum + count, 0);
    return Math.round((recent * 1000) / (bucketMs * bucketCount));
  }

  reset(): void {
    this.keyspaceHits = 0;
    this.keyspaceMisses = 0;
    this.commands = 0;
    this.errors = 0;
    this.#errorsByCode.clear();
    this.#buckets.fill(0);
  }

  /** Clears the buckets that time has passed over; the current one's number. */
  #turn(nowMs: number): number {
    const now = Math.floor(nowMs / bucketMs);
    const passed = Math.min(now - this.#tick, bucketCount);
    for (let step = 0; step < passed; step += 1) this.#buckets[(now - step) % bucketCount] = 0;
    if (passed > 0) this.#tick = now;
    return this.#tick;
  }
}
