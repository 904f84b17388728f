/**
 * Per-node command statistics for INFO: calls and time per command, errors by prefix, keyspace hits
 * and misses, and operations per second. CONFIG RESETSTAT clears them.
 */

import { errorPrefix } from '../../base/error-codes.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { ErrorReply } from '../../redis/resp/reply.ts';
import { errorPrefixes } from '../protocol/error-prefixes.ts';
import { DurationHistogram } from './duration-histogram.ts';

/** Statistics for one command or subcommand, such as `get` or `client|list`. */
export class CommandCounters {
  calls = 0;
  /**
   * Time spent parsing and executing calls, excluding waits for the disk, other nodes or other
   * clients.
   */
  busyMs = 0;
  /** Latency from the start of each call to its reply. */
  readonly durations = new DurationHistogram();
  /**
   * Calls rejected before execution, for example for wrong arity, missing authentication or use
   * inside MULTI.
   */
  rejected = 0;
  /** Calls that ran and returned an error. */
  failed = 0;

  reset(): void {
    this.calls = 0;
    this.busyMs = 0;
    this.rejected = 0;
    this.failed = 0;
    this.durations.reset();
  }
}

/** As in Redis, operations per second are averaged over the last 16 samples of 100 ms. */
const bucketMs = 100;
const bucketCount = 16;

/**
 * Maximum number of distinct error prefixes, as in Redis. Clients can invent prefixes, so any
 * further ones are counted as ERR.
 */
const maxErrorCodes = 128;

/** Alerts depend on these codes, so they are counted separately even beyond `maxErrorCodes`. */
export const alertableErrors: readonly string[] = [
  ...errorPrefixes.map(({ code }) => code),
  ...['ERR', 'NOAUTH', 'NOPERM', 'WRONGPASS'],
];

export class Statistics {
  keyspaceHits = 0;
  keyspaceMisses = 0;
  commands = 0;
  /** Number of clients blocked on a key. */
  blockedClients = 0;
  errors = 0;
  /** Called for each `UNCERTAIN` error reply. */
  onUncertain: () => void = noop;
  readonly #errorsByCode = new Map<string, number>();
  readonly #buckets: number[] = new Array<number>(bucketCount).fill(0);
  #tick = 0;

  /** Counts a read that found its key. */
  hit(): void {
    this.keyspaceHits += 1;
  }

  miss(): void {
    this.keyspaceMisses += 1;
  }

  /** Counts a command when it starts executing. */
  countCommand(nowMs: number): void {
    this.commands += 1;
    const tick = this.#advanceWindow(nowMs) % bucketCount;
    this.#buckets[tick] = (this.#buckets[tick] ?? 0) + 1;
  }

  countError(reply: ErrorReply): void {
    this.errors += 1;
    const prefix = errorPrefix(reply.text);
    if (prefix === 'UNCERTAIN') this.onUncertain();
    const known = this.#errorsByCode.has(prefix) || this.#errorsByCode.size < maxErrorCodes;
    const code = known || alertableErrors.includes(prefix) ? prefix : 'ERR';
    this.#errorsByCode.set(code, (this.#errorsByCode.get(code) ?? 0) + 1);
  }

  /** Sorted by code. */
  errorsByCode(): readonly (readonly [code: string, count: number])[] {
    return [...this.#errorsByCode].sort(([a], [b]) => (a < b ? -1 : 1));
  }

  operationsPerSecond(nowMs: number): number {
    this.#advanceWindow(nowMs);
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

  /**
   * Advances the sliding window, clearing expired buckets. Returns the number of the current
   * interval.
   */
  #advanceWindow(nowMs: number): number {
    const now = Math.floor(nowMs / bucketMs);
    const elapsed = Math.min(now - this.#tick, bucketCount);
    for (let step = 0; step < elapsed; step += 1) this.#buckets[(now - step) % bucketCount] = 0;
    if (elapsed > 0) this.#tick = now;
    return this.#tick;
  }
}
