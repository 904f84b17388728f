/**
 * Transfers between accounts, by transactions and by scripts, through all nodes, while one kind of
 * trouble happens. An account is the list of its transfers: a text, or a hash. So every reader sees
 * which units it was shown, and not only whether the sum is right:
 *
 *   T1  a reader of all accounts together sees a transfer in both of its accounts or in none, and
 *       all that were acknowledged before
 *   T2  in the end that is so at every node, for the unanswered ones too: each transfer has happened
 *       once, or not at all
 *   T3  while all nodes are there, each is done; a clean stop puts none in doubt at other nodes
 *
 * A transfer whose client was told nothing may be seen by half until the owners have met. While
 * nodes disagree on what is up, transfers may replace one another, as two INCR may: after cuts and
 * long pauses that is counted, and fails no run.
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
/** Nodes may disagree on what is up. */
const divisive: ReadonlySet<Trouble> = new Set(['cut', 'long pause']);

const calm: ReadonlySet<Trouble> = new Set(['none', 'crowd', 'slow disks']);
/** Deposits and transfers follow each other closely, on two accounts. */
const pressing: ReadonlySet<Trouble> = new Set(['crowd', 'slow disks']);
/** Different nodes decide on them. */
const crowded = ['ann', 'eve'];
/** At each node more clients want the first account than it does requests at once. */
const crowdClients = 300;
const requestsOfClient: { readonly [trouble in Trouble]?: readonly [number, number] } = {
  crowd: [1, 3],
  'slow disks': [30, 80],
};
/** Longer than any run. */
const lifeSeconds = 86_400;

const accounts = ['ann', 'bob', 'eve', 'joe'];
/** A node that is silent for 800 ms is called down. */
const pauseMsMax = 600;
/** A slow disk takes up to so many times as long. */
const slownessMax = 20;
/** From its request until the last owner has stored it, a unit takes about so long. */
const unitMs = 12;

type Fate = 'acknowledged' | 'refused' | 'unknown';

interface Transfer {
  readonly id: string;
  readonly node: number;
  /** Two accounts, or one: money that comes from outside. */
  readonly between: readonly string[];
  untilMs: number;
  fate: Fate;
}

/** For each account how often it has each transfer. */
type Books = readonly (readonly [account: string, times: Readonly<Record<string, number>>])[];

/** What a reader was shown that began to ask at this time. */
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
  /** Nodes to which something has happened. */
  readonly #struck = new Set<number>();
  readonly #failures: string[] = [];
  readonly #counts = new Map<string, number>();
  /** Transfers from now on until one is disturbed. */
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

  /** A write that takes a place in the throttle: deposits of one account share theirs. */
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
    // The second key is declared, or found out on the way.
    const keys = kind === 1 ? ['2', from, to] : ['1', from];
    return [['eval', script, ...keys, name, to, ...rest]];
  }

  /** Something happens while a unit is on its way. */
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
    // One at a time.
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

  /** All accounts in one transaction; undefined: there was no answer. */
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
        (least < most && (rule === 'T2' || fate !== 'unknown') && 'by half') ||
        (most > 0 && fate === 'refused' && 'although refused') ||
        (most === 0 && untilMs < sinceMs && 'not at all');
      if (what === false) continue;
      const story = `${rule}: ${JSON.stringify(transfer)} happened ${what}`;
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

/** How often each transfer is in an account, in any order. */
function timesIn(book: unknown): Readonly<Record<string, number>> {
  const times = new Map<string, number>();
  const ids = typeof book === 'string' ? book.split(',').slice(0, -1) : [];
  for (const id of ids) times.set(id, (times.get(id) ?? 0) + 1);
  if (typeof book !== 'string') {
    for (const [id, count] of Object.entries(book ?? {})) times.set(id, Number(count));
  }
  return Object.fromEntries([...times].sort());
}
