/**
 * Shopping cart workload. Clients set and delete hash fields and delete whole hashes through all
 * nodes, while links are cut, nodes crash, pause, join and leave, and one node loses rows. In some
 * runs the clients return after the tombstones have been purged. Every value is unique, so the
 * final state shows what happened to each write:
 *
 *   C1  an acknowledged addition disappears only through a removal that saw it or started after
 *       it; a value that a removal returned never reappears, and if quorums overlap, neither
 *       does a value that was acknowledged before the removal
 *   C2  all nodes give the same replies, and HLEN equals the number of readable fields
 *   C6  setting a TTL removes no fields
 */

import type { SeededRandom } from './seeded-random.ts';
import type { SimRing } from './sim-ring.ts';
import type { SimOutcome } from './simulate.ts';
import {
  maxTimestampLeadMs,
  reconcileMs,
  ringOptionsFor,
  runWorkload,
  type WorkloadHarness,
  type WorkloadResult,
} from './workload-harness.ts';

/** Long enough that no key expires during a run. */
const ttlSeconds = '100000';

const keys = ['cart', 'basket'];
const fields = ['a', 'b', 'c', 'd'];

interface Addition {
  readonly key: string;
  readonly field: string;
  readonly value: string;
  readonly fromMs: number;
  untilMs: number;
  isAcknowledged: boolean;
}

interface Removal {
  readonly key: string;
  /** Undefined if the whole key was deleted. */
  readonly field: string | undefined;
  readonly fromMs: number;
  untilMs: number;
  /** The removed values, as returned to the client. */
  observed: readonly string[];
}

export function simulateCarts(seed: number): Promise<SimOutcome> {
  const runScenario = async (
    harness: WorkloadHarness,
    random: SeededRandom,
  ): Promise<WorkloadResult> => {
    const workload = new CartWorkload(harness, random);
    await workload.run();
    return { failures: await workload.check(), counts: new Map([['carts', 1]]) };
  };
  return runWorkload(seed, 'carts', runScenario, ringOptionsFor(seed));
}

class CartWorkload {
  readonly #harness: WorkloadHarness;
  readonly #ring: SimRing;
  readonly #random: SeededRandom;
  readonly #additions: Addition[] = [];
  readonly #removals: Removal[] = [];
  #values = 0;

  constructor(harness: WorkloadHarness, random: SeededRandom) {
    this.#harness = harness;
    this.#ring = harness.ring;
    this.#random = random;
  }

  run(): Promise<void> {
    return this.#harness.runClients(this.#random, (node, count) => this.#runClient(node, count));
  }

  /** Heals the ring, checks the final state and returns the violations. */
  async check(): Promise<string[]> {
    const ask = (node: number): Promise<string> => this.#readState(node);
    await this.#harness.healAndConverge(ask);
    await this.#ring.time.advance(reconcileMs);
    const result = await this.#harness.healAndConverge(ask);
    if (result === undefined) return ['C2: nodes differ'];
    const observed = JSON.parse(result) as Record<string, ObservedHash>;
    return keys.flatMap((key) => this.#checkKey(key, observed[key]));
  }

  async #readState(node: number): Promise<string> {
    const observed: Record<string, ObservedHash> = {};
    for (const key of keys) {
      const reads = ['HGETALL', 'HLEN', 'EXISTS'].map((name) => [name, key]);
      const [fields, length, exists] = await this.#harness.send(node, reads);
      observed[key] = { fields: fields as ObservedHash['fields'], length, exists };
    }
    return JSON.stringify(observed);
  }

  #checkKey(key: string, observed: ObservedHash | undefined): string[] {
    const present = new Map(Object.entries(observed?.fields ?? {}));
    const failures: string[] = [];
    if (observed?.length !== present.size || observed.exists !== Math.min(1, present.size)) {
      failures.push(
        `C2: HLEN or EXISTS of ${key} disagrees with HGETALL: ${JSON.stringify(observed)}`,
      );
    }
    const removals = this.#removals.filter((removal) => removal.key === key);
    for (const [field, value] of present) {
      const addedMs = this.#additions.find((added) => added.value === value)?.untilMs ?? never;
      const by = removals.find((removal) => {
        const covers = (removal.field ?? field) === field && removal.untilMs !== never;
        const isAfter = this.#harness.doQuorumsOverlap && covers && removal.fromMs > addedMs;
        return isAfter || removal.observed.includes(value);
      });
      if (by !== undefined)
        failures.push(`C1: ${key}.${field}=${value} reappeared after removal ${formatChange(by)}`);
    }
    for (const added of this.#additions) {
      const now = present.get(added.field);
      if (added.key !== key || !added.isAcknowledged || now === added.value) continue;
      const sinceMs = added.fromMs - (this.#harness.doQuorumsOverlap ? 0 : maxTimestampLeadMs);
      const isReplaced = this.#additions.some(
        ({ value, untilMs }) => value === now && untilMs > sinceMs,
      );
      const isRemoved = removals.some(
        ({ field, untilMs }) => (field ?? added.field) === added.field && untilMs > added.fromMs,
      );
      if (isReplaced || isRemoved) continue;
      const other = this.#additions.find(({ value }) => value === now);
      failures.push(`C1: lost ${formatChange(added)}, now ${other && formatChange(other)}`);
    }
    return failures;
  }

  async #runClient(node: number, count: number): Promise<void> {
    const random = this.#random;
    for (let left = count; left > 0; left -= 1) {
      await this.#harness.sleep(random.below(400));
      await this.#harness.untilUp(node);
      const key = random.pick(keys);
      if (random.chance(0.15)) await this.#harness.send(node, [['EXPIRE', key, ttlSeconds]]);
      if (random.chance(0.65)) await this.#add(node, key, random.pick(fields));
      else await this.#remove(node, key, random.chance(0.6) ? random.pick(fields) : undefined);
    }
  }

  async #add(node: number, key: string, field: string): Promise<void> {
    this.#values += 1;
    const value = `v${this.#values}`;
    const fromMs = this.#ring.time.nowMs;
    const added: Addition = { key, field, value, fromMs, untilMs: never, isAcknowledged: false };
    this.#additions.push(added);
    const [reply] = await this.#harness.send(node, [['HSET', key, field, value]]);
    if (typeof reply !== 'number') return;
    added.isAcknowledged = true;
    added.untilMs = this.#ring.time.nowMs;
  }

  async #remove(node: number, key: string, field: string | undefined): Promise<void> {
    const fromMs = this.#ring.time.nowMs;
    const removal: Removal = { key, field, fromMs, untilMs: never, observed: [] };
    this.#removals.push(removal);
    const read = field === undefined ? ['HVALS', key] : ['HMGET', key, field];
    const remove = field === undefined ? ['DEL', key] : ['HDEL', key, field];
    if (this.#random.chance(0.4)) {
      const [reply] = await this.#harness.send(node, [remove]);
      if (typeof reply === 'number') removal.untilMs = this.#ring.time.nowMs;
      return;
    }
    const replies = await this.#harness.send(node, [['MULTI'], read, remove, ['EXEC']]);
    const result = replies.at(-1);
    // If no node can run the transaction atomically, each command succeeds or fails separately.
    if (!Array.isArray(result) || !Array.isArray(result[0]) || typeof result[1] !== 'number')
      return;
    removal.untilMs = this.#ring.time.nowMs;
    removal.observed = result[0].filter((value) => value !== null);
  }
}

interface ObservedHash {
  readonly fields: Readonly<Record<string, string>>;
  readonly length: unknown;
  readonly exists: unknown;
}

const never = Number.POSITIVE_INFINITY;

function formatChange(change: Addition | Removal): string {
  return JSON.stringify(change);
}
