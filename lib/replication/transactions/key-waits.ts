/**
 * Tracks this node's blocked clients (BLPOP, XREAD BLOCK, ...). Each client registers with the
 * coordinator of each of its keys. It registers again when the coordinator changes or may have lost
 * the registration.
 */
import { noop } from '../../base/maybe-promise.ts';
import type { Timer } from '../../base/runtime/interfaces.ts';
import type { KeyLocator } from '../../storage/records/record-key.ts';
import { copyRecordKey, type RecordKey } from '../../storage/records/record-key.ts';
import type { LeadershipView, PeerCallDeps, TermsView } from '../coordinator/common/deps.ts';
import { ownerRoutes } from '../coordinator/common/routes.ts';
import { transactionKinds } from './peer-kinds.ts';
import { RetryPacer } from './retry-pacer.ts';
import { encodeWaitJoin, encodeWaitLeave } from './wait-messages.ts';
import type { WaitQueues } from './wait-queues.ts';

/** Interval between checks for a change of coordinator. */
const tickMs = 200;
/** Interval at which registrations are renewed, in case a coordinator has lost them. */
const renewMs = 10_000;
/** With many keys, the renewal interval grows so that each key gets at least this much time. */
const renewMsPerKey = 5;
/**
 * Renewals are spread over the interval. Each check handles its proportional share plus this many.
 */
const spareRenewals = 20;
/** Delay before retrying a failed attempt. */
const retryDelayMs = 200;
const noOwner = -1;

export interface KeyWaitHandle {
  /** Continues waiting, at the same queue position, after an attempt that found nothing. */
  resume(wasWoken: boolean): void;
  /**
   * Leaves the queues after a failed attempt, so that other clients are woken until `resume` is
   * called.
   */
  suspend(): void;
  /** Schedules `again` to run when a failed attempt may be retried. */
  retry(again: () => void): Timer;
  /**
   * Stops waiting. `poppedKey` is the key from which the client popped the element that it was
   * woken for.
   */
  end(poppedKey?: Buffer): void;
}

/**
 * Wakes a client to retry its command. The wakeup may be spurious. `at` is the index of the key
 * that has an element for it.
 */
type WakeCallback = (at?: number) => void;

interface Registration {
  readonly recordKey: RecordKey;
  readonly key: Buffer;
  owner: number;
  /** True if the registration message may have been lost. */
  isUnsure: boolean;
}

interface Waiter {
  readonly number: number;
  readonly keys: readonly Registration[];
  /** Identifies the wait queue within each key; see `WaitTicket`. */
  readonly queue: string | undefined;
  readonly sinceMs: number;
  joinedAtMs: number;
  isAside: boolean;
  /** True if the registrations for all keys are due for renewal. */
  isOld: boolean;
  /** Set while a retry after a failure is due. */
  again: (() => void) | undefined;
  readonly onWake: WakeCallback;
}

interface KeyWaitDeps extends PeerCallDeps {
  readonly locator: KeyLocator;
  readonly leadership: LeadershipView;
  readonly terms: TermsView;
}

export class KeyWaits {
  readonly #deps: KeyWaitDeps;
  readonly #room: WaitQueues;
  readonly #waiters = new Map<number, Waiter>();
  readonly #tries: RetryPacer<Waiter>;
  #numbers = 0;
  #keysCount = 0;
  #timer: Timer | undefined;

  constructor(deps: KeyWaitDeps, room: WaitQueues) {
    this.#deps = deps;
    this.#room = room;
    this.#tries = new RetryPacer(deps.system, (waiter) => this.#try(waiter));
  }

  get count(): number {
    return this.#waiters.size;
  }

  /**
   * Registers a blocked client. The caller must try its command once more afterwards, because an
   * element may have arrived before the registration. For `queue`, see `WaitTicket`.
   */
  begin(
    db: number,
    keys: readonly Buffer[],
    queue: string | undefined,
    onWake: WakeCallback,
  ): KeyWaitHandle {
    const { locator, system } = this.#deps;
    const nowMs = system.clock.monotonicMs();
    this.#numbers += 1;
    const waiter: Waiter = {
      number: this.#numbers,
      keys: keys.map((key) => {
        const recordKey = copyRecordKey(locator.locate(db, key));
        return { recordKey, key, owner: noOwner, isUnsure: false };
      }),
      queue,
      sinceMs: nowMs,
      joinedAtMs: nowMs,
      isAside: false,
      isOld: false,
      again: undefined,
      onWake,
    };
    this.#waiters.set(waiter.number, waiter);
    this.#keysCount += keys.length;
    this.#timer ??= system.timers.every(tickMs, () => this.#tick());
    for (const joined of waiter.keys) this.#join(waiter, joined);
    return {
      resume: (wasWoken) => this.#resume(waiter, wasWoken),
      suspend: () => {
        waiter.isAside = true;
        for (const { recordKey, owner } of waiter.keys)
          this.#leave(waiter, recordKey, owner, false);
      },
      retry: (again) => this.#retry(waiter, again),
      end: (poppedKey) => this.#end(waiter, poppedKey),
    };
  }

  /** Handles a wakeup that a key's coordinator sent for a local client. */
  wake(number: number, from: string, recordKey: RecordKey): void {
    const waiter = this.#waiters.get(number);
    if (waiter !== undefined) wakeFor(waiter, recordKey);
    else this.#send(from, transactionKinds.leave, encodeWaitLeave(number, recordKey, false));
  }

  #resume(waiter: Waiter, wasWoken: boolean): void {
    this.#tries.finish(waiter);
    const { isAside } = waiter;
    waiter.isAside = false;
    if (wasWoken || isAside) for (const joined of waiter.keys) this.#join(waiter, joined);
    // An element may have arrived while the client was out of the queues.
    if (isAside) waiter.onWake();
  }

  #retry(waiter: Waiter, again: () => void): Timer {
    this.#tries.finish(waiter);
    const timer = this.#deps.system.timers.after(retryDelayMs, () => {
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

  #join(waiter: Waiter, joined: Registration): void {
    const { ring, system } = this.#deps;
    const { recordKey, owner } = joined;
    joined.owner = this.#ownerOf(recordKey);
    joined.isUnsure = false;
    if (owner !== joined.owner && owner !== noOwner) this.#leave(waiter, recordKey, owner, false);
    waiter.joinedAtMs = system.clock.monotonicMs();
    const { number, queue, sinceMs } = waiter;
    if (joined.owner === ring.self) {
      const wake = (): void => wakeFor(waiter, recordKey);
      this.#room.join(recordKey.id, { id: `:${number}`, sinceMs, queue, wake });
      return;
    }
    const ageMs = waiter.joinedAtMs - sinceMs;
    const body = encodeWaitJoin({ number, recordKey, queue, ageMs });
    this.#send(ring.idOf(joined.owner), transactionKinds.join, body, () => {
      joined.isUnsure = true;
    });
  }

  #end(waiter: Waiter, poppedKey: Buffer | undefined): void {
    this.#waiters.delete(waiter.number);
    this.#keysCount -= waiter.keys.length;
    this.#tries.remove(waiter);
    if (this.#waiters.size === 0) {
      this.#timer?.cancel();
      this.#timer = undefined;
    }
    for (const { recordKey, key, owner } of waiter.keys) {
      this.#leave(waiter, recordKey, owner, poppedKey?.equals(key) === true);
    }
  }

  #leave({ number }: Waiter, recordKey: RecordKey, owner: number, hasTaken: boolean): void {
    const { ring } = this.#deps;
    if (owner === ring.self) this.#room.leave(recordKey.id, `:${number}`, hasTaken);
    else
      this.#send(
        ring.idOf(owner),
        transactionKinds.leave,
        encodeWaitLeave(number, recordKey, hasTaken),
      );
  }

  /** Schedules re-registration for clients that their coordinators may not know about. */
  #tick(): void {
    const nowMs = this.#deps.system.clock.monotonicMs();
    const periodMs = Math.max(renewMs, this.#keysCount * renewMsPerKey);
    let renewalsLeft = (this.#waiters.size * tickMs) / periodMs + spareRenewals;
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
    const keys = waiter.isAside ? [] : this.#toJoin(waiter, this.#deps.system.clock.monotonicMs());
    waiter.isOld = false;
    for (const joined of keys) this.#join(waiter, joined);
    if (keys.length > 0) waiter.onWake();
    again?.();
    return keys.length > 0 || again !== undefined;
  }

  #toJoin(waiter: Waiter, nowMs: number): readonly Registration[] {
    const { keys, isOld } = waiter;
    return isOld ? keys : keys.filter((joined) => this.#mayBeUnknown(joined, waiter, nowMs));
  }

  /**
   * True if the coordinator may have lost the registration. It loses all registrations when it
   * restarts, and drops this node's when it marks this node down.
   */
  #mayBeUnknown(
    { recordKey, owner, isUnsure }: Registration,
    { joinedAtMs }: Waiter,
    nowMs: number,
  ): boolean {
    const { leadership, terms } = this.#deps;
    if (isUnsure || this.#ownerOf(recordKey) !== owner) return true;
    return terms.hasChangedWithin(owner, nowMs - joinedAtMs) || leadership.stalledSince(joinedAtMs);
  }

  #ownerOf(recordKey: RecordKey): number {
    const { ring } = this.#deps;
    return ownerRoutes(this.#deps, recordKey)[0] ?? ring.self;
  }

  /** Sends a best-effort message. The periodic `#tick` recovers from lost messages. */
  #send(peer: string, kind: number, body: Buffer, onLost: () => void = noop): void {
    const { transport, settings } = this.#deps;
    transport.call(peer, kind, body, settings().timeoutMs).listen(noop, onLost);
  }
}

function wakeFor({ keys, onWake }: Waiter, { id }: RecordKey): void {
  const at = keys.findIndex(({ recordKey }) => recordKey.id === id);
  onWake(at < 0 ? undefined : at);
}
