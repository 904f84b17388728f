/** Brings the local copy of a key up to date with a read quorum, before a transaction uses it. */

import { NotCoordinator, StoreError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { isPromise } from '../../../base/maybe-promise.ts';
import { expiryTimeMs } from '../../../base/runtime/expiry-time.ts';
import { majorityOf } from '../../../cluster/membership/paxos.ts';
import { peerKinds } from '../../../cluster/transport/peer-messages.ts';
import type { Record } from '../../../model/causal/record.ts';
import { coversDot, emptyVersionVector } from '../../../model/causal/version-vector.ts';
import { holdsCollection } from '../../../model/causal/visibility.ts';
import type { Store } from '../../../storage/engine/store.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { largeCollectionSize } from '../../../storage/replica/collections/collection-discovery.ts';
import { RequestBatcher } from '../../messaging/request-batcher.ts';
import type { TermsView } from '../../quorum/deps.ts';
import type { SloppyWriteTracker } from '../../quorum/sloppy-write-tracker.ts';
import type { DigestReads, QuorumRecord } from '../../reads/digest-reads.ts';
import type { ElementReads } from '../../reads/element-reads.ts';
import type { LeafCheckDeps, LeafCheckListener } from '../../reads/leaf-checks.ts';
import { LeafCheck } from '../../reads/leaf-checks.ts';
import type { QuorumReadDeps } from '../../reads/quorum-read.ts';
import { countOwnersToRead, readBeforeWrite } from '../../reads/read-before-write.ts';
import { repairCorruptRecord } from '../../reads/record-repair.ts';

export interface QuorumLoaderDeps extends QuorumReadDeps, LeafCheckDeps {
  readonly store: Store;
  readonly sloppyWrites: SloppyWriteTracker;
  readonly terms: TermsView;
}

export interface KeyReadPlan {
  /** The number of owners that must respond. */
  readonly r: number;
  /** A higher number to query if they are up. */
  readonly preferredR: number;
  /** The lease grantor, which must respond because it executed the key's earlier writes. */
  readonly grantor: number | undefined;
  /** True if the value may be copied to another key, and so must be on R owners first. */
  readonly writesBack: boolean;
  /** True if the key is about to be replaced. */
  readonly isOverwrite: boolean;
  /** True if hints do not count toward `r`. */
  readonly strict: boolean;
}

const cursorRenewalMs = 1000;
const minCursorElements = 500;

export class QuorumLoader {
  readonly #deps: QuorumLoaderDeps;
  readonly #records: DigestReads;
  readonly #elements: ElementReads;
  readonly #leafChecks: RequestBatcher;
  /** The ids of the collections that have been read since `#renewedSinceMs`. */
  readonly #renewed = new Set<string>();
  #renewedSinceMs = 0;

  constructor(deps: QuorumLoaderDeps, records: DigestReads, elements: ElementReads) {
    this.#deps = deps;
    this.#records = records;
    this.#elements = elements;
    this.#leafChecks = new RequestBatcher(deps, peerKinds.checkLeaves);
  }

  /** True if a node that has all data of a majority may skip `check` (rule: complete coordinator). */
  isMajorityEnough(key: RecordKey, r: number): boolean {
    if (key.isElement || !this.hasMajorityAllWrites()) return false;
    return r <= majorityOf(this.#deps.ring.n);
  }

  /** False while an acknowledged write may be on too few owners. */
  hasMajorityAllWrites(): boolean {
    return !this.#deps.damage.isPossible && !this.#deps.sloppyWrites.areUndelivered;
  }

  /**
   * Even a complete coordinator reads a sizable collection now and then, which keeps its change cursor
   * valid. Without one, any later difference would cost a full transfer.
   */
  renewsCursor(key: RecordKey): boolean {
    const { collections } = this.#deps.replica.elements;
    if (collections.isIdle || collections.countOf(key) < minCursorElements) return false;
    const { id } = key;
    const nowMs = this.#deps.system.clock.monotonicMs();
    if (nowMs - this.#renewedSinceMs > cursorRenewalMs) {
      this.#renewed.clear();
      this.#renewedSinceMs = nowMs;
    }
    if (this.#renewed.has(id)) return false;
    this.#renewed.add(id);
    return true;
  }

  #isLarge(key: RecordKey): boolean {
    const { collections } = this.#deps.replica.elements;
    return !collections.isIdle && collections.countOf(key) >= largeCollectionSize;
  }

  /** Finds out cheaply whether the key needs `read`. The listener may be called at once. */
  check(key: RecordKey, r: number, grantor: number | undefined, listener: LeafCheckListener): void {
    const { ring } = this.#deps;
    const owners = ring.ownersOf(key.slot);
    const source = grantor === ring.self ? undefined : grantor;
    if (!this.#mayCompareLeaves(key, owners, source)) {
      listener.onLeafChecked(key, false);
      return;
    }
    const needed = Math.max(r, countOwnersToRead(this.#deps, owners, r));
    new LeafCheck(this.#deps, this.#leafChecks, key, { owners, needed, source }, listener).start();
  }

  #mayCompareLeaves(
    key: RecordKey,
    owners: readonly number[],
    source: number | undefined,
  ): boolean {
    const { damage, lastMessages, ring, trees } = this.#deps;
    if (key.isElement || !trees.complete || !owners.includes(ring.self)) return false;
    if (source !== undefined && (ring.isDown(source) || damage.isPossibleAt(source))) return false;
    return !isPromise(lastMessages.allDrained) && !this.#isLarge(key);
  }

  /** Returns the quorum's record of a key, and merges the quorum's elements into the replica. */
  read(recordKey: RecordKey, plan: KeyReadPlan): MaybePromise<QuorumRecord> {
    return readBeforeWrite(this.#deps, recordKey, plan, (r) => this.#readFrom(r, recordKey, plan));
  }

  /** Returns true if the row was known to be corrupt and has been restored from other owners. */
  repairIfCorrupt(recordKey: RecordKey): MaybePromise<boolean> {
    const isCorrupt = this.#deps.store.corruptRow(recordKey.storageKey).length > 0;
    return isCorrupt && repairCorruptRecord(this.#deps, recordKey);
  }

  async #readFrom(r: number, recordKey: RecordKey, plan: KeyReadPlan): Promise<QuorumRecord> {
    const { replica } = this.#deps;
    const { grantor } = plan;
    const syncElements = (): MaybePromise<boolean> =>
      plan.isOverwrite
        ? this.#elements.confirmForOverwrite(recordKey, r, grantor, plan.r)
        : this.#elements.confirm(recordKey, r, grantor, plan.r);
    const isCollection = replica.elements.isCollection(recordKey);
    if (isCollection && (await syncElements())) {
      const row = replica.peek(recordKey);
      if (row) return { record: replica.decodeRow(recordKey, row).copy(), isReplicated: true };
    }
    const found = plan.writesBack
      ? {
          record: await this.#records.readRecord(recordKey, r, plan.strict, grantor),
          isReplicated: true,
        }
      : await this.#records.readForWrite(recordKey, r, plan.strict, grantor);
    const { record } = found;
    if (isCollection || holdsCollection(record) || replica.rows.mayHoldElements(recordKey)) {
      if (this.#isBehind(recordKey, record)) await this.#mergeLocally(recordKey, record);
      // This must precede the next sync, which may report changes that `record` lacks.
      this.#elements.markMetaRead(recordKey);
    }
    if (!isCollection && (holdsCollection(record) || (await this.#hasElements(recordKey))))
      await syncElements();
    return found;
  }

  async #mergeLocally(recordKey: RecordKey, record: Record): Promise<void> {
    try {
      await this.#deps.replica.merge(recordKey, record);
    } catch (error) {
      // This node cannot store the record, so another owner has to coordinate.
      throw error instanceof StoreError ? new NotCoordinator() : error;
    }
  }

  /**
   * True if live elements exist locally under a key that is not a collection. Other owners may have
   * removed them.
   */
  #hasElements(recordKey: RecordKey): MaybePromise<boolean> {
    const { replica, system } = this.#deps;
    const areThere = (): boolean => replica.elements.collections.countOf(recordKey) > 0;
    if (!replica.rows.mayHoldElements(recordKey)) return areThere();
    return replica.staging.load([recordKey], expiryTimeMs(system.clock), areThere);
  }

  /**
   * True if the local metadata record of a collection lacks writes that `record` has. It determines
   * which elements and chunks are valid, and read repair does not always update it: not on an owner
   * that is still bootstrapping, and not if the winning sibling is the same.
   */
  #isBehind(recordKey: RecordKey, record: Record): boolean {
    const { replica } = this.#deps;
    const row = replica.peek(recordKey);
    const own = row === undefined ? emptyVersionVector : replica.decodeRow(recordKey, row).vv;
    return !record.vv.every((dot) => coversDot(own, dot));
  }
}
