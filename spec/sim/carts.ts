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
import { aheadMs, type Errands, type Findings, runErrands, splitRing, tidyMs } from './errands.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { SimRing } from './sim-ring.ts';
import type { Outcome } from './simulate.ts';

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
  shown: readonly string[];
}

export function simulateCarts(seed: number): Promise<Outcome> {
  const play = async (errands: Errands, random: SeededRandom): Promise<Findings> => {
    const shopping = new Shopping(errands, random);
    await shopping.run();
    return { failures: await shopping.judge(), counts: new Map([['carts', 1]]) };
  };
  return runErrands(seed, 'carts', play, splitRing(seed));
}

class Shopping {
  readonly #errands: Errands;
  readonly #ring: SimRing;
  readonly #random: SeededRandom;
  readonly #additions: Addition[] = [];
  readonly #removals: Removal[] = [];
  #values = 0;

  constructor(errands: Errands, random: SeededRandom) {
    this.#errands = errands;
    this.#ring = errands.ring;
    this.#random = random;
  }

  run(): Promise<void> {
    return this.#errands.visit(this.#random, (node, count) => this.#shop(node, count));
  }

  /** Heals the ring, checks the final state and returns the violations. */
  async judge(): Promise<string[]> {
    const ask = (node: number): Promise<string> => this.#answer(node);
    await this.#errands.settled(ask);
    await this.#ring.time.advance(tidyMs);
    const answer = await this.#errands.settled(ask);
    if (answer === undefined) return ['C2: nodes differ'];
    const shown = JSON.parse(answer) as Record<string, Shown>;
    return keys.flatMap((key) => this.#judgeKey(key, shown[key]));
  }

  async #answer(node: number): Promise<string> {
    const shown: Record<string, Shown> = {};
    for (const key of keys) {
      const looks = ['HGETALL', 'HLEN', 'EXISTS'].map((name) => [name, key]);
      const [fields, length, exists] = await this.#errands.ask(node, looks);
      shown[key] = { fields: fields as Shown['fields'], length, exists };
    }
    return JSON.stringify(shown);
  }

  #judgeKey(key: string, shown: Shown | undefined): string[] {
    const there = new Map(Object.entries(shown?.fields ?? {}));
    const failures: string[] = [];
    if (shown?.length !== there.size || shown.exists !== Math.min(1, there.size)) {
      failures.push(
        `C2: HLEN or EXISTS of ${key} disagrees with HGETALL: ${JSON.stringify(shown)}`,
      );
    }
    const removals = this.#removals.filter((removal) => removal.key === key);
    for (const [field, value] of there) {
      const addedMs = this.#additions.find((added) => added.value === value)?.untilMs ?? never;
      const by = removals.find((removal) => {
        const covers = (removal.field ?? field) === field && removal.untilMs !== never;
        const isAfter = this.#errands.doQuorumsOverlap && covers && removal.fromMs > addedMs;
        return isAfter || removal.shown.includes(value);
      });
      if (by !== undefined)
        failures.push(`C1: ${key}.${field}=${value} reappeared after removal ${storyOf(by)}`);
    }
    for (const added of this.#additions) {
      const now = there.get(added.field);
      if (added.key !== key || !added.isAcknowledged || now === added.value) continue;
      const sinceMs = added.fromMs - (this.#errands.doQuorumsOverlap ? 0 : aheadMs);
      const isReplaced = this.#additions.some(
        ({ value, untilMs }) => value === now && untilMs > sinceMs,
      );
      const isRemoved = removals.some(
        ({ field, untilMs }) => (field ?? added.field) === added.field && untilMs > added.fromMs,
      );
      if (isReplaced || isRemoved) continue;
      const other = this.#additions.find(({ value }) => value === now);
      failures.push(`C1: lost ${storyOf(added)}, now ${other && storyOf(other)}`);
    }
    return failures;
  }

  async #shop(node: number, count: number): Promise<void> {
    const random = this.#random;
    for (let left = count; left > 0; left -= 1) {
      await this.#errands.sleep(random.below(400));
      await this.#errands.untilUp(node);
      const key = random.pick(keys);
      if (random.chance(0.15)) await this.#errands.ask(node, [['EXPIRE', key, ttlSeconds]]);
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
    const [reply] = await this.#errands.ask(node, [['HSET', key, field, value]]);
    if (typeof reply !== 'number') return;
    added.isAcknowledged = true;
    added.untilMs = this.#ring.time.nowMs;
  }

  async #remove(node: number, key: string, field: string | undefined): Promise<void> {
    const fromMs = this.#ring.time.nowMs;
    const removal: Removal = { key, field, fromMs, untilMs: never, shown: [] };
    this.#removals.push(removal);
    const look = field === undefined ? ['HVALS', key] : ['HMGET', key, field];
    const remove = field === undefined ? ['DEL', key] : ['HDEL', key, field];
    if (this.#random.chance(0.4)) {
      const [reply] = await this.#errands.ask(node, [remove]);
      if (typeof reply === 'number') removal.untilMs = this.#ring.time.nowMs;
      return;
    }
    const replies = await this.#errands.ask(node, [['MULTI'], look, remove, ['EXEC']]);
    const answer = replies.at(-1);
    // If no node can run the transaction atomically, each command succeeds or fails separately.
    if (!Array.isArray(answer) || !Array.isArray(answer[0]) || typeof answer[1] !== 'number')
      return;
    removal.untilMs = this.#ring.time.nowMs;
    removal.shown = answer[0].filter((value) => value !== null);
  }
}

interface Shown {
  readonly fields: Readonly<Record<string, string>>;
  readonly length: unknown;
  readonly exists: unknown;
}

const never = Number.POSITIVE_INFINITY;

function storyOf(what: Addition | Removal): string {
  return JSON.stringify(what);
}
