/**
 * Linearizability trials. Clients on all nodes of a three-node ring contend for a few keys while
 * the ring is healthy or has a mild fault: pauses, clean restarts or clock skew. The history of
 * each round is checked against a model of a single Redis server. Fencing is checked under severe faults, on five nodes too.
 */

import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { checkLinearizability, type Finding, formatFinding } from '../linearizability/checker.ts';
import { recordHistory } from '../linearizability/socket-clients.ts';
import { SeededRandom } from '../sim/seeded-random.ts';
import { type RingProcess, readInfoField } from '../support/ring-process.ts';
import { sleep } from './sleep.ts';
import type { Trial, TrialOptions, TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const nodes = 3;
const maxShown = 5;
/** Pauses stay below the timeout after which peers consider a node down. */
const maxPauseMs = 600;
/** Every eighth round uses enough concurrent clients to make requests queue. */
const busyRoundInterval = 8;
/**
 * The injected wall-clock skew, and the clock error that the checker allows without and with it.
 */
const offsetMs = 200;
const clockErrorMs = { exact: 5, apart: 20 };

const sloppyWriteFields = ['writes_sloppy', 'writes_sloppy_owner', 'writes_sloppy_fallback'];

/** `beforeKill` reads the counters that a kill would erase. */
type InjectFault = (
  ring: RingProcess,
  random: SeededRandom,
  beforeKill: () => Promise<void>,
) => Promise<void>;

const injectors: Readonly<Record<string, InjectFault>> = {
  healthy: () => Promise.resolve(),
  pauses: async (ring, random) => {
    const node = ring.node(random.below(nodes));
    await sleep(100);
    await node.kill('SIGSTOP');
    await sleep(random.between(50, maxPauseMs));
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

export const linearizabilityTrials: readonly Trial[] = Object.entries(injectors).map(
  ([fault, inject]): Trial => ({
    name: `as-one-redis-${fault}`,
    summary: `checks that a ring is linearizable: ${fault} (--minutes, --seed)`,
    fixtures: fault === 'clocks' ? ['clocks'] : [],

    async run(report: TrialReport, lab, options) {
      const hasClockSkew = fault === 'clocks';
      const prepare = async (_: unknown, index: number): Promise<void> => {
        if (hasClockSkew) lab.clocks.set(index, (index - 1) * offsetMs);
      };
      const ring = await lab.start({ nodes, prepare });
      await runRounds(new Rounds(ring, inject, hasClockSkew), report, options);
    },
  }),
);

/** Starts one or two faults that outlast the failure detector. */
async function injectSevereFaults(
  { links, ring }: TrialHarness,
  random: SeededRandom,
  beforeKill: () => Promise<void>,
): Promise<void> {
  const [one = 0, ...others] = random.shuffled([...ring.nodes.keys()]);
  const [other = 0] = others;
  const victim = random.below(ring.nodes.length);
  const networkFault = random.pick<(isCut: boolean) => unknown>([
    (isCut) => links.set(one, other, { isCut }),
    (isCut) => links.setBetween([one], [other], { isCut }),
    (isCut) => links.setBetween([one], others, { isCut }),
    (isCut) => links.setBetween([one, other], others.slice(1), { isCut }),
  ]);
  const processFault = random.pick<(isOn: boolean) => unknown>([
    (isOn) => ring.node(victim).kill(isOn ? 'SIGSTOP' : 'SIGCONT'),
    (isOn) => (isOn ? beforeKill().then(() => ring.node(victim).kill()) : ring.restart(victim)),
  ]);
  const faults = random.shuffled([networkFault, processFault]).slice(random.below(2));
  await Promise.all(
    faults.map(async (setFault) => {
      await sleep(random.between(100, 600));
      await setFault(true);
      await sleep(random.between(300, 2500));
      await setFault(false);
    }),
  );
  await ring.waitUntilAllUp();
}

/** The mode of a ring that suffers severe faults. */
type FencingMode = 'strict' | 'default';

export const fencingTrials: readonly Trial[] = [3, 5].flatMap((size) => [
  fencingTrial('strict', size),
  fencingTrial('default', size),
]);

function fencingTrial(mode: FencingMode, size: number): Trial {
  return {
    name: `${mode}-${size}`,
    summary: `checks that ${mode} mode on ${size} nodes is linearizable under kills, pauses and cuts (--minutes, --seed)`,
    fixtures: ['links'],
    async run(report, harness, options) {
      const directives = mode === 'strict' ? ['--quorum-strict', 'yes'] : [];
      const ring = await harness.start({ nodes: size, directives });
      const inject: InjectFault = (_, ...args) => injectSevereFaults(harness, ...args);
      await runRounds(new Rounds(ring, inject, false, mode), report, options);
    },
  };
}

async function runRounds(
  rounds: Rounds,
  report: TrialReport,
  { minutes = 1, seed }: TrialOptions,
): Promise<void> {
  const endMs = performance.now() + minutes * 60_000;
  for (let next = seed; performance.now() < endMs; next += 1) await rounds.run(next);
  report.log(rounds.summary);
  report.check(
    rounds.violations === 0,
    'all histories are linearizable',
    `${rounds.violations} violations`,
  );
}

/** Real processes cannot replay a round, and a counterexample omits what happened before it. */
function saveHistory({ operations }: Finding): string {
  const file = join(mkdtempSync(join(tmpdir(), 'redynamo-violation-')), 'history.json');
  writeFileSync(file, JSON.stringify(operations, undefined, 1));
  return file;
}

class Rounds {
  violations = 0;
  readonly #ring: RingProcess;
  readonly #inject: InjectFault;
  readonly #hasClockSkew: boolean;
  readonly #mode: FencingMode | undefined;
  readonly #errorCounts = new Map<string, number>();
  #rounds = 0;
  #operations = 0;
  /** Number of keys whose history was too concurrent for the linearizability search to finish. */
  #undecided = 0;
  /** Number of rounds that were left unchecked. */
  #skipped = 0;

  constructor(ring: RingProcess, inject: InjectFault, hasClockSkew: boolean, mode?: FencingMode) {
    this.#mode = mode;
    this.#ring = ring;
    this.#inject = inject;
    this.#hasClockSkew = hasClockSkew;
  }

  get summary(): string {
    const errors = [...this.#errorCounts].map(([text, count]) => `${count} times ${text}`);
    return [
      `${this.#rounds} rounds, ${this.#operations} operations, ${this.violations} violations`,
      `${this.#undecided} undecided`,
      `${this.#skipped} not checked because ${this.#mode ? 'a write was sloppy' : 'a node was suspected dead'}`,
      ...errors,
    ].join('; ');
  }

  async run(seed: number): Promise<void> {
    const random = new SeededRandom(seed);
    const isBusyRound = this.#mode === undefined && seed % busyRoundInterval === 0;
    const isEager = random.chance(0.5);
    const before = await this.#exemptions();
    let isSkipped = false;
    const checkExemptions = async (): Promise<void> => {
      if ((await this.#exemptions()) !== before) isSkipped = true;
    };
    const until = this.#inject(this.#ring, random, checkExemptions);
    const groups = isBusyRound ? 6 : 3;
    const clients = isBusyRound ? 30 : random.between(3, 6);
    const recorders = await Promise.all(
      Array.from({ length: groups }, (_, group) =>
        recordHistory({
          ...{ seed: seed * 100 + group, requests: isBusyRound ? 10 : 40, until },
          clients: Array.from(
            { length: clients },
            (__, client) => client % this.#ring.nodes.length,
          ),
          fencesPlainSets: this.#mode === 'default',
          portOf: (node) => this.#ring.node(node).port,
          maxThinkMs: isEager && !isBusyRound ? 1 : 10,
        }),
      ),
    );
    this.#rounds += 1;
    await checkExemptions();
    if (isSkipped) this.#skipped += 1;
    const errorMs = this.#hasClockSkew ? clockErrorMs.apart : clockErrorMs.exact;
    const clocks = {
      epochMs: Date.now() - performance.now(),
      ...{ errorMs, wallErrorMs: offsetMs + clockErrorMs.apart },
    };
    for (const { operations, troubles: errors } of recorders) {
      this.#operations += operations.length;
      for (const [text, count] of errors) {
        this.#errorCounts.set(text, (this.#errorCounts.get(text) ?? 0) + count);
      }
      const { findings } = isSkipped ? { findings: [] } : checkLinearizability(operations, clocks);
      for (const finding of findings) {
        if (finding.verdict === 'undecided') {
          this.#undecided += 1;
          continue;
        }
        this.violations += 1;
        if (this.violations > maxShown) continue;
        console.log(`round ${seed}: ${formatFinding(finding)}`);
        console.log(`  full history: ${saveHistory(finding)}\n`);
      }
    }
  }

  /** Counts the events that exempt a round: sloppy writes, or suspicions where faults should be mild. */
  async #exemptions(): Promise<string> {
    if (this.#mode === 'strict') return '';
    const fields = this.#mode === 'default' ? sloppyWriteFields : ['suspicions_refuted'];
    const counts = await Promise.all(fields.map((field) => readInfoField(this.#ring.nodes, field)));
    return counts.join();
  }
}
