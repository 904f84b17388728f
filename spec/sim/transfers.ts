/**
 * Bank workload. Clients transfer between accounts with transactions and scripts, through all
 * nodes, under one kind of fault. An account is a string or hash that lists its transfer ids, so a
 * read shows exactly which transactions it observed, not just a balance:
 *
 *   T1  an atomic read of all accounts sees each transfer in both of its accounts or in neither,
 *       and sees every transfer that was acknowledged earlier
 *   T2  after healing this holds on every node, including for transfers with an unknown outcome:
 *       each was applied once or not at all
 *   T3  every transfer succeeds while all nodes are up, and a clean stop makes no transfer
 *       uncertain on other nodes
 *
 * A transfer with an unknown outcome may be partially visible until the owners have synchronized.
 * While nodes disagree on which members are up, transfers can overwrite each other, as concurrent
 * INCRs can. After cuts and long pauses such anomalies are counted but do not fail the run.
 */
import { refusals } from '../linearizability/recorder.ts';
import { type Errands, type Findings, nodes, type Requests, runErrands } from './errands.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { Outcome } from './simulate.ts';

const troubles = [
  ...(['none', 'crowd', 'crash', 'crash', 'dark', 'dark', 'restart', 'restart'] as const),
  ...(['pause', 'cut', 'long pause', 'slow disks'] as const),
] as const;
type Trouble = (typeof troubles)[number];
/** Scenarios in which nodes may disagree on which members are up. */
const divisive: ReadonlySet<Trouble> = new Set(['cut', 'long pause']);

const calm: ReadonlySet<Trouble> = new Set(['none', 'crowd', 'slow disks']);
/** Scenarios with rapid deposits and transfers on only two accounts. */
const pressing: ReadonlySet<Trouble> = new Set(['crowd', 'slow disks']);
/** Two accounts with different coordinators. */
const crowded = ['ann', 'eve'];
/** Enough clients that requests for the first account exceed each node's concurrency limit. */
const crowdClients = 300;
const requestsOfClient: { readonly [trouble in Trouble]?: readonly [number, number] } = {
  crowd: [1, 3],
  'slow disks': [30, 80],
};
/** Long enough that no account expires during a run. */
const lifeSeconds = 86_400;

const accounts = ['ann', 'bob', 'eve', 'joe'];
/** Stays below the 800 ms of silence after which a node is marked down. */
const pauseMsMax = 600;
/** Maximum latency multiplier of a slow disk. */
const slownessMax = 20;
/** Approximate time from a transaction's request until the last owner has stored it. */
const unitMs = 12;

type Fate = 'acknowledged' | 'refused' | 'unknown';

interface Transfer {
  readonly id: string;
  readonly node: number;
  /** Two accounts for a transfer, or one for a deposit. */
  readonly between: readonly string[];
  untilMs: number;
  fate: Fate;
}

/** For each account, the number of times that it contains each transfer id. */
type Books = readonly (readonly [account: string, times: Readonly<Record<string, number>>])[];

/** The result of reading all accounts, and the time at which the read started. */
interface Look {
  readonly books: Books;
  readonly sinceMs: number;
}

const never = Number.POSITIVE_INFINITY;

export function simulateTransfers(seed: number): Promise<Outcome> {
  return runErrands(seed, 'transfers', (errands, random) => new Bank(errands, random).play());
}

class Bank {
  readonly #errands: Errands;
  readonly #random: SeededRandom;
  readonly #trouble: Trouble;
  readonly #accounts: readonly string[];
  readonly #isText: boolean;
  readonly #transfers = new Map<string, Transfer>();
  readonly #looks: Look[] = [];
  /** Nodes that have been hit by a fault. */
  readonly #struck = new Set<number>();
  readonly #failures: string[] = [];
  readonly #counts = new Map<string, number>();
  /** Number of transfers until the next fault. */
  #calm: number;
  #blows: number;

  constructor(errands: Errands, random: SeededRandom) {
    this.#errands = errands;
    this.#random = random;
    this.#trouble = random.pick(troubles);
    this.#accounts = pressing.has(this.#trouble) ? crowded : accounts;
    this.#isText = random.chance(0.5);
    this.#calm = random.below(8);
    this.#blows = calm.has(this.#trouble) ? 0 : random.between(1, 3);
  }

  async play(): Promise<Findings> {
    const { ring } = this.#errands;
    const random = this.#random;
    const isCrowd = this.#trouble === 'crowd';
    if (this.#trouble === 'slow disks') {
      for (const { disk } of ring.machines) disk.slowness = random.between(1, slownessMax);
    }
    const clients = isCrowd ? crowdClients : random.between(3, 6);
    const [fewest, most] = requestsOfClient[this.#trouble] ?? [5, 20];
    const visits = Array.from({ length: clients }, (_, at) =>
      this.#visit(at % nodes, random.between(fewest, most)),
    );
    await ring.time.run(Promise.all(visits));
    const answer = await this.#errands.settled((node) => this.#answer(node));
    this.#count(`transfers, ${this.#trouble}`);
    for (const look of this.#looks) this.#judge('T1', look);
    if (answer === undefined) this.#failures.push('T2: nodes differ');
    else this.#judge('T2', { books: JSON.parse(answer), sinceMs: ring.time.nowMs });
    return { failures: this.#failures, counts: this.#counts };
  }

  async #answer(node: number): Promise<string> {
    const books = await this.#read(node);
    return books === undefined ? `CLUSTERDOWN at ${node}` : JSON.stringify(books);
  }

  async #visit(node: number, count: number): Promise<void> {
    const isCrowd = this.#trouble === 'crowd';
    for (let left = count; left > 0; left -= 1) {
      await this.#errands.sleep(this.#random.below(pressing.has(this.#trouble) ? 4 : 60));
      await this.#errands.untilUp(node);
      if (isCrowd && this.#random.chance(0.6)) await this.#prolong(node);
      else if (this.#random.chance(isCrowd ? 0.9 : 0.6)) await this.#move(node);
      else await this.#look(node);
    }
  }

  /**
   * Sends an EXPIRE, which takes its own throttle slot, whereas deposits to an account share one.
   */
  async #prolong(node: number): Promise<void> {
    const [account = ''] = this.#accounts;
    const [reply] = await this.#errands.ask(node, [['expire', account, `${lifeSeconds}`]]);
    if (typeof reply !== 'number') this.#failures.push(`T3: EXPIRE ${account}: ${reply}`);
  }

  async #move(node: number): Promise<void> {
    const id = `t${this.#transfers.size + 1}`;
    const isDeposit = this.#random.chance(pressing.has(this.#trouble) ? 0.5 : 0.1);
    const between = isDeposit
      ? this.#accounts.slice(0, 1)
      : this.#random.shuffled(this.#accounts).slice(0, 2);
    const transfer: Transfer = { id, node, between, untilMs: never, fate: 'unknown' };
    this.#transfers.set(id, transfer);
    this.#disturb(node);
    const replies = await this.#errands.ask(node, this.#requestsFor(transfer));
    transfer.fate = fateIn(replies.at(-1));
    if (transfer.fate === 'acknowledged') transfer.untilMs = this.#errands.ring.time.nowMs;
    else this.#judgeDoubt(transfer, replies.at(-1));
    this.#count(`${transfer.fate}, ${this.#trouble}`);
  }

  #requestsFor({ id, between }: Transfer): Requests {
    const [from = '', to = ''] = between;
    const note = this.#isText ? ['append', `${id},`] : ['hincrby', id, '1'];
    const [name = '', ...rest] = note;
    if (between.length === 1) return [[name, from, ...rest]];
    const kind = this.#random.below(3);
    if (kind === 0) {
      return [['multi'], ...between.map((account) => [name, account, ...rest]), ['exec']];
    }
    const script = `redis.call(ARGV[1], KEYS[1], unpack(ARGV, 3))
      redis.call(ARGV[1], KEYS[2] or ARGV[2], unpack(ARGV, 3)) return 1`;
    // The second key is either declared or discovered while the script runs.
    const keys = kind === 1 ? ['2', from, to] : ['1', from];
    return [['eval', script, ...keys, name, to, ...rest]];
  }

  /** Occasionally schedules a fault to hit while the next transaction is in flight. */
  #disturb(node: number): void {
    this.#calm -= 1;
    if (this.#calm > 0 || this.#blows === 0) return;
    this.#blows -= 1;
    this.#calm = this.#random.between(4, 16);
    this.#errands.ring.time.timers().after(this.#random.unit() * unitMs, () => this.#strike(node));
  }

  #strike(node: number): void {
    const errands = this.#errands;
    const random = this.#random;
    const { ring } = errands;
    // Allow only one fault at a time.
    const isStruck = ring.machines.some(({ paused, state }) => paused || state === 'stopping');
    if (!ring.isWhole || isStruck) return;
    const victim = random.chance(0.7) ? node : random.below(nodes);
    const forMs = random.between(10, 3000);
    this.#struck.add(victim);
    const strikes: { readonly [trouble in Trouble]: () => void } = {
      none: () => undefined,
      crowd: () => undefined,
      'slow disks': () => undefined,
      crash: () => errands.crash(victim, forMs),
      dark: () => {
        for (let one = 0; one < nodes; one += 1) errands.crash(one, random.below(100));
      },
      restart: () => errands.restart(victim),
      pause: () => errands.pause(victim, random.between(50, pauseMsMax)),
      cut: () => errands.cutOff([victim], forMs),
      'long pause': () => errands.pause(victim, 1000 + forMs),
    };
    strikes[this.#trouble]();
  }

  /** Reads all accounts in one transaction. Returns undefined if it fails. */
  async #read(node: number): Promise<Books | undefined> {
    const look = this.#isText ? 'get' : 'hgetall';
    const looks = this.#accounts.map((account) => [look, account]);
    const replies = await this.#errands.ask(node, [['multi'], ...looks, ['exec']]);
    const answer = replies.at(-1);
    if (!Array.isArray(answer)) return undefined;
    return this.#accounts.map((account, at) => [account, timesIn(answer[at])]);
  }

  async #look(node: number): Promise<void> {
    const sinceMs = this.#errands.ring.time.nowMs;
    const books = await this.#read(node);
    if (books !== undefined) this.#looks.push({ books, sinceMs });
  }

  #judgeDoubt(transfer: Transfer, reply: unknown): void {
    const isSpared = !this.#struck.has(transfer.node);
    const isBroken =
      calm.has(this.#trouble) ||
      (this.#trouble === 'restart' && isSpared && transfer.fate === 'unknown');
    if (isBroken)
      this.#failures.push(`T3: ${JSON.stringify(transfer)}, ${this.#trouble}: ${reply}`);
  }

  #judge(rule: 'T1' | 'T2', { books, sinceMs }: Look): void {
    for (const transfer of this.#transfers.values()) {
      const { id, between, fate, untilMs } = transfer;
      const own = books.filter(([account]) => between.includes(account));
      const times = own.map(([, known]) => known[id] ?? 0);
      const [least, most] = [Math.min(...times), Math.max(...times)];
      const what =
        (most > 1 && 'twice') ||
        (least < most && (rule === 'T2' || fate !== 'unknown') && 'partially') ||
        (most > 0 && fate === 'refused' && 'although refused') ||
        (most === 0 && untilMs < sinceMs && 'zero times');
      if (what === false) continue;
      const story = `${rule}: ${JSON.stringify(transfer)} was applied ${what}`;
      this.#errands.ring.trace.add('bank', `${story}: ${JSON.stringify(books)} since ${sinceMs}`);
      if (divisive.has(this.#trouble)) this.#count(`${rule} ${what}, ${this.#trouble}`);
      else this.#failures.push(`${story} (${this.#trouble})`);
    }
  }

  #count(name: string): void {
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
  }
}

function fateIn(reply: unknown): Fate {
  if (typeof reply === 'string' && refusals.test(reply)) return 'refused';
  return typeof reply === 'number' ||
    (Array.isArray(reply) && reply.every((one) => typeof one === 'number'))
    ? 'acknowledged'
    : 'unknown';
}

/** Counts the occurrences of each transfer id in an account. */
function timesIn(book: unknown): Readonly<Record<string, number>> {
  const times = new Map<string, number>();
  const ids = typeof book === 'string' ? book.split(',').slice(0, -1) : [];
  for (const id of ids) times.set(id, (times.get(id) ?? 0) + 1);
  if (typeof book !== 'string') {
    for (const [id, count] of Object.entries(book ?? {})) times.set(id, Number(count));
  }
  return Object.fromEntries([...times].sort());
}
