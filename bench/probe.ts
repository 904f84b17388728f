/** Records CPU profiles or counters inside Redynamo processes, through `probe-preload.js`. */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../spec/support/ring-process.ts';
import { createTempDirectory } from '../spec/support/server-process.ts';

export interface Counters {
  readonly allocatedBytes: number;
}

export class Probe {
  readonly kind: 'profile' | 'counters';
  readonly #directory = createTempDirectory();

  constructor(kind: Probe['kind']) {
    this.kind = kind;
  }

  /** The wrapper command that loads the probe into a server. */
  get prefix(): readonly string[] {
    const preload = new URL('./probe-preload.js', import.meta.url);
    return [
      'env',
      `BENCH_PROBE_KIND=${this.kind}`,
      `BENCH_PROBE_DIR=${this.#directory}`,
      `NODE_OPTIONS=${process.env['NODE_OPTIONS'] ?? ''} --import=${preload}`,
    ];
  }

  /** Starts recording. The returned function stops and returns one recording per process. */
  async start<Recording>(pids: readonly number[]): Promise<() => Promise<Recording[]>> {
    const toggle = () => Promise.all(pids.map((pid) => this.#signal<Recording>(pid)));
    await toggle();
    return toggle;
  }

  async #signal<Answer>(pid: number): Promise<Answer> {
    const file = join(this.#directory, String(pid));
    rmSync(file, { force: true });
    process.kill(pid, 'SIGUSR2');
    await until(`the probe in process ${pid} answers`, async () => existsSync(file));
    return JSON.parse(readFileSync(file, 'utf8'));
  }
}
