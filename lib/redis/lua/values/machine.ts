/**
 * Execution state of the running script. It is a singleton because only one script runs at a time.
 *
 * Every loop iteration, call, pattern step and allocated byte consumes fuel. When the fuel runs
 * out, the host's limit check decides whether the script may continue. Any operation that uses time
 * or memory without consuming fuel can hang the server.
 */
import type { LuaChunk } from './chunk.ts';

/** Fuel units between limit checks, equivalent to at most about a millisecond. */
const stepsPerCheck = 50_000;
/** Number of bytes that can be processed for one unit of fuel. */
const bytesPerStep = 32;

/**
 * Maximum stack usage of a script in words, about two thirds of the JavaScript stack. The host
 * needs the rest to run a command called at maximum depth.
 */
export const maxDepth = 80_000;
/** Maximum length of a Lua string, analogous to the limit that Redis puts on client values. */
export const maxLuaStringBytes = 64 * 1024 * 1024;
/** Maximum number of entries in a Lua table. */
export const maxTableEntries = 2 ** 25;

class Machine {
  /** Fuel remaining until the next limit check. */
  fuel = 0;
  /** Current stack usage in words. */
  depth = 0;
  /** Argument count of the last call whose count was not known at compile time. */
  lastArgCount = 0;
  /** State of the `math.random` generator, or undefined until it is first used. */
  random: bigint | undefined;
  /** Supplies the initial state for `math.random`. */
  seedSource: { readonly seed: number } = { seed: 0 };
  /** Fake addresses that `tostring` has assigned to tables and functions. Created lazily. */
  addresses: Map<object, string> | undefined;
  /** True while the host is executing a command for the script. */
  isInHostCall = false;
  /** True if the script has hit a memory or stack limit, even if it caught the error. */
  wasExhausted = false;
  chunks: LuaChunk[] = [];
  /** The running coroutine, or undefined in the main script. */
  coroutine: Thread | undefined;
  /** Current nesting depth of resumed coroutines. */
  nested = 0;
  /** True if every frame between `resume` and the running code can yield. */
  mayPause = false;
  /** True if a resumable run must be suspended as soon as it can (run.ts). */
  wantsSuspension = false;
  checkLimits: () => void = () => {};

  start(chunk: LuaChunk, seedSource: Machine['seedSource'], checkLimits: () => void): void {
    this.fuel = stepsPerCheck;
    this.depth = 0;
    this.random = undefined;
    this.seedSource = seedSource;
    this.addresses = undefined;
    this.isInHostCall = false;
    this.wasExhausted = false;
    this.chunks = [chunk];
    this.coroutine = undefined;
    this.nested = 0;
    this.mayPause = false;
    this.wantsSuspension = false;
    this.checkLimits = checkLimits;
  }
}

export const machine = new Machine();

/**
 * Calls the host's limit check and refills the fuel. If the host throws, the fuel stays empty, so
 * every later step checks again.
 */
export function refuel(): void {
  machine.fuel = 0;
  machine.checkLimits();
  machine.fuel = stepsPerCheck;
}

export function spendOneFuel(): void {
  machine.fuel -= 1;
  if (machine.fuel < 0) refuel();
}

export function spendFuel(steps: number): void {
  machine.fuel -= steps;
  if (machine.fuel < 0) refuel();
}

export function spendFuelForBytes(bytes: number): void {
  spendFuel(bytes / bytesPerStep);
}

/** Base class of coroutines, implemented in coroutine.ts. */
export abstract class Thread {
  abstract status: 'suspended' | 'running' | 'normal' | 'dead';
}

export const outOfMemoryMessage = 'not enough memory';

/** Records that the script hit a memory or stack limit, and returns `message` unchanged. */
export function markExhausted(message: string): string {
  machine.wasExhausted = true;
  return message;
}
