/**
 * Sloppy write workload. Clients on five to seven nodes add unique items to collections of every
 * type and remove them, while overlapping faults leave keys with one owner or none.
 *
 *   S1  an acknowledged item is present exactly once, unless it was removed
 *   S2  a refused item is absent
 *   S3  a removed or expired item does not return
 *   S4  no key loses its expiry, and no string is hidden by a collection
 *   S5  in a lasting partition, each side accepts and refuses the documented commands
 *   S6  no hints, working copies or provisional metadata remain, and tombstones are reaped
 *   S7  an undisturbed handoff delivers a fallback's items in the order in which it wrote them
 */

import { parseRecordKey } from '../../lib/storage/records/record-key.ts';
import { isProvisionalRow, maxTimestampInRow } from '../../lib/storage/records/stored-record.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { SimRing } from './sim-ring.ts';
import type { SimOutcome } from './simulate.ts';
import {
  type CollectionType,
  collectionTypes,
  itemsIn,
  type KeyRole,
  keyRoles,
  type Outcome,
  outcomeOf,
  TrackedKey,
} from './sloppy-keys.ts';
import {
  maxTimestampLeadMs,
  type Requests,
  runWorkload,
  type WorkloadHarness,
  type WorkloadResult,
} from './workload-harness.ts';

/** Long enough that no key expires during a run. */
const longTtlSeconds = 100_000;
/** Time after which all nodes have noticed a fault. */
const detectionMs = 2000;
const reconnectMs = 4000;
/** Time for which a request may still execute after its client has given up. */
const lateExecutionMs = 10_000;
/** More items than hinted handoff delivers at once. */
const manyItems = 150;
const cleanupMs = 60_000;
const reapMs = 900_000;
/** A string that clients try to overwrite with commands that must leave it unchanged. */
const lockKey = 'lock';
const strictMode = ['DYN.POLICY', 'QUORUM-STRICT', 'YES'];
const faultKinds = [
  'split',
  'split',
  'split',
  'flap',
  'one-way',
  'link',
  'crash',
  'crash',
  'restart',
  'pause',
] as const;

export function simulateSloppy(seed: number): Promise<SimOutcome> {
  return runWorkload(
    seed,
    'sloppy',
    (harness, random) => new SloppyWorkload(harness, random).run(),
    {
      members: 5 + (seed % 3),
    },
  );
}

class SloppyWorkload {
  readonly #harness: WorkloadHarness;
  readonly #ring: SimRing;
  readonly #random: SeededRandom;
  readonly #nodes: readonly number[];
  readonly #keys: readonly TrackedKey[];
  readonly #failures: string[] = [];
  readonly #counts = new Map<string, number>();
  #items = 0;
  #isStopped = false;
  #mayBeFlushed = false;

  constructor(harness: WorkloadHarness, random: SeededRandom) {
    this.#harness = harness;
    this.#ring = harness.ring;
    this.#random = random;
    this.#nodes = harness.ring.present;
    this.#keys = keyRoles.map((role) => {
      const type = random.pick(Object.keys(collectionTypes) as CollectionType[]);
      return new TrackedKey(`${role}:${type}:${random.below(100)}`, type, role);
    });
  }

  async run(): Promise<WorkloadResult> {
    const { time } = this.#ring;
    await time.run(this.#populate());
    // Most runs begin with a schedule that random faults rarely produce.
    const opening = this.#random.pick([
      () => this.#checkAvailability(),
      () => this.#checkHandoffOrder(),
      () => this.#writeAcrossExpiry(),
      () => this.#drainOvertakenWrite(),
      () => Promise.resolve(),
    ]);
    await time.run(opening());
    const hotKey = this.#random.pick(this.#keys);
    const clients = Promise.all(this.#nodes.map((node) => this.#runClient(node, hotKey)));
    await time.run(this.#injectFaults());
    this.#isStopped = true;
    await time.run(clients);
    await this.#harness.endFaults();
    await this.#checkLeftovers();
    await this.#checkContents();
    for (const field of ['writes_sloppy_owner', 'writes_sloppy_fallback'])
      this.#counts.set(field, await this.#total(field));
    if (this.#random.chance(0.05)) await this.#checkReaping();
    return { failures: this.#failures, counts: this.#counts };
  }

  async #populate(): Promise<void> {
    await this.#harness.send(0, [['SET', lockKey, 'held']]);
    for (const key of this.#keys) {
      const hasTtl = key.role === 'volatile' || key.role === 'expiring';
      if (hasTtl || this.#random.chance(0.5)) await this.#add(0, key, 2);
      key.initial = key.additions.map(({ item }) => item);
      if (!hasTtl) continue;
      const seconds = key.role === 'volatile' ? longTtlSeconds : this.#random.between(3, 15);
      await this.#harness.send(0, [['EXPIRE', key.name, seconds]]);
      if (key.role === 'volatile') continue;
      key.expiresAtMs = this.#ring.time.nowMs + seconds * 1000;
      key.recordClear('acknowledged', key.expiresAtMs + this.#ring.clockErrorMs);
    }
    await this.#harness.sleep(200);
  }

  /** Partitions the healthy ring, and probes every key from one side. */
  async #checkAvailability(): Promise<void> {
    const side = this.#pickSide();
    this.#harness.isolate(side, 2 * detectionMs);
    await this.#harness.sleep(detectionMs);
    const probe = async (key: TrackedKey): Promise<void> => {
      const node = this.#random.pick(side);
      const owners = (await this.#ownersOf(node, key.name)).filter((one) => side.includes(one));
      const expect = (what: string, outcome: Outcome | undefined, neededOwners: number): void => {
        if (outcome !== (owners.length >= neededOwners ? 'acknowledged' : 'refused'))
          this.#failures.push(
            `S5: ${what} on ${key.name} is ${outcome} with ${owners.length} owners`,
          );
      };
      const send = async (...requests: Requests): Promise<Outcome> =>
        outcomeOf((await this.#harness.send(node, requests)).at(-1));
      expect('an addition', await this.#add(node, key, 1), 0);
      expect('a strict addition', await this.#add(node, key, 1, [strictMode]), 2);
      expect('a removal', await send(key.command('remove', '1-1')), key.type === 'list' ? 2 : 1);
      const text = `{${key.name}}text`;
      expect(
        'an increment',
        await send(['DYN.POLICY', 'SLOPPY-INCREMENTS', 'YES'], ['INCR', text]),
        0,
      );
      expect('GET', await send(['GET', text]), 2);
      expect('SETNX', await send(['SETNX', text, 1]), 2);
      if (key.role === 'drained') await this.#add(node, key, this.#random.pick([10, manyItems]));
    };
    await Promise.all(this.#keys.map(probe));
  }

  async #checkHandoffOrder(): Promise<void> {
    const harness = this.#harness;
    const key = this.#random.pick(this.#keys.filter(({ role }) => role !== 'expiring'));
    const owners = await this.#ownersOf(0, key.name);
    const healsAtMs = this.#ring.time.nowMs + 2 * detectionMs;
    harness.isolate(owners, 2 * detectionMs);
    await harness.sleep(detectionMs);
    await this.#add(this.#pickOther(owners), key, manyItems);
    if (this.#ring.time.nowMs >= healsAtMs) return;
    await harness.sleep(healsAtMs - this.#ring.time.nowMs);
    const { disk } = this.#ring.at(this.#random.pick(owners));
    let stored: readonly number[] = [];
    while (
      stored.length < key.additions.length &&
      this.#ring.time.nowMs < healsAtMs + reconnectMs
    ) {
      await harness.sleep(0.5);
      const next = elementTimestamps(disk.rows, key.name);
      if (stored.some((timestamp, at) => timestamp !== next[at]))
        this.#failures.push(`S7: an item was overtaken in ${key.name}`);
      stored = next;
    }
  }

  async #writeAcrossExpiry(): Promise<void> {
    const key = this.#keyWith('expiring');
    const owners = await this.#ownersOf(0, key.name);
    const untilExpiredMs = key.expiresAtMs - this.#ring.time.nowMs + 200;
    this.#harness.isolate(owners, untilExpiredMs + 200);
    await this.#harness.sleep(untilExpiredMs);
    await this.#add(this.#pickOther(owners), key, 2);
    await this.#harness.sleep(this.#random.below(detectionMs));
  }

  /** A lone owner stores two hints on different fallbacks, of which only the second is delivered. */
  async #drainOvertakenWrite(): Promise<void> {
    const harness = this.#harness;
    const key = this.#keyWith('drained');
    const owners = await this.#ownersOf(0, key.name);
    const owner = this.#random.pick(owners);
    const first = this.#pickOther(owners);
    const second = this.#pickOther([...owners, first]);
    harness.isolate([owner, first], 2 * detectionMs + reconnectMs);
    await harness.sleep(detectionMs);
    await this.#add(owner, key, 1);
    harness.crash(first, 2 * detectionMs + reconnectMs);
    this.#ring.heal(owner, second);
    this.#ring.heal(second, owner);
    await harness.sleep(reconnectMs);
    await this.#add(owner, key, 1);
    harness.crash(owner, 2 * detectionMs);
    await harness.sleep(detectionMs);
    await this.#drain(second, key);
  }

  #keyWith(role: KeyRole): TrackedKey {
    return this.#keys[keyRoles.indexOf(role)] as TrackedKey;
  }

  #pickOther(nodes: readonly number[]): number {
    return this.#random.pick(this.#nodes.filter((node) => !nodes.includes(node)));
  }

  async #ownersOf(node: number, key: string): Promise<number[]> {
    const [names] = await this.#harness.send(node, [['DYN.RING', 'OWNERS', key]]);
    return (names as string[]).map((name) => Number(name.slice(1)) - 1);
  }

  #pickSide(): readonly number[] {
    return this.#random.shuffled(this.#nodes).slice(0, this.#random.between(2, 3));
  }

  async #injectFaults(): Promise<void> {
    const random = this.#random;
    for (let left = random.between(3, 8); left > 0; left -= 1) {
      await this.#injectFault();
      await this.#harness.sleep(random.between(100, 3000));
      const node = random.pick(this.#nodes);
      if (random.chance(0.02)) this.#harness.join(random.below(3000));
      if (!this.#ring.at(node).isUp) continue;
      if (random.chance(0.02)) this.#harness.leave(node, random.below(3000));
      if (random.chance(0.02)) await this.#flush(node);
    }
  }

  async #injectFault(): Promise<void> {
    const harness = this.#harness;
    const random = this.#random;
    const side = this.#pickSide();
    const others = this.#nodes.filter((node) => !side.includes(node));
    const forMs = random.between(500, 5000);
    const kind = random.pick(faultKinds);
    if (kind === 'split') {
      harness.isolate(side, forMs);
      if (random.chance(0.7)) return;
      // Interrupt the handoff.
      await harness.sleep(forMs + random.below(300));
      this.#disrupt('crash', random.pick(side), forMs);
    } else if (kind === 'flap') {
      for (let left = 3; left > 0; left -= 1) {
        harness.isolate(side, 1300);
        await harness.sleep(1300 + random.between(1, 400));
      }
    } else if (kind === 'one-way') {
      harness.cutLinks(
        side.flatMap((from) => others.map((to) => [from, to] as const)),
        forMs,
      );
    } else if (kind === 'link') harness.cutLinks([[random.pick(side), random.pick(others)]], forMs);
    else for (const node of side.slice(random.below(2))) this.#disrupt(kind, node, forMs);
  }

  #disrupt(kind: 'crash' | 'restart' | 'pause', node: number, forMs: number): void {
    const { isUp, paused } = this.#ring.at(node);
    if (isUp && !paused) this.#harness[kind](node, forMs);
  }

  async #flush(node: number): Promise<void> {
    const [reply] = await this.#harness.send(node, [['FLUSHALL']]);
    const outcome = outcomeOf(reply);
    this.#mayBeFlushed ||= outcome !== 'refused';
    for (const key of this.#keys)
      key.recordClear(outcome, this.#ring.time.nowMs + maxTimestampLeadMs);
  }

  async #runClient(node: number, hotKey: TrackedKey): Promise<void> {
    const random = this.#random;
    while (!this.#isStopped) {
      await this.#harness.sleep(random.between(1, 400));
      if (!this.#ring.at(node).isUp) continue;
      const key = random.chance(0.4) ? hotKey : random.pick(this.#keys);
      if (random.chance(0.05)) await this.#contendForLock(node);
      else if (random.chance(0.3)) await this.#remove(node, key);
      else
        await this.#add(
          node,
          key,
          random.pick([1, 1, 1, 4]),
          random.chance(0.1) ? [strictMode] : [],
        );
    }
  }

  async #contendForLock(node: number): Promise<void> {
    const command = this.#random.pick(['SADD', 'SETNX', 'EXPIRE']);
    await this.#harness.send(node, [[command, lockKey, longTtlSeconds]]);
  }

  /** Adds items in one pipeline, after the requests in `setup`. Returns the last one's outcome. */
  async #add(
    node: number,
    key: TrackedKey,
    count: number,
    setup: Requests = [],
  ): Promise<Outcome | undefined> {
    const items = Array.from({ length: count }, (_, at) => `v${this.#items + count - at}`);
    this.#items += count;
    const requests = items.flatMap((item) => {
      const add = key.command('add', item);
      return key.role === 'session'
        ? [['MULTI'], add, ['EXPIRE', key.name, longTtlSeconds], ['EXEC']]
        : [add];
    });
    const fromMs = this.#ring.time.nowMs;
    const replies = await this.#harness.pipeline(node, [...setup, ...requests]);
    for (const [at, item] of items.entries()) {
      const results = [replies[setup.length + ((at + 1) * requests.length) / count - 1]].flat();
      const isPartial = new Set(results.map(outcomeOf)).size > 1;
      const outcome = isPartial ? 'uncertain' : outcomeOf(results[0]);
      const id = key.type === 'stream' ? `${results[0]}` : item;
      key.additions.push({ item, id, outcome, fromMs, untilMs: this.#ring.time.nowMs });
      this.#counts.set(`items ${outcome}`, (this.#counts.get(`items ${outcome}`) ?? 0) + 1);
    }
    return key.additions.at(-1)?.outcome;
  }

  async #remove(node: number, key: TrackedKey): Promise<void> {
    if (key.role === 'edited') await this.#removeItem(node, key);
    else if (key.role === 'drained') await this.#drain(node, key);
    else if (key.role === 'deleted') {
      const [reply] = await this.#harness.send(node, [['DEL', key.name]]);
      this.#recordClear(key, outcomeOf(reply));
    } else await this.#harness.send(node, [key.command('count')]);
  }

  #recordClear(key: TrackedKey, outcome: Outcome): void {
    key.recordClear(
      outcome,
      this.#ring.time.nowMs + (outcome === 'uncertain' ? lateExecutionMs : 0),
    );
  }

  async #removeItem(node: number, key: TrackedKey): Promise<void> {
    const candidates = key.additions.filter(
      ({ item, outcome }) => outcome === 'acknowledged' && !key.removed.has(item),
    );
    if (candidates.length === 0) return;
    const { id, item } = this.#random.pick(candidates);
    const [reply] = await this.#harness.send(node, [key.command('remove', id)]);
    if (reply === 1) key.removed.add(item);
    else if (outcomeOf(reply) === 'uncertain') key.maybeRemoved.add(item);
  }

  async #drain(node: number, key: TrackedKey): Promise<void> {
    const requests = [['MULTI'], key.command('read'), ['DEL', key.name], ['EXEC']];
    const reply = (await this.#harness.pipeline(node, requests)).at(-1);
    const outcome = outcomeOf(Array.isArray(reply) ? reply[1] : reply);
    if (outcome === 'acknowledged') for (const item of itemsIn(reply)) key.removed.add(item);
    else this.#recordClear(key, outcome);
  }

  /** Runs before any read, which would resolve provisional metadata. */
  async #checkLeftovers(): Promise<void> {
    const ring = this.#ring;
    await this.#untilZero('hints_pending', cleanupMs);
    await this.#untilZero('unowned_records_pending', cleanupMs);
    const ownersBySlot = new Map<number, readonly number[]>();
    for (const node of ring.present) {
      for (const name of [...ring.at(node).disk.rows.keys()]) {
        if (!name.startsWith('d')) continue;
        const { key, slot } = parseRecordKey(Buffer.from(name, 'latin1'));
        const owners =
          ownersBySlot.get(slot) ?? (await ring.time.run(this.#ownersOf(node, `${key}`)));
        ownersBySlot.set(slot, owners);
        if (!owners.includes(node)) this.#failures.push(`S6: n${node + 1} still holds ${key}`);
      }
    }
    const hasProvisional = (node: number): boolean =>
      [...ring.at(node).disk.rows].some(
        ([name, row]) => name.startsWith('d') && isProvisionalRow(row),
      );
    await ring.until(
      () => !ring.present.some(hasProvisional),
      cleanupMs,
      'S6: no metadata is provisional',
    );
  }

  async #checkContents(): Promise<void> {
    const { time } = this.#ring;
    await time.advance(Math.max(0, ...this.#keys.map((key) => key.expiresAtMs - time.nowMs)));
    const reads = this.#keys.flatMap((key) => [
      key.command('read'),
      key.command('count'),
      ['EXPIRETIME', key.name],
    ]);
    const result = await this.#harness.healAndConverge(async (node) =>
      JSON.stringify(await this.#harness.send(node, [...reads, ['GET', lockKey]])),
    );
    if (result === undefined) throw new Error('S1: nodes differ');
    const replies = JSON.parse(result) as unknown[];
    for (const key of this.#keys)
      this.#failures.push(...key.check(replies.splice(0, 3), this.#mayBeFlushed));
    if (replies[0] !== 'held' && !this.#mayBeFlushed)
      this.#failures.push(`S4: the lock is ${replies[0]}`);
  }

  async #checkReaping(): Promise<void> {
    const names = this.#keys.flatMap(({ name }) => [name, `{${name}}text`]);
    await this.#ring.run(this.#random.pick(this.#ring.present), 'DEL', lockKey, ...names);
    await this.#untilZero('records', reapMs);
    this.#counts.set('rings reaped', 1);
  }

  async #untilZero(field: string, withinMs: number): Promise<void> {
    const endMs = this.#ring.time.nowMs + withinMs;
    while ((await this.#total(field)) !== 0) {
      if (this.#ring.time.nowMs > endMs) throw new Error(`S6: ${field} does not reach 0`);
      await this.#ring.time.advance(withinMs / 60);
    }
  }

  async #total(field: string): Promise<number> {
    let sum = 0;
    for (const node of this.#ring.present) sum += Number((await this.#ring.info(node)).get(field));
    return sum;
  }
}

/** Returns the timestamps of a key's element rows in ascending order. */
function elementTimestamps(rows: ReadonlyMap<string, Buffer>, key: string): number[] {
  return [...rows]
    .filter(([name]) => name.startsWith('d') && name.includes(key))
    .filter(([name]) => parseRecordKey(Buffer.from(name, 'latin1')).isElement)
    .map(([, row]) => maxTimestampInRow(row))
    .sort((a, b) => a - b);
}
