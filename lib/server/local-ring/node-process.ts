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
  onEnd(node: NodeProcess, status: number | string): void;
}

export class NodeProcess {
  readonly plan: NodePlan;
  readonly #child: ChildProcess;
  #exited = false;
  #killTimer: NodeJS.Timeout | undefined;

  /** `entry` is the built main.js. */
  constructor(plan: NodePlan, entry: string, events: NodeProcessEvents) {
    this.plan = plan;
    const child = spawnWithArguments([entry], plan.args, { outputs: ['pipe', 'pipe'] });
    this.#child = child;
    for (const stream of [child.stdout, child.stderr]) {
      const lines = new LineSplitter((line) => events.onLine(this, line));
      stream?.setEncoding('utf8').on('data', (chunk: string) => lines.push(chunk));
      stream?.on('end', () => lines.finish());
    }
    const end = (status: number | string): void => {
      if (this.#exited) return;
      this.#exited = true;
      clearTimeout(this.#killTimer);
      events.onEnd(this, status);
    };
    child.on('error', (error) => end(error.message));
    child.on('close', (code, signal) => end(code ?? signal ?? 'unknown'));
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  get hasExited(): boolean {
    return this.#exited;
  }

  /** Stops the node gracefully, resuming it if it is suspended. Idempotent. */
  stop(): void {
    if (this.#exited || this.#killTimer !== undefined) return;
    this.#killTimer = setTimeout(() => this.#child.kill('SIGKILL'), stopTimeoutMs);
    this.#child.kill('SIGTERM');
    this.#child.kill('SIGCONT');
  }
}
