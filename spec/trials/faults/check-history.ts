/** Checks the history of a fault run against the guarantees of each workload. */

import { checkCart } from './cart.ts';
import { checkQueue, checkSession, checkSet } from './collections.ts';
import { groupByKey, isMutation, type Operation } from './history.ts';
import { findLostValues, findPhantomValues } from './siblings.ts';
import { checkRead, counterBounds } from './single-value.ts';

export interface Findings {
  /** Number of acknowledged writes, deletes and increments. */
  readonly acknowledged: number;
  readonly uncertain: number;
  readonly refused: number;
  readonly reads: number;
  /** Acknowledged writes that are missing from the final reads. */
  readonly lost: readonly string[];
  /** Replies that are inconsistent with every possible order of the writes. */
  readonly wrong: readonly string[];
  /** Number of reads that missed a write acknowledged before the read started. */
  readonly stale: number;
  /**
   * Reads of accounts that saw part of a transfer. These are tolerated for faults during which nodes
   * disagree on which nodes are up.
   */
  readonly miscounted: readonly string[];
  /** Largest number of removed items that reappeared in one cart through a sibling. */
  readonly itemsBack: number;
  readonly siblingsMost: number;
}

/**
 * Checks a history. `finals` are reads of every key, taken after the ring recovered and converged.
 */
export function checkHistory(
  history: readonly Operation[],
  finals: readonly Operation[],
): Findings {
  const lastReads = groupByKey(finals);
  const totals: Totals = {
    lost: [],
    wrong: [],
    miscounted: [],
    stale: 0,
    itemsBack: 0,
    siblingsMost: 0,
  };
  for (const [key, operations] of groupByKey(history)) {
    const changes = operations.filter(isMutation);
    const reads = operations.filter(isSuccessfulRead);
    const rule = rules.get(key.slice(0, key.indexOf(':'))) ?? checkRegisterKey;
    rule({ key, changes, reads, last: lastReads.get(key) ?? [] }, totals);
  }
  const changes = history.filter(isMutation);
  const count = (outcome: string): number =>
    changes.filter((one) => one.outcome === outcome).length;
  return {
    acknowledged: count('ok'),
    uncertain: count('uncertain'),
    refused: count('refused'),
    reads: history.filter(isSuccessfulRead).length,
    ...totals,
  };
}

interface KeyHistory {
  readonly key: string;
  readonly changes: readonly Operation[];
  readonly reads: readonly Operation[];
  readonly last: readonly Operation[];
}

interface Totals {
  readonly lost: string[];
  readonly wrong: string[];
  readonly miscounted: string[];
  stale: number;
  itemsBack: number;
  siblingsMost: number;
}

type Rule = (history: KeyHistory, totals: Totals) => void;

const rules: ReadonlyMap<string, Rule> = new Map([
  ['siblings', checkSiblingsKey],
  ['cart', checkCartKey],
  ['counter', checkCounterKey],
  ['field-counter', checkCounterKey],
  ['score-counter', checkCounterKey],
  ['basket', checkSetKey],
  ['session', checkSessionKey],
  ['queue', checkQueueKey],
  ['board', checkQueueKey],
  ['feed', checkQueueKey],
  ['bank', checkBankKey],
]);

function checkRegisterKey({ changes, reads, last }: KeyHistory, totals: Totals): void {
  for (const read of reads) {
    const verdict = checkRead(read, changes);
    if (verdict === 'wrong') totals.wrong.push(describeRead(read));
    if (verdict === 'stale') totals.stale += 1;
  }
  const isIncorrect = (read: Operation): boolean => checkRead(read, changes) !== 'fine';
  totals.lost.push(...last.filter(isIncorrect).map(describeRead));
}

function checkSiblingsKey({ key, changes, reads, last }: KeyHistory, totals: Totals): void {
  countSiblings(reads, totals);
  for (const { found = [], node } of [...reads, ...last]) {
    const invented = findPhantomValues(found, changes);
    if (invented.length > 0)
      totals.wrong.push(`${key} returned unexpected ${invented} on n${node + 1}`);
  }
  for (const { found = [], node } of last) {
    const missing = findLostValues(found, changes);
    if (missing.length > 0) totals.lost.push(`${key} is missing ${missing} on n${node + 1}`);
  }
}

function checkCartKey({ key, changes, reads, last }: KeyHistory, totals: Totals): void {
  countSiblings(reads, totals);
  for (const { found = [], node } of last) {
    const { lost, back } = checkCart(found, changes);
    if (lost.length > 0) totals.lost.push(`${key} is missing ${lost} on n${node + 1}`);
    totals.itemsBack = Math.max(totals.itemsBack, back.length);
  }
}

function countSiblings(reads: readonly Operation[], totals: Totals): void {
  for (const { found = [] } of reads) {
    totals.siblingsMost = Math.max(totals.siblingsMost, found.length);
  }
}

function checkSetKey({ key, changes, reads, last }: KeyHistory, totals: Totals): void {
  for (const { found = [], node } of [...reads, ...last]) {
    const { invented } = checkSet(found, changes);
    if (invented.length > 0)
      totals.wrong.push(`${key} returned unexpected ${invented} on n${node + 1}`);
  }
  for (const { found = [], node } of last) {
    const { lost, back } = checkSet(found, changes);
    if (lost.length > 0) totals.lost.push(`${key} is missing ${lost} on n${node + 1}`);
    if (back.length > 0) totals.wrong.push(`${key} resurrected ${back} on n${node + 1}`);
  }
}

function checkQueueKey({ key, changes, last }: KeyHistory, totals: Totals): void {
  for (const { found = [], node } of last) {
    const { lost, repeated, invented } = checkQueue(found, changes);
    if (lost.length > 0) totals.lost.push(`${key} is missing ${lost} on n${node + 1}`);
    if (repeated.length > 0) totals.wrong.push(`${key} delivered ${repeated} more than twice`);
    if (invented.length > 0)
      totals.wrong.push(`${key} returned unexpected ${invented} on n${node + 1}`);
  }
}

function checkSessionKey({ changes, reads, last }: KeyHistory, totals: Totals): void {
  for (const read of [...reads, ...last]) {
    const verdict = checkSession(read, changes);
    if (verdict === 'outlived') totals.wrong.push(`${describeRead(read)}, but should have expired`);
    if (verdict === 'stale') totals.stale += 1;
  }
}

function checkCounterKey({ key, changes, last }: KeyHistory, totals: Totals): void {
  const [least, most] = counterBounds(changes);
  const counts = last.map(({ found }) => Number(found?.[0] ?? 0));
  const outOfBounds = counts.find((count) => count < least || count > most);
  if (outOfBounds === undefined) return;
  const findings = outOfBounds < least ? totals.lost : totals.wrong;
  findings.push(`${key} is ${outOfBounds}, expected ${least}..${most}`);
}

/** Checks that transfers keep the total balance at zero. */
function checkBankKey({ key, reads, last }: KeyHistory, totals: Totals): void {
  checkBalances(key, reads, totals.miscounted);
  checkBalances(key, last, totals.lost);
}

function checkBalances(key: string, reads: readonly Operation[], findings: string[]): void {
  for (const { found = [], node, atMs } of reads) {
    const sum = found.reduce((total, balance) => total + Number(balance), 0);
    if (sum === 0) continue;
    const when = `after ${(atMs / 1000).toFixed(1)} s`;
    findings.push(`${key} had ${found.join(' + ')} = ${sum} at n${node + 1} ${when}`);
    // Every later read would report the same lost update again.
    return;
  }
}

function isSuccessfulRead({ action, outcome }: Operation): boolean {
  return action === 'read' && outcome === 'ok';
}

function describeRead({ key, found, node, atMs }: Operation): string {
  const value = found?.[0]?.slice(0, 20) ?? 'missing';
  return `${key} was ${value} at n${node + 1} after ${(atMs / 1000).toFixed(1)} s`;
}
