/** The event log of a run, with one line per event (time, node, text) and a hash of all events. */
import { createHash } from 'node:crypto';

export class Trace {
  readonly lines: string[] = [];
  readonly #hash = createHash('sha256');
  readonly #nowMs: () => number;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Appends a human-readable line. */
  add(node: string, text: string): void {
    const line = `${this.#nowMs().toFixed(3).padStart(10)} ${node.padEnd(6)} ${text}`;
    this.lines.push(line);
    this.#hash.update(line);
  }

  /** Adds data to the hash without logging it. */
  addToHash(text: string | Buffer): void {
    this.#hash.update(text);
  }

  digest(): string {
    return this.#hash.copy().digest('hex').slice(0, 32);
  }
}
