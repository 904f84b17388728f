/**
 * Tracks this node's blocked clients (BLPOP, XREAD BLOCK, ...). Each client registers with the
 * coordinator of each of its keys. It registers again when the coordinator changes or may have lost
 * the registration.
 */
import { noop } from '../../base/later.ts';
import type { Timer } from '../../base/runtime/ports.ts';
import type { KeyLocator } from '../../storage/records/place.ts';
import { copyRecordKey, type RecordKey } from '../../storage/records/place.ts';
import type { AskingParts, LeadershipView, TermsView } from '../coordinator/common/parts.ts';
import { ownerRoutes } from '../coordinator/common/routes.ts';
import { PacedTries } from './paced-tries.ts';
import { unitKinds } from './peer-kinds.ts';
import { encodeJoin, encodeLeave } from './wait-messages.ts';
import type { WaitingRoom } from './waiting-room.ts';

/** Interval between checks for a change of coordinator. */
const lookMs = 200;
/** Interval at which registrations are renewed, in case a coordinator has lost them. */
const renewMs = 10_000;
/** With many keys, the renewal interval grows so that each key gets at least this much time. */
const renewMsPerKey = 5;
/**
 * Renewals are spread over the interval. Each check handles its proportional share plus this many.
 */
const spareRenewals = 20;
/** Delay before retrying a failed attempt. */
const againMs = 200;
const noOwner = -1;

export interface Wait {
  /** Continues waiting, at the same queue position, after an attempt that found nothing. */
  goOn(wasCalled: boolean): void;
  /**
   * Leaves the queues after a failed attempt, so that other clients are woken until `resume` is
   * called.
   */
  standAside(): void;
  /** Schedules `again` to run when a failed attempt may be retried. */
  retry(again: () => void): Timer;
  /**
   * Stops waiting. `poppedKey` is the key from which the client popped the element that it was
   * woken for.
   */
  end(taken?: Buffer): void;
}

/**
 * Wakes a client to retry its command. The wakeup may be spurious. `at` is the index of the key
 * that has an element for it.
 */
type Called = (at?: number) => void;

interface Joined {
  readonly place: RecordKey;
  readonly key: Buffer;
  owner: number;
  /** True if the registration message may have been lost. */
  isUnsure: boolean;
}

interface Waiter {
  readonly number: number;
  readonly keys: readonly Joined[];
  /** Identifies the wait queue within each key; see `Ticket`. */
  readonly line: string | undefined;
  readonly sinceMs: number;
  joinedAtMs: number;
  isAside: boolean;
  /** True if the registrations for all keys are due for renewal. */
  isOld: boolean;
  /** Set while a retry after a failure is due. */
  again: (() => void) | undefined;
  readonly called: Called;
}

interface WaitParts extends AskingParts {
  readonly locator: KeyLocator;
  readonly leadership: LeadershipView;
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
   * Registers a blocked client. The caller must try its command once more afterwards, because an
   * element may have arrived before the registration. For `queue`, see `Ticket`.
   */
  begin(db: number, keys: readonly Buffer[], line: string | undefined, called: Called): Wait {
    const { locator, system } = this.#parts;
    const nowMs = system.clock.monotonicMs();
    this.#numbers += 1;
    const waiter: Waiter = {
      number: this.#numbers,
      keys: keys.map((key) => {
        const place = copyRecordKey(locator.locate(db, key));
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

  /** Handles a wakeup that a key's coordinator sent for a local client. */
  call(number: number, from: string, place: RecordKey): void {
    const waiter = this.#waiters.get(number);
    if (waiter !== undefined) callFor(waiter, place);
    else this.#tell(from, unitKinds.leave, encodeLeave(number, place, false));
  }

  #goOn(waiter: Waiter, wasCalled: boolean): void {
    this.#tries.tried(waiter);
    const { isAside } = waiter;
    waiter.isAside = false;
    if (wasCalled || isAside) for (const joined of waiter.keys) this.#join(waiter, joined);
    // An element may have arrived while the client was out of the queues.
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

  #leave({ number }: Waiter, place: RecordKey, owner: number, hasTaken: boolean): void {
    const { ring } = this.#parts;
    if (owner === ring.self) this.#room.leave(place.id, `:${number}`, hasTaken);
    else this.#tell(ring.idOf(owner), unitKinds.leave, encodeLeave(number, place, hasTaken));
  }

  /** Schedules re-registration for clients that their coordinators may not know about. */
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

  /**
   * Runs a waiter's scheduled re-registration or retry. Returns false if neither is needed any
   * more.
   */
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
   * True if the coordinator may have lost the registration. It loses all registrations when it
   * restarts, and drops this node's when it marks this node down.
   */
  #mayBeUnknown(
    { place, owner, isUnsure }: Joined,
    { joinedAtMs }: Waiter,
    nowMs: number,
  ): boolean {
    const { leadership: succession, terms } = this.#parts;
    if (isUnsure || this.#ownerOf(place) !== owner) return true;
    return terms.hasChangedWithin(owner, nowMs - joinedAtMs) || succession.stalledSince(joinedAtMs);
  }

  #ownerOf(place: RecordKey): number {
    const { ring } = this.#parts;
    return ownerRoutes(this.#parts, place)[0] ?? ring.self;
  }

  /** Sends a best-effort message. The periodic `#tick` recovers from lost messages. */
  #tell(peer: string, kind: number, body: Buffer, onLost: () => void = noop): void {
    const { transport, settings } = this.#parts;
    transport.call(peer, kind, body, settings().timeoutMs).listen(noop, onLost);
  }
}

function callFor({ keys, called }: Waiter, { id }: RecordKey): void {
  const at = keys.findIndex(({ place }) => place.id === id);
  called(at < 0 ? undefined : at);
}
