/**
 * The clients of the region simulation, and what their replies allow the regions to contain in the end.
 * Every item is added once and removed at most once, so its fate does not depend on any order.
 */

import type { SeededRandom } from './seeded-random.ts';

/** Sends commands on one connection, and returns the reply to the last. Undefined if it was lost. */
export type Send = (...commands: readonly string[]) => Promise<unknown>;

type Outcome = 'acknowledged' | 'refused' | 'uncertain';

interface Write {
  readonly region: number;
  outcome: Outcome;
  /** When the client got its reply. */
  atMs: number;
}

interface Item {
  readonly key: string;
  readonly added: Write;
  readonly removals: Write[];
}

/** `#` is the item, and `@` the key. A hash and a sorted set have numbers, which need special tombstones. */
const types = {
  set: { add: 'SADD @ #', remove: 'SREM @ #', read: 'SMEMBERS @' },
  hash: { add: 'HSET @ # 1', remove: 'HDEL @ #', read: 'HKEYS @' },
  zset: { add: 'ZADD @ 1 #', remove: 'ZREM @ #', read: 'ZRANGE @ 0 -1' },
  list: { add: 'RPUSH @ #', remove: 'LREM @ 0 #', read: 'LRANGE @ 0 -1' },
} as const;
/** A hash has no pop. */
const pops: Readonly<Record<string, string>> = { set: 'SPOP @', zset: 'ZPOPMIN @', list: 'LPOP @' };
/** docs/developing/queues.md states this limit. */
const popConfirmationMs = 12;
/** A lost confirmation is sent again shortly after `request-timeout-ms` (sim-regions.ts). */
const confirmationResendMs = 1200;
type TypeName = keyof typeof types;
const typeNames = Object.keys(types) as TypeName[];
const counters = {
  count: { add: 'INCRBY count #', read: 'GET count' },
  counts: { add: 'HINCRBY counts n #', read: 'HGET counts n' },
  scores: { add: 'ZINCRBY scores # n', read: 'ZSCORE scores n' },
} as const;
type CounterName = keyof typeof counters;
export const sharedKeys = ['register:0', 'register:1'];

const fill = (template: string, key: string, item = ''): string =>
  template.replace('@', key).replace('#', item);
const typeOf = (key: string): TypeName => key.split(':')[0] as TypeName;
const isError = (reply: unknown): boolean => typeof reply === 'string' && reply.startsWith('-');

/** A score is a `DoubleReply`. */
function toNumber(reply: unknown): number {
  return Number((reply as { value?: number } | null)?.value ?? reply);
}

function outcomeOf(reply: unknown): Outcome {
  if (reply === undefined || /^-UNCERTAIN/.test(`${reply}`)) return 'uncertain';
  if (Array.isArray(reply) && reply.some(isError)) return 'uncertain';
  return isError(reply) ? 'refused' : 'acknowledged';
}

export class RegionClients {
  readonly #random: SeededRandom;
  readonly #nowMs: () => number;
  readonly #isolations: { region: number; fromMs: number; toMs: number }[] = [];
  readonly #items = new Map<string, Item>();
  /** Strings that are set once, and perhaps deleted. */
  readonly #strings = new Map<string, Item>();
  readonly #increments: (Write & { readonly name: CounterName; readonly amount: number })[] = [];
  readonly #entries = new Map<string, Write & { id?: string }>();
  readonly #visitors = new Map<string, Write>();
  /** Collections that only their region writes, and that were created with an expiry. */
  readonly #expiring = new Map<string, Write>();
  readonly #delivered = new Set<string>();
  /** The marks that each region has yet to show. */
  readonly #marks: (Write & { readonly key: string; readonly shownBy: Set<number> })[] = [];
  readonly #pops: { readonly node: number; readonly write: Write }[] = [];
  #next = 0;

  constructor(random: SeededRandom, nowMs: () => number) {
    this.#random = random;
    this.#nowMs = nowMs;
  }

  /** Runs one operation in a region. `send` is connected to `node`. */
  step(region: number, node: number, send: Send): Promise<unknown> {
    const random = this.#random;
    const key = `${random.pick(typeNames)}:${random.below(2)}`;
    const name = `i${this.#next++}`;
    const { run, write } = this.#startWrite(region, send);
    const add = (to: string): Promise<unknown> => {
      this.#items.set(name, { key: to, added: write, removals: [] });
      return run(fill(types[typeOf(to)].add, to, name));
    };
    const operations: readonly (() => Promise<unknown>)[] = [
      () => add(key),
      () => add(key),
      () => add(key),
      () => this.#remove(key, write, send, run),
      () => (random.chance(0.3) ? this.#drain(key, write, run) : add(key)),
      () =>
        random.chance(0.5) && typeOf(key) in pops ? this.#pop(key, node, write, run) : add(key),
      () => {
        const deleted = `${typeOf(key)}:deleted`;
        return random.chance(0.3) ? this.#delete(deleted, write, send, run) : add(deleted);
      },
      () => {
        const expiring = `hash:expiring:${region}:${Math.floor(this.#nowMs() / 3000)}`;
        if (this.#expiring.get(expiring)?.outcome === 'acknowledged') return add(expiring);
        if (this.#expiring.has(expiring)) return add(key);
        this.#expiring.set(expiring, write);
        return run('MULTI', `HSET ${expiring} first x`, `EXPIRE ${expiring} 9000`, 'EXEC');
      },
      () => {
        const counter = random.pick(Object.keys(counters) as CounterName[]);
        const amount = random.between(1, 9);
        this.#increments.push(Object.assign(write, { name: counter, amount }));
        return run(fill(counters[counter].add, '', String(amount)));
      },
      () => {
        this.#strings.set(name, { key: name, added: write, removals: [] });
        return run(`SET ${name} value`);
      },
      async () => {
        const recent = [...this.#strings.values()].slice(-20);
        const item = recent.length === 0 ? undefined : random.pick(recent);
        if (item === undefined || (await send(`GET ${item.key}`)) !== 'value') return;
        item.removals.push(write);
        if ((await run(`DEL ${item.key}`)) === 0) write.outcome = 'uncertain';
      },
      () => {
        this.#marks.push(Object.assign(write, { key: `mark:${name}`, shownBy: new Set([region]) }));
        return run(random.chance(0.5) ? `SET mark:${name} 1` : `SADD mark:${name} 1`);
      },
      async () => {
        const entry: Write & { id?: string } = write;
        this.#entries.set(name, entry);
        const id = await run(`XADD stream * item ${name}`);
        if (entry.outcome === 'acknowledged') entry.id = `${id}`;
      },
      () => (region === 0 ? this.#consume(send) : add(key)),
      () => {
        this.#visitors.set(name, write);
        return run(`PFADD visitors ${name}`);
      },
      () =>
        run(
          random
            .pick([`SET @ ${name}`, `APPEND @ ${name}`, 'DEL @'])
            .replace('@', random.pick(sharedKeys)),
        ),
      () => run('MULTI', `SADD brief:${name} x`, `PEXPIRE brief:${name} 500`, 'EXEC'),
      () => run(`SET brief:${name} x PX 500`),
    ];
    return random.pick(operations)();
  }

  /** Pops from every collection, without waiting for the replies, which a fault may then lose. */
  popFromAll(region: number, node: number, send: Send): Promise<unknown> {
    const keys = Object.keys(pops).flatMap((type) => [0, 1, 'deleted'].map((n) => `${type}:${n}`));
    return Promise.all(
      keys.map((key) => {
        const { run, write } = this.#startWrite(region, send);
        return this.#pop(key, node, write, run);
      }),
    );
  }

  /** `run` sends the commands of the write, and records its outcome. */
  #startWrite(region: number, send: Send): { write: Write; run: Send } {
    const write: Write = { region, outcome: 'uncertain', atMs: Number.POSITIVE_INFINITY };
    const run = async (...commands: readonly string[]): Promise<unknown> => {
      const reply = await send(...commands);
      write.outcome = outcomeOf(reply);
      write.atMs = this.#nowMs();
      return reply;
    };
    return { write, run };
  }

  async #remove(key: string, write: Write, send: Send, run: Send): Promise<void> {
    const present = await send(fill(types[typeOf(key)].read, key));
    if (!Array.isArray(present) || present.length === 0) return;
    const name = `${this.#random.pick(present)}`;
    this.#items.get(name)?.removals.push(write);
    // Another client has removed it first, perhaps without an acknowledgement.
    if ((await run(fill(types[typeOf(key)].remove, key, name))) === 0) write.outcome = 'refused';
  }

  /** Must remove only the items that the transaction has returned. */
  async #drain(key: string, write: Write, run: Send): Promise<void> {
    const [read, renamed] = [types[typeOf(key)].read, `{${key}}${this.#next++}`];
    const commands = this.#random.chance(0.5)
      ? [fill(read, key), `DEL ${key}`]
      : [`RENAME ${key} ${renamed}`, fill(read, renamed), `DEL ${renamed}`];
    const reply = await run('MULTI', ...commands, 'EXEC');
    if (`${reply}`.startsWith('-ERR no such key')) return;
    this.#recordRemoval(key, write, () => (reply as string[][]).at(-2) ?? []);
  }

  async #pop(key: string, node: number, write: Write, run: Send): Promise<void> {
    const reply = await run(fill(pops[typeOf(key)] ?? '', key));
    this.#recordRemoval(key, write, () => [reply].flat().map(String));
    this.#pops.push({ node, write });
  }

  /** True if the owners may still hold a pop whose delivery has not been confirmed. */
  get mayAwaitRequeue(): boolean {
    return this.#pops.some(({ write }) => write.outcome === 'uncertain');
  }

  /** A node that fails before it has confirmed the delivery of a pop lets the owners requeue it. */
  onNodeFailure(region: number, nodes: readonly number[]): void {
    for (const { write: pop } of this.#pops.filter(({ node }) => nodes.includes(node))) {
      const isPending = pop.region === region && this.#nowMs() <= this.#confirmedAtMs(pop);
      if (isPending && pop.outcome === 'acknowledged') pop.outcome = 'uncertain';
    }
  }

  /** An isolated owner misses the confirmations of pops. Call the result when the isolation ends. */
  onIsolation(region: number): () => void {
    const isolation = { region, fromMs: this.#nowMs(), toMs: Number.POSITIVE_INFINITY };
    this.#isolations.push(isolation);
    return () => {
      isolation.toMs = this.#nowMs();
    };
  }

  #confirmedAtMs({ atMs, region }: Write): number {
    const sentAtMs = atMs + popConfirmationMs;
    const isolation = this.#isolations.find(
      (one) => one.region === region && one.fromMs <= sentAtMs && atMs <= one.toMs,
    );
    return isolation === undefined ? sentAtMs : isolation.toMs + confirmationResendMs;
  }

  /** An uncertain removal may have taken any item of the key. */
  #recordRemoval(key: string, write: Write, getTaken: () => readonly string[]): void {
    if (write.outcome === 'refused') return;
    const taken = write.outcome === 'acknowledged' ? getTaken() : undefined;
    for (const [name, item] of this.#items)
      if (taken?.includes(name) ?? item.key === key) item.removals.push(write);
  }

  /** A plain DEL must remove the items that were read before it, and may remove any that precede it. */
  async #delete(key: string, write: Write, send: Send, run: Send): Promise<void> {
    const present = await send(fill(types[typeOf(key)].read, key));
    if (!Array.isArray(present)) return;
    // Another client has deleted the key first, perhaps without an acknowledgement.
    if ((await run(`DEL ${key}`)) === 0) write.outcome = 'uncertain';
    if (write.outcome === 'refused') return;
    const possibly: Write = { ...write, outcome: 'uncertain' };
    for (const [name, item] of this.#items)
      if (item.key === key) item.removals.push(present.includes(name) ? write : possibly);
  }

  /** Returns the number of entries. One whose reply is lost stays pending. */
  async #consume(send: Send): Promise<number> {
    const reply = await send('XREADGROUP GROUP g c COUNT 5 STREAMS stream >');
    const entries = Array.isArray(reply) ? (reply[0] as [string, [string, string[]][]])[1] : [];
    for (const [id] of entries) this.#delivered.add(id);
    return entries.length;
  }

  /** R7: a region holds the acknowledged writes of `source` that are older than its reported lag. */
  async checkLag(region: number, source: number, upToMs: number, send: Send): Promise<string[]> {
    const failures: string[] = [];
    for (const mark of this.#marks) {
      const isDue = mark.region === source && mark.outcome === 'acknowledged' && mark.atMs < upToMs;
      if (!isDue || mark.shownBy.has(region)) continue;
      const reply = await send(`EXISTS ${mark.key}`);
      if (reply === 0)
        failures.push(`R7: ${mark.key} is older than the lag of region ${region}, but missing`);
      if (typeof reply === 'number') mark.shownBy.add(region);
    }
    return failures;
  }

  /** The writes of a destroyed region from this time on may or may not have survived. */
  loseWrites(region: number, fromMs: number): void {
    const items = [...this.#items.values(), ...this.#strings.values()];
    const writes = [
      ...items.flatMap(({ added, removals }) => [added, ...removals]),
      ...this.#increments,
      ...this.#marks,
      ...[this.#entries, this.#visitors, this.#expiring].flatMap((all) => [...all.values()]),
    ];
    for (const write of writes)
      if (write.region === region && write.outcome === 'acknowledged' && write.atMs >= fromMs)
        write.outcome = 'uncertain';
  }

  /** Returns the violations in one region's final data, and that data as text. */
  async checkData(send: Send): Promise<{ failures: string[]; contents: string }> {
    const failures: string[] = [];
    const contents: unknown[] = [];
    const read = async (command: string): Promise<unknown> => {
      const reply = await send(command);
      if (reply === undefined || isError(reply)) failures.push(`R1: ${command} failed: ${reply}`);
      const isUnordered = /^(SMEMBERS|HKEYS)/.test(command) && Array.isArray(reply);
      contents.push([command, isUnordered ? reply.toSorted() : reply]);
      return reply;
    };
    const present = new Set<string>();
    for (const key of new Set([...this.#items.values()].map((item) => item.key)))
      for (const name of (await read(fill(types[typeOf(key)].read, key))) as string[])
        present.add(name);
    for (const name of this.#strings.keys())
      if ((await read(`GET ${name}`)) !== null) present.add(name);
    for (const [name, item] of [...this.#items, ...this.#strings])
      failures.push(...checkItem(name, item, present.has(name)));
    for (const [name, { read: command }] of Object.entries(counters))
      failures.push(...this.#checkCounter(name, toNumber(await read(command))));
    for (const [key, { outcome }] of this.#expiring)
      if (outcome === 'acknowledged' && !(Number(await read(`EXPIRETIME ${key}`)) > 0))
        failures.push(`R4: ${key} has lost its expiry`);
    const entries = (await read('XRANGE stream - +')) as [string, string[]][];
    const ids = new Map(entries.map(([id, [, name]]) => [name, id]));
    for (const [name, { id, outcome }] of this.#entries)
      if (outcome === 'acknowledged' && ids.get(name) !== id)
        failures.push(`R5: entry ${id} is not ${name}`);
    for (const key of sharedKeys) await read(`GET ${key}`);
    await read('PFCOUNT visitors');
    if (`${await read('KEYS brief:*')}` !== '') failures.push('R1: an expired key is visible');
    return { failures, contents: contents.join('\n') };
  }

  /** These checks write, so they run in one region after the comparison. */
  async checkByWriting(send: Send): Promise<string[]> {
    const failures: string[] = [];
    while ((await this.#consume(send)) > 0);
    const pending = (await send('XPENDING stream g - + 10000')) as [string][];
    for (const [id] of pending) this.#delivered.add(id);
    for (const [id] of (await send('XRANGE stream - +')) as [string][])
      if (!this.#delivered.has(id)) failures.push(`R10: the group has skipped entry ${id}`);
    for (const [name, { outcome }] of this.#visitors)
      if (outcome === 'acknowledged' && (await send(`PFADD visitors ${name}`)) !== 0)
        failures.push(`R1: the HyperLogLog lacks ${name}`);
    return failures;
  }

  #checkCounter(name: string, total: number): readonly string[] {
    const sum = (outcome: Outcome): number =>
      this.#increments
        .filter((one) => one.name === name && one.outcome === outcome)
        .reduce((all, { amount }) => all + amount, 0);
    const [least, most] = [sum('acknowledged'), sum('acknowledged') + sum('uncertain')];
    return total >= least && total <= most
      ? []
      : [`R2: ${name} is ${total}, not ${least} to ${most}`];
  }
}

function checkItem(
  name: string,
  { added, key, removals }: Item,
  isPresent: boolean,
): readonly string[] {
  const wasRemoved = removals.some(({ outcome }) => outcome === 'acknowledged');
  const mayBeRemoved = removals.some(({ outcome }) => outcome !== 'refused');
  if (isPresent && added.outcome === 'refused')
    return [`R1: ${name} was refused, but is in ${key}`];
  // A SET may be repeated after its first attempt has been deleted.
  const mayFollow =
    name === key &&
    removals.every(({ atMs }) => atMs < added.atMs + 100 || added.outcome === 'uncertain');
  if (isPresent && wasRemoved && !mayFollow) return [`R3: ${name} has returned to ${key}`];
  if (!isPresent && added.outcome === 'acknowledged' && !mayBeRemoved)
    return [`R1: ${name} is missing from ${key}`];
  return [];
}
