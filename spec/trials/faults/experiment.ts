/**
 * Runs one fault experiment under load: a healthy period, one or more simultaneous faults,
 * recovery, and another healthy period. It then waits for the replicas to converge and reads every
 * key.
 */
import { infoOf, type RingNode, type RingProcess, until } from '../../support/ring-process.ts';
import { Lab } from '../lab.ts';
import { lastingUnequalOf } from '../lost.ts';
import { sleep, times } from '../trial.ts';
import { Clients, onceWorkload } from './clients.ts';
import { type Fault, nodesCount } from './fault.ts';
import type { Operation } from './history.ts';
import { Journal } from './journal.ts';
import { type Findings, judge } from './judge.ts';
import { longestOutage } from './outages.ts';
import { readWhole, type Turn } from './workloads.ts';

const calmMs = 4000;
const holdMs = 10_000;
const wellTimeoutMs = 180_000;
const readTogether = 50;
/** Sampling interval for the write-once keys whose replicas are compared. */
const comparedOnceEvery = 20;

export interface Figures extends Findings {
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

export interface Run {
  readonly figures: Figures;
  readonly history: readonly Operation[];
  /** Start of the fault and end of the recovery, in milliseconds since the run started. */
  readonly fromMs: number;
  readonly toMs: number;
  /** Indexes of the nodes that the fault was injected into. */
  readonly struck: readonly number[];
}

/**
 * Runs the experiment on a new ring. `minutes` is the duration of the fault, or 0 for the default.
 */
export async function experiment(faults: readonly Fault[], minutes: number): Promise<Run> {
  const lab = new Lab(faults.flatMap(({ equipment = [] }) => equipment));
  try {
    const directives = faults.flatMap((fault) => fault.directives ?? []);
    await lab.start({ nodes: nodesCount, directives });
    return await suffer(lab, faults, minutes > 0 ? minutes * 60_000 : holdMs);
  } finally {
    await lab.close();
  }
}

async function suffer(lab: Lab, faults: readonly Fault[], forMs: number): Promise<Run> {
  const { ring } = lab;
  const clients = new Clients().start(ring.nodes);
  const { journal } = clients;
  await sleep(calmMs);
  const fromMs = journal.nowMs;
  const victims = victimsOf(faults);
  const struck = victims.flat();
  const others = ring.nodes.filter((_, index) => !struck.includes(index));
  const before = await suspicions(others);
  const ends = await Promise.all(faults.map((fault, at) => fault.strike(lab, victims[at] ?? [])));
  await sleep(forMs);
  const forgotten = await forgottenBy(others, ring);
  const endMs = journal.nowMs;
  await Promise.all(ends.map((end) => end()));
  const healedMs = await until('the ring has recovered', () => isWhole(ring), wellTimeoutMs).then(
    () => journal.nowMs - endMs,
    () => undefined,
  );
  const toMs = journal.nowMs;
  await sleep(calmMs);
  const history = await clients.stop();
  const falseSuspicions = (await suspicions(others)) - before;
  const unequal = await unequalAtLast(ring, history);
  const finals = await readAll(ring, new Journal(journal), history);

  const isSpared = (node: number): boolean => others.length === 0 || !struck.includes(node);
  const noticed = history.filter(
    ({ key, node, atMs }) => key.startsWith(onceWorkload) && atMs >= fromMs && isSpared(node),
  );
  const found = judge(history, finals);
  const isAgreed = faults.every((fault) => fault.isAgreed === true);
  const figures = {
    ...found,
    wrong: isAgreed ? [...found.wrong, ...found.miscounted] : found.wrong,
    ...{ healedMs, unequal, forgotten, falseSuspicions },
    outageMs: longestOutage(noticed),
    slowestMs: noticed.reduce((most, { atMs, endMs: end }) => Math.max(most, end - atMs), 0),
  };
  return { figures, history, fromMs, toMs, struck };
}

/**
 * Assigns victims from the last node downwards, so that simultaneous faults hit different nodes.
 */
function victimsOf(faults: readonly Fault[]): readonly (readonly number[])[] {
  let next = nodesCount;
  return faults.map(({ victims }) =>
    Array.from({ length: victims }, () => {
      next -= 1;
      return (next + nodesCount) % nodesCount;
    }),
  );
}

async function suspicions(nodes: readonly RingNode[]): Promise<number> {
  const counts = await infoOf(nodes, 'suspicions_refuted');
  return counts.reduce((sum, count) => sum + count, 0);
}

async function forgottenBy(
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

async function isWhole(ring: RingProcess): Promise<boolean> {
  const stati = await Promise.all(ring.nodes.map((node) => node.status()));
  const isUp = stati.every(
    ({ transition, members }) =>
      transition === 0 &&
      members.length === ring.nodes.length &&
      members.every(({ state }) => state === 'up'),
  );
  return isUp && (await infoOf(ring.nodes, 'hints_pending')).every((count) => count === 0);
}

async function unequalAtLast(
  ring: RingProcess,
  history: readonly Operation[],
): Promise<readonly string[]> {
  const keys = [...new Set(history.map(({ key }) => key))].filter(
    (key, at) => !key.startsWith(onceWorkload) || at % comparedOnceEvery === 0,
  );
  return lastingUnequalOf(ring, keys, wellTimeoutMs);
}

/** Performs the final reads: shared keys through every node, and write-once keys through one. */
async function readAll(
  ring: RingProcess,
  journal: Journal,
  history: readonly Operation[],
): Promise<readonly Operation[]> {
  const keys = [...new Set(history.map(({ key }) => key))];
  const turns = keys.flatMap((key, at): Turn[] => {
    const nodes = key.startsWith(onceWorkload) ? [at % ring.nodes.length] : ring.nodes.keys();
    return [...nodes].map((node) => {
      const { client } = ring.node(node);
      return { journal, node, connection: client, key, name: '' };
    });
  });
  await times(turns.length, readTogether, async (index) => {
    const turn = turns[index];
    if (turn === undefined) return;
    await until(`a read of ${turn.key} through node ${turn.node} succeeds`, async () => {
      const { outcome, error } = await readWhole(turn);
      if (outcome !== 'ok') throw new Error(error);
      return true;
    });
  });
  return journal.operations.filter(({ outcome }) => outcome === 'ok');
}
