/** The data source beneath a transaction's view: either a single node or a ring. */

import type { CounterContext } from '../../model/causal/counter-writes.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import type { KeyLocator, RecordKey } from '../../storage/records/record-key.ts';
import type { StagedRecord } from '../../storage/replica/staged-record.ts';
import type { Coordinator } from '../operations/coordinator.ts';
import type { UpdateLimits } from '../operations/update-core.ts';
import type { KeyOwnersView } from './emptied-keys.ts';
import type { Transaction } from './transaction.ts';

export interface TransactionBackend {
  readonly outside: Coordinator;
  readonly locator: KeyLocator;
  limits(): UpdateLimits;
  counterContext(slot: number): CounterContext;
  /**
   * Returns a timestamp for flushing `dbs`. The flush takes effect at commit and hides all records
   * in `read`.
   */
  issueFlushTimestamp(
    txn: Pick<Transaction, 'once'>,
    dbs: readonly number[],
    read: readonly StagedRecord[],
  ): Timestamp;
  /**
   * Called for each step and change, so that a long transaction does not make the node appear dead.
   */
  readonly heartbeat?: ((steps?: number) => void) | undefined;
  /** True if all members can read packs and segments, the stored forms of 0.4.0. */
  readonly mayUseNewForms?: (() => boolean) | undefined;
  /** Undefined on a single node. */
  readonly owners?: KeyOwnersView | undefined;
  /** Removes from a client's context the actors that the key's owners have trimmed. */
  readonly withoutTrimmedActors?:
    | ((recordKey: RecordKey, seen: VersionVector) => VersionVector)
    | undefined;
}

/** The records available to one attempt of a transaction. */
export interface RecordSource {
  readonly nowMs: number;
  /** See `OpenStagedRecord`. */
  open(recordKey: RecordKey, flushedBy?: Timestamp): StagedRecord | undefined;
  /** Returns the locally known state of a key that is not loaded, for a speculative run. */
  guess(recordKey: RecordKey): StagedRecord;
  /** True if the key has no row, and a transaction that relies on this need not open it. */
  isCertainlyAbsent?(recordKey: RecordKey): boolean;
  /** True if this node does not own the slot. */
  isRemote(slot: number): boolean;
  /** True if operations on a remote key can be sent without locking it first. */
  isLeased(recordKey: RecordKey): boolean;
}
