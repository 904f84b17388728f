/**
 * The clients of a fault run. Each node gets one closed-loop client per workload, plus an open-loop
 * probe on write-once keys. Probes are sent on schedule whether or not earlier probes have
 * completed, so an outage shows in every request that was due during it.
 */

import { RequestStream } from '../../support/open-loop-load.ts';
import type { WorkloadClient } from '../../support/steady-load.ts';
import { sleep } from '../sleep.ts';
import { pickRandom } from '../trial.ts';
import type { Operation } from './history.ts';
import { OperationJournal } from './journal.ts';
import { del, get, set, type WorkloadStep, workloads } from './workloads.ts';

/**
 * Interval between a client's operations. Five freshly started nodes must sustain it on two cores.
 */
const intervalMs = 250;
/** Fractions of the probes that are reads and deletes. The rest are writes. */
const readShare = 0.4;
const deleteShare = 0.05;
const valueBytes = 100;
/** How long to wait for in-flight requests when the workload stops. */
const drainTimeoutMs = 10_000;
export const writeOnceWorkload = 'once';

interface Target {
  connect(): WorkloadClient;
}

export class WorkloadClients {
  readonly journal = new OperationJournal();
  readonly #connections: WorkloadClient[] = [];
  readonly #written: string[] = [];
  readonly #probes: RequestStream[] = [];
  readonly #loops: Promise<void>[] = [];
  #count = 0;
  #isStopped = false;

  start(nodes: readonly Target[], probesPerSecond: number): this {
    for (const [node, target] of nodes.entries()) {
      for (const workload of workloads) {
        const connection = this.#connect(target);
        const loop = this.#repeat(() => {
          const key = `${workload.name}:${Math.floor(Math.random() * workload.keysCount)}`;
          return workload.run(this.#createStep(node, connection, key));
        });
        this.#loops.push(loop);
      }
      const connection = this.#connect(target);
      const startMs = this.journal.nowMs;
      const probe = (_: number, dueMs: number): Promise<void> =>
        this.#sendProbe(node, connection, startMs + dueMs);
      this.#probes.push(new RequestStream(probesPerSecond / nodes.length, probe));
    }
    return this;
  }

  /**
   * Stops the clients, waits for outstanding requests to complete or time out, and returns the
   * history.
   */
  async stop(): Promise<readonly Operation[]> {
    this.#isStopped = true;
    const drained = Promise.all([...this.#loops, ...this.#probes.map((probe) => probe.stop())]);
    await Promise.race([drained, sleep(drainTimeoutMs)]);
    for (const connection of this.#connections) connection.disconnect();
    await drained;
    return this.journal.operations;
  }

  #connect(target: Target): WorkloadClient {
    const connection = target.connect();
    this.#connections.push(connection);
    return connection;
  }

  #createStep(node: number, connection: WorkloadClient, key: string): WorkloadStep {
    this.#count += 1;
    return { journal: this.journal, node, connection, key, name: String(this.#count) };
  }

  async #repeat(step: () => Promise<unknown>): Promise<void> {
    while (!this.#isStopped) {
      const nextMs = this.journal.nowMs + intervalMs;
      await step();
      await sleep(Math.max(0, nextMs - this.journal.nowMs));
    }
  }

  async #sendProbe(node: number, connection: WorkloadClient, atMs: number): Promise<void> {
    const drawn = Math.random();
    if (drawn < readShare && this.#written.length > 0) {
      await get(this.#createStep(node, connection, pickRandom(this.#written)), atMs);
    } else if (drawn < readShare + deleteShare && this.#written.length > 0) {
      await del(this.#createStep(node, connection, pickRandom(this.#written)), atMs);
    } else {
      const step = this.#createStep(node, connection, `${writeOnceWorkload}:${this.#count}`);
      const name = step.name.padEnd(valueBytes, '.');
      const { outcome } = await set({ ...step, name }, atMs);
      if (outcome === 'ok') this.#written.push(step.key);
    }
  }
}
