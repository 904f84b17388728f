/**
 * Strict transactions, scripts and pipelines append to lists and strings that have no common owner.
 * Links break and nodes stutter meanwhile, so that elections and recoveries keep interrupting each
 * other. The history must be strictly serializable (spec/linearizability/append-history.ts).
 */

import type { AppendOperation, AppendTransaction } from '../linearizability/append-history.ts';
import { checkAppendHistory } from '../linearizability/append-history.ts';
import { refusalPattern } from '../linearizability/recorder.ts';
import { injectFault } from './linear-faults.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { CommandArg } from './sim-connection.ts';
import type { SimOutcome } from './simulate.ts';
import { runWorkload, type WorkloadHarness, type WorkloadResult } from './workload-harness.ts';

const members = 5;
const faultKinds = [
  'link',
  'link',
  'link',
  'one-way',
  'hold',
  'reset',
  'lossy',
  'crash',
  'split',
] as const;
/** A string's values have this many digits, so that the reply of APPEND gives a position. */
const valueDigits = 5;
const script = `local replies = {}
  for at, command in ipairs(cjson.decode(ARGV[1])) do replies[at] = redis.call(unpack(command)) end
  return replies`;

export function simulateListAppend(seed: number): Promise<SimOutcome> {
  return runWorkload(seed, 'list-append', (harness, random) => new Appends(harness, random).run(), {
    members,
    directives: { partitions: '16', 'quorum-strict': 'yes' },
  });
}

class Appends {
  readonly #harness: WorkloadHarness;
  readonly #random: SeededRandom;
  readonly #keys: readonly string[];
  readonly #history: AppendTransaction[] = [];
  #lastValue = 0;
  #isDisturbed = true;

  constructor(harness: WorkloadHarness, random: SeededRandom) {
    this.#harness = harness;
    this.#random = random;
    this.#keys = Array.from(
      { length: random.between(4, 10) },
      (_, at) => `${random.pick(['list', 'string'])}${at}:${random.below(1000)}`,
    );
  }

  async run(): Promise<WorkloadResult> {
    const { ring } = this.#harness;
    await ring.time.advance(3000);
    const clients = ring.present.flatMap((node) => [this.#client(node), this.#client(node)]);
    await ring.time.run(Promise.all([...clients, this.#breakLinks(), this.#stutter()]));
    await this.#harness.endFaults();
    await ring.time.advance(8000);
    const lists = new Map<string, readonly number[]>();
    for (const key of this.#keys)
      lists.set(key, valuesIn(await ring.run(0, ...commandOf({ key }))));
    const counts = new Map<string, number>();
    for (const { outcome } of this.#history)
      counts.set(`appends ${outcome}`, (counts.get(`appends ${outcome}`) ?? 0) + 1);
    return { failures: checkAppendHistory(this.#history, lists).slice(0, 5), counts };
  }

  async #breakLinks(): Promise<void> {
    const [harness, random] = [this.#harness, this.#random];
    for (let left = random.between(2, 5); left > 0; left -= 1) {
      await harness.sleep(random.between(20, 300));
      const [node = 0, other = 0] = random.shuffled(harness.ring.present);
      const action = { kind: random.pick(faultKinds), node, other, atMs: 0, forMs: 0 };
      const undo = await injectFault(harness.ring, action, () => undefined);
      await harness.sleep(random.between(100, 1500));
      await undo();
    }
    this.#isDisturbed = false;
  }

  /** Imitates an overloaded machine, whose processes take turns. */
  async #stutter(): Promise<void> {
    const [harness, random] = [this.#harness, this.#random];
    const maxPauseMs = random.pick([5, 60, 300]);
    while (this.#isDisturbed) {
      const node = random.below(members);
      const { isUp, paused } = harness.ring.at(node);
      if (isUp && !paused) harness.pause(node, maxPauseMs * random.unit());
      await harness.sleep(1 + (maxPauseMs / 2) * random.unit());
    }
  }

  async #client(node: number): Promise<void> {
    const random = this.#random;
    while (this.#isDisturbed) {
      await this.#harness.sleep(random.pick([10, 150]) * random.unit());
      await this.#harness.untilUp(node);
      const keys = Array.from({ length: random.between(1, 3) }, () => random.pick(this.#keys));
      if (random.chance(0.7)) await this.#transact(node, keys);
      else await this.#pipeline(node, [...keys, ...keys]);
    }
  }

  async #transact(node: number, keys: readonly string[]): Promise<void> {
    const txn = this.#begin(keys, []);
    const commands = txn.operations.map(commandOf);
    const declared = this.#random.chance(0.7) ? keys : keys.slice(0, this.#random.below(2));
    const requests = this.#random.chance(0.6)
      ? [['MULTI'], ...commands, ['EXEC']]
      : [['EVAL', script, declared.length, ...declared, JSON.stringify(commands)]];
    const replies = await this.#harness.send(node, requests);
    this.#end(txn, replies[requests.length - 1]);
  }

  async #pipeline(node: number, keys: readonly string[]): Promise<void> {
    const txns: AppendTransaction[] = [];
    for (const key of keys) {
      const onSameKey = txns.filter(({ operations }) => operations[0]?.key === key);
      txns.push(this.#begin([key], onSameKey));
    }
    const requests = txns.flatMap(({ operations }) => operations.map(commandOf));
    const replies = await this.#harness.pipeline(node, requests);
    for (const [at, txn] of txns.entries())
      this.#end(txn, isFailure(replies[at]) ? replies[at] : [replies[at]]);
  }

  #begin(keys: readonly string[], follows: readonly AppendTransaction[]): AppendTransaction {
    const txn: AppendTransaction = {
      id: this.#history.length,
      operations: keys.map((key) =>
        this.#random.chance(0.6) ? { key, value: ++this.#lastValue } : { key },
      ),
      startMs: this.#harness.ring.time.nowMs,
      endMs: Number.POSITIVE_INFINITY,
      outcome: 'unknown',
      follows,
    };
    this.#history.push(txn);
    return txn;
  }

  /** `replies` is an error, or holds a reply for each operation. */
  #end(txn: AppendTransaction, replies: unknown): void {
    const { ring } = this.#harness;
    ring.trace.add('client', `T${txn.id} is ${txn.operations.map(commandOf).join(' ')}`);
    if (refusalPattern.test(`${replies}`)) txn.outcome = 'refused';
    if (!Array.isArray(replies)) return;
    txn.outcome = 'acknowledged';
    txn.endMs = ring.time.nowMs;
    for (const [at, operation] of txn.operations.entries()) {
      if (!('value' in operation)) operation.seen = valuesIn(replies[at]);
      else operation.length = replies[at] / (isList(operation.key) ? 1 : valueDigits);
    }
  }
}

function isList(key: string): boolean {
  return key.startsWith('list');
}

function isFailure(reply: unknown): boolean {
  return reply === undefined || /^-[A-Z]/.test(`${reply}`);
}

function commandOf(operation: AppendOperation): readonly CommandArg[] {
  const { key } = operation;
  if (!('value' in operation)) return isList(key) ? ['LRANGE', key, '0', '-1'] : ['GET', key];
  return [isList(key) ? 'RPUSH' : 'APPEND', key, `${operation.value}`.padStart(valueDigits, '0')];
}

function valuesIn(reply: unknown): readonly number[] {
  if (Array.isArray(reply)) return reply.map(Number);
  return (`${reply ?? ''}`.match(new RegExp(`.{1,${valueDigits}}`, 'g')) ?? []).map(Number);
}
