/**
 * Web session workload. Each session is a hash whose TTL is renewed on every visit, while links are
 * cut and nodes crash, pause and restart. The next visit comes before the hash expires, after it
 * expires, or after it has been purged. Every value is unique, which shows whether it predates the
 * expiry:
 *
 *   C3  expired fields are never returned or counted again, and later writes are visible
 */
import { type Errands, type Findings, runErrands } from './errands.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { Outcome } from './simulate.ts';

/** Upper bound on the clock skew between nodes. */
const slackMs = 100;
/** How late a request with an unknown outcome may still take effect. */
const doubtMs = 15_000;
const fields = ['user', 'cart', 'seen', 'lang'];
const ttlsMs = [500, 2000, 10_000];
/** Delays between visits. The longest gives the nodes time to purge an expired session. */
const awayMs = [100, 1000, 5000, 30_000, 200_000];

export function simulateSessions(seed: number): Promise<Outcome> {
  return runErrands(seed, 'sessions', async (errands, random): Promise<Findings> => {
    const visitors = ['session:1', 'session:2', 'session:3'].map(
      (key) => new Visitor(errands, random, key),
    );
    const lasting = Promise.all(visitors.map((visitor) => visitor.run(random.between(4, 12))));
    const trouble = troubles(errands, random, lasting);
    await errands.ring.time.run(lasting);
    await errands.ring.time.run(trouble);
    const failures = visitors.flatMap((visitor) => visitor.failures);
    return { failures, counts: new Map([['sessions', visitors.length]]) };
  });
}

/** Injects one fault after another until all clients have finished. */
async function troubles(
  errands: Errands,
  random: SeededRandom,
  lasting: Promise<unknown>,
): Promise<void> {
  let isOver = false;
  void lasting.then(() => {
    isOver = true;
  });
  while (!isOver) {
    await errands.sleep(random.pick([500, 5000, 60_000]));
    const node = random.below(3);
    const forMs = random.pick([300, 3000, 20_000]);
    const kind = random.pick(['cut', 'crash', 'pause', 'restart'] as const);
    const { isUp, paused } = errands.ring.at(node);
    if (kind === 'cut') errands.cutOff([node], forMs);
    else if (!isUp || paused) continue;
    else if (kind === 'restart') errands.restart(node);
    else errands[kind](node, forMs);
    await errands.sleep(forMs);
  }
}

/** A client that repeatedly updates one session through random nodes. */
class Visitor {
  readonly failures: string[] = [];
  readonly #errands: Errands;
  readonly #random: SeededRandom;
  readonly #key: string;
  #values = 0;
  /** The first value of the key's current generation. All lower values have expired. */
  #firstOfLife = 1;
  /** The latest time at which the key may still exist. */
  #untilMs = Number.NEGATIVE_INFINITY;

  constructor(errands: Errands, random: SeededRandom, key: string) {
    this.#errands = errands;
    this.#random = random;
    this.#key = key;
  }

  async run(visits: number): Promise<void> {
    for (let left = visits; left > 0; left -= 1) {
      await this.#errands.sleep(this.#random.pick(awayMs));
      await this.#visit();
    }
  }

  async #visit(): Promise<void> {
    const { time } = this.#errands.ring;
    const node = this.#random.below(3);
    await this.#errands.untilUp(node);
    const isNew = time.nowMs > this.#untilMs;
    if (isNew) this.#firstOfLife = this.#values + 1;
    const pairs = fields
      .filter(() => this.#random.chance(0.5))
      .flatMap((field) => {
        this.#values += 1;
        return [field, `${this.#values}`];
      });
    const ttlMs = this.#random.pick(ttlsMs);
    const replies = await this.#errands.ask(node, [
      ['MULTI'],
      ['HSET', this.#key, 'id', '0', ...pairs],
      ['PEXPIRE', this.#key, `${ttlMs}`],
      ['HGETALL', this.#key],
      ['EXEC'],
    ]);
    const answer = replies.at(-1);
    const isDone = Array.isArray(answer) && answer.every((one) => !/^-/.test(String(one)));
    this.#untilMs = Math.max(this.#untilMs, time.nowMs + ttlMs + (isDone ? slackMs : doubtMs));
    if (!isDone) return;
    const [added, , shown] = answer as [number, number, Record<string, string>];
    const old = Object.entries(shown).filter(
      ([field, value]) => field !== 'id' && Number(value) < this.#firstOfLife,
    );
    const count = 1 + pairs.length / 2;
    if (old.length > 0 || (isNew && added !== count) || Object.keys(shown).length < count) {
      const story = `${this.#key} at ${Math.round(time.nowMs)} ms through n${node + 1}`;
      this.failures.push(
        `C3: ${story}: HSET of ${count} fields returned ${added} and the hash contains ` +
          `${JSON.stringify(shown)}, but values below ${this.#firstOfLife} have expired`,
      );
    }
  }
}
