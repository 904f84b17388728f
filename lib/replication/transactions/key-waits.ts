/**
 * The clients of this node that wait for keys (BLPOP, XREAD BLOCK, ...). Each joins the waiting
 * room at the first owner of its keys, and joins again wherever that has become another node,
 * or may have forgotten it.
 */
import { nothing } from '../../base/later.ts';
import type { Timer } from '../../base/runtime/ports.ts';
import type { Locator } from '../../storage/records/place.ts';
import { lastingPlace, type Place } from '../../storage/records/place.ts';
import type { AskingParts, LeadershipView, TermsView } from '../coordinator/common/parts.ts';
import { ownerRoutes } from '../coordinator/common/routes.ts';
import { PacedTries } from './paced-tries.ts';
import { unitKinds } from './peer-kinds.ts';
import { encodeJoin, encodeLeave } from './wait-messages.ts';
import type { WaitingRoom } from './waiting-room.ts';

/** How soon a new first owner hears of the clients that wait. */
const lookMs = 200;
/** How often they join again, in case an owner has forgotten them. */
const renewMs = 10_000;
/** Less often where they wait for so many keys that each would have less time than this. */
const renewMsPerKey = 5;
/** Clients that have come together renew one after another: in a look their share, and so many. */
const spareRenewals = 20;
/** The rest after a try that has failed. */
const againMs = 200;
/** No member has this number. */
const noOwner = -1;

export interface Wait {
  /** It has tried again and found nothing: it waits on, in its old place. */
  goOn(wasCalled: boolean): void;
  /** It was called, and its try has failed: others are called until it goes on. */
  standAside(): void;
  /** Its try has failed: `again` runs when it is time for the next one. */
  retry(again: () => void): Timer;
  /** `taken`: the key of which it has taken the element that it was called for. */
  end(taken?: Buffer): void;
}

/**
 * It is worth trying again; that may come to nothing. `at`: the place among its keys of the one
 * that has an element for this client.
 */
type Called = (at?: number) => void;

interface Joined {
  readonly place: Place;
  readonly key: Buffer;
  owner: number;
  /** The message may not have arrived. */
  isUnsure: boolean;
}

interface Waiter {
  readonly number: number;
  readonly keys: readonly Joined[];
  /** See `Ticket`. */
  readonly line: string | undefined;
  readonly sinceMs: number;
  joinedAtMs: number;
  isAside: boolean;
  /** It is to join again for all its keys. */
  isOld: boolean;
  /** Set while its next try after a failure is due. */
  again: (() => void) | undefined;
  readonly called: Called;
}

interface WaitParts extends AskingParts {
  readonly locator: Locator;
  readonly succession: LeadershipView;
  readonly terms: TermsView;
}

export class KeyWaits {
  readonly #parts: WaitParts;
  readonly #room: WaitingRoom;
  readonly #waiters = new Map<number, Waiter>();
  readonly #tries: PacedTries<Waiter>;
  #numbers = 0;
  #keysCount = 0;
  #timer: Timer | undefined;

  constructor(parts: WaitParts, room: WaitingRoom) {
    this.#parts = parts;
    this.#room = room;
    this.#tries = new PacedTries(parts.system, (waiter) => this.#try(waiter));
  }

  get count(): number {
    return this.#waiters.size;
  }

  /**
   * Try once more after this returns: an element may have come before the client was known to wait.
   * `line`: see `Ticket`.
   */
  begin(db: number, keys: readonly Buffer[], line: string | undefined, called: Called): Wait {
    const { locator, system } = this.#parts;
    const nowMs = system.clock.monotonicMs();
    this.#numbers += 1;
    const waiter: Waiter = {
      number: this.#numbers,
      keys: keys.map((key) => {
        const place = lastingPlace(locator.locate(db, key));
        return { place, key, owner: noOwner, isUnsure: false };
      }),
      line,
      sinceMs: nowMs,
      joinedAtMs: nowMs,
      isAside: false,
      isOld: false,
      again: undefined,
      called,
    };
    this.#waiters.set(waiter.number, waiter);
    this.#keysCount += keys.length;
    this.#timer ??= system.timers.every(lookMs, () => this.#look());
    for (const joined of waiter.keys) this.#join(waiter, joined);
    return {
      goOn: (wasCalled) => this.#goOn(waiter, wasCalled),
      standAside: () => {
        waiter.isAside = true;
        for (const { place, owner } of waiter.keys) this.#leave(waiter, place, owner, false);
      },
      retry: (again) => this.#retry(waiter, again),
      end: (taken) => this.#end(waiter, taken),
    };
  }

  /** The first owner of a key calls a client of this node. */
  call(number: number, from: string, place: Place): void {
    const waiter = this.#waiters.get(number);
    if (waiter !== undefined) callFor(waiter, place);
    else this.#tell(from, unitKinds.leave, encodeLeave(number, place, false));
  }

  #goOn(waiter: Waiter, wasCalled: boolean): void {
    this.#tries.tried(waiter);
    const { isAside } = waiter;
    waiter.isAside = false;
    if (wasCalled || isAside) for (const joined of waiter.keys) this.#join(waiter, joined);
    // An element may have come between its try and its return.
    if (isAside) waiter.called();
  }

  #retry(waiter: Waiter, again: () => void): Timer {
    this.#tries.tried(waiter);
    const timer = this.#parts.system.timers.after(againMs, () => {
      waiter.again = again;
      this.#tries.add(waiter);
    });
    return {
      cancel: () => {
        timer.cancel();
        waiter.again = undefined;
      },
    };
  }

  #join(waiter: Waiter, joined: Joined): void {
    const { ring, system } = this.#parts;
    const { place, owner } = joined;
    joined.owner = this.#ownerOf(place);
    joined.isUnsure = false;
    if (owner !== joined.owner && owner !== noOwner) this.#leave(waiter, place, owner, false);
    waiter.joinedAtMs = system.clock.monotonicMs();
    const { number, line, sinceMs } = waiter;
    if (joined.owner === ring.self) {
      const call = (): void => callFor(waiter, place);
      this.#room.join(place.id, { id: `:${number}`, sinceMs, line, call });
      return;
    }
    const ageMs = waiter.joinedAtMs - sinceMs;
    const body = encodeJoin({ number, place, line, ageMs });
    this.#tell(ring.idOf(joined.owner), unitKinds.join, body, () => {
      joined.isUnsure = true;
    });
  }

  #end(waiter: Waiter, taken: Buffer | undefined): void {
    this.#waiters.delete(waiter.number);
    this.#keysCount -= waiter.keys.length;
    this.#tries.remove(waiter);
    if (this.#waiters.size === 0) {
      this.#timer?.cancel();
      this.#timer = undefined;
    }
    for (const { place, key, owner } of waiter.keys) {
      this.#leave(waiter, place, owner, taken?.equals(key) === true);
    }
  }

  #leave({ number }: Waiter, place: Place, owner: number, hasTaken: boolean): void {
    const { ring } = this.#parts;
    if (owner === ring.self) this.#room.leave(place.id, `:${number}`, hasTaken);
    else this.#tell(ring.idOf(owner), unitKinds.leave, encodeLeave(number, place, hasTaken));
  }

  /** Clients that the first owners of their keys may not know are to join there. */
  #look(): void {
    const nowMs = this.#parts.system.clock.monotonicMs();
    const periodMs = Math.max(renewMs, this.#keysCount * renewMsPerKey);
    let renewalsLeft = (this.#waiters.size * lookMs) / periodMs + spareRenewals;
    for (const waiter of this.#waiters.values()) {
      if (waiter.isAside || this.#tries.isDue(waiter)) continue;
      waiter.isOld = renewalsLeft > 0 && nowMs - waiter.joinedAtMs > periodMs;
      if (waiter.isOld) renewalsLeft -= 1;
      if (this.#toJoin(waiter, nowMs).length > 0) this.#tries.add(waiter);
    }
  }

  /** It is the turn of a client that was due. False: it has no need of it any more. */
  #try(waiter: Waiter): boolean {
    const { again } = waiter;
    const keys = waiter.isAside ? [] : this.#toJoin(waiter, this.#parts.system.clock.monotonicMs());
    waiter.isOld = false;
    for (const joined of keys) this.#join(waiter, joined);
    if (keys.length > 0) waiter.called();
    again?.();
    return keys.length > 0 || again !== undefined;
  }

  #toJoin(waiter: Waiter, nowMs: number): readonly Joined[] {
    const { keys, isOld } = waiter;
    return isOld ? keys : keys.filter((joined) => this.#mayBeUnknown(joined, waiter, nowMs));
  }

  /**
   * An owner that has restarted has an empty room, and one that has taken this node for down has
   * sent its clients away.
   */
  #mayBeUnknown(
    { place, owner, isUnsure }: Joined,
    { joinedAtMs }: Waiter,
    nowMs: number,
  ): boolean {
    const { succession, terms } = this.#parts;
    if (isUnsure || this.#ownerOf(place) !== owner) return true;
    return (
      terms.hasChangedWithin(owner, nowMs - joinedAtMs) || succession.stoodStillSince(joinedAtMs)
    );
  }

  #ownerOf(place: Place): number {
    const { ring } = this.#parts;
    return ownerRoutes(this.#parts, place)[0] ?? ring.self;
  }

  /** What does not arrive is made up for by `#look`. */
  #tell(peer: string, kind: number, body: Buffer, onLost: () => void = nothing): void {
    const { transport, settings } = this.#parts;
    transport.call(peer, kind, body, settings().timeoutMs).listen(nothing, onLost);
  }
}

function callFor({ keys, called }: Waiter, { id }: Place): void {
  const at = keys.findIndex(({ place }) => place.id === id);
  called(at < 0 ? undefined : at);
}
