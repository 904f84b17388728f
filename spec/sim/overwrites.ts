/**
 * Workload in which keys alternate between strings and collections. Clients add and remove
 * elements, overwrite keys with SET and RESTORE, delete them and set TTLs, under the same faults as
 * in carts.ts. Every value is unique, so the final state shows what happened to each write:
 *
 *   C1  an acknowledged value disappears only through a later or concurrent write, or if it was a
 *       sloppy addition to a string, which the ring must count; if quorums overlap, no value
 *       survives a SET, DEL or removal that started after it was acknowledged
 *   C2  all nodes give the same replies, TYPE matches the readable data, and RESTORE is atomic
 *   C6  a collection may hide a string; setting a TTL removes nothing
 */
import { encodeDump } from '../../lib/redis/rdb/dump.ts';
import type { RdbValue } from '../../lib/redis/rdb/value.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { CommandArg } from './sim-connection.ts';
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
const never = Number.POSITIVE_INFINITY;

/** The element count and padding make a restored collection span two chunks. */
const dumpCount = 1001;
const padding = '.'.repeat(80);

const verbs = ['add', 'add', 'add', 'remove', 'SET', 'SET', 'DEL'] as const;

interface Key {
  readonly name: string;
  /** The TYPE reply while the key holds a collection. */
  readonly type: string;
  readonly read: readonly string[];
  add(value: string): readonly string[];
  remove(value: string): readonly string[];
  toRdbValue(values: readonly string[]): RdbValue;
}

const hash = (name: string): Key => ({
  ...{ name, type: '+hash', read: ['HKEYS', name] },
  add: (value) => ['HSET', name, value, ''],
  remove: (value) => ['HDEL', name, value],
  toRdbValue: (values) => ({ type: 'hash', fields: values.map((value) => [value, '']) }),
});

const list = (name: string): Key => ({
  ...{ name, type: '+list', read: ['LRANGE', name, '0', '-1'] },
  add: (value) => ['RPUSH', name, value],
  remove: (value) => ['LREM', name, '0', value],
  toRdbValue: (items) => ({ type: 'list', items }),
});

/**
 * Enough keys that some get their last write during a partition. Later writes would mask a loss.
 */
const keys = [...[...'abcde'].map(hash), ...[...'fghij'].map(list)];

/** Keys that start empty and are written only by `emptyAtStaleOwner`. */
const quietKeys = [...[...'klm'].map(hash), ...[...'nop'].map(list)];
const allKeys = [...keys, ...quietKeys];

/** Time after which a partitioned node coordinates writes itself. */
const takeoverMs = 3000;

interface Write {
  readonly key: string;
  readonly verb: (typeof verbs)[number] | 'RESTORE';
  readonly value: string;
  readonly fromMs: number;
  /** When the write was acknowledged, or Infinity if it never was. */
  untilMs: number;
  /**
   * The RESTORE that added this element. One element per dump is tracked so clients can remove it.
   */
  readonly dump?: Write;
}

interface ObservedKey {
  readonly type: unknown;
  readonly text: unknown;
  readonly elements: unknown;
}

export function simulateOverwrites(seed: number): Promise<SimOutcome> {
  const runScenario = async (
    harness: WorkloadHarness,
    random: SeededRandom,
  ): Promise<WorkloadResult> => {
    const workload = new OverwriteWorkload(harness, random);
    await harness.ring.time.run(workload.populate());
    await harness.runClients(random, (node, count) => workload.write(node, count));
    if (random.chance(0.25)) await harness.ring.time.run(workload.emptyAtStaleOwner());
    return { failures: await workload.check(), counts: new Map([['overwrites', 1]]) };
  };
  return runWorkload(seed, 'overwrites', runScenario, {
    ...ringOptionsFor(seed),
    hasHints: seed % 4 < 2,
  });
}

class OverwriteWorkload {
  readonly #harness: WorkloadHarness;
  readonly #random: SeededRandom;
  readonly #writes: Write[] = [];
  #values = 0;
  #hasWrongTypes = false;

  constructor(harness: WorkloadHarness, random: SeededRandom) {
    this.#harness = harness;
    this.#random = random;
  }

  async populate(): Promise<void> {
    for (const key of keys) await this.#send(0, key, this.#random.chance(0.15) ? 'RESTORE' : 'add');
  }

  async write(node: number, count: number): Promise<void> {
    const random = this.#random;
    for (let left = count; left > 0; left -= 1) {
      await this.#harness.sleep(random.below(400));
      await this.#harness.untilUp(node);
      await this.#harness.send(node, [['EXPIRE', random.pick(keys).name, ttlSeconds]]);
      const verb = random.chance(0.05) ? 'RESTORE' : random.pick(verbs);
      const key = random.pick(keys);
      await this.#send(node, key, verb);
      if (verb === 'add' && random.chance(0.3)) await this.#send(node, key, 'remove');
    }
  }

  /**
   * Makes a node miss the first element of some keys and receive the second. The node is then
   * partitioned and its client removes the second element, which is the only one that it knows of.
   */
  async emptyAtStaleOwner(): Promise<void> {
    const harness = this.#harness;
    const [stale, other] = this.#random.chance(0.5) ? [0, 1] : [2, 0];
    const sendAll = (node: number, verb: Write['verb']): Promise<unknown> =>
      Promise.all(quietKeys.map((key) => this.#send(node, key, verb)));
    harness.isolate([stale], 2 * takeoverMs);
    await harness.sleep(takeoverMs);
    await sendAll(other, 'add');
    await harness.sleep(takeoverMs + this.#random.below(2000));
    await sendAll(other, 'add');
    harness.isolate([stale], 2 * takeoverMs);
    await harness.sleep(takeoverMs);
    await sendAll(stale, 'remove');
  }

  async #send(node: number, key: Key, verb: Write['verb']): Promise<void> {
    const { name } = key;
    this.#values += 1;
    const last = this.#writes.findLast((one) => one.key === name && one.verb === 'add');
    const value = verb === 'remove' ? (last?.value ?? '') : `v${this.#values}`;
    const fromMs = this.#harness.ring.time.nowMs;
    const write: Write = { key: name, verb, value, fromMs, untilMs: never };
    const added: Write = { ...write, verb: 'add', value: `${value}+`, dump: write };
    const writes = verb === 'RESTORE' ? [write, added] : [write];
    this.#writes.push(...writes);
    const [reply] = await this.#harness.send(node, [commandFor(key, write)]);
    if (isWrongType(reply)) this.#writes.splice(this.#writes.indexOf(write), 1);
    if (typeof reply !== 'number' && reply !== '+OK') return;
    for (const one of writes) one.untilMs = this.#harness.ring.time.nowMs;
  }

  async check(): Promise<string[]> {
    const ask = (node: number): Promise<string> => this.#readState(node);
    await this.#harness.healAndConverge(ask);
    await this.#harness.ring.time.advance(reconcileMs);
    const result = await this.#harness.healAndConverge(ask);
    if (result === undefined) return ['C2: nodes differ'];
    const observed = JSON.parse(result) as readonly ObservedKey[];
    for (const node of this.#harness.ring.present)
      this.#hasWrongTypes ||=
        (await this.#harness.ring.info(node)).get('writes_sloppy_wrongtype') !== '0';
    return allKeys.flatMap((key, at) => this.#checkKey(key, observed[at] as ObservedKey));
  }

  async #readState(node: number): Promise<string> {
    const observed: ObservedKey[] = [];
    for (const { name, read } of allKeys) {
      const reads = [['TYPE', name], ['GET', name], read];
      const [type, text, elements] = await this.#harness.send(node, reads);
      observed.push({ type, text, elements });
    }
    return JSON.stringify(observed);
  }

  #checkKey(key: Key, observed: ObservedKey): string[] {
    const present = valuesOf(key, observed);
    if (present === undefined)
      return [`C2: inconsistent replies for ${key.name}: ${JSON.stringify(observed)}`];
    const writes = this.#writes.filter((write) => write.key === key.name);
    const failures: string[] = [];
    for (const write of writes.filter(({ verb }) => verb !== 'remove' && verb !== 'DEL')) {
      const others = writes.filter((other) => other !== write && other !== write.dump);
      const count = present.filter((one) => `${one}`.split('.')[0] === write.value).length;
      if (count > 0) {
        if (count !== (write.verb === 'RESTORE' ? dumpCount : 1)) {
          failures.push(`C2: ${count} elements of ${JSON.stringify(write)}`);
        }
        const by = this.#harness.doQuorumsOverlap && others.find((one) => mustCover(one, write));
        if (by)
          failures.push(`C1: ${JSON.stringify(write)} survived the later ${JSON.stringify(by)}`);
        continue;
      }
      const isHidden = write.verb === 'SET' && observed.type === key.type;
      const wasOnString =
        write.verb === 'add' && observed.type === '+string' && this.#hasWrongTypes;
      if (write.untilMs === never || isHidden || wasOnString) continue;
      if (!others.some((one) => mayCover(one, write))) {
        failures.push(`C1: lost ${JSON.stringify(write)}, now ${observed.type}`);
      }
    }
    return failures;
  }
}

function commandFor(key: Key, { verb, value }: Write): readonly CommandArg[] {
  if (verb === 'add' || verb === 'remove') return key[verb](value);
  if (verb !== 'RESTORE') return verb === 'SET' ? [verb, key.name, value] : [verb, key.name];
  const values = Array.from({ length: dumpCount }, (_, at) => `${value}${padding}${at}`);
  return [verb, key.name, 0, encodeDump(key.toRdbValue([...values, `${value}+`])), 'REPLACE'];
}

/** Returns the key's values, or undefined if the replies contradict each other. */
function valuesOf(key: Key, { type, text, elements }: ObservedKey): readonly unknown[] | undefined {
  if (!Array.isArray(elements)) {
    return type === '+string' && isWrongType(elements) && !isWrongType(text) ? [text] : undefined;
  }
  if (elements.length === 0) return type === '+none' && text === null ? [] : undefined;
  return type === key.type && isWrongType(text) ? elements : undefined;
}

/**
 * True if `later` may have removed the value of `write`. Removing the last element deletes the key,
 * including any string that the collection was hiding.
 */
function mayCover(later: Write, write: Write): boolean {
  const removesOtherValue =
    later.verb === 'remove' && write.verb !== 'SET' && later.value !== write.value;
  if (later.verb === 'add' || removesOtherValue) return false;
  // Between a string and a concurrent string or tombstone, the higher timestamp wins.
  return later.untilMs > write.fromMs - (write.verb === 'SET' ? maxTimestampLeadMs : 0);
}

function mustCover(later: Write, write: Write): boolean {
  const removesOtherValue = later.verb === 'remove' && later.value !== write.value;
  if (later.verb === 'add' || removesOtherValue || later.untilMs === never) return false;
  const areStrings = later.verb === 'SET' && write.verb === 'SET';
  return later.fromMs > write.untilMs + (areStrings ? maxTimestampLeadMs : 0);
}

function isWrongType(reply: unknown): boolean {
  return `${reply}`.startsWith('-WRONGTYPE');
}
