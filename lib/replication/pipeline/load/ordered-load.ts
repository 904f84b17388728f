/**
 * The load stage of ordered commit. A complete coordinator reads only its own copy, and any other reads
 * enough owners to see every acknowledged write. Later requests of a batch see its uncommitted rows.
 */

import type { StoreError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import type { OpenStagedRecord, StagedRecord } from '../../../storage/replica/staged-record.ts';
import type { QuorumRecord } from '../../reads/digest-reads.ts';
import type { Claimer } from '../claim/claimer.ts';
import type { OrderedState } from '../claim/ordered-state.ts';
import type { Batch } from '../requests/batch.ts';
import { KeyRequest } from '../requests/key-request.ts';
import { needsDirectCommit } from '../requests/ordering.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import type { LoadListener } from './batch-load.ts';
import type { LoadedRecordsDeps, RecordOrigin } from './loaded-records.ts';
import { LoadedRecords } from './loaded-records.ts';
import type { RingLoadDeps } from './ring-load.ts';
import { RingLoad } from './ring-load.ts';

export class OrderedLoad extends RingLoad {
  readonly #deps: RingLoadDeps;
  readonly #claims: Pick<Claimer, 'stateOf'>;

  constructor(
    deps: RingLoadDeps,
    batch: Batch,
    listener: LoadListener,
    claims: Pick<Claimer, 'stateOf'>,
  ) {
    super(deps, batch, listener);
    this.#deps = deps;
    this.#claims = claims;
  }

  protected prepare(): void {
    this.loadQuorum('overlapping');
  }

  protected needsReadQuorum(): boolean {
    return true;
  }

  protected check(recordKey: RecordKey, r: number): void {
    const { quorum } = this.#deps;
    if (this.#claims.stateOf(this.batch).isComplete && quorum.isMajorityEnough(recordKey, r))
      this.onLeafChecked(recordKey, true);
    else quorum.check(recordKey, r, undefined, this);
  }

  protected read(recordKey: RecordKey): MaybePromise<QuorumRecord> {
    return this.#deps.quorum.read(recordKey, this.planRead(recordKey));
  }

  protected needsOverlappingRead(): boolean {
    return false;
  }

  protected createRecords(nowMs: number, open: OpenStagedRecord | undefined): LoadedRecords {
    return new OrderedRecords(this.#deps, this, nowMs, open, this.#claims.stateOf(this.batch));
  }

  /** Only a direct commit can replace a row that no owner can repair. */
  protected recover(request: WriteRequest, error: StoreError): void {
    const replaces = request instanceof KeyRequest && request.access === 'overwrite';
    void this.repairOrGiveUp(replaces ? needsDirectCommit : error);
  }
}

class OrderedRecords extends LoadedRecords {
  readonly #replica: Replica;
  readonly #state: OrderedState;

  constructor(
    deps: LoadedRecordsDeps,
    origin: RecordOrigin,
    nowMs: number,
    open: OpenStagedRecord | undefined,
    state: OrderedState,
  ) {
    super(deps, origin, nowMs, open);
    this.#replica = deps.replica;
    this.#state = state;
  }

  override awaitsCommit(recordKey: RecordKey): boolean {
    if (!this.#state.hasRows || recordKey.isElement) return false;
    const changed = this.#state.collectionOf(recordKey);
    return changed !== undefined && changed !== this.#replica.elements.collections.peek(recordKey);
  }

  protected override isUncommitted(recordKey: RecordKey): boolean {
    return this.#state.hasRows && this.#state.rowOf(recordKey) !== undefined;
  }

  protected override openLocal(
    recordKey: RecordKey,
    flushedBy?: Timestamp,
  ): StagedRecord | undefined {
    if (this.awaitsCommit(recordKey)) return undefined;
    const row = this.#state.hasRows ? this.#state.rowOf(recordKey) : undefined;
    return row
      ? this.#replica.staging.openRow(recordKey, row, this.nowMs, flushedBy)
      : super.openLocal(recordKey, flushedBy);
  }
}
