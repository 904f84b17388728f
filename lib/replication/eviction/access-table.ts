/**
 * Remembers when and how often keys were used. It is in memory only, so that a read writes nothing.
 * Keys are known by a 32-bit hash, and a full bucket forgets its least recently used one.
 */
import type { LfuSettings } from './policy.ts';

/** The frequency of a new key, as in Redis. It lets the key survive until it can be used again. */
export const initialFrequency = 5;
const maxFrequency = 255;
const bucketSize = 8;
const minEntries = 2 ** 12;
/** An entry takes 13 bytes. */
const maxEntries = 2 ** 22;

export interface KeyUsage {
  readonly usedAtMs: number;
  /** Redis' logarithmic counter. */
  readonly frequency: number;
}

export function decayed(
  { usedAtMs, frequency }: KeyUsage,
  nowMs: number,
  lfu: LfuSettings,
): number {
  const periods = lfu.decayMs === 0 ? 0 : Math.floor(Math.max(nowMs - usedAtMs, 0) / lfu.decayMs);
  return Math.max(frequency - periods, 0);
}

export class AccessTable {
  #ids = new Uint32Array(0);
  /** 0 marks a free entry. */
  #usedAtMs = new Float64Array(0);
  #frequencies = new Uint8Array(0);

  /** Grows the table to hold this many keys. */
  reserve(keys: number): void {
    const wanted = Math.min(Math.max(2 * keys, minEntries), maxEntries);
    if (this.#ids.length >= wanted) return;
    const [ids, times, frequencies] = [this.#ids, this.#usedAtMs, this.#frequencies];
    this.#allocate(2 ** Math.ceil(Math.log2(wanted)));
    for (let at = 0; at < ids.length; at += 1)
      if (times[at] !== 0)
        this.set(ids[at] as number, times[at] as number, frequencies[at] as number);
  }

  clear(): void {
    this.#allocate(0);
  }

  #allocate(entries: number): void {
    this.#ids = new Uint32Array(entries);
    this.#usedAtMs = new Float64Array(entries);
    this.#frequencies = new Uint8Array(entries);
  }

  get(id: number): KeyUsage | undefined {
    const at = this.#entryFor(id);
    const usedAtMs = this.#ids[at] === id ? (this.#usedAtMs[at] as number) : 0;
    return usedAtMs === 0 ? undefined : { usedAtMs, frequency: this.#frequencies[at] as number };
  }

  set(id: number, usedAtMs: number, frequency: number): void {
    if (this.#ids.length === 0) this.reserve(0);
    const at = this.#entryFor(id);
    this.#ids[at] = id;
    this.#usedAtMs[at] = usedAtMs;
    this.#frequencies[at] = frequency;
  }

  /** `chance` must be uniform in [0, 1). */
  touch(id: number, nowMs: number, lfu: LfuSettings, chance: number): void {
    const usage = this.get(id);
    let frequency = usage === undefined ? initialFrequency : decayed(usage, nowMs, lfu);
    const odds = Math.max(frequency - initialFrequency, 0) * lfu.logFactor + 1;
    if (usage !== undefined && frequency < maxFrequency && chance * odds < 1) frequency += 1;
    this.set(id, nowMs, frequency);
  }

  forget(id: number): void {
    const at = this.#entryFor(id);
    if (this.#ids[at] === id) this.#usedAtMs[at] = 0;
  }

  /** Returns the key's entry, or else the one that it would replace. */
  #entryFor(id: number): number {
    const first = (id & (this.#ids.length / bucketSize - 1)) * bucketSize;
    const times = this.#usedAtMs;
    let oldest = first;
    for (let at = first; at < first + bucketSize; at += 1) {
      if (this.#ids[at] === id) return at;
      if ((times[at] as number) < (times[oldest] as number)) oldest = at;
    }
    return oldest;
  }
}
