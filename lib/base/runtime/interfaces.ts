/**
 * Injected interfaces for time, randomness and logging. `base/runtime/system.ts` provides the real
 * implementations, and the simulator provides its own. No other code in `lib/` reads a clock,
 * starts a timer or generates random numbers directly.
 */

import type { OutputPhase } from './output-phases.ts';

export interface Clock {
  /**
   * Unix time in whole milliseconds. It can jump in either direction, so use it only for expiry and
   * timestamps.
   */
  wallMs(): number;
  /** Monotonic time in fractional milliseconds from an arbitrary origin. Use it for durations. */
  monotonicMs(): number;
  /** CPU time used since the process started. */
  cpuMs(): number;
  /** Set while a live import suspends expiry; see expiry-time.ts. */
  readonly expiryFrozenAtMs?: number | undefined;
}

/** A handle for cancelling a scheduled callback. */
export interface Timer {
  cancel(): void;
}

export interface Timers {
  after(delayMs: number, run: () => void): Timer;
  /**
   * Runs the callback periodically, and tells it how long it was overdue. Missed runs are not made
   * up for. The first run may be up to 50 ms early or late (timer-grid.ts).
   */
  every(periodMs: number, run: (lateMs: number) => void): Timer;
  /**
   * Runs the callback after the current tick, before the event loop waits for I/O (`setImmediate`).
   */
  soon(run: () => void): void;
  /** Like `soon`, but ordered relative to other output (output-phases.ts). */
  inPhase(phase: OutputPhase, run: () => void): void;
  /** Runs the handler of a socket read at once. The output phases may follow within this call. */
  handleRead(run: () => void): void;
}

export function sleepFor(timers: Timers, delayMs: number): Promise<void> {
  return new Promise((resolve) => timers.after(delayMs, resolve));
}

/** Waits for `work`, but resolves after `delayMs` at the latest. */
export async function waitAtMost(
  timers: Timers,
  delayMs: number,
  work: Promise<void>,
): Promise<void> {
  let timer: Timer | undefined;
  const timeout = new Promise<void>((resolve) => {
    timer = timers.after(delayMs, resolve);
  });
  await Promise.race([work, timeout]);
  timer?.cancel();
}

export interface Random {
  /** Returns a uniform integer in 0..2^48-1, for actor and epoch IDs. */
  u48(): number;
  bytes(count: number): Buffer;
  /** Returns a uniform integer in 0..below-1. `below` must not exceed 2^31. */
  below(below: number): number;
}

export type LogLevel = 'debug' | 'verbose' | 'notice' | 'warning';

export interface Log {
  debug(message: string, fields?: object): void;
  verbose(message: string, fields?: object): void;
  notice(message: string, fields?: object): void;
  warning(message: string, fields?: object): void;
}

/** The platform's hash functions, injected so that pure code need not import them. */
export interface Hashes {
  hmacSha256(key: Uint8Array, ...parts: readonly Uint8Array[]): Buffer;
  sha256(bytes: Uint8Array): Buffer;
  crc32(bytes: Uint8Array, seed?: number): number;
  /** Compares in constant time. */
  equal(a: Uint8Array, b: Uint8Array): boolean;
}

/** Process statistics for INFO. */
export interface ProcessStats {
  readonly processId: number;
  readonly uptimeMs: number;
  readonly os: string;
  readonly nodeVersion: string;
  readonly executable: string;
  readonly usedMemoryBytes: number;
  readonly residentBytes: number;
  readonly peakMemoryBytes: number;
  readonly totalSystemMemoryBytes: number;
  readonly userCpuSeconds: number;
  readonly systemCpuSeconds: number;
  readonly eventLoopDelayP99Ms: number;
}

/** The state of a background task (worker.ts). */
export interface WorkerStatus {
  readonly name: string;
  /** An idle worker has no timer, and runs when it is needed. */
  readonly state: 'running' | 'scheduled' | 'idle';
  readonly rounds: number;
  /** The time since the latest round began, or null before the first. */
  readonly lastRoundAgeMs: number | null;
  /** Why the latest round left work undone, or an empty string. */
  readonly lastError: string;
}

export interface System {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  readonly hashes: Hashes;
  /** The workers of one node, which register themselves here. */
  readonly workers?: Set<{ status(): WorkerStatus }>;
}
