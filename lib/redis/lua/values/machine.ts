/**
 * The run in progress: JavaScript runs one script at a time, so there is one of it.
 *
 * Every loop, call, step of a pattern and byte that is made takes fuel. When there is none left,
 * the host is asked whether the run may go on. What costs time or memory and takes no fuel is a
 * hang.
 */
import type { Chunk } from './chunk.ts';

/** Steps between two checks; they take a millisecond or less. */
const stepsPerCheck = 50_000;
/** Bytes that cost as much as a step. */
const bytesPerStep = 32;

/**
 * Words of JavaScript's stack that scripts may use: about two thirds. The host needs the rest when
 * a script calls a command at its deepest point.
 */
export const depthMax = 80_000;
/** Longer strings are refused, as Redis refuses longer values by default to clients. */
export const stringBytesMax = 64 * 1024 * 1024;
/** Entries of a table. */
export const entriesMax = 2 ** 25;

class Machine {
  /** Steps until the host is asked. */
  fuel = 0;
  /** Words of stack in use. */
  depth = 0;
  /** How many arguments the last call passed whose number is not in the source. */
  passed = 0;
  /** The state of `math.random`; undefined: it has not been used. */
  random: bigint | undefined;
  /** Has its first state. */
  chance: { readonly seed: number } = { seed: 0 };
  /** What `tostring` has shown of tables and functions; undefined: nothing yet. */
  addresses: Map<object, string> | undefined;
  /** The host runs a command. */
  isAtHost = false;
  /** It has run out of memory or stack, which it may have caught. */
  wasExhausted = false;
  chunks: Chunk[] = [];
  /** The coroutine that runs; undefined: the script itself. */
  coroutine: Thread | undefined;
  /** Coroutines that have resumed one another. */
  nested = 0;
  /** Nothing but code that can pause stands between `resume` and what runs now. */
  mayPause = false;
  checkpoint: () => void = () => {};

  start(chunk: Chunk, chance: Machine['chance'], checkpoint: () => void): void {
    this.fuel = stepsPerCheck;
    this.depth = 0;
    this.random = undefined;
    this.chance = chance;
    this.addresses = undefined;
    this.isAtHost = false;
    this.wasExhausted = false;
    this.chunks = [chunk];
    this.coroutine = undefined;
    this.nested = 0;
    this.mayPause = false;
    this.checkpoint = checkpoint;
  }
}

export const machine = new Machine();

/** Asks the host, which throws if the run may not go on, now and whenever it is asked again. */
export function refuel(): void {
  machine.fuel = 0;
  machine.checkpoint();
  machine.fuel = stepsPerCheck;
}

export function step(): void {
  machine.fuel -= 1;
  if (machine.fuel < 0) refuel();
}

export function spend(steps: number): void {
  machine.fuel -= steps;
  if (machine.fuel < 0) refuel();
}

export function spendBytes(bytes: number): void {
  spend(bytes / bytesPerStep);
}

/** A coroutine (coroutine.ts). */
export abstract class Thread {
  abstract status: 'suspended' | 'running' | 'normal' | 'dead';
}

export const noMemory = 'not enough memory';

/** Notes that the run has reached a limit of its memory or stack, of which this message tells. */
export function exhausted(message: string): string {
  machine.wasExhausted = true;
  return message;
}
