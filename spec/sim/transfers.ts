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
import { refusalPattern } from '../linearizability/recorder.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { SimOutcome } from './simulate.ts';
import {
  nodes,
  type Requests,
  runWorkload,
  type WorkloadHarness,
  type WorkloadResult,
} from './workload-harness.ts';

const scenarios = [
  ...(['none', 'crowd', 'crash', 'crash', 'dark', 'dark', 'restart', 'restart'] as const),
  ...(['pause', 'cut', 'long pause', 'slow disks'] as const),
] as const;
type Scenario = (typeof scenarios)[number];
/** Scenarios in which nodes may disagree on which members are up. */
const splitBrainScenarios: ReadonlySet<Scenario> = new Set(['cut', 'long pause']);

const faultFreeScenarios: ReadonlySet<Scenario> = new Set(['none', 'crowd', 'slow disks']);
/** Scenarios with rapid deposits and transfers on only two accounts. */
const contendedScenarios: ReadonlySet<Scenario> = new Set(['crowd', 'slow disks']);
/** Two accounts with different coordinators. */
const contendedAccounts = ['ann', 'eve'];
/** Enough clients that requests for the first account exceed each node's concurrency limit. */
const crowdClients = 300;
const requestsOfClient: { readonly [trouble in Scenario]?: readonly [number, number] } = {
  crowd: [1, 3],
  'slow disks': [30, 80],
};
/** Long enough that no account expires during a run. */
const ttlSeconds = 86_400;

const accounts = ['ann', 'bob', 'eve', 'joe'];
/** Stays below the 800 ms of silence after which a node is marked down. */
const maxPauseMs = 600;
/** Maximum latency multiplier of a slow disk. */
const maxSlowness = 20;
/** Approximate time from a transaction's request until the last owner has stored it. */
const transactionMs = 12;

type TransferOutcome = 'acknowledged' | 'refused' | 'unknown';

interface Transfer {
  readonly id: string;
  readonly node: number;
  /** Two accounts for a transfer, or one for a deposit. */
  readonly between: readonly string[];
  untilMs: number;
  fate: TransferOutcome;
}

/** For each account, the number of times that it contains each transfer id. */
type Books = readonly (readonly [account: string, times: Readonly<Record<string, number>>])[];

/** The result of reading all accounts, and the time at which the read started. */
interface Observation {
  readonly books: Books;
  readonly sinceMs: number;
}

const never = Number.POSITIVE_INFINITY;

export function simulateTransfers(seed: number): Promise<SimOutcome> {
  return runWorkload(seed, 'transfers', (harness, random) => new Bank(harness, random).run());
}

class Bank {
  readonly #harness: WorkloadHarness;
  readonly #random: SeededRandom;
  readonly #scenario: Scenario;
  readonly #accounts: readonly string[];
  readonly #isText: boolean;
  readonly #transfers = new Map<string, Transfer>();
  readonly #observations: Observation[] = [];
  /** Nodes that have been hit by a fault. */
  readonly #faultedNodes = new Set<number>();
  readonly #failures: string[] = [];
  readonly #counts = new Map<string, number>();
  /** Number of transfers until the next fault. */
  #transfersUntilFault: number;
  #faultsLeft: number;

  constructor(harness: WorkloadHarness, random: SeededRandom) {
    this.#harness = harness;
    this.#random = random;
    this.#scenario = random.pick(scenarios);
    this.#accounts = contendedScenarios.has(this.#scenario) ? contendedAccounts : accounts;
    this.#isText = random.chance(0.5);
    this.#transfersUntilFault = random.below(8);
    this.#faultsLeft = faultFreeScenarios.has(this.#scenario) ? 0 : random.between(1, 3);
  }

  async run(): Promise<WorkloadResult> {
    const { ring } = this.#harness;
    const random = this.#random;
    const isCrowd = this.#scenario === 'crowd';
    if (this.#scenario === 'slow disks') {
      for (const { disk } of ring.machines) disk.slowness = random.between(1, maxSlowness);
    }
    const clients = isCrowd ? crowdClients : random.between(3, 6);
    const [fewest, most] = requestsOfClient[this.#scenario] ?? [5, 20];
    const clientRuns = Array.from({ length: clients }, (_, at) =>
      this.#runClient(at % nodes, random.between(fewest, most)),
    );
    await ring.time.run(Promise.all(clientRuns));
    const result = await this.#harness.healAndConverge((node) => this.#readState(node));
    this.#count(`transfers, ${this.#scenario}`);
    for (const look of this.#observations) this.#check('T1', look);
    if (result === undefined) this.#failures.push('T2: nodes differ');
    else this.#check('T2', { books: JSON.parse(result), sinceMs: ring.time.nowMs });
    return { failures: this.#failures, counts: this.#counts };
  }

  async #readState(node: number): Promise<string> {
    const books = await this.#read(node);
    return books === undefined ? `CLUSTERDOWN at ${node}` : JSON.stringify(books);
  }

  async #runClient(node: number, count: number): Promise<void> {
    const isCrowd = this.#scenario === 'crowd';
    for (let left = count; left > 0; left -= 1) {
      await this.#harness.sleep(
        this.#random.below(contendedScenarios.has(this.#scenario) ? 4 : 60),
      );
      await this.#harness.untilUp(node);
      if (isCrowd && this.#random.chance(0.6)) await this.#renewTtl(node);
      else if (this.#random.chance(isCrowd ? 0.9 : 0.6)) await this.#transfer(node);
      else await this.#observe(node);
    }
  }

  /**
   * Sends an EXPIRE, which takes its own throttle slot, whereas deposits to an account share one.
   */
  async #renewTtl(node: number): Promise<void> {
    const [account = ''] = this.#accounts;
    const [reply] = await this.#harness.send(node, [['expire', account, `${ttlSeconds}`]]);
    if (typeof reply !== 'number') this.#failures.push(`T3: EXPIRE ${account}: ${reply}`);
  }

  async #transfer(node: number): Promise<void> {
    const id = `t${this.#transfers.size + 1}`;
    const isDeposit = this.#random.chance(contendedScenarios.has(this.#scenario) ? 0.5 : 0.1);
    const between = isDeposit
      ? this.#accounts.slice(0, 1)
      : this.#random.shuffled(this.#accounts).slice(0, 2);
    const transfer: Transfer = { id, node, between, untilMs: never, fate: 'unknown' };
    this.#transfers.set(id, transfer);
    this.#maybeScheduleFault(node);
    const replies = await this.#harness.send(node, this.#requestsFor(transfer));
    transfer.fate = outcomeOf(replies.at(-1));
    if (transfer.fate === 'acknowledged') transfer.untilMs = this.#harness.ring.time.nowMs;
    else this.#checkFailure(transfer, replies.at(-1));
    this.#count(`${transfer.fate}, ${this.#scenario}`);
  }

  #requestsFor({ id, between }: Transfer): Requests {
    const [from = '', to = ''] = between;
    const command = this.#isText ? ['append', `${id},`] : ['hincrby', id, '1'];
    const [name = '', ...rest] = command;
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
  #maybeScheduleFault(node: number): void {
    this.#transfersUntilFault -= 1;
    if (this.#transfersUntilFault > 0 || this.#faultsLeft === 0) return;
    this.#faultsLeft -= 1;
    this.#transfersUntilFault = this.#random.between(4, 16);
    this.#harness.ring.time
      .timers()
      .after(this.#random.unit() * transactionMs, () => this.#injectFault(node));
  }

  #injectFault(node: number): void {
    const harness = this.#harness;
    const random = this.#random;
    const { ring } = harness;
    // Allow only one fault at a time.
    const hasActiveFault = ring.machines.some(
      ({ paused, state }) => paused || state === 'stopping',
    );
    if (!ring.allUp || hasActiveFault) return;
    const victim = random.chance(0.7) ? node : random.below(nodes);
    const forMs = random.between(10, 3000);
    this.#faultedNodes.add(victim);
    const injectors: { readonly [trouble in Scenario]: () => void } = {
      none: () => undefined,
      crowd: () => undefined,
      'slow disks': () => undefined,
      crash: () => harness.crash(victim, forMs),
      dark: () => {
        for (let one = 0; one < nodes; one += 1) harness.crash(one, random.below(100));
      },
      restart: () => harness.restart(victim),
      pause: () => harness.pause(victim, random.between(50, maxPauseMs)),
      cut: () => harness.isolate([victim], forMs),
      'long pause': () => harness.pause(victim, 1000 + forMs),
    };
    injectors[this.#scenario]();
  }

  /** Reads all accounts in one transaction. Returns undefined if it fails. */
  async #read(node: number): Promise<Books | undefined> {
    const look = this.#isText ? 'get' : 'hgetall';
    const looks = this.#accounts.map((account) => [look, account]);
    const replies = await this.#harness.send(node, [['multi'], ...looks, ['exec']]);
    const result = replies.at(-1);
    if (!Array.isArray(result)) return undefined;
    return this.#accounts.map((account, at) => [account, countTransfers(result[at])]);
  }

  async #observe(node: number): Promise<void> {
    const sinceMs = this.#harness.ring.time.nowMs;
    const books = await this.#read(node);
    if (books !== undefined) this.#observations.push({ books, sinceMs });
  }

  #checkFailure(transfer: Transfer, reply: unknown): void {
    const isSpared = !this.#faultedNodes.has(transfer.node);
    const isBroken =
      faultFreeScenarios.has(this.#scenario) ||
      (this.#scenario === 'restart' && isSpared && transfer.fate === 'unknown');
    if (isBroken)
      this.#failures.push(`T3: ${JSON.stringify(transfer)}, ${this.#scenario}: ${reply}`);
  }

  #check(rule: 'T1' | 'T2', { books, sinceMs }: Observation): void {
    for (const transfer of this.#transfers.values()) {
      const { id, between, fate, untilMs } = transfer;
      const own = books.filter(([account]) => between.includes(account));
      const times = own.map(([, known]) => known[id] ?? 0);
      const [least, most] = [Math.min(...times), Math.max(...times)];
      const anomaly =
        (most > 1 && 'twice') ||
        (least < most && (rule === 'T2' || fate !== 'unknown') && 'partially') ||
        (most > 0 && fate === 'refused' && 'although refused') ||
        (most === 0 && untilMs < sinceMs && 'zero times');
      if (anomaly === false) continue;
      const description = `${rule}: ${JSON.stringify(transfer)} was applied ${anomaly}`;
      this.#harness.ring.trace.add(
        'bank',
        `${description}: ${JSON.stringify(books)} since ${sinceMs}`,
      );
      if (splitBrainScenarios.has(this.#scenario))
        this.#count(`${rule} ${anomaly}, ${this.#scenario}`);
      else this.#failures.push(`${description} (${this.#scenario})`);
    }
  }

  #count(name: string): void {
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
  }
}

function outcomeOf(reply: unknown): TransferOutcome {
  if (typeof reply === 'string' && refusalPattern.test(reply)) return 'refused';
  return typeof reply === 'number' ||
    (Array.isArray(reply) && reply.every((one) => typeof one === 'number'))
    ? 'acknowledged'
    : 'unknown';
}

/** Counts the occurrences of each transfer id in an account. */
function countTransfers(book: unknown): Readonly<Record<string, number>> {
  const times = new Map<string, number>();
  const ids = typeof book === 'string' ? book.split(',').slice(0, -1) : [];
  for (const id of ids) times.set(id, (times.get(id) ?? 0) + 1);
  if (typeof book !== 'string') {
    for (const [id, count] of Object.entries(book ?? {})) times.set(id, Number(count));
  }
  return Object.fromEntries([...times].sort());
}
