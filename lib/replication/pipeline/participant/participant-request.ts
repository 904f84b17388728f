/** Executes the log of one key for a transaction that runs on another node (remote-logs.ts). */

import { emptyBytes } from '../../../base/bytes.ts';
import { RedisError } from '../../../base/errors.ts';
import type { PlainValue } from '../../../base/plain-value.ts';
import { decodePlainValue, encodePlainValue } from '../../../base/plain-value.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import { isExpired } from '../../../model/causal/visibility.ts';
import type { KeyLocator } from '../../../storage/records/record-key.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { recordOperations } from '../../transactions/record-operations.ts';
import type { LogOutcome, OperationResult } from '../../transactions/remote-logs.ts';
import { controlOperations } from '../../transactions/remote-logs.ts';
import type { StepCache } from '../../transactions/step-cache.ts';
import type { DatabaseKey, RunOperation } from '../../transactions/transaction.ts';
import type { TransactionAttempt } from '../../transactions/transaction-attempt.ts';
import { TransactionRequest } from '../requests/transaction-request.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import type { ShippedLog } from './participant-messages.ts';

export interface ParticipantDeps {
  readonly locator: KeyLocator;
  readonly runOperation: RunOperation;
  readonly replica: Pick<Replica, 'dotSource' | 'flushed'>;
}

export interface ParticipantOptions {
  readonly r: number | undefined;
  readonly steps: StepCache;
  /** The clock reading before each key's first execution under this lease, by key id. */
  readonly startedAt: Map<string, Timestamp>;
  /** Takes the place of the lock stage, because the lease holds the lock. */
  schedule(request: WriteRequest): void;
}

const controlResult = { bytes: emptyBytes, isError: false, isWrite: true };

/** Its result is an outcome without rows; `outcome` has them once it has succeeded. */
export class ParticipantRequest extends TransactionRequest<readonly OperationResult[]> {
  readonly schedule: ParticipantOptions['schedule'];
  outcome: LogOutcome | undefined;

  constructor(deps: ParticipantDeps, log: ShippedLog, options: ParticipantOptions) {
    const { r, steps, schedule } = options;
    const key = { db: log.recordKey.db, key: log.recordKey.key };
    super(
      deps.locator,
      { keys: [key], r, traits: { declaresAllKeys: true } },
      (txn) =>
        withRepeatableDots(deps, log, options, () => executeLog(deps, txn, key, log.operations)),
      steps,
    );
    this.mode = 'participant';
    this.schedule = schedule;
  }

  /** Keeps the run's writes for the response, and undoes them: only the other node may commit. */
  withhold(txn: TransactionAttempt, results: unknown, rows: readonly StagedRow[]): void {
    const { popped, stagedRecords } = txn.view;
    txn.view.discard();
    this.outcome = {
      results: results as readonly OperationResult[],
      rows,
      popped,
      isExpired: stagedRecords.some(({ expireAtMs, nowMs }) => isExpired(expireAtMs, nowMs)),
    };
  }
}

/** Later operations may contain the version vectors that an earlier execution has returned. */
function withRepeatableDots<T>(
  { replica }: ParticipantDeps,
  { recordKey: { db, id } }: ShippedLog,
  { startedAt }: ParticipantOptions,
  run: () => T,
): T {
  const { clock, wallClock } = replica.dotSource;
  const from = startedAt.get(id) ?? clock.tick(wallClock.wallMs());
  startedAt.set(id, from);
  return clock.repeatFrom(Math.max(from, replica.flushed.of(db)), run);
}

function executeLog(
  deps: ParticipantDeps,
  txn: TransactionAttempt,
  key: DatabaseKey,
  operations: readonly Buffer[],
): readonly OperationResult[] {
  const { view } = txn;
  const heartbeat = (): void => txn.heartbeat();
  const marks: number[] = [];
  txn.mustBeRepeatable = true;
  const execute = (operation: Buffer): Omit<OperationResult, 'change'> => {
    const [name, ...args] = decodePlainValue(operation, heartbeat) as [string, ...PlainValue[]];
    const mark = txn.mark();
    marks.push(mark);
    txn.nextCommand();
    if (name === controlOperations.undo) {
      txn.revert(marks[Number(args[0])] ?? mark);
      return controlResult;
    }
    if (name === controlOperations.flush) {
      deps.replica.dotSource.clock.advanceTo(Number(args[0]));
      view.applyFlush([key.db], Number(args[0]));
      return controlResult;
    }
    try {
      const onRecord = recordOperations.get(name);
      const value = onRecord ? onRecord(view, key, args) : deps.runOperation(txn, key, name, args);
      const bytes = encodePlainValue(value, heartbeat);
      return { bytes, isError: false, isWrite: txn.mark() !== mark };
    } catch (error) {
      if (!(error instanceof RedisError)) throw error;
      txn.revert(mark);
      return { bytes: Buffer.from(error.message), isError: true, isWrite: false };
    }
  };
  return operations.map((operation) => {
    const { bytes, isError, isWrite } = execute(operation);
    return { bytes, isError, isWrite, change: view.changeOf(key.db, key.key) };
  });
}
