/**
 * The operations of a transaction on keys that this node does not own
 * (docs/internals/cross-group-transactions.md).
 *
 * Each key has a log of operations, which its coordinator executes from the start. A result is
 * known if the current run has repeated that log up to the operation, under the same lease.
 * Otherwise the run continues with a guess, and its log is sent for the next run.
 */

import { sameBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { encodePlainValue } from '../../base/plain-value.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { StagedRow } from '../../storage/replica/record-store.ts';
import type { PoppedElements } from './key-elements.ts';

/** A key's expiry before and after the transaction's writes: 0 for none, null if it is absent. */
export type KeyChange = readonly [before: number | null, after: number | null];

export interface OperationResult {
  /** An encoded `PlainValue`, or the text of an error. */
  readonly bytes: Buffer;
  readonly isError: boolean;
  readonly isWrite: boolean;
  /** The effect of the log up to here, for commands such as DBSIZE. */
  readonly change: KeyChange;
}

/** What a key's coordinator returns for a log. Nothing has been stored. */
export interface LogOutcome {
  readonly results: readonly OperationResult[];
  readonly rows: readonly StagedRow[];
  /** Empty unless the log did nothing but pop. */
  readonly popped: readonly PoppedElements[];
  readonly isExpired: boolean;
}

/** `kind` groups operations whose results look alike, such as the calls of one command. */
export interface LoggedOperation {
  readonly kind: string;
  readonly bytes: Buffer;
}

/** The operations that only change the state of a log. Their argument is a number. */
export const controlOperations = { undo: 'undo', flush: 'flush' } as const;

/** A run may guess this many results by analogy, plus twice as many as it has known. */
const minAnalogies = 32;
const maxFruitlessRuns = 50;
const divergedError =
  'TRYAGAIN the transaction sent different commands on every attempt; nothing was written';

export class KeyLog {
  readonly recordKey: RecordKey;
  /** The operations of the latest run. */
  operations: LoggedOperation[] = [];
  /** Number of the run's writes that have been neither undone nor flushed. */
  writes = 0;
  outcome: LogOutcome | undefined;
  /** The operations to which `outcome` belongs, and the lease under which it is valid. */
  #executed: readonly LoggedOperation[] = [];
  #lease: object | undefined;
  /** Number of leading operations of this run whose results are known. */
  #known = 0;
  #hasGuessed = false;
  #flushedBy: Timestamp = 0;

  constructor(recordKey: RecordKey) {
    this.recordKey = recordKey;
  }

  /** True if the run needs results or rows that the outcome does not have. */
  get isOutdated(): boolean {
    if (this.#hasGuessed) return true;
    if (this.writes === 0) return false;
    const unused = this.outcome?.results.slice(this.#known) ?? [];
    return this.#known < this.operations.length || unused.some(({ isWrite }) => isWrite);
  }

  /** The effect of the run's operations. Undefined if the result of the last one is unknown. */
  get change(): KeyChange | undefined {
    const isKnown = this.#known === this.operations.length;
    return isKnown ? this.outcome?.results[this.#known - 1]?.change : undefined;
  }

  beginRun(lease: object | undefined): void {
    if (lease !== this.#lease) this.#lease = undefined;
    this.operations = [];
    this.writes = 0;
    this.#known = 0;
    this.#hasGuessed = false;
    this.#flushedBy = 0;
  }

  /** Returns the operation's result if it is known. `flushedBy` is the run's latest flush. */
  append(operation: LoggedOperation, flushedBy: Timestamp): OperationResult | undefined {
    if (flushedBy !== this.#flushedBy) this.#add(control(controlOperations.flush, flushedBy));
    this.#flushedBy = flushedBy;
    const result = this.#add(operation);
    if (result === undefined) this.#hasGuessed = true;
    else if (result.isWrite) this.writes += 1;
    return result;
  }

  /** Rolls back the write at `index`, which must be the last one in effect. */
  undo(index: number): void {
    this.writes -= 1;
    this.#add(control(controlOperations.undo, index));
  }

  /** Returns the outdated result at the position of the last operation, if it is of the same kind. */
  staleResult(): OperationResult | undefined {
    const at = this.operations.length - 1;
    const isAlike = this.#executed[at]?.kind === this.operations[at]?.kind;
    return isAlike ? this.outcome?.results[at] : undefined;
  }

  setOutcome(executed: readonly LoggedOperation[], outcome: LogOutcome, lease: object): void {
    this.#executed = executed;
    this.outcome = outcome;
    this.#lease = lease;
  }

  #add(operation: LoggedOperation): OperationResult | undefined {
    const at = this.operations.push(operation) - 1;
    const executed = this.#lease !== undefined && this.#known === at && this.#executed[at];
    if (!executed || !sameBytes(executed.bytes, operation.bytes)) return undefined;
    this.#known += 1;
    return this.outcome?.results[at];
  }
}

function control(kind: string, argument: number): LoggedOperation {
  return { kind, bytes: encodePlainValue([kind, argument]) };
}

export class RemoteLogs {
  /** Identifies the transaction to the coordinators. Assigned when a log is first sent. */
  id = 0;
  /** True once logs have been sent under the current lease. */
  areSent = false;
  /** The logs that the latest run has used. */
  used: KeyLog[] = [];
  /** True if the run has continued with a guess. */
  hasGuessed = false;
  #logs: Map<string, KeyLog> | undefined;
  #lease: object | undefined;
  #isRunning = false;
  /** The run's latest known result of each kind. */
  #examples: Map<string, OperationResult> | undefined;
  #analogiesLeft = 0;
  #flushes: Timestamp[] | undefined;
  #flushCount = 0;
  /** Number of results that the run knew before its first guess, and the most of any run so far. */
  #progress = 0;
  #bestProgress = 0;
  #fruitlessRuns = 0;

  /** True if the run has made a guess before any log was sent under its lease. */
  get awaitsFirstResults(): boolean {
    return this.hasGuessed && !this.areSent;
  }

  get isEmpty(): boolean {
    return this.#logs === undefined;
  }

  /** Called before a rerun. Throws if the operations keep changing between runs. */
  requireProgress(): void {
    if (!this.hasGuessed) return;
    this.#fruitlessRuns = this.#progress > this.#bestProgress ? 0 : this.#fruitlessRuns + 1;
    this.#bestProgress = Math.max(this.#progress, this.#bestProgress);
    if (this.#fruitlessRuns > maxFruitlessRuns) throw new RedisError(divergedError);
  }

  beginRun(lease: object | undefined): void {
    if (lease === undefined || lease !== this.#lease) {
      this.areSent = false;
      this.#flushes = undefined;
      this.#bestProgress = 0;
      this.#fruitlessRuns = 0;
    }
    this.#progress = 0;
    for (const log of this.#logs?.values() ?? []) log.beginRun(lease);
    this.#lease = lease;
    this.used = [];
    this.hasGuessed = false;
    this.#isRunning = true;
    this.#examples = undefined;
    this.#analogiesLeft = minAnalogies;
    this.#flushCount = 0;
  }

  /** Freezes the logs. Returns false if any must be executed before the transaction can commit. */
  endRun(): boolean {
    this.#isRunning = false;
    return !this.used.some(({ isOutdated }) => isOutdated);
  }

  has({ id }: RecordKey): boolean {
    return (this.#logs?.get(id)?.operations.length ?? 0) > 0;
  }

  /** Returns the key's log. The caller must append to it. */
  open(recordKey: RecordKey): KeyLog {
    this.#logs ??= new Map();
    const log = this.#logs.get(recordKey.id) ?? new KeyLog(recordKey);
    this.#logs.set(recordKey.id, log);
    if (log.operations.length === 0) this.used.push(log);
    return log;
  }

  /** Appends an operation, and returns its result if that is known. */
  append(
    log: KeyLog,
    operation: LoggedOperation,
    flushedBy: Timestamp,
  ): OperationResult | undefined {
    const result = log.append(operation, flushedBy);
    if (result === undefined) this.hasGuessed = true;
    else {
      this.#examples ??= new Map();
      this.#examples.set(operation.kind, result);
      this.#analogiesLeft += 2;
      if (!this.hasGuessed) this.#progress += 1;
    }
    return result;
  }

  /**
   * Guesses the result of the operation that was just appended. A plausible value lets a script's
   * loop go on, so that one round trip serves many iterations.
   */
  guess(log: KeyLog, kind: string): OperationResult | undefined {
    const stale = log.staleResult();
    if (stale !== undefined || this.#analogiesLeft === 0) return stale;
    const example = this.#examples?.get(kind);
    if (example !== undefined) this.#analogiesLeft -= 1;
    return example;
  }

  /**
   * A run that is being discarded reverts its changes too, which must not shorten its logs.
   * Returns false if the state of the key is now unknown.
   */
  undo(log: KeyLog, index: number): boolean {
    if (!this.#isRunning || this.hasGuessed) return true;
    log.undo(index);
    return log.writes === 0 || log.change !== undefined;
  }

  /** Repeats the timestamps of an earlier run, because remote rows must stay newer than the flush. */
  flushTimestamp(issue: () => Timestamp): Timestamp {
    this.#flushes ??= [];
    const timestamp = this.#flushes[this.#flushCount] ?? issue();
    this.#flushes[this.#flushCount] = timestamp;
    this.#flushCount += 1;
    return timestamp;
  }

  /** The outcomes that the transaction commits. */
  get written(): readonly LogOutcome[] {
    return this.used.flatMap(({ outcome, writes }) => (writes > 0 && outcome ? [outcome] : []));
  }
}
