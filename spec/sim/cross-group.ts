/**
 * Transfers among four accounts that have no common owner, on six nodes (rule: cross-group isolation).
 *
 *   X1  every atomic read sees the right total
 *   X2  plain reads see two counters that are incremented together in the order of their commits
 *   X3  two transactions that watched the same version never both commit
 *   X4  without faults no request fails, even while the ring changes
 *   X5  afterwards, each acknowledged transfer has been applied once and each refused one not at all
 *   X6  afterwards, the accounts are writable and no lock or proposal is left
 *
 * With faults outside strict mode, only X6 applies.
 */
import { refusalPattern } from '../linearizability/recorder.ts';
import { injectFault } from './linear-faults.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { SimOutcome } from './simulate.ts';
import {
  type Requests,
  runWorkload,
  type WorkloadHarness,
  type WorkloadResult,
} from './workload-harness.ts';

const members = 6;
const initialBalance = 100;
const scenarios = ['healthy', 'faults', 'change', 'faults'] as const;
type Scenario = (typeof scenarios)[number];
const faultKinds = ['crash', 'crash', 'isolate', 'isolate', 'pause', 'link', 'reset'] as const;

/** Declares no keys, so each is discovered while the script runs. */
const transferScript = `redis.call('DECRBY', ARGV[1], ARGV[3]) redis.call('INCRBY', ARGV[2], ARGV[3])
  redis.call('RPUSH', 'journal', ARGV[4]) return 1`;
const totalScript = `local sum = 0
  for _, key in ipairs(KEYS) do sum = sum + redis.call('GET', key) end return sum`;

interface Transfer {
  readonly id: string;
  readonly from: string;
  readonly to: string;
  readonly amount: number;
  outcome: 'applied' | 'refused' | 'unknown';
}

export function simulateCrossGroup(seed: number): Promise<SimOutcome> {
  const isStrict = seed % 2 === 0;
  const scenario = scenarios[Math.floor(seed / 2) % scenarios.length] ?? 'healthy';
  return runWorkload(
    seed,
    'cross-group',
    (harness, random) => new Bank(harness, random, scenario, isStrict).run(),
    { members, directives: { partitions: '16', 'quorum-strict': isStrict ? 'yes' : 'no' } },
  );
}

class Bank {
  readonly #harness: WorkloadHarness;
  readonly #random: SeededRandom;
  readonly #scenario: Scenario;
  readonly #isStrict: boolean;
  readonly #failures: string[] = [];
  readonly #transfers: Transfer[] = [];
  #accounts: readonly string[] = [];
  /** The node whose clients may fail, because it is leaving. */
  #leaver: number | undefined;

  constructor(
    harness: WorkloadHarness,
    random: SeededRandom,
    scenario: Scenario,
    isStrict: boolean,
  ) {
    this.#harness = harness;
    this.#random = random;
    this.#scenario = scenario;
    this.#isStrict = isStrict;
  }

  async run(): Promise<WorkloadResult> {
    const { ring } = this.#harness;
    await ring.time.advance(3000);
    this.#accounts = await this.#chooseAccounts();
    for (const key of this.#accounts) await ring.run(0, 'SET', key, initialBalance);
    const clients = ring.present.flatMap((node) => [this.#write(node), this.#read(node)]);
    await ring.time.run(Promise.all([...clients, this.#disturb()]));
    for (let left = this.#scenario === 'healthy' ? 100 : 0; left > 0; left -= 1)
      await ring.time.run(this.#readDuringSlowCommit());
    await this.#harness.endFaults();
    await ring.time.advance(8000);
    await this.#checkOutcome();
    const mayBeInconsistent = this.#scenario === 'faults' && !this.#isStrict;
    const failures = this.#failures.filter((text) => !mayBeInconsistent || text.startsWith('X6'));
    const counts = new Map<string, number>();
    for (const { outcome } of this.#transfers)
      counts.set(`transfers ${outcome}`, (counts.get(`transfers ${outcome}`) ?? 0) + 1);
    return { failures: failures.slice(0, 5), counts };
  }

  async #chooseAccounts(): Promise<readonly string[]> {
    for (;;) {
      const keys = [...'abcd'].map((name) => `${name}${this.#random.below(1000)}`);
      const owners: string[] = [];
      for (const key of keys)
        owners.push(...((await this.#harness.ring.run(0, 'DYN.RING', 'OWNERS', key)) as string[]));
      const countOf = (owner: string): number => owners.filter((other) => other === owner).length;
      if (owners.every((owner) => countOf(owner) < keys.length)) return keys;
    }
  }

  async #disturb(): Promise<void> {
    const [harness, random] = [this.#harness, this.#random];
    if (this.#scenario === 'change') {
      await harness.sleep(random.between(0, 50));
      this.#leaver = random.chance(0.5) ? random.below(members) : undefined;
      if (this.#leaver === undefined) harness.join(random.between(0, 100));
      else harness.leave(this.#leaver, random.between(0, 100));
    }
    for (let left = this.#scenario === 'faults' ? random.between(1, 3) : 0; left > 0; left -= 1) {
      await harness.sleep(200 * random.unit());
      const [node = 0, other = 0] = random.shuffled([...Array(members).keys()]);
      const action = { kind: random.pick(faultKinds), node, other, atMs: 0, forMs: 0 };
      const undo = await injectFault(harness.ring, action, () => undefined);
      await harness.sleep(random.between(0, random.pick([300, 3000])));
      await undo();
    }
  }

  async #write(node: number): Promise<void> {
    for (let left = 8; left > 0; left -= 1) {
      await this.#harness.untilUp(node);
      await this.#harness.sleep(this.#random.pick([0, 0, 30]) * this.#random.unit());
      const kind = this.#random.below(5);
      if (kind === 0) await this.#claimVersion(node);
      else if (kind === 1) await this.#send(node, multi(['INCR', 'left'], ['INCR', 'right']));
      else await this.#transfer(node, kind === 2);
    }
  }

  async #transfer(node: number, usesScript: boolean): Promise<void> {
    const [from = '', to = ''] = this.#random.shuffled(this.#accounts);
    const [id, amount] = [`t${this.#transfers.length}`, this.#random.between(1, 9)];
    const transfer: Transfer = { id, from, to, amount, outcome: 'unknown' };
    this.#transfers.push(transfer);
    const requests = usesScript
      ? [['EVAL', transferScript, 0, from, to, amount, id]]
      : multi(['DECRBY', from, amount], ['INCRBY', to, amount], ['RPUSH', 'journal', id]);
    const reply = await this.#send(node, requests);
    if (reply === 1 || Array.isArray(reply)) transfer.outcome = 'applied';
    else if (refusalPattern.test(`${reply}`)) transfer.outcome = 'refused';
  }

  /** Watches a counter, and increments it in a transaction that also reads all accounts. */
  async #claimVersion(node: number): Promise<void> {
    const reads = this.#accounts.map((key) => ['GET', key]);
    const requests = [
      ['WATCH', 'version'],
      ['GET', 'version'],
      ...multi(['INCR', 'version'], ...reads),
    ];
    const replies = await this.#harness.send(node, requests);
    const [watched, seen] = replies;
    const result = replies[requests.length - 1];
    if (watched === '+OK' && Array.isArray(result) && result[0] - 1 > Number(seen))
      this.#failures.push(`X3: a client saw version ${seen} and committed ${result[0]}`);
  }

  async #read(node: number): Promise<void> {
    const accounts = this.#accounts;
    for (let left = 8; left > 0; left -= 1) {
      await this.#harness.untilUp(node);
      await this.#harness.sleep(30 * this.#random.unit());
      const reply = await this.#send(
        node,
        this.#random.pick<Requests>([
          multi(...accounts.map((key) => ['GET', key])),
          [['EVAL_RO', totalScript, accounts.length, ...accounts]],
          this.#isStrict ? [['MGET', ...accounts]] : multi(['MGET', ...accounts]),
        ]),
      );
      const total = Array.isArray(reply) ? sum(reply.flat()) : reply;
      if (typeof total === 'number' && total !== accounts.length * initialBalance)
        this.#failures.push(`X1: a reader saw ${reply}`);
      for (let pairs = 0; pairs < 4; pairs += 1) await this.#readCounters(node);
    }
  }

  async #readCounters(node: number): Promise<void> {
    const reads = this.#random.shuffled(['left', 'right']).map((key) => ['GET', key]);
    const [first = 0, second = Number.NaN] = (await this.#harness.send(node, reads)).map(Number);
    if (second < first)
      this.#failures.push(`X2: a counter was ${second} after the other was ${first}`);
  }

  /** Delays a commit on its way to the replicas of one key, and reads both keys meanwhile. */
  async #readDuringSlowCommit(): Promise<void> {
    const [harness, random] = [this.#harness, this.#random];
    const { network } = harness.ring;
    const hosts = harness.ring.present.map((node) => harness.ring.at(node).host);
    const ownersOf = async (key: string) =>
      (await this.#send(0, [['DYN.RING', 'OWNERS', key]])) as string[];
    const [fast, slow] = [`probe${random.u48()}`, `probe${random.u48()}`];
    const [executor = '', ...readers] = await ownersOf(fast);
    const [participant, ...replicas] = await ownersOf(slow);
    // The transaction must be able to execute without the delayed links.
    if (participant === executor || replicas.some((one) => [executor, ...readers].includes(one)))
      return;
    for (const replica of replicas) network.hold(executor, replica);
    const released = harness.sleep(120).then(() => {
      for (const replica of replicas) network.release(executor, replica);
    });
    const written = this.#send(hosts.indexOf(executor), multi(['INCR', fast], ['INCR', slow]));
    await harness.sleep(70);
    const read = random.chance(0.5) ? [['GET', fast]] : multi(['GET', fast]);
    const first = Number(await this.#send(hosts.indexOf(random.pick(readers)), read));
    const second = Number(await this.#send(hosts.indexOf(random.pick(replicas)), [['GET', slow]]));
    if (second < first) this.#failures.push(`X2: ${slow} was unchanged after ${fast} had changed`);
    await Promise.all([written, released]);
  }

  /** Returns the last reply, or undefined if it did not arrive. */
  async #send(node: number, requests: Requests): Promise<unknown> {
    const replies = await this.#harness.send(node, requests);
    const reply = replies[requests.length - 1];
    const hasFailed = reply === undefined || /(^|,)-[A-Z]/.test(`${reply}`);
    if (hasFailed && this.#scenario !== 'faults' && node !== this.#leaver)
      this.#failures.push(`X4: ${reply}`);
    return reply;
  }

  async #checkOutcome(): Promise<void> {
    const { ring } = this.#harness;
    const stayers = ring.present.filter((member) => member !== this.#leaver);
    const [node = 0] = stayers;
    const journal = (await ring.run(node, 'LRANGE', 'journal', 0, -1)) as readonly string[];
    const balances = new Map(this.#accounts.map((key) => [key, initialBalance]));
    for (const { id, from, to, amount, outcome } of this.#transfers) {
      const count = journal.filter((entry) => entry === id).length;
      if (count > Number(outcome !== 'refused') || count < Number(outcome === 'applied'))
        this.#failures.push(`X5: ${id} was ${outcome}, and is in the journal ${count} times`);
      balances.set(from, (balances.get(from) ?? 0) - count * amount);
      balances.set(to, (balances.get(to) ?? 0) + count * amount);
    }
    for (const [key, expected] of balances) {
      const found = await ring.run(node, 'INCRBY', key, 0);
      if (typeof found !== 'number') this.#failures.push(`X6: ${key} is not writable: ${found}`);
      else if (found !== expected) this.#failures.push(`X5: ${key} is ${found}, not ${expected}`);
    }
    await ring.time.advance(3000);
    for (const member of stayers) {
      const info = await ring.info(member);
      for (const field of ['locks_held', 'proposals_open'])
        if (info.get(field) !== '0') this.#failures.push(`X6: ${field} is ${info.get(field)}`);
    }
  }
}

function multi(...commands: Requests): Requests {
  return [['MULTI'], ...commands, ['EXEC']];
}

function sum(values: readonly unknown[]): number {
  return values.reduce<number>((total, value) => total + Number(value), 0);
}
