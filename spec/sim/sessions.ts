/**
 * Web session workload. Each session is a hash whose TTL is renewed on every visit, while links are
 * cut and nodes crash, pause and restart. The next visit comes before the hash expires, after it
 * expires, or after it has been purged. Every value is unique, which shows whether it predates the
 * expiry:
 *
 *   C3  expired fields are never returned or counted again, and later writes are visible
 */

import type { SeededRandom } from './seeded-random.ts';
import type { SimOutcome } from './simulate.ts';
import { runWorkload, type WorkloadHarness, type WorkloadResult } from './workload-harness.ts';

/** Upper bound on the clock skew between nodes. */
const slackMs = 100;
/** How late a request with an unknown outcome may still take effect. */
const uncertainWindowMs = 15_000;
const fields = ['user', 'cart', 'seen', 'lang'];
const ttlsMs = [500, 2000, 10_000];
/** Delays between visits. The longest gives the nodes time to purge an expired session. */
const visitDelaysMs = [100, 1000, 5000, 30_000, 200_000];

export function simulateSessions(seed: number): Promise<SimOutcome> {
  return runWorkload(seed, 'sessions', async (harness, random): Promise<WorkloadResult> => {
    const visitors = ['session:1', 'session:2', 'session:3'].map(
      (key) => new Visitor(harness, random, key),
    );
    const clientsDone = Promise.all(visitors.map((visitor) => visitor.run(random.between(4, 12))));
    const faultsDone = injectFaults(harness, random, clientsDone);
    await harness.ring.time.run(clientsDone);
    await harness.ring.time.run(faultsDone);
    const failures = visitors.flatMap((visitor) => visitor.failures);
    return { failures, counts: new Map([['sessions', visitors.length]]) };
  });
}

/** Injects one fault after another until all clients have finished. */
async function injectFaults(
  harness: WorkloadHarness,
  random: SeededRandom,
  clientsDone: Promise<unknown>,
): Promise<void> {
  let isFinished = false;
  void clientsDone.then(() => {
    isFinished = true;
  });
  while (!isFinished) {
    await harness.sleep(random.pick([500, 5000, 60_000]));
    const node = random.below(3);
    const forMs = random.pick([300, 3000, 20_000]);
    const kind = random.pick(['cut', 'crash', 'pause', 'restart'] as const);
    const { isUp, paused } = harness.ring.at(node);
    if (kind === 'cut') harness.isolate([node], forMs);
    else if (!isUp || paused) continue;
    else if (kind === 'restart') harness.restart(node);
    else harness[kind](node, forMs);
    await harness.sleep(forMs);
  }
}

/** A client that repeatedly updates one session through random nodes. */
class Visitor {
  readonly failures: string[] = [];
  readonly #harness: WorkloadHarness;
  readonly #random: SeededRandom;
  readonly #key: string;
  #values = 0;
  /** The first value of the key's current generation. All lower values have expired. */
  #firstLiveValue = 1;
  /** The latest time at which the key may still exist. */
  #untilMs = Number.NEGATIVE_INFINITY;

  constructor(harness: WorkloadHarness, random: SeededRandom, key: string) {
    this.#harness = harness;
    this.#random = random;
    this.#key = key;
  }

  async run(visits: number): Promise<void> {
    for (let left = visits; left > 0; left -= 1) {
      await this.#harness.sleep(this.#random.pick(visitDelaysMs));
      await this.#visit();
    }
  }

  async #visit(): Promise<void> {
    const { time } = this.#harness.ring;
    const node = this.#random.below(3);
    await this.#harness.untilUp(node);
    const isNew = time.nowMs > this.#untilMs;
    if (isNew) this.#firstLiveValue = this.#values + 1;
    const pairs = fields
      .filter(() => this.#random.chance(0.5))
      .flatMap((field) => {
        this.#values += 1;
        return [field, `${this.#values}`];
      });
    const ttlMs = this.#random.pick(ttlsMs);
    const replies = await this.#harness.send(node, [
      ['MULTI'],
      ['HSET', this.#key, 'id', '0', ...pairs],
      ['PEXPIRE', this.#key, `${ttlMs}`],
      ['HGETALL', this.#key],
      ['EXEC'],
    ]);
    const execReply = replies.at(-1);
    const isDone = Array.isArray(execReply) && execReply.every((one) => !/^-/.test(String(one)));
    this.#untilMs = Math.max(
      this.#untilMs,
      time.nowMs + ttlMs + (isDone ? slackMs : uncertainWindowMs),
    );
    if (!isDone) return;
    const [added, , contents] = execReply as [number, number, Record<string, string>];
    const old = Object.entries(contents).filter(
      ([field, value]) => field !== 'id' && Number(value) < this.#firstLiveValue,
    );
    const count = 1 + pairs.length / 2;
    if (old.length > 0 || (isNew && added !== count) || Object.keys(contents).length < count) {
      const location = `${this.#key} at ${Math.round(time.nowMs)} ms through n${node + 1}`;
      this.failures.push(
        `C3: ${location}: HSET of ${count} fields returned ${added} and the hash contains ` +
          `${JSON.stringify(contents)}, but values below ${this.#firstLiveValue} have expired`,
      );
    }
  }
}
