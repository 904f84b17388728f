/**
 * Finds the key prefixes that recent cross-group transactions keep sharing, so that the operator can
 * place those keys together. It keeps the frequent ones in bounded memory (Misra and Gries, 1982).
 */

import { mapKey } from '../../base/bytes.ts';
import type { SharedPrefix } from '../../cluster/status/ring-report.ts';

const maxPrefixes = 16;
const maxPrefixBytes = 200;
/** A transaction counts for between one and two periods. */
const periodMs = 300_000;

export class SharedPrefixes {
  #period = 0;
  #current = new Map<string, number>();
  #previous = new Map<string, number>();

  add(prefix: Buffer, nowMs: number): void {
    if (prefix.length === 0) return;
    this.#advance(nowMs);
    const counts = this.#current;
    const id = mapKey(prefix.subarray(0, maxPrefixBytes));
    if (counts.has(id) || counts.size < maxPrefixes) {
      counts.set(id, (counts.get(id) ?? 0) + 1);
      return;
    }
    for (const [other, count] of counts) {
      if (count > 1) counts.set(other, count - 1);
      else counts.delete(other);
    }
  }

  /** The counts are lower bounds. */
  report(nowMs: number): readonly SharedPrefix[] {
    this.#advance(nowMs);
    return [...new Set([...this.#previous.keys(), ...this.#current.keys()])].map((id) => ({
      prefix: Buffer.from(id, 'latin1').toString(),
      transactions: (this.#previous.get(id) ?? 0) + (this.#current.get(id) ?? 0),
    }));
  }

  #advance(nowMs: number): void {
    const period = Math.floor(nowMs / periodMs);
    if (period === this.#period) return;
    this.#previous = period === this.#period + 1 ? this.#current : new Map();
    this.#current = new Map();
    this.#period = period;
  }
}
