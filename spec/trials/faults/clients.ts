/**
 * The clients of a fault run. Each node gets one closed-loop client per workload, plus an open-loop
 * probe on write-once keys. Probes are sent on schedule whether or not earlier probes have
 * completed, so an outage shows in every request that was due during it.
 */
import { Stream } from '../../support/open-load.ts';
import type { Connection } from '../../support/steady-load.ts';
import { pick, sleep } from '../trial.ts';
import type { Operation } from './history.ts';
import { Journal } from './journal.ts';
import { del, get, set, type Turn, workloads } from './workloads.ts';

/**
 * Interval between a client's operations. Five freshly started nodes must sustain it on two cores.
 */
const beatMs = 200;
/** Probe rate per node. */
const probesPerSecond = 100;
/** Fractions of the probes that are reads and deletes. The rest are writes. */
const readShare = 0.4;
const deleteShare = 0.05;
const valueBytes = 100;
/** How long to wait for in-flight requests when the workload stops. */
const patienceMs = 10_000;
export const onceWorkload = 'once';

interface Asked {
  connect(): Connection;
}

export class Clients {
  readonly journal = new Journal();
  readonly #connections: Connection[] = [];
  readonly #written: string[] = [];
  readonly #probes: Stream[] = [];
  readonly #loops: Promise<void>[] = [];
  #count = 0;
  #isOver = false;

  start(nodes: readonly Asked[]): this {
    for (const [node, asked] of nodes.entries()) {
      for (const workload of workloads) {
        const connection = this.#connect(asked);
        const loop = this.#repeat(() => {
          const key = `${workload.name}:${Math.floor(Math.random() * workload.keysCount)}`;
          return workload.run(this.#turn(node, connection, key));
        });
        this.#loops.push(loop);
      }
      const connection = this.#connect(asked);
      const beganMs = this.journal.nowMs;
      const probe = (_: number, dueMs: number): Promise<void> =>
        this.#once(node, connection, beganMs + dueMs);
      this.#probes.push(new Stream(probesPerSecond, probe));
    }
    return this;
  }

  /**
   * Stops the clients, waits for outstanding requests to complete or time out, and returns the
   * history.
   */
  async stop(): Promise<readonly Operation[]> {
    this.#isOver = true;
    const answered = Promise.all([...this.#loops, ...this.#probes.map((probe) => probe.stop())]);
    await Promise.race([answered, sleep(patienceMs)]);
    for (const connection of this.#connections) connection.disconnect();
    await answered;
    return this.journal.operations;
  }

  #connect(asked: Asked): Connection {
    const connection = asked.connect();
    this.#connections.push(connection);
    return connection;
  }

  #turn(node: number, connection: Connection, key: string): Turn {
    this.#count += 1;
    return { journal: this.journal, node, connection, key, name: String(this.#count) };
  }

  async #repeat(step: () => Promise<unknown>): Promise<void> {
    while (!this.#isOver) {
      const nextMs = this.journal.nowMs + beatMs;
      await step();
      await sleep(Math.max(0, nextMs - this.journal.nowMs));
    }
  }

  async #once(node: number, connection: Connection, atMs: number): Promise<void> {
    const drawn = Math.random();
    if (drawn < readShare && this.#written.length > 0) {
      await get(this.#turn(node, connection, pick(this.#written)), atMs);
    } else if (drawn < readShare + deleteShare && this.#written.length > 0) {
      await del(this.#turn(node, connection, pick(this.#written)), atMs);
    } else {
      const turn = this.#turn(node, connection, `${onceWorkload}:${this.#count}`);
      const name = turn.name.padEnd(valueBytes, '.');
      const { outcome } = await set({ ...turn, name }, atMs);
      if (outcome === 'ok') this.#written.push(turn.key);
    }
  }
}
