/**
 * The interfaces through which time, chance and the log come in. `base/runtime/system.ts` has the real
 * ones; the simulator brings its own. Nothing else in `lib/` reads a clock, starts a timer or draws
 * a random number.
 */
export interface Clock {
  /**
   * Wall clock, whole milliseconds since 1970. May step in either direction: only for expiry and
   * stamps.
   */
  wallMs(): number;
  /** Never goes back; milliseconds with a fraction, from an arbitrary origin. For durations. */
  monotonicMs(): number;
  /** Processor time that this process has used since it began. */
  processorMs(): number;
}

/** Returned by `after` and `every`. */
export interface Timer {
  cancel(): void;
}

export interface Timers {
  after(delayMs: number, run: () => void): Timer;
  every(periodMs: number, run: () => void): Timer;
  /** Runs after this turn and before the event loop waits for new events (setImmediate). */
  soon(run: () => void): void;
}

/** Settles after the delay. */
export function pause(timers: Timers, delayMs: number): Promise<void> {
  return new Promise((settle) => timers.after(delayMs, settle));
}

/** Settles with `work`, or after the delay. */
export async function atMost(timers: Timers, delayMs: number, work: Promise<void>): Promise<void> {
  let timer: Timer | undefined;
  const late = new Promise<void>((settle) => {
    timer = timers.after(delayMs, settle);
  });
  await Promise.race([work, late]);
  timer?.cancel();
}

export interface Random {
  /** Uniform over 0..2^48-1: actors, epochs. */
  u48(): number;
  bytes(count: number): Buffer;
  /** Uniform over 0..below-1; below is at most 2^31. */
  below(below: number): number;
}

export type LogLevel = 'debug' | 'verbose' | 'notice' | 'warning';

export interface Log {
  debug(message: string, fields?: object): void;
  verbose(message: string, fields?: object): void;
  notice(message: string, fields?: object): void;
  warning(message: string, fields?: object): void;
}

/** Keyed and plain hashes of the platform; handed to pure code as functions. */
export interface Hashes {
  hmacSha256(key: Uint8Array, ...parts: readonly Uint8Array[]): Buffer;
  sha256(bytes: Uint8Array): Buffer;
  crc32(bytes: Uint8Array, seed?: number): number;
  /** Compares in constant time. */
  equal(a: Uint8Array, b: Uint8Array): boolean;
}

/** A snapshot of the process for INFO. */
export interface ProcessFacts {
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

export interface System {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  readonly hashes: Hashes;
}
