/**
 * What a node knows about the keys that its clients are blocked on, and which client has to read
 * which key next. This file performs no I/O: key-waits.ts maintains the registrations, and
 * commands/collections/blocking.ts runs the reads.
 *
 * A key is _presumed empty_ if an attempt that started after its registration found nothing. Clients
 * block on such a key without reading it. Any other key is read by the blocked clients, one at a time,
 * until one finds it empty (rule: standing registrations). If it is likely to have data, each arriving
 * client reads it too.
 *
 * The presumption can be out of date while a message is in flight, so it never decides a reply. A key
 * is _confirmed_ for a client by any read that started after the client's command and found nothing
 * (rule: confirmed emptiness).
 */

import { Deferred, type MaybePromise } from '../../base/maybe-promise.ts';

/** Orders the events on one node, which a clock cannot do within its resolution. */
export class EventCounter {
  #last = 0;

  next(): number {
    this.#last += 1;
    return this.#last;
  }
}

/** A client's state for one of the keys in its request. */
interface Interest {
  readonly client: BlockedClient;
  /** The key's position in the request. */
  readonly index: number;
  readonly watch: KeyWatch;
  /** The event at which the client's latest attempt on the key started. */
  triedAt: number;
  /** True if the client's own attempt has found nothing to return. */
  isConfirmed: boolean;
  /** True if a probe has found that the key may have data. */
  mustTry: boolean;
  /** True from a failed attempt until its retry. Meanwhile, the key counts as empty. */
  hasFailed: boolean;
}

/** A coordinator's promise of one element. It must be settled exactly once. */
interface Grant {
  readonly interest: Interest;
  readonly grantedAt: number;
  settle(isUsed: boolean): void;
}

/** The local clients that wait for the same data in one key. */
export class KeyWatch {
  /** Longest-waiting first. */
  readonly interests = new Set<Interest>();
  /** The only blocked client that reads the key while it is not presumed empty. */
  scout: Interest | undefined;
  /** The events at which the key last changed, and at which the latest empty reads started. */
  changedAt = 0;
  emptyAttemptAt = 0;
  emptyReadAt = 0;
  /** The key was unchanged until this monotonic time, according to its coordinator. */
  unchangedUntilMs = Number.NEGATIVE_INFINITY;
  /**
   * True if nothing suggests data since the last empty read. It stays true while a registration is
   * renewed, so that a change of coordinator does not make every arriving client read the key.
   */
  isLikelyEmpty = false;
  #isRegistered = false;
  readonly #events: EventCounter;
  /** False if the clients only read, so that one change concerns all of them. */
  readonly #consumes: boolean;

  constructor(events: EventCounter, consumes: boolean) {
    this.#events = events;
    this.#consumes = consumes;
  }

  isPresumedEmpty(): boolean {
    return this.#isRegistered && this.emptyAttemptAt > this.changedAt;
  }

  /** Records the outcome of a registration. Elements may have arrived before it took effect. */
  setRegistered(isRegistered: boolean): void {
    this.#isRegistered = isRegistered;
    this.invalidate();
  }

  /** See `WaitRegistration`. */
  offer(count: number): readonly number[] {
    return this.#longestWaiting(count).map(({ client }) => client.sinceMs);
  }

  /** See `WaitRegistration`. */
  wake(count: number): MaybePromise<number> {
    const chosen = this.#longestWaiting(count);
    const outcome = new Deferred<number>();
    let unused = count;
    let unsettled = chosen.length;
    const settle = (isUsed: boolean): void => {
      unused -= Number(isUsed);
      unsettled -= 1;
      if (unsettled === 0) outcome.resolve(unused);
    };
    const grantedAt = this.#events.next();
    for (const interest of chosen) interest.client.receive({ interest, grantedAt, settle });
    return chosen.length === 0 ? count : outcome;
  }

  /** See `WaitRegistration`. */
  end(count: number, changedAtMs: number): void {
    if (this.isPresumedEmpty()) this.unchangedUntilMs = changedAtMs;
    if (count > 0) this.isLikelyEmpty = false;
    if (this.#consumes) void this.wake(count);
    this.setRegistered(false);
  }

  recordEmptyRead(startedAt: number): void {
    this.emptyReadAt = Math.max(this.emptyReadAt, startedAt);
    this.isLikelyEmpty = true;
  }

  invalidate(): void {
    this.changedAt = this.#events.next();
    this.sendScout();
  }

  /** True if the client should read the key because it may have changed. Makes it the scout. */
  enlist(interest: Interest): boolean {
    if (this.isPresumedEmpty() || interest.hasFailed || interest.triedAt >= this.changedAt)
      return false;
    if (!this.#consumes) return true;
    this.scout ??= interest;
    return this.scout === interest;
  }

  /** Clients that are awake are skipped, because they enlist before they sleep again. */
  sendScout(): void {
    for (const interest of this.interests) {
      if (this.scout !== undefined || this.isPresumedEmpty()) return;
      if (interest.client.isAsleep && this.enlist(interest)) interest.client.wake();
    }
  }

  #longestWaiting(count: number): readonly Interest[] {
    const found: Interest[] = [];
    for (const interest of this.interests) {
      if (found.length >= count) break;
      const { client, hasFailed } = interest;
      // A request may name the same key twice.
      if (!hasFailed && !client.hasGrant && found.at(-1)?.client !== client) found.push(interest);
    }
    return found;
  }
}

/**
 * The outcome of an attempt for one key.
 *
 *   empty     the key has no data for this command
 *   found     the client consumed or read data
 *   refused   the key has another type, which a blocked client ignores
 *   failed    the attempt failed and should be retried
 */
export type KeyOutcome = 'empty' | 'found' | 'refused' | 'failed';

/** A blocking command that is waiting for its keys. Keys are identified by position. */
export class BlockedClient {
  readonly sinceMs: number;
  isAsleep = false;
  readonly #events: EventCounter;
  readonly #startedAt: number;
  readonly #interests: readonly Interest[];
  #grant: Grant | undefined;
  #wakeup = new Deferred<void>();

  /** `hasTried` is true if the command has already found all its keys empty. */
  constructor(
    events: EventCounter,
    watches: readonly KeyWatch[],
    sinceMs: number,
    hasTried: boolean,
  ) {
    this.sinceMs = sinceMs;
    this.#events = events;
    this.#startedAt = events.next();
    this.#interests = watches.map((watch, index) => ({
      client: this,
      index,
      watch,
      triedAt: 0,
      isConfirmed: hasTried,
      mustTry: false,
      hasFailed: false,
    }));
    for (const interest of this.#interests) interest.watch.interests.add(interest);
  }

  get hasGrant(): boolean {
    return this.#grant !== undefined;
  }

  hasFailedKeys(): boolean {
    return this.#interests.some(({ hasFailed }) => hasFailed);
  }

  /**
   * Returns the keys to try now. A client that was woken for an element tries no other key that it
   * may skip, because new elements there may be meant for clients that have waited longer. Neither
   * does a client whose wait is over.
   */
  dueKeys(isOver: boolean): readonly number[] {
    const granted = isOver ? undefined : this.#grant?.interest;
    const mayScout = !isOver && granted === undefined;
    const isDue = (interest: Interest): boolean => {
      const { watch, mustTry } = interest;
      if (interest === granted || (mayScout && watch.enlist(interest))) return true;
      return this.#isUnconfirmed(interest) && (mustTry || !watch.isLikelyEmpty);
    };
    return this.#interests.filter(isDue).map(({ index }) => index);
  }

  /** Returns the keys that nobody has read since the command started. */
  unreadKeys(): readonly number[] {
    const isUnread = (interest: Interest): boolean =>
      this.#isUnconfirmed(interest) && !interest.mustTry;
    return this.#interests.filter(isUnread).map(({ index }) => index);
  }

  /** True if the key may hold data that is older than the command. */
  isUnconfirmed(index: number): boolean {
    return this.#isUnconfirmed(this.#interestAt(index));
  }

  /** True if the key had no data and the right type at some time after the command started. */
  wasBlockedOn(index: number): boolean {
    const { isConfirmed, watch } = this.#interestAt(index);
    return (
      isConfirmed || watch.emptyReadAt > this.#startedAt || watch.unchangedUntilMs > this.sinceMs
    );
  }

  /** Call before an attempt or probe, and pass the result to the method that records its outcome. */
  startRead(): number {
    return this.#events.next();
  }

  recordAttempt(index: number, startedAt: number, outcome: KeyOutcome): void {
    const interest = this.#interestAt(index);
    const { watch } = interest;
    const grant = this.#grant;
    const isGranted = grant?.interest === interest;
    interest.triedAt = startedAt;
    interest.mustTry = false;
    interest.hasFailed = outcome === 'failed';
    interest.isConfirmed ||= outcome !== 'failed';
    if (outcome === 'empty') {
      watch.emptyAttemptAt = Math.max(watch.emptyAttemptAt, startedAt);
      watch.recordEmptyRead(startedAt);
    }
    // A grant that arrived during the attempt is for an element that the attempt may have missed.
    if (isGranted && (outcome === 'failed' || grant.grantedAt < startedAt))
      this.#settleGrant(outcome !== 'failed');
    // The key has changed without notice, for example by XGROUP SETID, and may hold more data.
    const isUnexpected = outcome === 'refused' || (outcome === 'found' && !isGranted);
    if (!isUnexpected) return;
    watch.isLikelyEmpty = false;
    if (watch.isPresumedEmpty()) watch.invalidate();
  }

  /**
   * Records a read that need not have passed through the key's coordinator. It sees all acknowledged
   * writes, but may miss one that has already been signalled, so it only confirms.
   */
  recordProbe(index: number, startedAt: number, isEmpty: boolean): void {
    const interest = this.#interestAt(index);
    const { watch } = interest;
    if (isEmpty) watch.recordEmptyRead(startedAt);
    else interest.mustTry = true;
  }

  /** Resolves when the client may have keys to read. Call it only if `dueKeys` returned none. */
  sleep(): PromiseLike<void> {
    this.isAsleep = true;
    this.#wakeup = new Deferred();
    this.#stopScouting();
    return this.#wakeup;
  }

  wake(): void {
    this.isAsleep = false;
    this.#wakeup.resolve();
  }

  receive(grant: Grant): void {
    this.#grant = grant;
    this.wake();
  }

  retryFailedKeys(): void {
    for (const interest of this.#interests) {
      if (interest.hasFailed) interest.triedAt = 0;
      interest.hasFailed = false;
    }
    this.wake();
  }

  leave(): void {
    for (const interest of this.#interests) interest.watch.interests.delete(interest);
    this.#settleGrant(false);
    this.#stopScouting();
  }

  #stopScouting(): void {
    for (const interest of this.#interests) {
      const { watch } = interest;
      if (watch.scout !== interest) continue;
      watch.scout = undefined;
      watch.sendScout();
    }
  }

  #settleGrant(isUsed: boolean): void {
    const grant = this.#grant;
    this.#grant = undefined;
    grant?.settle(isUsed);
  }

  #isUnconfirmed({ isConfirmed, hasFailed, watch }: Interest): boolean {
    return !isConfirmed && !hasFailed && watch.emptyReadAt < this.#startedAt;
  }

  #interestAt(index: number): Interest {
    return this.#interests[index] as Interest;
  }
}
