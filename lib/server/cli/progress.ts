/** Shows progress as a bar on a terminal, and as occasional plain lines elsewhere. */

import { SingleBar } from 'cli-progress';
import { formatHumanSize } from '../../base/units.ts';
import { printable } from './text.ts';

export type OutputStream = NodeJS.WritableStream & { readonly isTTY?: boolean };

/** Minimum time between lines that differ only in their counts. */
export const lineIntervalMs = 5000;

export class Progress {
  readonly #stream: OutputStream | undefined;
  readonly #label: string;
  readonly #unit: string;
  #bar: SingleBar | undefined;
  #line = '';
  #printedLine = '';
  #printedAtMs = Number.NEGATIVE_INFINITY;

  /** Without a stream, nothing is shown. The unit `bytes` is scaled; others are plural nouns. */
  constructor(stream: OutputStream | undefined, label: string, unit: string) {
    this.#stream = stream;
    this.#label = label;
    this.#unit = unit;
  }

  /** `total` may change between calls, and is undefined if it is unknown. */
  update(done: number, total?: number, detail = ''): void {
    const stream = this.#stream;
    if (stream === undefined) return;
    const percent = total ? Math.min(100, Math.floor((100 * done) / total)) : 0;
    const counts = total ? [done, Math.max(done, total)] : [done];
    const amount =
      this.#unit === 'bytes'
        ? counts.map(formatHumanSize).join('/')
        : `${counts.join('/')} ${this.#unit}`;
    const parts = [`${this.#label}:`, total && `${percent}%`, amount, detail && `(${detail})`];
    this.#line = printable(parts.filter(Boolean).join(' '));
    if (stream.isTTY) this.#draw(stream, percent);
    else if (performance.now() - this.#printedAtMs >= lineIntervalMs) this.#printLine();
  }

  /** Shows the last state and ends the line. A later update starts a new line. */
  stop(): void {
    if (!this.#stream?.isTTY) this.#printLine();
    this.#bar?.stop();
    this.#bar = undefined;
  }

  #draw(stream: OutputStream, percent: number): void {
    const payload = { line: this.#line };
    if (this.#bar === undefined) {
      this.#bar = new SingleBar({ stream, format: '[{bar}] {line}', barsize: 20, linewrap: true });
      this.#bar.start(100, percent, payload);
    } else this.#bar.update(percent, payload);
  }

  #printLine(): void {
    if (this.#line === this.#printedLine) return;
    this.#stream?.write(`${this.#line}\n`);
    this.#printedLine = this.#line;
    this.#printedAtMs = performance.now();
  }
}
