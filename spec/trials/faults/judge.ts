/** Checks the history of a fault run against the guarantees of each workload. */
import { judgeCart } from './cart.ts';
import { judgeBasket, judgeQueue, judgeSession } from './collections.ts';
import { byKey, isChange, type Operation } from './history.ts';
import { inventedValues, lostValues } from './siblings.ts';
import { counterBounds, judgeRead } from './single-value.ts';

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
   * Counters that are out of bounds and accounts whose total has changed. These are tolerated for
   * faults during which nodes disagree on which nodes are up.
   */
  readonly miscounted: readonly string[];
  /** Largest number of removed items that reappeared in one cart through a sibling. */
  readonly itemsBack: number;
  readonly siblingsMost: number;
}

/**
 * Checks a history. `finals` are reads of every key, taken after the ring recovered and converged.
 */
export function judge(history: readonly Operation[], finals: readonly Operation[]): Findings {
  const lastReads = byKey(finals);
  const tally: Tally = {
    lost: [],
    wrong: [],
    miscounted: [],
    stale: 0,
    itemsBack: 0,
    siblingsMost: 0,
  };
  for (const [key, operations] of byKey(history)) {
    const changes = operations.filter(isChange);
    const reads = operations.filter(isAnsweredRead);
    const rule = rules.get(key.slice(0, key.indexOf(':'))) ?? singleValue;
    rule({ key, changes, reads, last: lastReads.get(key) ?? [] }, tally);
  }
  const changes = history.filter(isChange);
  const count = (outcome: string): number =>
    changes.filter((one) => one.outcome === outcome).length;
  return {
    acknowledged: count('ok'),
    uncertain: count('uncertain'),
    refused: count('refused'),
    reads: history.filter(isAnsweredRead).length,
    ...tally,
  };
}

interface KeyHistory {
  readonly key: string;
  readonly changes: readonly Operation[];
  readonly reads: readonly Operation[];
  readonly last: readonly Operation[];
}

interface Tally {
  readonly lost: string[];
  readonly wrong: string[];
  readonly miscounted: string[];
  stale: number;
  itemsBack: number;
  siblingsMost: number;
}

type Rule = (history: KeyHistory, tally: Tally) => void;

const rules: ReadonlyMap<string, Rule> = new Map([
  ['siblings', siblings],
  ['cart', cart],
  ['counter', counter],
  ['basket', basket],
  ['session', session],
  ['queue', queue],
  ['board', queue],
  ['feed', queue],
  ['bank', bank],
]);

function singleValue({ changes, reads, last }: KeyHistory, tally: Tally): void {
  for (const read of reads) {
    const verdict = judgeRead(read, changes);
    if (verdict === 'wrong') tally.wrong.push(shown(read));
    if (verdict === 'stale') tally.stale += 1;
  }
  const isOff = (read: Operation): boolean => judgeRead(read, changes) !== 'fine';
  tally.lost.push(...last.filter(isOff).map(shown));
}

function siblings({ key, changes, reads, last }: KeyHistory, tally: Tally): void {
  countSiblings(reads, tally);
  for (const { found = [], node } of [...reads, ...last]) {
    const invented = inventedValues(found, changes);
    if (invented.length > 0)
      tally.wrong.push(`${key} returned unexpected ${invented} on n${node + 1}`);
  }
  for (const { found = [], node } of last) {
    const missing = lostValues(found, changes);
    if (missing.length > 0) tally.lost.push(`${key} is missing ${missing} on n${node + 1}`);
  }
}

function cart({ key, changes, reads, last }: KeyHistory, tally: Tally): void {
  countSiblings(reads, tally);
  for (const { found = [], node } of last) {
    const { lost, back } = judgeCart(found, changes);
    if (lost.length > 0) tally.lost.push(`${key} is missing ${lost} on n${node + 1}`);
    tally.itemsBack = Math.max(tally.itemsBack, back.length);
  }
}

function countSiblings(reads: readonly Operation[], tally: Tally): void {
  for (const { found = [] } of reads) {
    tally.siblingsMost = Math.max(tally.siblingsMost, found.length);
  }
}

function basket({ key, changes, reads, last }: KeyHistory, tally: Tally): void {
  for (const { found = [], node } of [...reads, ...last]) {
    const { invented } = judgeBasket(found, changes);
    if (invented.length > 0)
      tally.wrong.push(`${key} returned unexpected ${invented} on n${node + 1}`);
  }
  for (const { found = [], node } of last) {
    const { lost, back } = judgeBasket(found, changes);
    if (lost.length > 0) tally.lost.push(`${key} is missing ${lost} on n${node + 1}`);
    if (back.length > 0) tally.wrong.push(`${key} resurrected ${back} on n${node + 1}`);
  }
}

function queue({ key, changes, last }: KeyHistory, tally: Tally): void {
  for (const { found = [], node } of last) {
    const { lost, repeated, invented } = judgeQueue(found, changes);
    if (lost.length > 0) tally.lost.push(`${key} is missing ${lost} on n${node + 1}`);
    if (repeated.length > 0) tally.wrong.push(`${key} delivered ${repeated} more than twice`);
    if (invented.length > 0)
      tally.wrong.push(`${key} returned unexpected ${invented} on n${node + 1}`);
  }
}

function session({ changes, reads, last }: KeyHistory, tally: Tally): void {
  for (const read of [...reads, ...last]) {
    const verdict = judgeSession(read, changes);
    if (verdict === 'outlived') tally.wrong.push(`${shown(read)}, but should have expired`);
    if (verdict === 'stale') tally.stale += 1;
  }
}

function counter({ key, changes, last }: KeyHistory, tally: Tally): void {
  const [least, most] = counterBounds(changes);
  const counts = last.map(({ found }) => Number(found?.[0] ?? 0));
  const odd = counts.find((count) => count < least || count > most);
  if (odd !== undefined) tally.miscounted.push(`${key} is ${odd}, expected ${least}..${most}`);
}

/** Checks that transfers keep the total balance at zero. */
function bank({ key, reads, last }: KeyHistory, tally: Tally): void {
  for (const { found = [], node, atMs } of [...reads, ...last]) {
    const sum = found.reduce((total, balance) => total + Number(balance), 0);
    if (sum === 0) continue;
    const when = `after ${(atMs / 1000).toFixed(1)} s`;
    tally.miscounted.push(`${key} had ${found.join(' + ')} = ${sum} at n${node + 1} ${when}`);
  }
}

function isAnsweredRead({ action, outcome }: Operation): boolean {
  return action === 'read' && outcome === 'ok';
}

function shown({ key, found, node, atMs }: Operation): string {
  const value = found?.[0]?.slice(0, 20) ?? 'missing';
  return `${key} was ${value} at n${node + 1} after ${(atMs / 1000).toFixed(1)} s`;
}
