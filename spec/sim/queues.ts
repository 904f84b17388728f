/**
 * Queue workload. Clients push and pop through all nodes, using lists, sets, sorted sets and
 * streams, while links are cut, nodes crash, pause, restart, join and leave, and one node loses
 * rows. Every element is unique, so the final state shows what happened to it:
 *
 *   C1  an acknowledged element is either still queued or was delivered to a client
 *   C2  all nodes give the same replies, and the length equals the number of readable elements
 *   C3  without failures no element is delivered twice; otherwise at most once per partition side
 *   C4  a consumer group receives every entry that remains in its stream
 *
 * Elements popped for a client that received no reply are requeued before the final check
 * (lib/replication/pops/unacked-pops.ts).
 */

import type { SeededRandom } from './seeded-random.ts';
import type { SimOutcome } from './simulate.ts';
import {
  nodes,
  type Requests,
  runWorkload,
  type WorkloadHarness,
  type WorkloadResult,
} from './workload-harness.ts';

const faultKinds = ['crash', 'restart', 'pause', 'cut', 'damage', 'join', 'leave'] as const;
const scenarios = ['none', ...faultKinds, 'all'] as const;
type Scenario = (typeof scenarios)[number];

const keys = ['jobs', 'mails'];

interface QueueType {
  /** The command that initializes the key, if `add` is not enough. */
  readonly begin?: (key: string) => readonly string[];
  readonly add: (key: string, element: string, random: SeededRandom) => readonly string[];
  readonly take: (key: string, random: SeededRandom) => readonly string[];
  /** Extracts the element from the reply to `take`, or returns undefined if the queue was empty. */
  readonly taken: (result: unknown) => string | undefined;
  /** The command that updates an element if it still exists. */
  readonly again?: (key: string, element: string) => readonly string[];
  /** The command to send after `take`, if `take` does not remove the element. */
  readonly remove?: (key: string, result: unknown) => readonly string[];
  readonly all: (key: string) => readonly string[];
  readonly elements: (result: unknown) => readonly string[];
  readonly length: string;
}

type Entry = readonly [id: string, fields: readonly [name: string, value: string]];
type Delivery = readonly [readonly [key: string, entries: readonly [Entry]]];

/** Time within which an undelivered element is requeued. */
const requeueMs = 25_000;
const blockSeconds = '0.3';

const list: QueueType = {
  add: (key, element, random) => [random.pick(['LPUSH', 'RPUSH']), key, element],
  take: (key, random) =>
    random.chance(0.5)
      ? [random.pick(['LPOP', 'RPOP']), key]
      : [random.pick(['BLPOP', 'BRPOP']), key, blockSeconds],
  taken: (result) => poppedElement(result, 1),
  all: (key) => ['LRANGE', key, '0', '-1'],
  elements: texts,
  length: 'LLEN',
};

const board: QueueType = {
  add: (key, element, random) => ['ZADD', key, `${random.below(5)}`, element],
  take: (key, random) =>
    random.chance(0.5)
      ? [random.pick(['ZPOPMIN', 'ZPOPMAX']), key]
      : [random.pick(['BZPOPMIN', 'BZPOPMAX']), key, blockSeconds],
  taken: (result) => (Array.isArray(result) ? poppedElement(result.slice(0, -1), 1) : undefined),
  all: (key) => ['ZRANGE', key, '0', '-1'],
  elements: texts,
  length: 'ZCARD',
};

const stream: QueueType = {
  begin: (key) => ['XGROUP', 'CREATE', key, 'workers', '0', 'MKSTREAM'],
  add: (key, element) => ['XADD', key, '*', 'job', element],
  take: (key) => `XREADGROUP GROUP workers one COUNT 1 BLOCK 300 STREAMS ${key} >`.split(' '),
  taken: (result) => entryIn(result)?.[1][1],
  remove: (key, result) => ['XDEL', key, entryIn(result)?.[0] ?? '0-1'],
  all: (key) => ['XRANGE', key, '-', '+'],
  elements: (result) => (result as readonly Entry[]).map(([, [, element]]) => element),
  length: 'XLEN',
};

const kinds: { readonly [name: string]: QueueType } = {
  list,
  // FIFO order exercises the watermark, by which a key's version vector covers its popped elements
  // (storage/replica/collections/watermark.ts).
  line: {
    ...list,
    add: (key, element) => ['RPUSH', key, element],
    take: (key, random) => (random.chance(0.5) ? ['LPOP', key] : ['BLPOP', key, blockSeconds]),
  },
  board,
  schedule: {
    ...board,
    add: (key, element) => ['ZADD', key, element.slice(1), element],
    again: (key, element) => ['ZADD', key, 'XX', 'INCR', '3', element],
    take: (key, random) =>
      random.chance(0.5) ? ['ZPOPMIN', key] : ['BZPOPMIN', key, blockSeconds],
  },
  set: {
    add: (key, element) => ['SADD', key, element],
    take: (key) => ['SPOP', key],
    taken: (result) => poppedElement(result, 0),
    all: (key) => ['SMEMBERS', key],
    elements: texts,
    length: 'SCARD',
  },
  stream,
  // Without removals, every delivered entry could be mistaken for a late one.
  log: {
    ...stream,
    remove: (key, result) => ['XACK', key, 'workers', entryIn(result)?.[0] ?? '0-1'],
  },
};

interface Addition {
  readonly key: string;
  readonly element: string;
  isAcknowledged: boolean;
  /** Number of times that the element was delivered to a client. */
  times: number;
}

/** Even seeds use R = W = 1, so that every side of a network partition accepts writes. */
export function simulateQueues(seed: number): Promise<SimOutcome> {
  const kind =
    seed % 2 === 0 ? { quorum: '3 1 1', sides: nodes } : { sides: 2, hasHints: seed % 4 === 1 };
  const run = (harness: WorkloadHarness, random: SeededRandom): Promise<WorkloadResult> =>
    new QueueWorkload(harness, random, kind.sides).run();
  return runWorkload(seed, 'queues', run, kind);
}

class QueueWorkload {
  readonly #harness: WorkloadHarness;
  readonly #random: SeededRandom;
  /** Maximum number of partition sides that can pop independently. */
  readonly #sides: number;
  readonly #scenario: Scenario;
  readonly #name: string;
  readonly #kind: QueueType;
  /** Fraction of operations that add an element. Below one half, the queues are often empty. */
  readonly #addShare: number;
  readonly #additions = new Map<string, Addition>();
  readonly #failures: string[] = [];
  readonly #counts = new Map<string, number>();

  constructor(harness: WorkloadHarness, random: SeededRandom, sides: number) {
    this.#harness = harness;
    this.#sides = sides;
    this.#random = random;
    this.#scenario = random.pick(scenarios);
    this.#name = random.pick(Object.keys(kinds));
    this.#kind = kinds[this.#name] as QueueType;
    this.#addShare = random.pick([0.6, 0.6, 0.45]);
  }

  async run(): Promise<WorkloadResult> {
    const { ring } = this.#harness;
    const random = this.#random;
    const { begin } = this.#kind;
    if (begin !== undefined) await ring.time.run(this.#harness.send(0, keys.map(begin)));
    const clients = Array.from({ length: random.between(3, 8) }, (_, at) => at % nodes);
    const clientRuns = clients.map((node) => this.#runClient(node, random.between(5, 60)));
    const all = Promise.all(clientRuns);
    for (let left = this.#scenario === 'none' ? 0 : random.between(1, 3); left > 0; left -= 1) {
      await ring.time.advance(random.between(50, 2500));
      this.#injectFault();
    }
    await ring.time.run(all);
    const ask = (node: number): Promise<string> => this.#readState(node);
    await this.#harness.healAndConverge(ask);
    await ring.time.advance(requeueMs);
    const result = await this.#harness.healAndConverge(ask);
    this.#count(`${this.#name}s, ${this.#scenario}`);
    if (result === undefined) this.#failures.push('C2: nodes differ');
    else {
      const replies = JSON.parse(result);
      if (this.#kind.begin !== undefined) await ring.time.run(this.#drainGroups(replies));
      this.#check(replies);
    }
    return { failures: this.#failures, counts: this.#counts };
  }

  /** An entry whose reply was lost is pending, and any other must be delivered now. */
  async #drainGroups(replies: readonly unknown[]): Promise<void> {
    const [node = 0] = this.#harness.ring.present;
    for (const [at, key] of keys.entries()) {
      const read = async (id: string): Promise<readonly string[]> => {
        const words = `XREADGROUP GROUP workers one STREAMS ${key} ${id}`.split(' ');
        const [result] = await this.#send(node, words);
        return Array.isArray(result) ? this.#kind.elements(result[0][1]) : [];
      };
      for (const element of await read('>')) (this.#additions.get(element) as Addition).times += 1;
      const pending = await read('0');
      const skipped = this.#kind
        .elements(replies[2 * at])
        .filter(
          (element) => !pending.includes(element) && this.#additions.get(element)?.times === 0,
        );
      if (skipped.length > 0)
        this.#failures.push(`C4: ${key} skipped ${skipped} (${this.#scenario})`);
    }
  }

  async #runClient(node: number, count: number): Promise<void> {
    for (let left = count; left > 0; left -= 1) {
      await this.#harness.sleep(this.#random.below(150));
      await this.#harness.untilUp(node);
      const key = this.#random.pick(keys);
      if (this.#random.chance(0.1)) await this.#writeAgain(node, key);
      const adds = this.#random.chance(this.#addShare);
      await (adds ? this.#add(node, key) : this.#take(node, key));
    }
  }

  async #writeAgain(node: number, key: string): Promise<void> {
    const { again } = this.#kind;
    const element = `e${this.#random.below(this.#additions.size + 1)}`;
    if (again !== undefined) await this.#send(node, again(key, element));
  }

  async #add(node: number, key: string): Promise<void> {
    const element = `e${this.#additions.size}`;
    const addition: Addition = { key, element, isAcknowledged: false, times: 0 };
    this.#additions.set(element, addition);
    const [reply] = await this.#send(node, this.#kind.add(key, element, this.#random));
    addition.isAcknowledged = reply !== undefined && !isError(reply);
    if (this.#scenario === 'none' && !addition.isAcknowledged) {
      this.#failures.push(`C1: ${element} was refused: ${reply}`);
    }
  }

  async #take(node: number, key: string): Promise<void> {
    const { take, taken, remove } = this.#kind;
    const [result] = await this.#send(node, take(key, this.#random));
    if (result === undefined || isError(result)) {
      if (this.#scenario === 'none')
        this.#failures.push(`C3: a pop failed without any fault: ${result}`);
      return;
    }
    const element = taken(result);
    const addition = element === undefined ? undefined : this.#additions.get(element);
    if (addition === undefined) return;
    addition.times += 1;
    this.#count(`given, ${this.#name}`);
    if (remove !== undefined) await this.#send(node, remove(key, result));
  }

  #send(node: number, request: readonly string[]): Promise<readonly unknown[]> {
    return this.#harness.send(node, [request]);
  }

  #injectFault(): void {
    const random = this.#random;
    const { ring } = this.#harness;
    const node = random.below(nodes);
    const forMs = random.between(50, 3000);
    const kind = this.#scenario === 'all' ? random.pick(faultKinds) : this.#scenario;
    const { isUp, paused } = ring.at(node);
    if (kind === 'cut') this.#harness.isolate([node], forMs);
    else if (kind === 'join') this.#harness.join(forMs);
    else if (!isUp || paused || kind === 'none') return;
    else if (kind === 'damage') this.#harness.damage(node, forMs, random);
    else this.#harness[kind](node, forMs);
  }

  async #readState(node: number): Promise<string> {
    const { all, length } = this.#kind;
    const requests: Requests = keys.flatMap((key) => [all(key), [length, key]]);
    return JSON.stringify(await this.#harness.send(node, requests));
  }

  /**
   * True if the run has no failures. With R = 1, a planned restart or membership change counts as
   * one.
   */
  get #isFailureFree(): boolean {
    const isPlanned = ['restart', 'join', 'leave'].includes(this.#scenario);
    return this.#scenario === 'none' || (isPlanned && this.#sides < nodes);
  }

  #check(replies: readonly unknown[]): void {
    for (const [at, key] of keys.entries()) {
      const remaining = this.#kind.elements(replies[2 * at]);
      if (
        replies[2 * at + 1] !== remaining.length ||
        new Set(remaining).size !== remaining.length
      ) {
        this.#failures.push(
          `C2: ${key} contains ${remaining} but reports length ${replies[2 * at + 1]}`,
        );
      }
      const lost: string[] = [];
      for (const addition of this.#additions.values()) {
        if (addition.key !== key) continue;
        const { element, isAcknowledged, times } = addition;
        const isQueued = remaining.includes(element);
        if (isAcknowledged && times === 0 && !isQueued) lost.push(element);
        const maxDeliveries = this.#isFailureFree ? 1 : this.#sides;
        const total = times + (isQueued && this.#kind.remove === undefined ? 1 : 0);
        if (total > maxDeliveries)
          this.#failures.push(`C3: ${element} was delivered ${times} times`);
        if (total > 1) this.#count(`twice, ${this.#scenario}`);
      }
      if (lost.length > 0) this.#failures.push(`C1: ${key} has lost ${lost} (${this.#scenario})`);
    }
  }

  #count(name: string): void {
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
  }
}

function isError(reply: unknown): boolean {
  return typeof reply === 'string' && reply.startsWith('-');
}

/** Extracts the element from a pop reply, which may or may not start with the key name. */
function poppedElement(result: unknown, at: number): string | undefined {
  const one = Array.isArray(result) ? (result[at] ?? result[0]) : result;
  return typeof one === 'string' ? one : undefined;
}

function entryIn(result: unknown): Entry | undefined {
  return Array.isArray(result) ? (result as unknown as Delivery)[0][1][0] : undefined;
}

function texts(result: unknown): readonly string[] {
  return result as readonly string[];
}
