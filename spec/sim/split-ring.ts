/** A simulated ring of five whose first two nodes can be partitioned from the other three. */

import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

const minority = [0, 1];
const majority = [2, 3, 4];

export class SplitRing {
  readonly ring: SimRing;
  #keyCount = 0;

  static async start(
    seed: number,
    directives: Readonly<Record<string, string>> = {},
  ): Promise<SplitRing> {
    return new SplitRing(await new SimRing(seed, { nodes: 5, directives }).bootstrap());
  }

  private constructor(ring: SimRing) {
    this.ring = ring;
  }

  /** Returns an unused key that has this many owners on the minority side. */
  async newKey(minorityOwners: number): Promise<string> {
    for (let tries = 0; tries < 1000; tries += 1) {
      this.#keyCount += 1;
      const key = `k${this.#keyCount}`;
      const owners = `${await this.ring.run(0, 'DYN.RING', 'OWNERS', key)}`;
      if ((owners.match(/n[12]/g)?.length ?? 0) === minorityOwners) return key;
    }
    throw new Error('no key has such owners');
  }

  /** Runs space-separated commands on one connection to the minority, and returns the last reply. */
  minority(...commands: readonly string[]): Promise<unknown> {
    return this.on(0, ...commands);
  }

  majority(...commands: readonly string[]): Promise<unknown> {
    return this.on(3, ...commands);
  }

  async on(node: number, ...commands: readonly string[]): Promise<unknown> {
    const { ring } = this;
    const session = ring.session(node);
    let reply: unknown;
    for (const command of commands) {
      const words: CommandArg[] = command.split(' ');
      reply = await ring.time.run(ring.begin(node, session, ...words));
    }
    return reply;
  }

  async split(): Promise<void> {
    await this.ring.time.advance(200);
    this.cut();
    await this.ring.time.advance(2000);
  }

  /** Like `split`, but does not wait for the nodes to notice. */
  cut(): void {
    this.#forEachLink((from, to) => this.ring.cut(from, to));
  }

  reconnect(): void {
    this.#forEachLink((from, to) => this.ring.heal(from, to));
  }

  /** Reconnects the sides and waits until all hints are delivered. */
  async heal(): Promise<void> {
    this.reconnect();
    await this.untilZero('hints_pending');
  }

  async untilZero(field: string): Promise<void> {
    await this.ring.until(async () => (await this.total(field)) === 0, 60_000, `${field} is 0`);
  }

  /** The sum of an INFO field over all nodes. */
  async total(field: string): Promise<number> {
    let sum = 0;
    for (const node of this.ring.present) sum += Number((await this.ring.info(node)).get(field));
    return sum;
  }

  #forEachLink(apply: (from: number, to: number) => void): void {
    for (const one of minority) {
      for (const other of majority) {
        apply(one, other);
        apply(other, one);
      }
    }
  }
}
