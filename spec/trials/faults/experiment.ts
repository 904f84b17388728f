/**
 * Runs one fault experiment under load: a healthy period, one or more simultaneous faults,
 * recovery, and another healthy period. It then waits for the replicas to converge and reads every
 * key.
 */
import {
  type RingNode,
  type RingProcess,
  readInfoField,
  until,
} from '../../support/ring-process.ts';
import { waitForConvergence } from '../data-checks.ts';
import { sleep } from '../sleep.ts';
import { runConcurrently, type TrialOptions } from '../trial.ts';
import { TrialHarness } from '../trial-harness.ts';
import { checkHistory, type Findings } from './check-history.ts';
import { WorkloadClients, writeOnceWorkload } from './clients.ts';
import { type Fault, nodesCount } from './fault.ts';
import type { Operation } from './history.ts';
import { OperationJournal } from './journal.ts';
import { longestOutage } from './outages.ts';
import { readEntireKey, type WorkloadStep } from './workloads.ts';

const healthyMs = 4000;
const defaultFaultMs = 10_000;
const defaultProbeRate = 500;
const recoveryTimeoutMs = 180_000;
const readConcurrency = 50;
/** Sampling interval for the write-once keys whose replicas are compared. */
const compareSampleInterval = 20;

export interface FaultMetrics extends Findings {
  /**
   * Time from the end of the fault until all nodes were up and all hints delivered. Undefined if
   * the ring did not recover.
   */
  readonly healedMs: number | undefined;
  /** Keys whose replicas still differ at the end of the run. */
  readonly unequal: readonly string[];
  /**
   * Members missing from a healthy node's member list during the fault. An unreachable node must
   * remain a member.
   */
  readonly forgotten: readonly string[];
  /** Longest outage seen by clients of the unaffected nodes. */
  readonly outageMs: number;
  readonly slowestMs: number;
  /** Number of times a healthy node was suspected dead. */
  readonly falseSuspicions: number;
}

export interface FaultRun {
  readonly figures: FaultMetrics;
  readonly history: readonly Operation[];
  /** Start of the fault and end of the recovery, in milliseconds since the run started. */
  readonly fromMs: number;
  readonly toMs: number;
  /** Indexes of the nodes that the fault was injected into. */
  readonly struck: readonly number[];
}

/** The duration of the fault, and the probes per second to all nodes together. */
export type ExperimentOptions = Pick<TrialOptions, 'minutes' | 'rate'>;

/** Runs the experiment on a new ring. */
export async function runExperiment(
  faults: readonly Fault[],
  options: ExperimentOptions,
): Promise<FaultRun> {
  const lab = new TrialHarness(faults.flatMap(({ fixtures = [] }) => fixtures));
  try {
    const directives = faults.flatMap((fault) => fault.directives ?? []);
    await lab.start({ nodes: nodesCount, directives });
    return await injectAndMeasure(lab, faults, options);
  } finally {
    await lab.close();
  }
}

async function injectAndMeasure(
  lab: TrialHarness,
  faults: readonly Fault[],
  { minutes, rate = defaultProbeRate }: ExperimentOptions,
): Promise<FaultRun> {
  const { ring } = lab;
  const clients = new WorkloadClients().start(ring.nodes, rate);
  const { journal } = clients;
  await sleep(healthyMs);
  const fromMs = journal.nowMs;
  const victims = assignVictims(faults);
  const struck = victims.flat();
  const others = ring.nodes.filter((_, index) => !struck.includes(index));
  const before = await suspicions(others);
  const ends = await Promise.all(faults.map((fault, at) => fault.inject(lab, victims[at] ?? [])));
  await sleep(minutes === undefined ? defaultFaultMs : minutes * 60_000);
  const forgotten = await findMissingMembers(others, ring);
  const endMs = journal.nowMs;
  await Promise.all(ends.map((end) => end()));
  const healedMs = await until(
    'the ring has recovered',
    () => isRecovered(ring),
    recoveryTimeoutMs,
  ).then(
    () => journal.nowMs - endMs,
    () => undefined,
  );
  const toMs = journal.nowMs;
  await sleep(healthyMs);
  const history = await clients.stop();
  const falseSuspicions = (await suspicions(others)) - before;
  const unequal = await checkConvergence(ring, history);
  const finals = await readAll(ring, new OperationJournal(journal), history);

  const isSpared = (node: number): boolean => others.length === 0 || !struck.includes(node);
  const probes = history.filter(
    ({ key, node, atMs }) => key.startsWith(writeOnceWorkload) && atMs >= fromMs && isSpared(node),
  );
  const found = checkHistory(history, finals);
  const isAgreed = faults.every((fault) => fault.hasConsistentLiveness === true);
  const figures = {
    ...found,
    wrong: isAgreed ? [...found.wrong, ...found.miscounted] : found.wrong,
    ...{ healedMs, unequal, forgotten, falseSuspicions },
    outageMs: longestOutage(probes),
    slowestMs: probes.reduce((most, { atMs, endMs: end }) => Math.max(most, end - atMs), 0),
  };
  return { figures, history, fromMs, toMs, struck };
}

/**
 * Assigns victims from the last node downwards, so that simultaneous faults hit different nodes.
 */
function assignVictims(faults: readonly Fault[]): readonly (readonly number[])[] {
  let next = nodesCount;
  return faults.map(({ victims }) =>
    Array.from({ length: victims }, () => {
      next -= 1;
      return (next + nodesCount) % nodesCount;
    }),
  );
}

async function suspicions(nodes: readonly RingNode[]): Promise<number> {
  const counts = await readInfoField(nodes, 'suspicions_refuted');
  return counts.reduce((sum, count) => sum + count, 0);
}

async function findMissingMembers(
  others: readonly RingNode[],
  { nodes }: RingProcess,
): Promise<readonly string[]> {
  const found = await Promise.all(
    others.map(async (node) => {
      const known = new Set((await node.members()).map(({ name }) => name));
      return nodes.flatMap(({ name }) => (known.has(name) ? [] : [`${name} by ${node.name}`]));
    }),
  );
  return found.flat();
}

async function isRecovered(ring: RingProcess): Promise<boolean> {
  const statuses = await Promise.all(ring.nodes.map((node) => node.status()));
  const isUp = statuses.every(
    ({ transition, members }) =>
      transition === 0 &&
      members.length === ring.nodes.length &&
      members.every(({ state }) => state === 'up'),
  );
  return isUp && (await readInfoField(ring.nodes, 'hints_pending')).every((count) => count === 0);
}

async function checkConvergence(
  ring: RingProcess,
  history: readonly Operation[],
): Promise<readonly string[]> {
  const keys = [...new Set(history.map(({ key }) => key))].filter(
    (key, at) => !key.startsWith(writeOnceWorkload) || at % compareSampleInterval === 0,
  );
  return waitForConvergence(ring, keys, recoveryTimeoutMs);
}

/** Performs the final reads: shared keys through every node, and write-once keys through one. */
async function readAll(
  ring: RingProcess,
  journal: OperationJournal,
  history: readonly Operation[],
): Promise<readonly Operation[]> {
  const keys = [...new Set(history.map(({ key }) => key))];
  const steps = keys.flatMap((key, at): WorkloadStep[] => {
    const nodes = key.startsWith(writeOnceWorkload) ? [at % ring.nodes.length] : ring.nodes.keys();
    return [...nodes].map((node) => {
      const { client } = ring.node(node);
      return { journal, node, connection: client, key, name: '' };
    });
  });
  await runConcurrently(steps.length, readConcurrency, async (index) => {
    const step = steps[index];
    if (step === undefined) return;
    await until(`a read of ${step.key} through node ${step.node} succeeds`, async () => {
      const { outcome, error } = await readEntireKey(step);
      if (outcome !== 'ok') throw new Error(error);
      return true;
    });
  });
  return journal.operations.filter(({ outcome }) => outcome === 'ok');
}
