/**
 * The load stage of ordered commit. A complete coordinator reads only its own copy, and any other reads
 * enough owners to see every acknowledged write. Later requests of a batch see its uncommitted rows.
 */

import { appendItem } from '../../../base/arrays.ts';
import type { StoreError } from '../../../base/errors.ts';
import { majorityOf } from '../../../cluster/membership/paxos.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import type { OpenStagedRecord, StagedRecord } from '../../../storage/replica/staged-record.ts';
import type { OperationCounts } from '../../operations/operation-counts.ts';
import type { SlotHoldings } from '../../ordered/slot-holdings.ts';
import type { QuorumRecord } from '../../reads/digest-reads.ts';
import type { OrderedState } from '../claim/ordered-state.ts';
import { isPlainSet } from '../requests/key-request.ts';
import { needsDirectCommit } from '../requests/ordering.ts';
import { mayBeSloppy } from '../requests/sloppy-quorum.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import type { LoadListener } from './batch-load.ts';
import type { LoadedRecordsDeps } from './loaded-records.ts';
import { LoadedRecords } from './loaded-records.ts';
import type { RingLoadDeps } from './ring-load.ts';
import { RingLoad } from './ring-load.ts';

export interface OrderedLoadDeps extends RingLoadDeps {
  readonly counts: OperationCounts;
  readonly holdings: Pick<SlotHoldings, 'isComplete'>;
}

export interface ClaimExtender {
  /** Locks and claims a further slot for the batch. Returns false if that would take a wait. */
  claimAtOnce(state: OrderedState, slot: number): boolean;
}

export class OrderedLoad extends RingLoad {
  readonly #deps: OrderedLoadDeps;
  readonly #state: OrderedState;
  readonly #extender: ClaimExtender;
  #isCounted = false;

  constructor(
    deps: OrderedLoadDeps,
    state: OrderedState,
    listener: LoadListener,
    extender: ClaimExtender,
  ) {
    super(deps, state.batch, listener);
    this.#deps = deps;
    this.#state = state;
    this.#extender = extender;
  }

  /** True if the local copy of a key that was not loaded is current (rule: undeclared keys). */
  admitUndeclared(recordKey: RecordKey): boolean {
    const { holdings, quorum } = this.#deps;
    const state = this.#state;
    const { slot } = recordKey;
    if (!holdings.isComplete(slot) || this.batch.lease?.hasUnfencedWrites) return false;
    if (!quorum.isMajorityEnough(recordKey, this.preferredR(recordKey))) return false;
    if (!state.slots.includes(slot) && !this.#extender.claimAtOnce(state, slot)) return false;
    if (state.trustedSlots.at(-1) !== slot) state.trustedSlots.push(slot);
    return true;
  }

  /** True if the record needs a step that only a load performs. */
  needsLoad(staged: StagedRecord): boolean {
    return staged.isProvisional || this.#deps.expiries.isAmbiguous(staged.expireAtMs, staged.nowMs);
  }

  protected prepare(): void {
    this.loadQuorum('overlapping');
  }

  protected needsReadQuorum({ access }: WriteRequest): boolean {
    return access === 'modify';
  }

  protected check(recordKey: RecordKey, r: number): void {
    const { counts, holdings, quorum } = this.#deps;
    const grantor = this.#grantorToRead(recordKey);
    const isComplete = grantor === undefined && holdings.isComplete(recordKey.slot);
    if (isComplete && quorum.isMajorityEnough(recordKey, r)) {
      this.#state.trustedSlots = appendItem(this.#state.trustedSlots, recordKey.slot);
      this.onLeafChecked(recordKey, !quorum.renewsCursor(recordKey));
      return;
    }
    if (!isComplete && !this.#isCounted) counts.incompleteLoads += 1;
    this.#isCounted ||= !isComplete;
    quorum.check(recordKey, r, grantor, this);
  }

  /** Only a direct commit can replace elements that no reachable owner has intact. */
  protected async read(recordKey: RecordKey): Promise<QuorumRecord> {
    const plan = {
      ...this.planRead(recordKey),
      strict: true,
      grantor: this.#grantorToRead(recordKey),
    };
    const { quorum, replica } = this.#deps;
    try {
      return await quorum.read(recordKey, plan);
    } catch (error) {
      const isCorrupt = replica.elements.collections.corruptRowsOf(recordKey).length > 0;
      throw isCorrupt && isPlainSet(this.batch.first) ? needsDirectCommit : error;
    }
  }

  /** A majority is necessary whatever R is. It is also enough for requests that may go sloppy. */
  protected override readQuorumOf(recordKey: RecordKey): number {
    const { ring } = this.#deps;
    const majority = majorityOf(ring.n);
    const r = super.readQuorumOf(recordKey);
    if (r <= majority) return majority;
    if (!this.batch.requests.every((request) => mayBeSloppy(this.#deps, request))) return r;
    return Math.max(majority, Math.min(r, ring.countUp(ring.ownersOf(recordKey.slot))));
  }

  #grantorToRead(recordKey: RecordKey): number | undefined {
    const { lease } = this.batch;
    return lease?.hasUnfencedWrites ? lease.grantorOf(recordKey) : undefined;
  }

  protected needsOverlappingRead(): boolean {
    return false;
  }

  protected createRecords(nowMs: number, open: OpenStagedRecord | undefined): LoadedRecords {
    return new OrderedRecords(this.#deps, this, nowMs, open, this.#state);
  }

  /** Only a direct commit can replace a row that no owner can repair. */
  protected recover(request: WriteRequest, error: StoreError): void {
    void this.repairOrGiveUp(isPlainSet(request) ? needsDirectCommit : error);
  }
}

class OrderedRecords extends LoadedRecords {
  readonly #load: OrderedLoad;
  readonly #replica: Replica;
  readonly #state: OrderedState;

  constructor(
    deps: LoadedRecordsDeps,
    load: OrderedLoad,
    nowMs: number,
    open: OpenStagedRecord | undefined,
    state: OrderedState,
  ) {
    super(deps, load, nowMs, open);
    this.#load = load;
    this.#replica = deps.replica;
    this.#state = state;
  }

  override awaitsCommit(recordKey: RecordKey): boolean {
    if (!this.#state.hasRows || recordKey.isElement) return false;
    const changed = this.#state.collectionOf(recordKey);
    return changed !== undefined && changed !== this.#replica.elements.collections.peek(recordKey);
  }

  /**
   * True if the key is known not to exist, so that a delete can skip it. False if it may have
   * element rows without a metadata row, because the delete must remove those too.
   */
  isCertainlyAbsent(recordKey: RecordKey): boolean {
    const { elements, rows } = this.#replica;
    if (this.isSpeculative || this.#load.known?.has(recordKey.id)) return false;
    if (!this.#load.admitUndeclared(recordKey) || !rows.isAbsent(recordKey)) return false;
    if (this.isUncommitted(recordKey) || this.awaitsCommit(recordKey)) return false;
    return !rows.mayHoldElements(recordKey) && elements.collections.peek(recordKey) === undefined;
  }

  protected override openUndeclared(
    recordKey: RecordKey,
    flushedBy: Timestamp | undefined,
  ): StagedRecord | undefined {
    if (!this.#load.admitUndeclared(recordKey)) return undefined;
    const staged = this.openLocal(recordKey, flushedBy);
    return staged === undefined || this.#load.needsLoad(staged) ? undefined : staged;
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
