/**
 * Crosses the collection types and their stored forms with bulk creation, expiry, eviction, restarts,
 * crashes and purging. Tiny thresholds make a few elements enough for every form. One client compares
 * each reply with a plain model (combination-model.ts), and all data after each disturbance.
 */
import { isDeepStrictEqual } from 'node:util';
import { fromMapKey, mapKey } from '../../lib/base/bytes.ts';
import { elementKindOf, isChunkKey, parentKeyOf } from '../../lib/storage/engine/element-keys.ts';
import { expandInlineRow, isInlineKey } from '../../lib/storage/engine/inline/inline-row.ts';
import { keyFamilies, parseDataKey } from '../../lib/storage/engine/keys.ts';
import { isPackedRow } from '../../lib/storage/records/stored-record.ts';
import { headerKey } from '../../lib/storage/replica/indexes/index-rows.ts';
import {
  anyReply,
  type Command,
  CommandGenerator,
  collectionTypes,
  deadlinesOf,
  dumpPayload,
  type Model,
  queriesFor,
  type Request,
  removeExpired,
} from './combination-model.ts';
import { describeError } from './requests.ts';
import { randomStream, type SeededRandom } from './seeded-random.ts';
import { SimRing } from './sim-ring.ts';
import type { SimOutcome } from './simulate.ts';

/** A second of a ring costs several times as much as one of a single node. */
const rounds = { single: 8, ring: 3 };
/** The faults here do not delay messages, so tombstones need little protection. */
const reapGraceMs = 2000;
/** Long enough to purge tombstones on a single node, and to reap them in a ring. */
const purgeMs = { single: 4500, ring: 14_000 };
/** Enough for the owners to learn that a pop was delivered. Otherwise a crash would undo it. */
const popSettlingMs = { single: 10, ring: 300 };
/** No request starts this close to an expiry, so that the model knows which comes first. */
const expiryMarginMs = { single: 500, ring: 2500 };
const dayMs = 86_400_000;

class Mismatch extends Error {}

export async function simulateCombinations(seed: number, nodes: number): Promise<SimOutcome> {
  const random = randomStream(seed, 'combinations');
  const ring = createRing(seed, nodes, random);
  const run = new CombinationRun(ring, random);
  const failures: string[] = [];
  const fail = (error: unknown): void =>
    void failures.push(error instanceof Mismatch ? error.message : describeError(error));
  process.on('unhandledRejection', fail);
  await run.play().catch(fail);
  process.off('unhandledRejection', fail);
  return {
    ...{ seed, failures, counts: run.counts },
    trace: ring.trace.lines,
    hash: ring.trace.digest(),
    events: ring.time.eventsRun,
    virtualMs: ring.time.nowMs,
  };
}

function createRing(seed: number, nodes: number, random: SeededRandom): SimRing {
  const maxInlineBytes = random.pick([200, 600, 2048]);
  const inlineLimits = { maxInlineBytes, maxNewInlineBytes: 2 * maxInlineBytes, stepBytes: 100 };
  return new SimRing(seed, {
    nodes,
    reapGraceMs,
    hasTinyPages: random.chance(0.8),
    inlineLimits: random.chance(0.7) ? inlineLimits : undefined,
    bulkLimits: {
      maxUnchunkedElements: random.pick([0, 1, 3, 6]),
      chunkBytes: random.pick([1, 30, 1000]),
      minBulkRemoval: random.pick([2, 3, 100]),
      maxSyncPayloadBytes: random.pick([0, 10_000]),
      maxSyncStoreCost: random.pick([0, 1000]),
      maxRewrittenBytes: random.pick([0, 20, 100]),
      segmentBytesLog2: random.pick([2, 4, 8]),
    },
    directives: {
      partitions: '8',
      appendfsync: 'always',
      'quorum-strict': nodes > 1 && random.chance(0.3) ? 'yes' : 'no',
    },
  });
}

class CombinationRun {
  /** How often each combination was reached. */
  readonly counts = new Map<string, number>();
  readonly #ring: SimRing;
  readonly #random: SeededRandom;
  readonly #size: 'single' | 'ring';
  readonly #keys: readonly string[];
  readonly #commands: CommandGenerator;
  #model: Model = new Map();
  /** The keys of all chunks that have been stored. */
  readonly #chunks = new Set<string>();

  constructor(ring: SimRing, random: SeededRandom) {
    this.#ring = ring;
    this.#random = random;
    this.#size = ring.machines.length === 1 ? 'single' : 'ring';
    const tag = random.pick(['', '{tag}']);
    this.#keys = ['a', 'b', 'c'].slice(random.below(2)).map((name) => tag + name);
    const types = random.shuffled(collectionTypes).slice(0, random.pick([1, 1, 2, 5]));
    this.#commands = new CommandGenerator(random, this.#keys, types);
    for (const { disk } of ring.machines) {
      disk.onBatch = (changes) => {
        for (const { key, row } of changes)
          for (const element of elementKeysIn(key, row))
            if (isChunkKey(element)) this.#chunks.add(mapKey(element));
      };
    }
  }

  async play(): Promise<void> {
    const random = this.#random;
    await this.#ring.bootstrap();
    // A restarted node stores its first collections as rows, and then converts them.
    if (random.chance(0.3)) await this.#restart('stop', this.#ring.present);
    // The short runs of a ring would otherwise spend most of their time without chunks.
    await this.#write(6);
    for (const key of [...this.#model.keys()].filter(() => random.chance(0.8))) {
      await this.#passNearDeadlines();
      if (this.#model.has(key)) await this.#execute(this.#commands.copy(this.#model, key));
    }
    await this.#write(6);
    if (random.chance(0.5)) await this.#restart('stop', this.#ring.present);
    const disturbances = [
      () => this.#restart('stop'),
      () => this.#restart('process'),
      () => this.#restart('power'),
      () => (this.#size === 'single' ? this.#crashDuringCommand() : this.#writeDuringOutage()),
    ];
    for (let round = 0; round < rounds[this.#size]; round += 1) {
      await this.#write(random.pick([1, 3, 8, 15]));
      if (random.chance(0.1)) await this.#evict();
      const purges = random.chance(0.4);
      if (purges) await this.#purge();
      else await this.#ring.time.advance(random.pick([0, 5, 1100]));
      this.#countForms();
      // A purge takes long, and only a recovery shows whether it has removed too much.
      if (purges && random.chance(0.7)) await this.#restart('process', this.#ring.present);
      else await random.pick(disturbances)();
      // Otherwise the next writes find the collections unloaded, and their indexes behind.
      if (random.chance(0.8) || round === rounds[this.#size] - 1) await this.#verify();
    }
    if (random.chance(0.5)) await this.#restoreBackup();
  }

  async #restoreBackup(): Promise<void> {
    await this.#passNearDeadlines();
    const [saved, loaded] = await this.#send([['SAVE'], ['DYN.LOAD', 'RDB', 'FLUSH']]);
    expectReply(['SAVE'], saved, anyReply);
    expectReply(['DYN.LOAD'], loaded, this.#model.size);
    this.#count('backups');
    await this.#verify();
  }

  async #write(count: number): Promise<void> {
    for (let left = count; left > 0; left -= 1) {
      await this.#passNearDeadlines();
      const share = this.#random.unit();
      if (share < 0.08 && this.#model.size > 0) await this.#copyDuringChange();
      else if (share < 0.16) await this.#transact();
      else await this.#execute(this.#nextCommand(this.#model));
    }
  }

  #nextCommand(model: Model): Command {
    const random = this.#random;
    const margin = expiryMarginMs[this.#size];
    const ttlMs = (): number => (random.chance(0.3) ? dayMs : margin + random.below(4000));
    return this.#commands.next(model, () => Math.floor(this.#ring.time.wallMs) + ttlMs());
  }

  async #execute(command: Command): Promise<void> {
    const words = await this.#wordsOf(command);
    const chunks = this.#chunks.size;
    const [reply] = await this.#send([words]);
    expectReply(words, reply, command.apply(this.#model));
    if (this.#chunks.size > chunks) this.#count(`chunks by ${words[0]}`);
  }

  async #wordsOf({ words, dumped }: Command): Promise<Request> {
    if (dumped === undefined) return words;
    const [payload] = await this.#send([['DUMP', dumped]]);
    return words.map((word) => (word === dumpPayload ? fromMapKey(`${payload}`) : word));
  }

  async #transact(): Promise<void> {
    const steps: { words: Request; expected: unknown }[] = [];
    for (let left = this.#random.between(2, 5); left > 0; left -= 1) {
      const { words, dumped, apply } = this.#nextCommand(this.#model);
      if (dumped === undefined) steps.push({ words, expected: apply(this.#model) });
    }
    const all = await this.#send([['MULTI'], ...steps.map(({ words }) => words), ['EXEC']]);
    const replies = all.at(-1);
    for (const [at, { words, expected }] of steps.entries())
      expectReply(words, Array.isArray(replies) ? replies[at] : replies, expected);
  }

  /** A second client changes a collection while its chunks are being written. */
  async #copyDuringChange(): Promise<void> {
    const { time } = this.#ring;
    const key = this.#random.pick([...this.#model.keys()]);
    const copy = this.#commands.copy(this.#model, key, true);
    const change = this.#commands.change(this.#model, key);
    const copied = this.#begin([copy.words]);
    await time.advance(3 * this.#random.unit());
    const replies = (await time.run(Promise.all([copied, this.#begin([change.words])]))).flat();
    const outcomes = [[copy, change] as const, [change, copy] as const].flatMap((order) => {
      const model = structuredClone(this.#model);
      const expected = new Map(order.map((command) => [command, command.apply(model)]));
      const fits = [copy, change].every((one, at) => matches(replies[at], expected.get(one)));
      return fits ? [model] : [];
    });
    await this.#verify(outcomes);
  }

  async #crashDuringCommand(): Promise<void> {
    const ring = this.#ring;
    await this.#passNearDeadlines();
    await ring.time.advance(popSettlingMs.single);
    const command = this.#nextCommand(this.#model);
    // The elements of an unacknowledged pop are requeued seconds later.
    if (`${command.words[0]}`.includes('POP')) return this.#restart('process');
    const after = structuredClone(this.#model);
    command.apply(after);
    let outcomes = [this.#model, after];
    void this.#begin([await this.#wordsOf(command)]).then(() => {
      outcomes = [after];
    });
    await ring.time.advance(6 * this.#random.unit());
    ring.crash(0, this.#random.pick(['process', 'power']));
    await ring.startAll();
    this.#count('crashes during a command');
    await this.#verify(outcomes);
  }

  async #restart(
    how: 'stop' | 'process' | 'power',
    nodes = this.#random.chance(0.6) ? this.#ring.present : [this.#anyNode()],
  ): Promise<void> {
    await this.#end(nodes, how);
    await this.#startAll();
  }

  /** Other owners answer from their own copies, and the node later catches up on what it missed. */
  async #writeDuringOutage(): Promise<void> {
    await this.#end([this.#anyNode()], this.#random.pick(['stop', 'process']));
    await this.#ring.time.advance(1500);
    await this.#verify();
    await this.#write(this.#random.between(1, 8));
    await this.#startAll();
    this.#count('outages');
  }

  async #end(nodes: readonly number[], how: 'stop' | 'process' | 'power'): Promise<void> {
    const ring = this.#ring;
    await ring.time.advance(popSettlingMs[this.#size]);
    this.#count(how === 'stop' ? 'clean restarts' : 'crashes');
    if (how === 'stop') await ring.time.run(Promise.all(nodes.map((node) => ring.stop(node))));
    else for (const node of nodes) ring.crash(node, how);
  }

  async #startAll(): Promise<void> {
    await this.#ring.startAll();
    if (this.#size === 'ring') await this.#ring.time.advance(1500);
  }

  async #purge(): Promise<void> {
    const before = await this.#sumOf('tombstones_reaped');
    await this.#ring.time.advance(purgeMs[this.#size]);
    if ((await this.#sumOf('tombstones_reaped')) > before) this.#count('purges');
  }

  /** Sets a limit below the size of the data. A key must then be either whole or gone. */
  async #evict(): Promise<void> {
    const ring = this.#ring;
    const policy = this.#random.pick(['allkeys-random', 'allkeys-lru', 'volatile-random']);
    const evictedBefore = await this.#sumOf('evicted_keys');
    const usedBytes = (await this.#sumOf('used_memory_dataset')) / ring.present.length;
    for (const limit of [Math.ceil(0.7 * usedBytes), 0]) {
      for (const node of ring.present)
        await ring.run(node, 'CONFIG', 'SET', 'maxmemory-policy', policy, 'maxmemory', limit);
      await ring.time.advance(500);
    }
    let evicted = (await this.#sumOf('evicted_keys')) - evictedBefore;
    await this.#passNearDeadlines();
    for (const [key, { expireAtMs }] of this.#model) {
      const mayEvict = evicted > 0 && (policy !== 'volatile-random' || expireAtMs !== undefined);
      if (!mayEvict || (await this.#send([['EXISTS', key]]))[0] !== 0) continue;
      this.#model.delete(key);
      this.#count('evictions');
      evicted -= 1;
    }
    await this.#verify();
  }

  async #passNearDeadlines(models: readonly Model[] = [this.#model]): Promise<void> {
    const { time } = this.#ring;
    const uncertaintyMs = 100;
    const isNear = (atMs: number): boolean =>
      atMs > time.wallMs - uncertaintyMs && atMs < time.wallMs + expiryMarginMs[this.#size];
    while (models.flatMap(deadlinesOf).some(isNear)) await time.advance(uncertaintyMs);
    for (const { type, items, expireAtMs = Number.POSITIVE_INFINITY } of this.#model.values()) {
      if (expireAtMs < time.wallMs) this.#count(`${type} expired`);
      else if (items.some((item) => (item.expireAtMs ?? expireAtMs) < time.wallMs))
        this.#count('fields expired');
    }
    for (const model of models) removeExpired(model, time.wallMs);
  }

  /** Reads all keys, and continues with the first of the possible states that they match. */
  async #verify(outcomes: readonly Model[] = [this.#model]): Promise<void> {
    const differences: string[] = [];
    for (const model of outcomes) {
      await this.#passNearDeadlines(outcomes);
      const queries = this.#keys.flatMap((key) => queriesFor(model, key));
      const replies = await this.#send(queries.map(({ words }) => words));
      const [difference] = queries.flatMap(({ words, expected, normalize }, at) => {
        const reply = normalize ? normalize(replies[at]) : replies[at];
        return matches(reply, expected) ? [] : [describeMismatch(words, reply, expected)];
      });
      this.#model = model;
      if (difference === undefined) return;
      differences.push(difference);
    }
    throw new Mismatch(differences.join('; or ') || 'no order of the commands gives their replies');
  }

  /** Counts the forms in which the first node stores each collection. */
  #countForms(): void {
    const { rows } = this.#ring.at(0).disk;
    const reached = new Set<string>();
    for (const [name, row] of rows) {
      const stored = fromMapKey(name);
      if (stored[0] === keyFamilies.data && !parentKeyOf(stored) && isPackedRow(row)) {
        const type = this.#model.get(`${parseDataKey(stored).key}`)?.type;
        if (type !== undefined) reached.add(`${type} packed`);
      }
      for (const element of elementKeysIn(stored, row)) {
        const parent = parentKeyOf(element) as Buffer;
        const type = this.#model.get(`${parseDataKey(parent).key}`)?.type;
        if (type === undefined) continue;
        const isChunk = elementKindOf(element[parent.length]) === undefined;
        const form = isChunk ? 'chunks' : element === stored ? 'rows' : 'inline';
        reached.add(`${type} ${form}`);
        if (rows.has(mapKey(headerKey(parent)))) reached.add(`${type} ${form} indexed`);
      }
    }
    for (const name of reached) this.#count(name);
  }

  #count(name: string): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
  }

  async #sumOf(field: string): Promise<number> {
    let sum = 0;
    for (const node of this.#ring.present)
      sum += Number((await this.#ring.info(node, 'everything')).get(field));
    return sum;
  }

  #anyNode(): number {
    return this.#random.pick(this.#ring.present.filter((node) => this.#ring.at(node).isUp));
  }

  #send(requests: readonly Request[]): Promise<unknown[]> {
    return this.#ring.time.run(this.#begin(requests));
  }

  /** Pipelines the requests on a new connection to any node. */
  #begin(requests: readonly Request[]): Promise<unknown[]> {
    const { trace } = this.#ring;
    const node = this.#anyNode();
    const connection = this.#ring.connect(node);
    return Promise.all(
      requests.map(async (words) => {
        const reply = await connection.send(...words);
        trace.add(`n${node + 1}`, `${formatWords(words)} -> ${JSON.stringify(reply)}`);
        return reply;
      }),
    );
  }
}

/** Returns the keys of the elements and chunks that a stored row holds. */
function elementKeysIn(key: Buffer, row: Buffer | undefined): readonly Buffer[] {
  const parent = parentKeyOf(key);
  if (parent === undefined || row === undefined) return [];
  return isInlineKey(key, parent) ? expandInlineRow(parent, row).map((one) => one.key) : [key];
}

function matches(reply: unknown, expected: unknown): boolean {
  if (expected !== anyReply) return isDeepStrictEqual(reply, expected);
  return typeof reply !== 'string' || !reply.startsWith('-');
}

function expectReply(words: Request, reply: unknown, expected: unknown): void {
  if (!matches(reply, expected)) throw new Mismatch(describeMismatch(words, reply, expected));
}

function describeMismatch(words: Request, reply: unknown, expected: unknown): string {
  const wanted = JSON.stringify(expected) ?? 'a success';
  return `${formatWords(words)} returned ${JSON.stringify(reply)} instead of ${wanted}`;
}

function formatWords(words: Request): string {
  return words.map((word) => (Buffer.isBuffer(word) ? dumpPayload : word)).join(' ');
}
