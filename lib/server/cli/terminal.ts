/**
 * The tool's input and output. Standard output carries only the result, which is exactly one
 * document with `--json`. All text is escaped here, so callers may pass names and keys as they are.
 */

import { createInterface } from 'node:readline';
import { exitCodes, ToolError } from './errors.ts';
import { lineIntervalMs, type OutputStream, Progress } from './progress.ts';
import { printable } from './text.ts';

export interface Streams {
  readonly stdin: NodeJS.ReadableStream & { readonly isTTY?: boolean };
  readonly stdout: OutputStream;
  readonly stderr: OutputStream;
}

export interface TerminalFlags {
  readonly json?: boolean;
  readonly yes?: boolean;
}

export class Terminal {
  readonly #streams: Streams;
  readonly #flags: TerminalFlags;
  #progress: Progress | undefined;
  #lastWait = { reason: '', atMs: 0 };
  #hasEnded = false;

  constructor(streams: Streams, flags: TerminalFlags) {
    this.#streams = streams;
    this.#flags = flags;
  }

  /** Writes lines to standard error, except with `--json`. */
  note(...lines: string[]): void {
    if (!this.#flags.json) this.#write(this.#streams.stderr, lines);
  }

  /** Notes what a polling loop waits for, without repeating itself. */
  waiting(reason: string): void {
    const last = this.#lastWait;
    const atMs = performance.now();
    const isRecent = atMs - last.atMs < lineIntervalMs;
    const gist = (text: string): string => (isRecent ? text.replace(/\b\d+\b/g, '') : text);
    if (gist(reason) === gist(last.reason)) return;
    this.#lastWait = { reason, atMs };
    this.note(`Waiting: ${reason}`);
  }

  /** Starts a progress display, which ends with the next output. */
  progress(label: string, unit: string): Progress {
    this.#progress?.stop();
    this.#progress = new Progress(this.#flags.json ? undefined : this.#streams.stderr, label, unit);
    return this.#progress;
  }

  /** Throws unless the user agrees or has passed `--yes`. */
  async confirm(question: string): Promise<void> {
    if (this.#flags.yes) return;
    const { stdin, stderr } = this.#streams;
    if (!stdin.isTTY) {
      throw new ToolError(`${question} Pass --yes to confirm; nothing was changed`, 'notConfirmed');
    }
    this.#progress?.stop();
    stderr.write(`${printable(question)} [y/N] `);
    const reader = createInterface({ input: stdin });
    const { value: answer = '' } = await reader[Symbol.asyncIterator]().next();
    reader.close();
    if (!/^y(es)?$/i.test(answer.trim()))
      throw new ToolError('cancelled; nothing was changed', 'notConfirmed');
  }

  printResult(json: object, lines: readonly string[]): void {
    this.#write(
      this.#streams.stdout,
      this.#flags.json ? JSON.stringify(json, null, 2).split('\n') : lines,
    );
    this.#hasEnded = true;
  }

  printError({ message, outcome }: ToolError): void {
    this.#write(this.#streams.stderr, [`redynamo: ${message}`]);
    this.printResult({ error: message, exitCode: exitCodes[outcome] }, []);
  }

  #write(stream: OutputStream, lines: readonly string[]): void {
    if (this.#hasEnded) return;
    this.#progress?.stop();
    stream.write(lines.map((line) => `${printable(line)}\n`).join(''));
  }
}
