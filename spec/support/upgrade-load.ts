/**
 * Clients that write every data type through all nodes of a real or simulated ring while its nodes
 * restart. They share their keys, so two coordinators for one key would lose an update.
 */

export type Words = readonly string[];

/** Pipelines the commands on one connection. An error is returned as text that starts with `-`. */
export type SendCommands = (commands: readonly Words[]) => Promise<readonly unknown[]>;

interface Workload {
  /** Commands that add the unique item `id`. */
  add(key: string, id: string): readonly Words[];
  /** A command that counts the items. */
  count(key: string): Words;
  /** False if the replies to `add` are wrong. */
  check?(replies: readonly unknown[], id: string): boolean;
}

const parse = (text: string): Words[] => text.split('; ').map((line) => line.split(' '));

/** In the commands, `$k` stands for the key and `$i` for the item. */
function workload(add: string, count: string, check?: Workload['check']): Workload {
  return {
    add: (key, id) => parse(add.replaceAll('$k', key).replaceAll('$i', id)),
    count: (key) => count.replaceAll('$k', key).split(' '),
    ...(check && { check }),
  };
}

const endsWithItem: Workload['check'] = (replies, id) => String(replies.at(-1)) === id;
const script = "redis.call('SET',KEYS[1],1+(redis.call('GET',KEYS[1])or(0)))";

/** Workloads with the same name share a key. */
const workloads: readonly (readonly [name: string, Workload])[] = [
  ['counter', workload('INCR $k', 'GET $k')],
  ['counter', workload(`EVAL ${script} 1 $k`, 'GET $k')],
  ['counter', workload('MULTI; INCR $k; HINCRBY $k:other n 1; EXEC', 'GET $k')],
  ['plain-counter', workload('INCR $k', 'GET $k')],
  ['string', workload('APPEND $k x', 'STRLEN $k')],
  ['bitmap', workload('SETBIT $k $i 1', 'BITCOUNT $k')],
  ['hash', workload('HSET $k $i x', 'HLEN $k')],
  ['field', workload('HINCRBY $k n 1', 'HGET $k n')],
  ['list', workload('RPUSH $k $i', 'LLEN $k')],
  ['queue', workload('RPUSH $k $i $i; LPOP $k', 'LLEN $k')],
  ['queue', workload('RPUSH $k $i $i; BLPOP $k 5', 'LLEN $k')],
  ['set', workload('SADD $k $i', 'SCARD $k')],
  ['zset', workload('ZADD $k $i $i', 'ZCARD $k')],
  ['stream', workload('XADD $k * n $i', 'XLEN $k')],
];

/** Pipelines on new keys. Each leaves the item in `$k`, unless its commands are reordered. */
const overwrites: readonly Workload[] = [
  'SET $k 0; SET $k $i',
  'MSET $k 0 $k:b 0; SET $k $i',
  'SET $k 0; MSET $k $i $k:b $i',
  'MSET a$i 0 $k $i b$i 0',
  'SET $k 5; DEL $k $k:b; INCRBY $k $i',
  'HSET $k f v; SET $k 0; GETDEL $k; APPEND $k $i; EXPIRE $k 9999',
].map((commands) => workload(`${commands}; GET $k`, 'GET $k', endsWithItem));

const tags = 6;
const depths = [1, 8];

export class UpgradeLoad {
  /** The number of workload steps that have succeeded. */
  acknowledged = 0;
  readonly #connect: (node: number) => SendCommands;
  readonly #below: (limit: number) => number;
  readonly #problems = new Set<string>();
  /** The number that each read must return, by key. */
  readonly #expected = new Map<string, { readonly read: Words; value: number }>();
  readonly #clients = new Map<number, Promise<unknown>>();
  #items = 0;

  /** `below` returns a random integer. */
  constructor(connect: (node: number) => SendCommands, below: (limit: number) => number) {
    this.#connect = connect;
    this.#below = below;
  }

  /** Starts one plain and one pipelining client on the node. */
  start(node: number): void {
    this.#clients.set(node, Promise.all(depths.map((depth) => this.#run(node, depth))));
  }

  /** Waits for the replies to the node's clients, so that every write has a known outcome. */
  async stop(node: number): Promise<void> {
    const finished = this.#clients.get(node);
    this.#clients.delete(node);
    await finished;
  }

  /** Stops all clients, and describes their errors and any lost or repeated write. */
  async findProblems(node: number): Promise<readonly string[]> {
    await Promise.all([...this.#clients.keys()].map((one) => this.stop(one)));
    const expected = [...this.#expected.values()];
    const found = await this.#connect(node)(expected.map(({ read }) => read));
    for (const [at, { read, value }] of expected.entries()) {
      if (Number(found[at]) !== value)
        this.#problems.add(`${read.join(' ')} returns ${found[at]} instead of ${value}`);
    }
    return [...this.#problems];
  }

  async #run(node: number, depth: number): Promise<void> {
    const send = this.#connect(node);
    do await Promise.all(Array.from({ length: depth }, () => this.#step(node, send)));
    while (this.#clients.has(node));
  }

  async #step(node: number, send: SendCommands): Promise<void> {
    this.#items += 1;
    const id = String(this.#items);
    const choice = this.#below(workloads.length + overwrites.length);
    const shared = workloads[choice];
    const [name, chosen] = shared ?? [id, overwrites[choice - workloads.length] as Workload];
    const key = `{${this.#below(tags)}}${name}`;
    const commands = chosen.add(key, id);
    const replies = await send(commands);
    const hasFailed = replies.flat().some((reply) => String(reply).startsWith('-'));
    if (hasFailed || chosen.check?.(replies, id) === false) {
      const text = commands.map((words) => words.join(' ')).join('; ');
      this.#problems.add(`n${node + 1}: ${text} returned ${replies.join('; ')}`);
      return;
    }
    this.acknowledged += 1;
    const expected = this.#expected.get(key) ?? { read: chosen.count(key), value: 0 };
    expected.value += shared ? 1 : Number(id);
    this.#expected.set(key, expected);
  }
}
