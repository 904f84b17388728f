/**
 * The load stage of direct commit. Writes that do not depend on the current value skip the quorum,
 * unless they replace a collection: they must then supersede as many of its elements as can be found.
 * If a key has no read quorum, the batch may go on as sloppy writes (rule: sloppy writes).
 */

import type { StoreError } from '../../../base/errors.ts';
import { hasCode, NotCoordinator } from '../../../base/errors.ts';
import { holdsCollection } from '../../../model/causal/visibility.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { distinctSlots } from '../../../storage/records/record-key.ts';
import type { HintStore } from '../../../storage/replica/hint-store.ts';
import type { OpenStagedRecord, StagedRecord } from '../../../storage/replica/staged-record.ts';
import type { LockTable } from '../../locks/lock-table.ts';
import type { DamageTracker } from '../../quorum/damage-tracker.ts';
import type { QuorumRecord } from '../../reads/digest-reads.ts';
import type { Batch } from '../requests/batch.ts';
import { isPlainSet } from '../requests/key-request.ts';
import { maySkipReadQuorum } from '../requests/sloppy-quorum.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import type { LoadListener } from './batch-load.ts';
import { LoadedRecords } from './loaded-records.ts';
import type { RingLoadDeps } from './ring-load.ts';
import { RingLoad } from './ring-load.ts';

export interface DirectLoadDeps extends RingLoadDeps {
  /** The slots of this node's ordered batches. */
  readonly claimed: LockTable;
  readonly damage: DamageTracker;
  readonly hints: HintStore;
}

/** The load on an owner. */
export class DirectLoad extends RingLoad {
  protected readonly deps: DirectLoadDeps;

  constructor(deps: DirectLoadDeps, batch: Batch, listener: LoadListener) {
    super(deps, batch, listener);
    this.deps = deps;
  }

  protected prepare(): void {
    const { lease, requests } = this.batch;
    // Leased keys are always read, because their grantor may have writes that are still in flight.
    const isLeased = lease !== undefined && lease.id !== 0;
    if (isLeased || requests.some(needsFreshValue)) this.loadQuorum('configured');
    else this.loadLocal();
  }

  protected needsReadQuorum({ access }: WriteRequest): boolean {
    return access === 'modify';
  }

  protected check(recordKey: RecordKey, r: number): void {
    this.deps.quorum.check(recordKey, r, this.batch.lease?.grantorOf(recordKey), this);
  }

  protected async read(recordKey: RecordKey): Promise<QuorumRecord | undefined> {
    const { lease, requests } = this.batch;
    const isOptional = requests.every(({ access }) => access !== 'modify');
    const isSloppy = this.#isSloppy(recordKey);
    if (isSloppy) this.markSloppy();
    const plan = this.planRead(recordKey);
    try {
      return await this.deps.quorum.read(recordKey, {
        ...plan,
        r: isSloppy ? 1 : plan.r,
        grantor: lease?.grantorOf(recordKey),
        writesBack: plan.writesBack && !isOptional,
        isOverwrite: requests.every(({ access }) => access === 'overwrite'),
      });
    } catch (error) {
      if (!hasCode(error, 'unavailable')) throw error;
      // Owners may have gone down during the read.
      if (!isSloppy && this.#isSloppy(recordKey)) return this.read(recordKey);
      const onlyAdds = isSloppy && requests.every(({ policy }) => policy.sloppy === 'anywhere');
      if (!isOptional && !onlyAdds) throw error;
      return undefined;
    }
  }

  protected needsOverlappingRead(staged: StagedRecord): boolean {
    const { recordKey } = staged;
    if (this.scope === 'overlapping' || !this.isReplica) return false;
    const hasRead = this.scope !== 'none';
    if (hasRead && this.preferredR(recordKey) >= this.overlappingR(recordKey)) return false;
    return this.batch.requests.some((request) => request.mayReplaceCollection(staged));
  }

  protected createRecords(nowMs: number, open: OpenStagedRecord | undefined): LoadedRecords {
    return new LoadedRecords(this.deps, this, nowMs, open);
  }

  /** Cached collections may hold the uncommitted changes of an ordered batch on the same slots. */
  protected override accept(records: LoadedRecords): boolean {
    const { claimed } = this.deps;
    if (!super.accept(records)) return false;
    if (claimed.isEmpty || claimed.areFree(distinctSlots(this.batch.recordKeys))) return true;
    this.lockAgainLater();
    return false;
  }

  /** A plain SET replaces the row. Any other write needs its value, which a leaf check does not supply. */
  protected recover(request: WriteRequest, error: StoreError): void {
    if (!isPlainSet(request) || !this.replaceCorruptRows()) void this.repairOrGiveUp(error);
  }

  protected markSloppy(): void {
    for (const request of this.batch.requests) request.isSloppy = request.access === 'modify';
  }

  /** True if the key has no read quorum and the batch may execute as sloppy writes. */
  #isSloppy(recordKey: RecordKey): boolean {
    const { ring } = this.deps;
    const lacksQuorum = ring.countUp(ring.ownersOf(recordKey.slot)) < this.readQuorumOf(recordKey);
    return lacksQuorum && maySkipReadQuorum(this.deps, this.batch, recordKey);
  }
}

/**
 * A fallback executes on behalf of an owner that is down (Dynamo 4.6). It works on a copy among its own
 * records, which starts from the hints that it holds.
 */
export class FallbackLoad extends DirectLoad {
  override get isReplica(): boolean {
    return false;
  }

  protected override prepare(): void {
    const { hints, ring } = this.deps;
    const { batch } = this;
    if (
      batch.requests.some(
        ({ access, policy }) => access === 'modify' && policy.sloppy !== 'anywhere',
      )
    ) {
      this.giveUp(new NotCoordinator());
      return;
    }
    const owners = ring.ownersOf(batch.first.slots[0] ?? 0);
    const targets = owners.map((owner) => ring.idBytesOf(owner));
    batch.hintTarget = owners.find((member) => ring.isDown(member)) ?? owners[0];
    this.markSloppy();
    const readHints = async (recordKey: RecordKey): Promise<void> => {
      const record = await hints.read(targets, recordKey);
      // A collection's metadata is of no use without its elements.
      if (record !== undefined && !holdsCollection(record))
        this.remember(recordKey, { record, isReplicated: true });
    };
    this.loadLocalAfter(
      Promise.all(batch.recordKeys.filter(({ isElement }) => !isElement).map(readHints)),
    );
  }

  /** No owner has a copy of the working copy. */
  protected override async repairOrGiveUp(error: unknown): Promise<void> {
    this.giveUp(error);
  }
}

function needsFreshValue({ access, isCurrent }: WriteRequest): boolean {
  return access === 'modify' && !isCurrent;
}
