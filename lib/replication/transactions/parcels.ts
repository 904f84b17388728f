/**
 * At-least-once delivery of popped elements (BRPOP, ZPOPMIN, ...). A removal is committed before
 * the client gets its reply, and any node may die in between. All owners therefore hold the popped
 * elements until the client's node acknowledges that it has written the reply. Elements that are
 * not acknowledged in time are requeued at their original position, and may be delivered twice. The
 * coordinator persists the pop immediately, because it may die before another owner receives it.
 * The other owners persist it once the acknowledgement is overdue.
 *
 *   coordinator --removal and pop-----> other owners
 *               --reply and receipt---> client's node --acknowledgement--> all owners
 *
 * The client's node discards replies older than the request timeout, and the owners wait twice that
 * long, so healthy nodes never requeue an element that is still in transit. An owner that was down,
 * stalled or partitioned waits one more period, since it may have missed the acknowledgement.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { hasCode, RedisError } from '../../base/errors.ts';
import { type MaybePromise, noop, runWithCallbacks } from '../../base/later.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import { noExpireCondition } from '../../model/strings/update.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { DelayLine, type Wait } from '../coordinator/common/delay-line.ts';
import type { OperationCounts } from '../coordinator/common/operation-counts.ts';
import type { AskingParts, LeadershipView } from '../coordinator/common/parts.ts';
import type { Taken } from './key-elements.ts';
import { commitWith, decodeLabel, encodeLabel, type NumberedTaken } from './parcel-messages.ts';
import { ParcelNews } from './parcel-news.ts';
import { StoredParcels } from './stored-parcels.ts';
import type { Parcel, Unit, Units } from './unit.ts';
import { encodeCommit } from './unit-messages.ts';

/**
 * Maximum number of tracked pops. Beyond it, popped elements are lost if the reply is lost, as in
 * Redis.
 */
const keptMax = 100_000;
/**
 * Staggers the owners' attempts to requeue a pop, so that later owners learn of the first and skip
 * theirs.
 */
const apartMs = 1000;
/** Delay before a replica persists a pop. Most pops are acknowledged much sooner. */
const overdueMs = 200;

interface ParcelParts extends AskingParts {
  readonly counts: OperationCounts;
  readonly newestStamp: () => Timestamp;
  readonly replica: Replica;
  readonly store: Store;
  readonly leadership: LeadershipView;
}

interface Contents {
  readonly taken: readonly Taken[];
  /** An upper bound on the elements' timestamps. A later flush would have deleted them. */
  readonly stamp: Timestamp;
}

interface Kept extends Contents {
  /** True if the pop was recovered from a previous process of this node. */
  readonly isLeftOver: boolean;
  /** When tracking started, on the monotonic clock. */
  readonly sinceMs: number;
  readonly wait: Wait;
}

/** Callbacks for an attempt to requeue popped elements. */
interface Return {
  /** True if the pop has been acknowledged after all, or its database was flushed. */
  isVoid(): boolean;
  done(): void;
  failed(): void;
}

const fromHere: Return = { isVoid: () => false, done: noop, failed: noop };

/** Acknowledges or requeues a pop that the owners are holding. */
interface Keeper {
  end(number: number, place: RecordKey): void;
  giveBack(number: number): void;
}

class SentParcel implements Parcel {
  readonly #keeper: Keeper;
  readonly #number: number;
  readonly #place: RecordKey;

  /** `recordKey` determines which owners hold the pop. */
  constructor(keeper: Keeper, number: number, place: RecordKey) {
    this.#keeper = keeper;
    this.#number = number;
    this.#place = place;
  }

  get label(): Buffer {
    return encodeLabel(this.#number, this.#place);
  }

  confirm(): void {
    this.#keeper.end(this.#number, this.#place);
  }

  giveBack(): void {
    this.#keeper.giveBack(this.#number);
  }
}

export class Parcels {
  readonly #parts: ParcelParts;
  readonly #units: () => Pick<Units, 'run'>;
  readonly #due: DelayLine;
  readonly #kept = new Map<number, Kept>();
  /** Ids of recently replicated pops that have not been persisted. */
  readonly #unstored: number[] = [];
  /** Recently acknowledged ids. A pop may arrive after its acknowledgement, or arrive twice. */
  #delivered = new Set<number>();
  #deliveredBefore = new Set<number>();
  #turnAtMs = 0;
  readonly #news: ParcelNews;
  readonly #stored: StoredParcels;
  readonly #keeper: Keeper = {
    end: (number, place) => this.#end(number, place),
    giveBack: (number) => this.#return(number),
  };

  /** `transactions` returns the current transaction manager. */
  constructor(parts: ParcelParts, units: () => Pick<Units, 'run'>) {
    this.#parts = parts;
    this.#units = units;
    const keptMs = (): number => 2 * parts.settings().timeoutMs;
    this.#due = new DelayLine(parts.system, keptMs);
    this.#news = new ParcelNews(parts, keptMs);
    this.#stored = new StoredParcels(parts);
  }

  /** Resumes tracking the pops that the previous process persisted. */
  async restore(): Promise<void> {
    for (const parcel of await this.#stored.read()) this.#keep(parcel.number, parcel, true);
  }

  /**
   * True if an owner may still hold a delivered pop because this node's acknowledgement has not
   * reached it.
   */
  get hasUnheardNews(): boolean {
    return this.#news.isPending;
  }

  /**
   * Tracks a pop whose reply passes through no other node. It is requeued only if its client stops
   * waiting.
   */
  local(taken: readonly Taken[]): Parcel {
    return {
      label: emptyBytes,
      confirm: noop,
      giveBack: () => this.#putBack(taken, fromHere),
    };
  }

  /**
   * Tracks and persists a pop executed on this node. Must be called before the removal is
   * committed.
   */
  pack(taken: readonly Taken[]): NumberedTaken & { readonly sent: Parcel | undefined } {
    const number = this.#parts.system.random.u48();
    const parcel = { number, taken, stamp: this.#stampOf(taken) };
    if (this.#keep(number, parcel)) this.#stored.add(parcel);
    const [first] = taken;
    return { number, taken, sent: first && new SentParcel(this.#keeper, number, first.place) };
  }

  /** Holds a pop replicated by another node until it is acknowledged. */
  keep(number: number, taken: readonly Taken[]): void {
    if (!this.#keep(number, { taken, stamp: this.#stampOf(taken) })) return;
    if (this.#unstored.length === 0) this.#parts.system.timers.after(overdueMs, this.#storeOverdue);
    this.#unstored.push(number);
  }

  /**
   * Persists pops that are still unacknowledged, after a second delay so that the newest is overdue
   * too.
   */
  readonly #storeOverdue = (): void => {
    const numbers = this.#unstored.splice(0).filter((number) => this.#kept.has(number));
    if (numbers.length === 0) return;
    this.#parts.system.timers.after(overdueMs, () => {
      for (const number of numbers) {
        const kept = this.#kept.get(number);
        if (kept !== undefined) this.#stored.add({ number, taken: kept.taken, stamp: kept.stamp });
      }
    });
  };

  /** Returns false if the pop is already known or the limit is reached. */
  #keep(number: number, { taken, stamp }: Contents, isLeftOver = false): boolean {
    const isKnown = this.#isDelivered(number) || this.#kept.has(number);
    if (isKnown || this.#kept.size >= keptMax) return false;
    this.#kept.set(number, {
      taken,
      stamp,
      isLeftOver,
      sinceMs: this.#parts.system.clock.monotonicMs(),
      wait: this.#due.add({ waited: () => this.#putBackLate(number) }),
    });
    return true;
  }

  #stampOf([first]: readonly Taken[]): Timestamp {
    const { newestStamp, replica } = this.#parts;
    return Math.max(newestStamp(), replica.flushed.of(first?.place.db ?? 0));
  }

  /**
   * Decodes the receipt in the reply to a request forwarded at `requestedAtMs`. Throws if the reply
   * is too late.
   */
  received(label: Buffer, askedAtMs: number): Parcel {
    const { settings, system } = this.#parts;
    if (system.clock.monotonicMs() - askedAtMs > settings().timeoutMs) {
      throw new RedisError('UNCERTAIN the pop timed out; any removed elements will be requeued');
    }
    const { number, place } = decodeLabel(label);
    return new SentParcel(this.#keeper, number, place);
  }

  /**
   * Handles acknowledgements from a peer. Resolves once the pops are deleted from storage. A crash
   * before that would restore them, so the peer must keep resending until then.
   */
  hearDelivered(numbers: readonly number[]): MaybePromise<void> {
    return this.#forgetDelivered(numbers) ? this.#parts.store.readable() : undefined;
  }

  /** Marks pops as acknowledged. Returns true if any of them was persisted here. */
  #forgetDelivered(numbers: readonly number[]): boolean {
    const { settings, system } = this.#parts;
    const nowMs = system.clock.monotonicMs();
    if (nowMs > this.#turnAtMs) {
      this.#deliveredBefore = this.#delivered;
      this.#delivered = new Set();
      this.#turnAtMs = nowMs + 2 * settings().timeoutMs;
    }
    let wasStored = false;
    for (const number of numbers) {
      this.#forget(number);
      if (this.#stored.remove(number)) wasStored = true;
      this.#delivered.add(number);
    }
    return wasStored;
  }

  #isDelivered(number: number): boolean {
    return this.#delivered.has(number) || this.#deliveredBefore.has(number);
  }

  #forget(number: number): Kept | undefined {
    const kept = this.#kept.get(number);
    kept?.wait.cancel();
    this.#kept.delete(number);
    return kept;
  }

  /**
   * Stops tracking a pop and notifies the other owners. `keptSinceMs` is set if the pop was
   * requeued.
   */
  #end(number: number, { slot }: RecordKey, keptSinceMs?: number): void {
    const { ring } = this.#parts;
    this.#forgetDelivered([number]);
    // During a layout change, the pop may be held by a former owner.
    for (const owner of new Set(ring.ownerSets(slot).flat())) {
      if (owner !== ring.self) this.#news.add(owner, number, keptSinceMs);
    }
  }

  #putBackLate(number: number): void {
    const { ring, system } = this.#parts;
    const kept = this.#kept.get(number);
    const [first] = kept?.taken ?? [];
    if (kept === undefined || first === undefined) return;
    if (!ring.isOwner(first.place.slot)) {
      this.#forget(number);
      this.#handOn(number, kept, first.place);
      return;
    }
    if (this.#wasAway(kept, first.place)) {
      this.#forget(number);
      this.#keep(number, kept);
      return;
    }
    const rank = Math.max(0, ring.ownersOf(first.place.slot).indexOf(ring.self));
    // Even the first owner waits: a network partition may have just healed, with the
    // acknowledgement in flight.
    system.timers.after((rank + 1) * apartMs, () => this.#return(number));
  }

  /**
   * Transfers a pop to the key's new owners. Only they can requeue it or know that it was
   * acknowledged.
   */
  #handOn(number: number, kept: Contents, { slot }: RecordKey): void {
    const { ring, settings, transport } = this.#parts;
    const { kind, body } = commitWith([{ number, taken: kept.taken }], encodeCommit(0, []));
    const send = (owner: number): PromiseLike<Buffer> =>
      transport.call(ring.idOf(owner), kind, body, settings().timeoutMs);
    Promise.any(ring.ownersOf(slot).map(send)).then(
      () => this.#stored.remove(number),
      () => this.#keep(number, kept),
    );
  }

  /** True if this node may have missed the acknowledgement. */
  #wasAway({ isLeftOver, sinceMs }: Kept, { db, slot }: RecordKey): boolean {
    const { ring, settings, leadership: succession } = this.#parts;
    const owners = ring.ownersOf(slot);
    const needed = Math.min(settings().quorum(db).wanted, owners.length);
    return isLeftOver || succession.stalledSince(sinceMs) || ring.countWritable(owners) < needed;
  }

  /** Requeues a pop if this node holds it. Otherwise an owner does so after the timeout. */
  #return(number: number): void {
    const kept = this.#forget(number);
    const [first] = kept?.taken ?? [];
    if (kept === undefined || first === undefined) return;
    const isFlushed = (): boolean => this.#parts.replica.flushed.of(first.place.db) > kept.stamp;
    this.#putBack(kept.taken, {
      isVoid: () => this.#isDelivered(number) || isFlushed(),
      done: () => this.#end(number, first.place, kept.sinceMs),
      failed: () => this.#keep(number, kept),
    });
  }

  #putBack(taken: readonly Taken[], { isVoid, done, failed }: Return): void {
    const { counts, system } = this.#parts;
    const keys = taken.map(({ place }) => ({ db: place.db, key: place.key }));
    runWithCallbacks(
      () => this.#units().run({ keys }, (unit) => (isVoid() ? 0 : putBack(unit, taken))),
      (count) => {
        counts.elementsReturned += count;
        if (count > 0)
          system.log.verbose('requeued popped elements whose delivery was not acknowledged', {
            count,
          });
        done();
      },
      // Discard the elements if the key now holds another type.
      (error) => (hasCode(error, 'wrong-type') ? done() : failed()),
    );
  }
}

/**
 * Reinserts the missing elements and returns their number. A recreated key gets its former expiry.
 */
function putBack(unit: Unit, taken: readonly Taken[]): number {
  let count = 0;
  for (const { place, kind, elements, expireAtMs = 0 } of taken) {
    const there = unit.elements(place.db, place.key, kind);
    const expires = expireAtMs !== 0 && !there.isThere;
    if (expires && expireAtMs <= unit.nowMs) continue;
    for (const { name, value } of elements) {
      if (there.has(name)) continue;
      there.set(name, value);
      count += 1;
    }
    if (!expires) continue;
    const expiry = { kind: 'expire', expireAtMs, condition: noExpireCondition } as const;
    unit.once(() => unit.coordinator.update(place.db, place.key, expiry));
  }
  return count;
}
