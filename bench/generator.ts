/**
 * Runs the load generator in a separate process, so that nothing else delays it. The process is
 * reused for the whole benchmark, so its code is already JIT-compiled when measurements start.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { Load, LoadResult } from './load.ts';

/** A run fails if replies are still outstanding this long after its scheduled end. */
const graceSeconds = 60;

export class LoadGenerator {
  readonly #process: ChildProcess;
  readonly #exited: Promise<never>;

  constructor() {
    const file = fileURLToPath(new URL('./generator-process.ts', import.meta.url));
    this.#process = fork(file, { serialization: 'advanced' });
    this.#exited = once(this.#process, 'exit').then(() => {
      throw new Error('the load generator process exited');
    });
    this.#exited.catch(() => {});
  }

  async run(load: Load): Promise<LoadResult> {
    const signal = AbortSignal.timeout((load.seconds + graceSeconds) * 1000);
    this.#process.send(load);
    const message = once(this.#process, 'message', { signal });
    const [result] = (await Promise.race([message, this.#exited])) as [LoadResult];
    return result;
  }

  stop(): void {
    if (this.#process.connected) this.#process.disconnect();
  }
}
