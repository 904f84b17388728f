/**
 * Shifts the wall clock of each node, using shifted-clock.js. Monotonic clocks are not affected.
 */
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

const preload = pathToFileURL(join(import.meta.dirname, 'shifted-clock.js'));

export class WallClocks {
  readonly #directory = mkdtempSync(join(tmpdir(), 'redynamo-clocks-'));

  /** Returns the command prefix that starts a node with an adjustable clock. */
  prefixOf(index: number): string[] {
    this.set(index, 0);
    return ['env', `NODE_OPTIONS=--import=${preload}`, `CLOCK_OFFSET_FILE=${this.#fileOf(index)}`];
  }

  /**
   * Sets a node's offset from the host clock. It applies at startup, or within 0.1 s on a running
   * node.
   */
  set(index: number, offsetMs: number): void {
    const file = this.#fileOf(index);
    writeFileSync(`${file}.new`, String(offsetMs));
    renameSync(`${file}.new`, file);
  }

  remove(): void {
    rmSync(this.#directory, { recursive: true });
  }

  #fileOf(index: number): string {
    return join(this.#directory, String(index));
  }
}
