/**
 * What units of work have written, on its way to the owners of their keys: one message to each,
 * which stores all of it or nothing. W counts nodes that hold all of it. An owner that is away or
 * refuses gets the records as hints.
 *
 * Units that are decided in one turn share a delivery, and a record that several of them have
 * written travels once.
 *
 * A `Replication` for each record takes over, and knows which owners have it already, if the owners
 * change meanwhile, or if too few are there and other nodes can stand in (sloppy quorum). Those get
 * their hints only once this node holds the whole unit.
 */
import type { RedisError } from '../../base/errors.ts';
import { Deferred, type Later, nothing, outcomeOf } from '../../base/later.ts';
import { merge } from '../../model/causal/record.ts';
import { decodeRecord, encodeRecord } from '../../model/causal/record-codec.ts';
import { isSameSet } from '../../model/ring/preference-list.ts';
import type { Waiter } from '../../storage/engine/write-batch.ts';
import { atDeadline, timeoutFor } from '../coordinator/common/deadlines.ts';
import type { DelayLine } from '../coordinator/common/delay-line.ts';
import { isStale } from '../coordinator/common/heads.ts';
import { uncertain } from '../coordinator/common/unanswered.ts';
import {
  behindDecision,
  Replication,
  type ReplicationParts,
} from '../coordinator/writes/replication.ts';
import { commitWith, type NumberedTaken } from './parcel-messages.ts';
import { encodeCommit, type UnitRecord } from './unit-messages.ts';

interface DeliveryParts extends ReplicationParts {
  readonly deadline: DelayLine;
}

export interface DeliveryPlan {
  readonly loan: number;
  /** This node included. */
  readonly owners: readonly number[];
  /** If there are fewer owners, all of them are needed. */
  readonly w: number;
}

/** What one unit sends. */
export interface Share {
  readonly records: readonly UnitRecord[];
  /** What it has taken for its client, if that is all that it has done. */
  readonly parcel: NumberedTaken | undefined;
  /** Whether hints for it count toward W. */
  mayBeHinted(): boolean;
}

/** Units share a delivery up to so many bytes of keys, records and parcels. */
const sharedBytesMax = 64 * 1024;

/** Told of this node's own commit of each unit: with all of them it is one of the W. */
export class UnitDelivery implements Waiter {
  /** Settles once W nodes hold the unit; fails with `-UNCERTAIN`, because something was sent. */
  readonly outcome = new Deferred<void>();
  readonly #parts: DeliveryParts;
  readonly #plan: DeliveryPlan;
  /** The version of the layout whose owners it goes to. */
  readonly #version: number;
  readonly #startedAtMs: number;
  /** Owners that have all of it. */
  readonly #holders: number[] = [];
  /** By the id of their place, in the order of their last writes. */
  readonly #records = new Map<string, UnitRecord>();
  readonly #parcels: NumberedTaken[] = [];
  #bytes = 0;
  readonly #shares: Share[] = [];
  /** Units whose commit at this node is not over, and one more until the start. */
  #ownLeft = 1;
  #hasOwnFailed = false;
  /** Owners that may still answer. */
  #open = 1;
  /** What has taken over, record by record. */
  #apart: readonly Replication[] | undefined;

  constructor(parts: DeliveryParts, plan: DeliveryPlan) {
    this.#parts = parts;
    this.#plan = plan;
    this.#version = parts.ring.version;
    this.#startedAtMs = parts.system.clock.monotonicMs();
  }

  /** Whether a unit with this plan may be added. */
  takes({ loan, owners, w }: DeliveryPlan, share: Share): boolean {
    const own = this.#plan;
    const goesAlike = loan === own.loan && w === own.w && isSameSet(owners, own.owners);
    const isSecondParcel = share.parcel !== undefined && this.#parcels.length > 0;
    if (isSecondParcel && !this.#parts.ring.allCan('shared-parcels')) return false;
    return goesAlike && this.#bytes + bytesOf(share) <= sharedBytesMax;
  }

  /** Adds a unit, before the start. */
  add(share: Share): void {
    this.#shares.push(share);
    this.#ownLeft += 1;
    this.#bytes += bytesOf(share);
    if (share.parcel !== undefined) this.#parcels.push(share.parcel);
    for (const record of share.records) {
      const { id } = record.head.place;
      const earlier = this.#records.get(id);
      if (earlier !== undefined) this.#records.delete(id);
      this.#records.set(id, earlier === undefined ? record : merged(earlier, record));
    }
  }

  start(): void {
    const { ring, transport } = this.#parts;
    const { loan, owners } = this.#plan;
    const { kind, body } = commitWith(this.#parcels, encodeCommit(loan, this.#records.values()));
    const deadline = atDeadline(this.#parts, body.length, () => this.#fail());
    const over = (): void => deadline.cancel();
    this.outcome.listen(over, over);
    const timeoutMs = timeoutFor(this.#parts, body.length);
    for (const owner of owners) {
      if (owner === ring.self) continue;
      if (ring.isDown(owner)) {
        this.#hint(owner);
        continue;
      }
      this.#open += 1;
      transport.call(ring.idOf(owner), kind, body, timeoutMs).listen(
        () => this.#heldBy(owner),
        (error) => this.#refused(owner, error),
      );
    }
    this.#ownEnded();
  }

  settle(): void {
    this.#ownEnded();
  }

  fail(): void {
    this.#hasOwnFailed = true;
    this.#ownEnded();
  }

  #ownEnded(): void {
    this.#ownLeft -= 1;
    if (this.#ownLeft > 0) return;
    if (this.#apart !== undefined) {
      for (const replication of this.#apart) replication[this.#hasOwnFailed ? 'fail' : 'settle']();
    } else if (this.#hasOwnFailed) this.#missed();
    else this.#heldBy(this.#parts.ring.self);
  }

  /** What is known so far, for a client that can't be told more. */
  get uncertainty(): RedisError {
    return this.#apart?.[0]?.uncertainty ?? uncertain(this.#holders.length, this.#needed());
  }

  #needed(): number {
    return Math.min(this.#plan.w, this.#plan.owners.length);
  }

  #heldBy(owner: number): void {
    this.#open -= 1;
    this.#holders.push(owner);
    if (this.#apart !== undefined || !this.outcome.pending) return;
    if (this.#holders.length < this.#needed()) this.#judge();
    else if (this.#parts.ring.version === this.#version) this.outcome.settle();
    else this.#goApart();
  }

  /** An owner that goes by a newer layout takes the records once this node does too. */
  #refused(owner: number, error: unknown): void {
    if (isStale(error) && this.outcome.pending) {
      const goOn = (): void => this.#goApart();
      outcomeOf(() => this.#parts.catchUp(owner), goOn, goOn);
    } else {
      this.#hint(owner);
      this.#missed();
    }
  }

  #missed(): void {
    this.#open -= 1;
    this.#judge();
  }

  #judge(): void {
    if (this.#apart !== undefined || !this.outcome.pending) return;
    if (this.#open + this.#holders.length >= this.#needed()) return;
    if (this.#hasOwnFailed || !this.#shares.every(({ mayBeHinted }) => mayBeHinted())) this.#fail();
    else if (this.#open === 0) this.#goApart();
  }

  #goApart(): void {
    if (this.#apart !== undefined) return;
    const { self } = this.#parts.ring;
    const { w } = this.#plan;
    const needs = { w, examine: false, ownShare: self };
    const sofar = { holders: [...this.#holders], startedAtMs: this.#startedAtMs };
    const deliveries = [...this.#records.values()].map(({ head: { place }, record }) => {
      const kept = decodeRecord(record);
      return new Replication(this.#parts, place, kept, needs, sofar);
    });
    this.#apart = deliveries;
    for (const delivery of deliveries) {
      delivery.start();
      if (sofar.holders.includes(self)) delivery.settle();
    }
    Promise.all(deliveries.map(({ outcome }) => outcome)).then(
      () => this.outcome.settle(),
      (error) => this.outcome.fail(error),
    );
  }

  #fail(): void {
    if (!this.outcome.pending) return;
    this.#parts.counts.writesUncertain += this.#shares.length;
    this.outcome.fail(this.uncertainty);
  }

  #hint(owner: number): void {
    const { hints, ring } = this.#parts;
    const target = ring.idBytesOf(owner);
    const keep = ({ head, record }: UnitRecord): Later<unknown> =>
      hints.keep(target, head.place, decodeRecord(record), 'courtesy');
    void behindDecision(() => {
      for (const record of this.#records.values()) outcomeOf(() => keep(record), nothing, nothing);
    });
  }
}

function bytesOf({ records, parcel }: Share): number {
  let bytes = 0;
  for (const { head, record } of records) bytes += head.place.storageKey.length + record.length;
  for (const { elements } of parcel?.taken ?? []) {
    for (const { name, value } of elements) bytes += name.length + value.length;
  }
  return bytes;
}

/** What an owner would hold after both. */
function merged(earlier: UnitRecord, { head, record }: UnitRecord): UnitRecord {
  return { head, record: encodeRecord(merge(decodeRecord(earlier.record), decodeRecord(record))) };
}
