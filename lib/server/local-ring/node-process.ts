/** Runs one node of the local ring as a child process and reports its log lines and its exit. */
import type { ChildProcess } from 'node:child_process';
import { spawnWithArguments } from '../launch/arguments.ts';
import { LineSplitter } from './log-line.ts';
import type { NodePlan } from './plan.ts';

/** Grace period before SIGKILL. A node limits its own shutdown to 9 s. */
const stopTimeoutMs = 10_000;

export interface NodeProcessEvents {
  onLine(node: NodeProcess, line: string): void;
  /** Called once, after the last log line. `status` is the exit code or the terminating signal. */
  onEnd(node: NodeProcess, how: number | string): void;
}

export class NodeProcess {
  readonly plan: NodePlan;
  readonly #child: ChildProcess;
  #ended = false;
  #killer: NodeJS.Timeout | undefined;

  /** `entry` is the built main.js. */
  constructor(plan: NodePlan, entry: string, events: NodeProcessEvents) {
    this.plan = plan;
    const child = spawnWithArguments([entry], plan.args, { outputs: ['pipe', 'pipe'] });
    this.#child = child;
    for (const stream of [child.stdout, child.stderr]) {
      const lines = new LineSplitter((line) => events.onLine(this, line));
      stream?.setEncoding('utf8').on('data', (chunk: string) => lines.take(chunk));
      stream?.on('end', () => lines.finish());
    }
    const end = (how: number | string): void => {
      if (this.#ended) return;
      this.#ended = true;
      clearTimeout(this.#killer);
      events.onEnd(this, how);
    };
    child.on('error', (error) => end(error.message));
    child.on('close', (code, signal) => end(code ?? signal ?? 'unknown'));
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  get hasEnded(): boolean {
    return this.#ended;
  }

  /** Stops the node gracefully, resuming it if it is suspended. Idempotent. */
  stop(): void {
    if (this.#ended || this.#killer !== undefined) return;
    this.#killer = setTimeout(() => this.#child.kill('SIGKILL'), stopTimeoutMs);
    this.#child.kill('SIGTERM');
    this.#child.kill('SIGCONT');
  }
}
