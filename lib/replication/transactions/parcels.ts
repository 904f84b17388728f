/**
 * Elements that a command has taken out of a key (BRPOP, ZPOPMIN, ...), on their way to its client.
 * The removal is stored before the client is answered, and any node may die in between. So all
 * owners of the key keep what was taken until the client's node tells them that the answer is
 * written. What is not delivered in time goes back where it was: it may be had twice then. The node
 * that has decided keeps it in its storage too, because it may die before another one has heard;
 * the others do once it is overdue.
 *
 *   first owner --removal, with the parcel--> the other owners
 *               --answer, with its label----> node of the client --delivered--> all owners
 *
 * A node writes no answer to its client that is older than a request may be, and the owners wait
 * for twice as long. So nothing goes back on its way while the nodes are there. An owner that was
 * not, because it was down, stood still or cut off, waits once more: it may not have heard yet.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { hasCode, RedisError } from '../../base/errors.ts';
import { type Later, nothing, outcomeOf } from '../../base/later.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import { unconditionally } from '../../model/strings/update.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Place } from '../../storage/records/place.ts';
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

/** Parcels kept at once; what further ones hold is lost if the answer is, as in Redis. */
const keptMax = 100_000;
/** The time between two owners that put back the same: the later one hears of it and need not. */
const apartMs = 1000;
/** Most are delivered long before. */
const overdueMs = 200;

interface ParcelParts extends AskingParts {
  readonly counts: OperationCounts;
  readonly newestStamp: () => Stamp;
  readonly replica: Replica;
  readonly store: Store;
  readonly succession: LeadershipView;
}

interface Contents {
  readonly taken: readonly Taken[];
  /** No lower than those of its elements: a flush above it would have taken them. */
  readonly stamp: Stamp;
}

interface Kept extends Contents {
  /** An earlier process of this node has packed it. */
  readonly isLeftOver: boolean;
  /** By the monotonic clock. */
  readonly sinceMs: number;
  readonly wait: Wait;
}

/** How something goes back. */
interface Return {
  /** The client has it after all, or its database was flushed. */
  isVoid(): boolean;
  done(): void;
  failed(): void;
}

const fromHere: Return = { isVoid: () => false, done: nothing, failed: nothing };

/** What becomes of a parcel that the owners keep. */
interface Keeper {
  end(number: number, place: Place): void;
  giveBack(number: number): void;
}

class SentParcel implements Parcel {
  readonly #keeper: Keeper;
  readonly #number: number;
  readonly #place: Place;

  /** `place`: of a key whose owners keep it. */
  constructor(keeper: Keeper, number: number, place: Place) {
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
  /** The numbers of those that other nodes have sent lately. */
  readonly #unstored: number[] = [];
  /** Delivered lately: a parcel may arrive after that news, or once more. */
  #delivered = new Set<number>();
  #deliveredBefore = new Set<number>();
  #turnAtMs = 0;
  readonly #news: ParcelNews;
  readonly #stored: StoredParcels;
  readonly #keeper: Keeper = {
    end: (number, place) => this.#end(number, place),
    giveBack: (number) => this.#return(number),
  };

  /** `units`: those in force now. */
  constructor(parts: ParcelParts, units: () => Pick<Units, 'run'>) {
    this.#parts = parts;
    this.#units = units;
    const keptMs = (): number => 2 * parts.settings().timeoutMs;
    this.#due = new DelayLine(parts.system, keptMs);
    this.#news = new ParcelNews(parts, keptMs);
    this.#stored = new StoredParcels(parts);
  }

  /** Keeps what the last process of this node has left. */
  async restore(): Promise<void> {
    for (const parcel of await this.#stored.read()) this.#keep(parcel.number, parcel, true);
  }

  /** Whether an owner may keep what a client has got, for all that this node has told it. */
  get hasUnheardNews(): boolean {
    return this.#news.isPending;
  }

  /** Where no other node can lose the answer: it goes back only if its client stops waiting. */
  local(taken: readonly Taken[]): Parcel {
    return {
      label: emptyBytes,
      confirm: nothing,
      giveBack: () => this.#putBack(taken, fromHere),
    };
  }

  /** What a unit of this node has taken; call it before the removal is stored. */
  pack(taken: readonly Taken[]): NumberedTaken & { readonly sent: Parcel | undefined } {
    const number = this.#parts.system.random.u48();
    const parcel = { number, taken, stamp: this.#stampOf(taken) };
    if (this.#keep(number, parcel)) this.#stored.add(parcel);
    const [first] = taken;
    return { number, taken, sent: first && new SentParcel(this.#keeper, number, first.place) };
  }

  /** Until it is delivered. */
  keep(number: number, taken: readonly Taken[]): void {
    if (!this.#keep(number, { taken, stamp: this.#stampOf(taken) })) return;
    if (this.#unstored.length === 0) this.#parts.system.timers.after(overdueMs, this.#storeOverdue);
    this.#unstored.push(number);
  }

  /** Once their time has passed for the youngest of them too. */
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

  /** False if it is known already, or there is no room. */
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

  #stampOf([first]: readonly Taken[]): Stamp {
    const { newestStamp, replica } = this.#parts;
    return Math.max(newestStamp(), replica.flushed.of(first?.place.db ?? 0));
  }

  /** What another node has sent here with an answer, for a client that has asked then. */
  received(label: Buffer, askedAtMs: number): Parcel {
    const { settings, system } = this.#parts;
    if (system.clock.monotonicMs() - askedAtMs > settings().timeoutMs) {
      throw new RedisError('UNCERTAIN the answer came too late: what was taken goes back');
    }
    const { number, place } = decodeLabel(label);
    return new SentParcel(this.#keeper, number, place);
  }

  /**
   * A node tells that these need not be kept. Settles once the storage has them no more: until then
   * a crash would bring them back, so the node has to tell it again.
   */
  hearDelivered(numbers: readonly number[]): Later<void> {
    return this.#forgetDelivered(numbers) ? this.#parts.store.readable() : undefined;
  }

  /** Whether any was stored here. */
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

  /** `keptSinceMs`: set if it has gone back. */
  #end(number: number, { slot }: Place, keptSinceMs?: number): void {
    const { ring } = this.#parts;
    this.#forgetDelivered([number]);
    // While the owners change, one of the former ones keeps it.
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
    // The first one waits too: a cut may have just ended, and the news be on its way.
    system.timers.after((rank + 1) * apartMs, () => this.#return(number));
  }

  /** The key has got other owners, which alone can put it back, or know that it is delivered. */
  #handOn(number: number, kept: Contents, { slot }: Place): void {
    const { ring, settings, transport } = this.#parts;
    const { kind, body } = commitWith([{ number, taken: kept.taken }], encodeCommit(0, []));
    const send = (owner: number): PromiseLike<Buffer> =>
      transport.call(ring.idOf(owner), kind, body, settings().timeoutMs);
    Promise.any(ring.ownersOf(slot).map(send)).then(
      () => this.#stored.remove(number),
      () => this.#keep(number, kept),
    );
  }

  /** Whether this node may have missed that the client has it. */
  #wasAway({ isLeftOver, sinceMs }: Kept, { db, slot }: Place): boolean {
    const { ring, settings, succession } = this.#parts;
    const owners = ring.ownersOf(slot);
    const needed = Math.min(settings().quorum(db).wanted, owners.length);
    return isLeftOver || succession.stoodStillSince(sinceMs) || ring.countTaking(owners) < needed;
  }

  /** If this node still has it; else an owner does it in time. */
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
    outcomeOf(
      () => this.#units().run({ keys }, (unit) => (isVoid() ? 0 : putBack(unit, taken))),
      (count) => {
        counts.elementsReturned += count;
        if (count > 0) system.log.verbose('elements that were not delivered are back', { count });
        done();
      },
      // A key that holds something else by now has no place for them.
      (error) => (hasCode(error, 'wrong-type') ? done() : failed()),
    );
  }
}

/** Answers how many were not there. A key that is made anew for them gets its former expiry. */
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
    const expiry = { kind: 'expire', expireAtMs, condition: unconditionally } as const;
    unit.once(() => unit.coordinator.update(place.db, place.key, expiry));
  }
  return count;
}
