/**
 * Commits ring transactions to local storage and replicates them to all owners of their keys.
 * Readers wait until W nodes hold the data that they return.
 */
import { RedisError } from '../../base/errors.ts';
import { andThen, Deferred, type MaybePromise, noop, runWithCallbacks } from '../../base/later.ts';
import { mapDefined } from '../../base/lists.ts';
import { heartbeatMinItems } from '../../base/long-turns.ts';
import { decodeRecord, encodeRecord } from '../../model/causal/record-codec.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import { isSameSet } from '../../model/ring/preference-list.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { CommitWaiter } from '../../storage/engine/write-batch.ts';
import { type RecordKey, topLevelKeyId } from '../../storage/records/place.ts';
import type { StagedRecord } from '../../storage/replica/draft.ts';
import { writeHead } from '../coordinator/common/heads.ts';
import { RingWaits } from '../coordinator/common/ring-waits.ts';
import { tooFew, uncertain } from '../coordinator/common/unanswered.ts';
import { sendFlush } from '../coordinator/ring-flush.ts';
import { Replication } from '../coordinator/writes/replication.ts';
import type { WriteParts } from '../coordinator/writes/write-plan.ts';
import type { Parcels } from './parcels.ts';
import { mayBeHinted } from './stand-ins.ts';
import type { Parcel, Recipient, UnitNeeds } from './unit.ts';
import { late } from './unit-deadline.ts';
import { UnitDelivery } from './unit-delivery.ts';
import type { Outcome } from './unit-run.ts';

/** The state of one transaction from its arrival to its reply. */
export interface Life {
  /** Arrival time on the monotonic clock. */
  readonly sinceMs: number;
  /** Resolves on timeout. Writes that have not been sent by then are never sent. */
  readonly isOver: Deferred<void>;
  delivery: { readonly uncertainty: RedisError } | undefined;
  readonly recipient: Recipient | undefined;
  /** The elements that the transaction popped for its client. */
  parcel?: Parcel | undefined;
}

export interface CommitParts extends WriteParts {
  readonly newestStamp: () => Timestamp;
  readonly store: Store;
}

interface CommitTerms {
  readonly loan: number;
  readonly needs: UnitNeeds;
  readonly life: Life;
}

/** A record that the transaction read and that may not have reached W nodes yet. */
interface Unheld {
  readonly draft: StagedRecord;
  /** The encoded record. */
  readonly bytes: Buffer;
}

/** Thrown when W cannot be reached until a newly joined node is up. */
export const awaitsNewcomers = new RedisError('CLUSTERDOWN a new member has not come up yet');

const overtaken = 'UNCERTAIN this node stalled; the write may have been applied after later writes';

export class UnitCommits {
  readonly #parts: CommitParts;
  readonly #waits: RingWaits;
  readonly #parcels: Pick<Parcels, 'pack'>;
  /** The latest in-flight replication of element writes, by the id of their collection. */
  readonly #deliveries = new Map<string, Deferred<void>>();
  /** The unsent replication batch, which later transactions in this tick may join. */
  #unsent: UnitDelivery | undefined;

  constructor(parts: CommitParts, parcels: Pick<Parcels, 'pack'>) {
    this.#parts = parts;
    this.#waits = new RingWaits(parts);
    this.#parcels = parcels;
  }

  /** Runs a callback that executes and commits transactions, then sends their writes. */
  inTurn<T>(turn: () => T): T {
    try {
      return turn();
    } finally {
      this.#send();
    }
  }

  /**
   * Sends the open batch. Must precede any other record message, so that none overtakes earlier
   * transactions.
   */
  #send(): void {
    const unsent = this.#unsent;
    this.#unsent = undefined;
    unsent?.start();
  }

  /**
   * Must be called inside `batch`. Resolves once no later read can return older data than this
   * transaction saw.
   */
  commit(outcome: Outcome, terms: CommitTerms): MaybePromise<void> {
    const { changed, drafts, flushes } = outcome;
    // Copy the records now, because the commit may reuse the memory of the rows that were read.
    const unheld = drafts
      .filter(({ readUnreplicatedWrite }) => readUnreplicatedWrite)
      .map((draft) => ({ draft, bytes: encodeRecord(draft.record) }));
    const [first] = changed;
    this.#refuseUnlessPossible(changed, terms.needs);
    this.#parts.replica.staging.requireSpaceFor(changed);
    const write = () => ({
      flushed: this.#flush(flushes, terms.life),
      done: first === undefined ? this.#answerable(drafts) : this.#store(first, outcome, terms),
    });
    const { flushed, done } = flushes.size === 0 ? write() : this.#parts.store.atomically(write);
    const held = outcome.comesFirst ? this.#unlessOvertaken(done, terms.life) : done;
    if (unheld.length + flushed.length === 0) return held;
    const spread = unheld.map((read) => this.#spread(read));
    return Promise.all([held, ...flushed, ...spread]).then(noop);
  }

  /**
   * Fails if this node stalled, which can happen during execution or before the writes are sent.
   */
  #unlessOvertaken(done: MaybePromise<void>, { sinceMs }: Life): MaybePromise<void> {
    return andThen(done, () => {
      if (this.#parts.leadership.stalledSince(sinceMs)) throw new RedisError(overtaken);
    });
  }

  /** Sends the transaction's flushes to all members, ahead of the writes that followed them. */
  #flush(flushes: Outcome['flushes'], life: Life): readonly MaybePromise<void>[] {
    if (flushes.size === 0) return [];
    this.#send();
    life.delivery = { uncertainty: uncertain(0, this.#parts.ring.active.length) };
    return [...new Set(flushes.values())].map((stamp) => {
      const dbs = [...flushes.keys()].filter((db) => flushes.get(db) === stamp);
      return sendFlush(this.#parts, { dbs, stamp });
    });
  }

  /** Throws if W is unreachable. Must be called before anything is written or sent. */
  #refuseUnlessPossible(changed: Outcome['changed'], needs: UnitNeeds): void {
    const { ring, counts } = this.#parts;
    let checkedSlot = -1;
    let isHintable: boolean | undefined;
    for (const { recordKey: place } of changed) {
      if (place.slot === checkedSlot) continue;
      checkedSlot = place.slot;
      const owners = ring.ownersOf(place.slot);
      const wanted = this.#wantedFor(place, needs.w);
      const needed = Math.min(wanted, owners.length);
      const reachable = ring.countWritable(owners);
      if (reachable >= needed && this.#isAtRest(owners)) continue;
      isHintable ??= mayBeHinted(this.#parts, changed, needs);
      if (reachable < needed && !isHintable) {
        counts.writeFailures += 1;
        throw tooFew(needed, reachable);
      }
      if (this.#waits.mustWait(place, wanted)) throw awaitsNewcomers;
    }
  }

  #wantedFor({ db }: RecordKey, w: number | undefined): number {
    return w ?? this.#parts.settings().quorum(db).wanted;
  }

  #isAtRest(owners: readonly number[]): boolean {
    const { ring } = this.#parts;
    return ring.layouts.length === 1 && owners.includes(ring.self);
  }

  /**
   * Writes a record that the transaction read back to its owners. Resolves once W nodes hold it.
   */
  #spread(read: Unheld): MaybePromise<unknown> {
    const { ring, replica, settings, undelivered } = this.#parts;
    const { draft, bytes } = read;
    const { recordKey: place } = draft;
    this.#send();
    const unit = undelivered.of(place);
    if (unit !== undefined) {
      const again = (): MaybePromise<unknown> => this.#spread(read);
      return unit.then(again, again);
    }
    const needs = { w: settings().quorum(place.db).wanted, examine: false, ownShare: ring.self };
    const delivery = Replication.start(this.#parts, place, decodeRecord(bytes), needs);
    listenTo(replica.staging.committed([draft]), delivery);
    return delivery.outcome;
  }

  /** Commits the changes locally and replicates them to the other owners. */
  #store(
    first: StagedRecord,
    { changed, flushes, taken }: Outcome,
    terms: CommitTerms,
  ): MaybePromise<void> {
    const { loan, needs, life } = terms;
    const { ring, replica } = this.#parts;
    const wanted = this.#wantedFor(first.recordKey, needs.w);
    const records = changed.map(({ recordKey: place, record }, at) => {
      if (at >= heartbeatMinItems) this.#parts.leadership.heartbeat();
      return { head: writeHead(this.#parts, place), record: encodeRecord(record) };
    });
    const owners = ring.ownersOf(first.recordKey.slot);
    const areTogether = changed.every(({ recordKey: { slot } }) =>
      isSameSet(ring.ownersOf(slot), owners),
    );
    const isTaker = taken.length > 0 && flushes.size === 0;
    const isParcel = isTaker && life.recipient && ring.allSupport('parcels');
    if (isParcel && this.#comesTooLate(life)) throw late();
    const parcel = isParcel ? this.#parcels.pack(taken) : undefined;
    life.parcel = parcel?.sent;
    if (!areTogether || !this.#isAtRest(owners)) return this.#commitApart(changed, wanted, terms);
    const plan = { loan, owners, w: wanted };
    const share = { records, parcel, mayBeHinted: () => mayBeHinted(this.#parts, changed, needs) };
    if (this.#unsent?.takes(plan, share) === false) this.#send();
    const delivery = this.#unsent ?? new UnitDelivery(this.#parts, plan);
    this.#unsent = delivery;
    life.delivery = delivery;
    delivery.add(share);
    this.#note(changed, delivery.outcome);
    listenTo(replica.staging.commit(changed), delivery);
    return delivery.outcome;
  }

  /**
   * True if a forwarded pop has exceeded the request timeout. The forwarding node would discard the
   * reply.
   */
  #comesTooLate({ recipient, sinceMs }: Life): boolean {
    const { settings, system } = this.#parts;
    if (recipient?.isElsewhere !== true) return false;
    return system.clock.monotonicMs() - sinceMs > settings().timeoutMs;
  }

  /** Tracks the replication, so that readers of these keys wait until W nodes hold the changes. */
  #note(changed: Outcome['changed'], outcome: Deferred<void>): void {
    if (changed.length > 1) {
      const keys = new Set(changed.map(({ recordKey: place }) => topLevelKeyId(place)));
      if (keys.size > 1) this.#parts.undelivered.note(keys, outcome);
    }
    for (const { recordKey: place } of changed) {
      if (!place.isElement) continue;
      const id = topLevelKeyId(place);
      if (this.#deliveries.get(id) === outcome) continue;
      this.#deliveries.set(id, outcome);
      const end = (): void => {
        if (this.#deliveries.get(id) === outcome) this.#deliveries.delete(id);
      };
      outcome.listen(end, end);
    }
  }

  #answerable(drafts: Outcome['drafts']): MaybePromise<void> {
    const committed = this.#parts.replica.staging.committed(drafts);
    if (this.#deliveries.size === 0) return committed;
    const open = mapDefined(drafts, ({ recordKey: place }) => this.#deliveries.get(place.id));
    if (open.length === 0) return committed;
    const held = open.map((outcome) => outcome.then(undefined, noop));
    return Promise.all([committed, ...held]).then(noop);
  }

  /**
   * Replicates record by record, during a layout change or when the keys have different owners. Any
   * pop is then tracked and persisted on this node only.
   */
  #commitApart(changed: Outcome['changed'], w: number, terms: CommitTerms): MaybePromise<void> {
    const { ring, replica } = this.#parts;
    const { life } = terms;
    // Allow hints during a layout change, because the new owners may not be up yet.
    const isStrict = ring.layouts.length === 1 && !mayBeHinted(this.#parts, changed, terms.needs);
    const needs = { w, examine: false, ownShare: ring.self, isStrict };
    this.#send();
    const deliveries = changed.map(({ recordKey: place, record }) =>
      Replication.start(this.#parts, place, record, needs),
    );
    life.delivery = deliveries[0];
    const outcome = new Deferred<void>();
    const outcomes = deliveries.map((delivery) => delivery.outcome);
    outcome.resolveWith(() => Promise.all(outcomes).then(noop));
    this.#note(changed, outcome);
    const stored = replica.staging.commit(changed);
    for (const delivery of deliveries) listenTo(stored, delivery);
    return outcome;
  }
}

function listenTo(stored: MaybePromise<void>, delivery: CommitWaiter): void {
  runWithCallbacks(
    () => stored,
    () => delivery.resolve(),
    (error) => delivery.reject(error),
  );
}
