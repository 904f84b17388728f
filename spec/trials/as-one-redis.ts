/**
 * Linearizability trials. Clients on all nodes of a three-node ring contend for a few keys while
 * the ring is healthy or has a mild fault: pauses, clean restarts or clock skew. The history of
 * each round is checked against a model of a single Redis server.
 */
import { judge, textOf } from '../linearizability/checker.ts';
import { playHistory } from '../linearizability/socket-clients.ts';
import { SeededRandom } from '../sim/seeded-random.ts';
import { infoOf, type RingProcess } from '../support/ring-process.ts';
import { type Report, sleep, type Trial } from './trial.ts';

const nodes = 3;
const shownMax = 5;
/** Pauses stay below the timeout after which peers consider a node down. */
const pauseMsMax = 600;
/** Every eighth round uses enough concurrent clients to make requests queue. */
const crowdEvery = 8;
/**
 * The injected wall-clock skew, and the clock error that the checker allows without and with it.
 */
const offsetMs = 200;
const clockErrorMs = { exact: 5, apart: 20 };

type Strike = (ring: RingProcess, random: SeededRandom) => Promise<void>;

const strikes: Readonly<Record<string, Strike>> = {
  healthy: () => Promise.resolve(),
  pauses: async (ring, random) => {
    const node = ring.node(random.below(nodes));
    await sleep(100);
    await node.kill('SIGSTOP');
    await sleep(random.between(50, pauseMsMax));
    await node.kill('SIGCONT');
    await sleep(200);
  },
  restarts: async (ring, random) => {
    const index = random.below(nodes);
    await sleep(100);
    await ring.node(index).kill('SIGTERM');
    await ring.restart(index);
    await sleep(1500);
  },
  clocks: () => Promise.resolve(),
};

export const asOneRedisTrials: readonly Trial[] = Object.entries(strikes).map(
  ([trouble, strike]): Trial => ({
    name: `as-one-redis-${trouble}`,
    summary: `checks that a ring is linearizable: ${trouble} (--minutes, --seed)`,
    equipment: trouble === 'clocks' ? ['clocks'] : [],

    async run(report: Report, lab, { minutes = 1, seed }) {
      const areClocksApart = trouble === 'clocks';
      const prepare = async (_: unknown, index: number): Promise<void> => {
        if (areClocksApart) lab.clocks.set(index, (index - 1) * offsetMs);
      };
      const ring = await lab.start({ nodes, prepare });
      const rounds = new Rounds(ring, strike, areClocksApart);
      const endMs = performance.now() + minutes * 60_000;
      for (let next = seed; performance.now() < endMs; next += 1) await rounds.run(next);
      report.note(rounds.summary);
      report.check(rounds.bad === 0, 'all histories are linearizable', `${rounds.bad} violations`);
    },
  }),
);

class Rounds {
  bad = 0;
  readonly #ring: RingProcess;
  readonly #strike: Strike;
  readonly #areClocksApart: boolean;
  readonly #troubles = new Map<string, number>();
  #rounds = 0;
  #operations = 0;
  /** Number of keys whose history was too concurrent for the linearizability search to finish. */
  #undecided = 0;
  /**
   * Number of rounds left unchecked because a node was suspected dead, which exceeds the intended
   * fault.
   */
  #spoilt = 0;

  constructor(ring: RingProcess, strike: Strike, areClocksApart: boolean) {
    this.#ring = ring;
    this.#strike = strike;
    this.#areClocksApart = areClocksApart;
  }

  get summary(): string {
    const errors = [...this.#troubles].map(([text, count]) => `${count} times ${text}`);
    return [
      `${this.#rounds} rounds, ${this.#operations} operations, ${this.bad} violations`,
      `${this.#undecided} undecided`,
      `${this.#spoilt} not checked because a node was suspected dead`,
      ...errors,
    ].join('; ');
  }

  async run(seed: number): Promise<void> {
    const random = new SeededRandom(seed);
    const isCrowd = seed % crowdEvery === 0;
    const isEager = random.chance(0.5);
    const before = await this.#suspicions();
    const until = this.#strike(this.#ring, random);
    const groups = isCrowd ? 6 : 3;
    const clients = isCrowd ? 30 : random.between(3, 6);
    const recorders = await Promise.all(
      Array.from({ length: groups }, (_, group) =>
        playHistory({
          ...{ seed: seed * 100 + group, requests: isCrowd ? 10 : 40, until },
          clients: Array.from({ length: clients }, (__, client) => client % nodes),
          portOf: (node) => this.#ring.node(node).port,
          thinkMsMax: isEager && !isCrowd ? 1 : 10,
        }),
      ),
    );
    this.#rounds += 1;
    const isSpoilt = (await this.#suspicions()) !== before;
    if (isSpoilt) this.#spoilt += 1;
    const errorMs = this.#areClocksApart ? clockErrorMs.apart : clockErrorMs.exact;
    const clocks = {
      epochMs: Date.now() - performance.now(),
      ...{ errorMs, wallErrorMs: offsetMs + clockErrorMs.apart },
    };
    for (const { operations, troubles: errors } of recorders) {
      this.#operations += operations.length;
      for (const [text, count] of errors) {
        this.#troubles.set(text, (this.#troubles.get(text) ?? 0) + count);
      }
      const { findings } = isSpoilt ? { findings: [] } : judge(operations, clocks);
      for (const finding of findings) {
        if (finding.verdict === 'undecided') {
          this.#undecided += 1;
          continue;
        }
        this.bad += 1;
        if (this.bad <= shownMax) console.log(`round ${seed}: ${textOf(finding)}\n`);
      }
    }
  }

  async #suspicions(): Promise<string> {
    return (await infoOf(this.#ring.nodes, 'suspicions_refuted')).join();
  }
}
