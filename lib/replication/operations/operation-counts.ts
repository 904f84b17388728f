/** Client operation counters for INFO, since startup or CONFIG RESETSTAT. */

import { hasCode, isUnavailable } from '../../base/errors.ts';
import { SharedPrefixes } from './shared-prefixes.ts';

export class OperationCounts {
  reads = 0;
  writes = 0;
  /**
   * Operations that failed for lack of replicas. Writes count only if they were definitely not
   * applied.
   */
  readFailures = 0;
  writeFailures = 0;
  /** Reads that this node answered from fewer than R owners. */
  readsSloppy = 0;
  /** Writes that failed but may have been applied. */
  writesUncertain = 0;
  /** Writes that reached W only by counting a hint. */
  writesSloppy = 0;
  /** Commands and transactions that this node executed without a read quorum, by its role. */
  writesSloppyOwner = 0;
  writesSloppyFallback = 0;
  /** Keys on which sloppy writes had no effect, because the key had another type. */
  sloppyWrongTypes = 0;
  /** Operations forwarded to another coordinator. */
  forwards = 0;
  /**
   * Writes that needed a second round because a replica held a winning sibling that they had not
   * seen.
   */
  secondRounds = 0;
  /** Proposals that this node has committed. */
  orderedCommits = 0;
  /** Transactions that this node executed on keys that it does not own. */
  crossGroupTransactions = 0;
  readonly crossGroupPrefixes: SharedPrefixes = new SharedPrefixes();
  /** Slots that this node has won, and elections that it has lost. */
  slotElections = 0;
  electionsFailed = 0;
  /** Batches that needed a quorum read, because this node differed from a majority. */
  incompleteLoads = 0;
  /** Retries that were answered with the result of an earlier attempt. */
  receiptsReplayed = 0;
  /**
   * Popped elements that were requeued because delivery to the client was not confirmed
   * (replication/pops/unacked-pops.ts).
   */
  elementsReturned = 0;
  readRepairs = 0;
  hintsDelivered = 0;
  /** Anti-entropy counters (replication/antientropy/anti-entropy-deps.ts). Never reset. */
  readonly sync = { exchanges: 0, recordsSent: 0, recordsRepaired: 0 };
  /** Number of read repairs in flight. Never reset. */
  repairsInFlight = 0;

  countRequest(isReadOnly: boolean, change: 1 | -1 = 1): void {
    if (isReadOnly) this.reads += change;
    else this.writes += change;
  }

  /** Counts a request that failed for lack of replicas. Other errors are ordinary replies. */
  countFailure(isReadOnly: boolean, error: unknown): void {
    const isUncertain = hasCode(error, 'uncertain');
    if (!isUncertain && !isUnavailable(error)) return;
    if (isReadOnly) this.readFailures += 1;
    else if (isUncertain) this.writesUncertain += 1;
    else this.writeFailures += 1;
  }

  countSloppy(isFallback: boolean): void {
    if (isFallback) this.writesSloppyFallback += 1;
    else this.writesSloppyOwner += 1;
  }

  countWrongType(): void {
    this.sloppyWrongTypes += 1;
  }

  reset(): void {
    this.reads = 0;
    this.writes = 0;
    this.readFailures = 0;
    this.readsSloppy = 0;
    this.writeFailures = 0;
    this.writesUncertain = 0;
    this.writesSloppy = 0;
    this.writesSloppyOwner = 0;
    this.writesSloppyFallback = 0;
    this.sloppyWrongTypes = 0;
    this.forwards = 0;
    this.secondRounds = 0;
    this.orderedCommits = 0;
    this.slotElections = 0;
    this.electionsFailed = 0;
    this.incompleteLoads = 0;
    this.receiptsReplayed = 0;
    this.elementsReturned = 0;
    this.readRepairs = 0;
    this.hintsDelivered = 0;
  }
}
