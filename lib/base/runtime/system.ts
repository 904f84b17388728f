/** The real clock, timers, random numbers and hashes. Only `launch/` imports this file. */

import { createHash, createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import realTimers from 'node:timers';
import { crc32 } from 'node:zlib';
import { readU48 } from '../bytes.ts';
import type { Clock, Hashes, Log, Random, System, Timer, Timers } from './interfaces.ts';
import { OutputPhases } from './output-phases.ts';
import { TimerGrid } from './timer-grid.ts';

// Captured at load time, because the tests of an embedding application may install fake timers.
const { setTimeout, clearTimeout, setImmediate } = realTimers;

const clock: Clock = {
  wallMs: Date.now,
  monotonicMs: performance.now.bind(performance),
  cpuMs: () => {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1000;
  },
};

function after(delayMs: number, run: () => void): Timer {
  const handle = setTimeout(run, delayMs);
  return { cancel: () => clearTimeout(handle) };
}

const grid = new TimerGrid(clock, { after });
const phases = new OutputPhases(setImmediate);

const timers: Timers = {
  after,
  every: (periodMs, run) => grid.every(periodMs, run),
  soon: (run) => void setImmediate(run),
  inPhase: (phase, run) => phases.add(phase, run),
  handleRead: (run) => phases.handleRead(run),
};

/**
 * Fetches random bytes from the operating system a page at a time, because each call costs 2 us.
 */
class SystemRandom implements Random {
  readonly #pageBytes = 4096;
  #page = Buffer.alloc(0);
  #offset = 0;

  u48(): number {
    const at = this.#take(6);
    return readU48(this.#page, at);
  }

  bytes(count: number): Buffer {
    return count > this.#pageBytes / 4 ? randomBytes(count) : this.#copyFromPage(count);
  }

  /** Reducing 48 random bits to at most 31 keeps the modulo bias below 2^-17. */
  below(below: number): number {
    return this.u48() % below;
  }

  #copyFromPage(count: number): Buffer {
    const at = this.#take(count);
    return Buffer.from(this.#page.subarray(at, at + count));
  }

  /** Consumes `count` bytes of the page, refilling it if necessary, and returns their offset. */
  #take(count: number): number {
    if (this.#offset + count > this.#page.length) {
      this.#page = randomBytes(this.#pageBytes);
      this.#offset = 0;
    }
    this.#offset += count;
    return this.#offset - count;
  }
}

const hashes: Hashes = {
  hmacSha256: (key, ...parts) => {
    const mac = createHmac('sha256', key);
    for (const part of parts) mac.update(part);
    return mac.digest();
  },
  sha256: (bytes) => createHash('sha256').update(bytes).digest(),
  crc32: (bytes, seed = 0) => crc32(bytes, seed),
  equal: (a, b) => a.length === b.length && timingSafeEqual(a, b),
};

export function createRealSystem(log: Log): System {
  return { clock, timers, random: new SystemRandom(), log, hashes };
}
