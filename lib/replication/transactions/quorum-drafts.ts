/**
 * Loads the records on which a ring transaction executes: a quorum read of its keys, merged with
 * the local state at the time of execution.
 */
import { NotCoordinator, StoreError } from '../../base/errors.ts';
import { andThen, awaitAll, type MaybePromise } from '../../base/later.ts';
import { fastFlatMap } from '../../base/lists.ts';
import type { FailedPeerDrain } from '../../cluster/leadership/last-messages.ts';
import { mergeRecords, type Record } from '../../model/causal/record.ts';
import { coversDot, emptyVersionVector } from '../../model/causal/version-vector.ts';
import { haveSameWinner, holdsCollection, withoutFlushed } from '../../model/causal/visible.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import type { OpenStagedRecord } from '../../storage/replica/draft.ts';
import { canSkipLoadWithQuorum, type PointLookupMode } from '../../storage/replica/look-up.ts';
import type { Damage } from '../coordinator/common/damage.ts';
import type { Expiries } from '../coordinator/common/expiries.ts';
import type { LeadershipView, TermsView } from '../coordinator/common/parts.ts';
import { readToDecide } from '../coordinator/reads/deciding-reads.ts';
import type { DigestReads } from '../coordinator/reads/digest-reads.ts';
import type { ElementReads } from '../coordinator/reads/element-reads.ts';
import type { ReadParts } from '../coordinator/reads/quorum-read.ts';
import { mend } from '../coordinator/writes/record-trade.ts';
import type { Loan } from './loans.ts';
import type { Life } from './unit-commits.ts';
import { late } from './unit-deadline.ts';

/** The quorum readers that transactions use for records and for collection elements. */
export interface QuorumReads {
  readonly records: DigestReads;
  readonly elements: ElementReads;
}

/**
 * Maximum number of concurrent key reads. More would starve other work on this node and its peers.
 */
const readsMax = 500;

/** Options for reading a transaction's keys. */
export interface Terms {
  /** Returns the read quorum for a key. */
  readonly rOf: (place: RecordKey) => number;
  readonly looksUp: PointLookupMode | undefined;
  readonly usesSummaries: boolean;
  readonly loan: Loan;
  readonly life: Life;
}

interface QuorumParts extends ReadParts {
  readonly damage: Damage;
  readonly expiries: Expiries;
  readonly lastMessages: Pick<FailedPeerDrain, 'hasRecentDisconnect' | 'allDrained'>;
  readonly store: Store;
  readonly leadership: LeadershipView;
  readonly terms: TermsView;
}

export class QuorumDrafts {
  readonly #parts: QuorumParts;
  readonly #reads: QuorumReads;

  constructor(parts: QuorumParts, reads: QuorumReads) {
    this.#parts = parts;
    this.#reads = reads;
  }

  /**
   * Like `RecordStaging.withKeys`, but based on a quorum read. Returns undefined if the lease expired or
   * the read was invalidated before execution. The callback's `known` opens only the keys that were
   * read.
   */
  async together<A>(
    places: readonly RecordKey[],
    terms: Terms,
    turn: (nowMs: number, known: OpenStagedRecord, open: OpenStagedRecord) => A,
  ): Promise<{ readonly answer: A } | undefined> {
    const { replica, system, expiries, leadership: succession } = this.#parts;
    const { looksUp, usesSummaries, loan, life } = terms;
    const { flushed } = replica;
    const { epoch } = replica.actors;
    const beganMs = system.clock.monotonicMs();
    const known = await this.#read(places, terms);
    const nowMs = await expiries.settled(fastFlatMap(known.values(), ({ siblings }) => siblings));
    // Read again if a flush has invalidated the result.
    if (replica.flushed !== flushed) return this.together(places, terms, turn);
    const decideOn = (open: OpenStagedRecord) => {
      if (!life.isOver.pending) throw late();
      if (!loan.isInForce()) return undefined;
      // Another node may have coordinated this node's keys in the meantime.
      if (succession.lostLeadershipSince(beganMs)) return undefined;
      // Corrupt rows were found during loading, and must first be restored from other owners.
      if (replica.actors.epoch !== epoch) return undefined;
      const openKnown: OpenStagedRecord = (place, flushedBy = 0) => {
        const record = known.get(place.id);
        const isKnown = place.isElement || record !== undefined;
        const draft = isKnown ? open(place, flushedBy) : undefined;
        if (draft !== undefined && record !== undefined) {
          // An earlier transaction in the same tick may have flushed the database.
          const stamp = Math.max(flushedBy, replica.flushed.of(place.db));
          const left = withoutFlushed(replica.prunedActors.strip(place, record), stamp);
          const whole = mergeRecords(draft.record, left);
          draft.applyQuorumRead(whole, haveSameWinner(whole, record));
        }
        return draft;
      };
      const answer = turn(nowMs, openKnown, open);
      return { answer };
    };
    const canSkipLoad = looksUp && canSkipLoadWithQuorum(known, looksUp);
    const decide = () =>
      replica.staging.withKeys(places, nowMs, decideOn, { canSkipLoad, usesSummaries });
    try {
      const decided = await decide();
      if (decided !== undefined) return decided;
    } catch (error) {
      // Corruption of an element's row may be detected only now, when it is looked up.
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      const elements = places.filter(({ isElement }) => isElement);
      const mended = await Promise.all(elements.map((place) => this.#mendIfCorrupt(place)));
      if (!mended.includes(true)) throw error;
      return undefined;
    }
    // With thousands of keys, this node may have been too busy to renew the lease.
    await loan.renew();
    return decide();
  }

  /** Reads the keys from a quorum and returns their records by key id. */
  async #read(
    places: readonly RecordKey[],
    { rOf, loan, life }: Terms,
  ): Promise<ReadonlyMap<string, Record>> {
    const known = new Map<string, Record>();
    const readOne = (place: RecordKey): MaybePromise<unknown> => {
      if (place.isElement) return this.#mendIfCorrupt(place);
      const enough = rOf(place);
      const read = (most: number): Promise<Record> =>
        this.#known(place, { most, enough }, loan.lenderOf(place));
      const record = readToDecide(this.#parts, place, enough, read);
      return andThen(record, (held) => known.set(place.id, held));
    };
    for (let at = 0; at < places.length && life.isOver.pending; at += readsMax) {
      const done = awaitAll(places.slice(at, at + readsMax), readOne);
      // Stop waiting at the deadline, so that a stuck read does not keep the keys locked.
      life.isOver.addListener(done);
      await done;
    }
    if (!life.isOver.pending) throw late();
    return known;
  }

  /**
   * Reads a key from a quorum that includes the lease grantor, and merges those owners' elements
   * into the local replica.
   */
  async #known(
    place: RecordKey,
    { most: r, enough }: { readonly most: number; readonly enough: number },
    lender: number | undefined,
  ): Promise<Record> {
    const { replica } = this.#parts;
    const { records, elements } = this.#reads;
    const isHere = replica.elements.isCollection(place);
    if (isHere && (await elements.confirm(place, r, lender, enough))) {
      const row = replica.peek(place);
      if (row !== undefined) return replica.decodeRow(place, row).copy();
    }
    const record = await records.readRecord(place, r, lender);
    if (this.#isBehind(place, record)) await this.#takeOver(place, record);
    const asksNow = !isHere && (holdsCollection(record) || (await this.#hasElements(place)));
    if (asksNow) await elements.confirm(place, r, lender, enough);
    elements.hasRead(place);
    return record;
  }

  #mendIfCorrupt(element: RecordKey): MaybePromise<unknown> {
    const isCorrupt = this.#parts.store.corruptRow(element.storageKey).length > 0;
    return isCorrupt ? mend(this.#parts, element) : undefined;
  }

  async #takeOver(place: RecordKey, record: Record): Promise<void> {
    try {
      await this.#parts.replica.merge(place, record);
    } catch (error) {
      // This node cannot store the record, so another owner has to coordinate.
      throw error instanceof StoreError ? new NotCoordinator() : error;
    }
  }

  /**
   * True if live elements exist locally under a key that is not a collection. Other owners may have
   * removed them.
   */
  #hasElements(place: RecordKey): MaybePromise<boolean> {
    const { replica, system } = this.#parts;
    const areThere = (): boolean => replica.elements.collections.countOf(place) > 0;
    if (!replica.rows.mayHoldElements(place)) return areThere();
    return replica.staging.withKeys([place], system.clock.wallMs(), areThere);
  }

  /**
   * True if the local metadata record of a collection lacks writes that `record` has. It determines
   * which elements and chunks are valid, and read repair does not always update it: not on an owner
   * that is still bootstrapping, and not if the winning sibling is the same.
   */
  #isBehind(place: RecordKey, record: Record): boolean {
    const { replica } = this.#parts;
    if (!holdsCollection(record) && !replica.rows.mayHoldElements(place)) return false;
    const row = replica.peek(place);
    const own = row === undefined ? emptyVersionVector : replica.decodeRow(place, row).vv;
    return !record.vv.every((dot) => coversDot(own, dot));
  }
}
