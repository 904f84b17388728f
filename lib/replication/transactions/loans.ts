/**
 * Leases give a transaction exclusive write access to its keys. All writes to a key run on its
 * coordinator, so that node grants the lease and queues other writes until it is released. Plain
 * reads are not blocked.
 *
 * To prevent deadlock, leases are acquired in order of coordinator id, and then in slot order. A
 * transaction that discovers another key reacquires all of them. A lease expires for its holder
 * before it expires for its grantor, so a dead or paused holder neither blocks other transactions
 * nor commits. An active holder renews its lease, since reading thousands of keys or running
 * thousands of commands takes time.
 */
import { NotCoordinator, RedisError } from '../../base/errors.ts';
import { andThen, Deferred, type MaybePromise, noop } from '../../base/later.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import type { InFlight } from '../../cluster/leadership/under-way.ts';
import { PeerError, type PeerId } from '../../cluster/transport/transport.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import type { Gates } from '../coordinator/common/gates.ts';
import type {
  AskingParts,
  LeadershipView,
  OperationSettings,
} from '../coordinator/common/parts.ts';
import { ownerRoutes } from '../coordinator/common/routes.ts';
import { unitKinds } from './peer-kinds.ts';
import { decodeWaited, encodeLend, encodeLoan } from './unit-messages.ts';

/** Maximum time for which a holder may use a lease without renewing it. */
const useMaxMs = 500;

interface TimeLimit {
  settings(): Pick<OperationSettings, 'timeoutMs'>;
}

/**
 * The lease duration for the holder. Short enough that a transaction queued behind a dead holder
 * does not time out.
 */
function useMs({ settings }: TimeLimit): number {
  return Math.min(useMaxMs, settings().timeoutMs / 4);
}

/** The time after which the grantor reclaims a lease. */
function lentMs(parts: TimeLimit): number {
  return 2 * useMs(parts);
}

/** Number of renewals per lease duration. */
const renewals = 4;

/** Delay before a failed release message is resent. */
const returnAgainMs = 20;

export interface LoanPorts {
  /** Locks on leased slots. All writes wait on them. */
  readonly lent: Gates;
  /**
   * Locks held by transactions that run command by command, while some members lack atomic
   * transactions.
   */
  readonly apart: Gates;
  /** Resolves once the local writes now pending on these keys have executed. */
  settled(places: readonly RecordKey[]): MaybePromise<void>;
}

/** Locks the keys' slots on this node and returns a function that unlocks them. */
async function holdHere({ lent, apart, settled }: LoanPorts, places: readonly RecordKey[]) {
  const isHeld = new Deferred<void>();
  const isOver = new Deferred<void>();
  const slots = places.map(({ slot }) => slot);
  if (!apart.areOpen) for (const slot of slots) await apart.pass(slot, noop);
  lent
    .hold(slots, () => {
      isHeld.resolve();
      return isOver;
    })
    .then(noop, noop);
  await isHeld;
  await settled(places);
  return (): void => isOver.resolve();
}

/** The lease on all keys of one transaction attempt. */
export interface Loan {
  /** Identifies the lease to its grantors. 0 if this node coordinates all the keys. */
  readonly id: number;
  /** True if the lease has not expired, so the holder may still execute. */
  isInForce(): boolean;
  /**
   * Renews the lease now and resolves once the grantors have responded. Leases are also renewed
   * periodically.
   */
  renew(): MaybePromise<unknown>;
  /** Returns the member that granted the lease on a key, and that executed its earlier writes. */
  lenderOf(place: RecordKey): number | undefined;
  giveBack(): void;
}

/** A lease on keys that this node coordinates itself. It never expires. */
class OwnLoan implements Loan {
  readonly id = 0;
  readonly #self: number;
  #letGo: () => void;

  constructor(self: number, letGo: () => void) {
    this.#self = self;
    this.#letGo = letGo;
  }

  isInForce(): boolean {
    return true;
  }

  renew(): void {}

  lenderOf(): number {
    return this.#self;
  }

  giveBack(): void {
    const letGo = this.#letGo;
    this.#letGo = noop;
    letGo();
  }
}

interface BorrowerParts extends AskingParts {
  readonly leadership: LeadershipView;
}

export class Borrower {
  readonly #parts: BorrowerParts;
  readonly #ports: LoanPorts;

  constructor(parts: BorrowerParts, ports: LoanPorts) {
    this.#parts = parts;
    this.#ports = ports;
  }

  take(places: readonly RecordKey[]): MaybePromise<Loan> {
    const only = places.length === 1 ? places[0] : undefined;
    return (only && this.#takeOwn(only, places)) ?? this.#takeInOrder(places);
  }

  /**
   * Fast path for a single unlocked key that this node coordinates. Returns undefined if it does
   * not apply.
   */
  #takeOwn({ slot }: RecordKey, places: readonly RecordKey[]): MaybePromise<Loan> | undefined {
    const { ring, leadership: succession } = this.#parts;
    const { lent, apart, settled } = this.#ports;
    const isOwn = ring.coordinatorOf(slot) === ring.self && succession.grantsLeases;
    const letGo = isOwn && apart.areOpen ? lent.holdIfFree(slot) : undefined;
    if (letGo === undefined) return undefined;
    return andThen(settled(places), () => {
      if (succession.grantsLeases) return new OwnLoan(ring.self, letGo);
      letGo();
      throw new NotCoordinator();
    });
  }

  async #takeInOrder(places: readonly RecordKey[]): Promise<Loan> {
    const { ring, leadership: succession, system, transport } = this.#parts;
    const byOwner = new Map<number, RecordKey[]>();
    for (const place of places) {
      const owner = ownerRoutes(this.#parts, place)[0] ?? ring.self;
      const lent = byOwner.get(owner);
      if (lent === undefined) byOwner.set(owner, [place]);
      else lent.push(place);
    }
    const isOwn = byOwner.size === 0 || (byOwner.size === 1 && byOwner.has(ring.self));
    const id = isOwn ? 0 : system.random.u48() || 1;
    const ends: (() => void)[] = [];
    const giveBack = (): void => {
      for (const end of ends.splice(0)) end();
    };
    /** The expiry of each grantor's lease, on the monotonic clock. */
    const endsAtMs = new Map<number, number>();
    try {
      for (const owner of this.#inOrder([...byOwner.keys()])) {
        const wanted = byOwner.get(owner) ?? [];
        if (owner === ring.self) {
          if (succession.grantsLeases) ends.push(await holdHere(this.#ports, wanted));
          // This node may have stepped down while it waited for the locks.
          if (!succession.grantsLeases) throw new NotCoordinator();
        } else {
          ends.push(() => this.#returnTo(owner, id));
          endsAtMs.set(owner, await this.#borrow(owner, id, wanted));
        }
      }
    } catch (error) {
      giveBack();
      throw error;
    }
    const renew = (): MaybePromise<unknown> => this.#renew(id, endsAtMs);
    if (endsAtMs.size > 0) {
      const timer = system.timers.every(useMs(this.#parts) / renewals, () => void renew());
      const renewNow = (): void => {
        void renew();
        transport.flush();
      };
      ends.push(() => timer.cancel(), succession.onHeartbeat(renewNow));
    }
    const isInForce = (): boolean => {
      const nowMs = system.clock.monotonicMs();
      return [...endsAtMs.values()].every((endAtMs) => nowMs <= endAtMs);
    };
    const [lender] = byOwner.keys();
    if (byOwner.size < 2) return { id, isInForce, renew, giveBack, lenderOf: () => lender };
    const lenders = new Map(
      [...byOwner].flatMap(([owner, lent]) => lent.map(({ id }) => [id, owner])),
    );
    return { id, isInForce, renew, giveBack, lenderOf: ({ id: key }) => lenders.get(key) };
  }

  /** Sorts by node id, because member numbers differ from node to node. */
  #inOrder(owners: readonly number[]): readonly number[] {
    const { ring } = this.#parts;
    return [...owners].sort((a, b) => (ring.idOf(a) < ring.idOf(b) ? -1 : 1));
  }

  /** Requests a lease from `owner` and returns a lower bound on its expiry time. */
  async #borrow(owner: number, id: number, places: readonly RecordKey[]): Promise<number> {
    const { ring, transport, settings, system } = this.#parts;
    const askedAtMs = system.clock.monotonicMs();
    const body = encodeLend(id, places);
    const peer = ring.idOf(owner);
    try {
      const answer = await transport.call(peer, unitKinds.lend, body, settings().timeoutMs);
      return askedAtMs + decodeWaited(answer) + useMs(this.#parts);
    } catch (error) {
      if (!(error instanceof PeerError)) throw error;
      throw new RedisError(
        `CLUSTERDOWN failed to acquire a key lease from ${ring.nameOf(owner)}: ${error.message}`,
      );
    }
  }

  /**
   * A grantor that has reclaimed its keys rejects the renewal, and the lease keeps its old expiry.
   * The request times out when the renewed lease would have expired.
   */
  #renew(id: number, endsAtMs: Map<number, number>): MaybePromise<unknown> {
    const { ring, transport, system } = this.#parts;
    const forMs = useMs(this.#parts);
    const endAtMs = system.clock.monotonicMs() + forMs;
    const answers = [...endsAtMs.keys()].map((owner) =>
      transport
        .call(ring.idOf(owner), unitKinds.renew, encodeLoan(id), forMs)
        .then(() => endsAtMs.set(owner, endAtMs), noop),
    );
    return Promise.all(answers);
  }

  /**
   * Sends the release, retrying until it is acknowledged or the grantor has reclaimed the lease.
   */
  #returnTo(owner: number, id: number, sinceMs = this.#parts.system.clock.monotonicMs()): void {
    const { ring, transport, settings, system } = this.#parts;
    const again = (): void => {
      if (system.clock.monotonicMs() < sinceMs + lentMs(this.#parts))
        this.#returnTo(owner, id, sinceMs);
    };
    transport
      .call(ring.idOf(owner), unitKinds.giveBack, encodeLoan(id), settings().timeoutMs)
      .listen(noop, () => system.timers.after(returnAgainMs, again));
  }
}

interface LenderParts extends TimeLimit {
  readonly system: System;
  readonly underWay: InFlight;
}

interface Lent {
  readonly isBack: Deferred<void>;
  /** Reclaims the lease when it expires. Undefined until the lease is granted. */
  timer: Timer | undefined;
  /** The time after which the holder can no longer execute, unless it renews the lease. */
  useEndsAtMs: number;
}

/** Grants and tracks leases on the keys that this node coordinates. */
export class Lender {
  readonly #parts: LenderParts;
  readonly #ports: LoanPorts;
  readonly #lent = new Map<string, Lent>();
  /** Commits made under a lease that have not been applied locally yet. */
  readonly #commits = new Map<string, PromiseLike<unknown>>();

  constructor(parts: LenderParts, ports: LoanPorts) {
    this.#parts = parts;
    this.#ports = ports;
  }

  /** Grants a lease and resolves with the time spent waiting for the keys, in milliseconds. */
  async lend(to: PeerId, loan: number, places: readonly RecordKey[]): Promise<number> {
    const { settings, system, underWay } = this.#parts;
    const { clock } = system;
    const lending = underWay.begin();
    const name = `${to}:${loan}`;
    const askedAtMs = clock.monotonicMs();
    const isBack = new Deferred<void>();
    const lent: Lent = { isBack, timer: undefined, useEndsAtMs: askedAtMs };
    this.#lent.set(name, lent);
    const letGo = await holdHere(this.#ports, places);
    this.#keepLent(lent);
    const end = (): void => {
      lent.timer?.cancel();
      this.#lent.delete(name);
      lending.end();
      letGo();
    };
    isBack.listen(end, end);
    const waitedMs = clock.monotonicMs() - askedAtMs;
    // The requester has already timed out.
    if (waitedMs > settings().timeoutMs) isBack.resolve();
    return waitedMs;
  }

  #keepLent(lent: Lent): void {
    lent.useEndsAtMs = this.#parts.system.clock.monotonicMs() + useMs(this.#parts);
    this.#takeBackAfter(lent, lentMs(this.#parts));
  }

  #takeBackAfter(lent: Lent, ms: number): void {
    lent.timer?.cancel();
    lent.timer = this.#parts.system.timers.after(ms, () => lent.isBack.resolve());
  }

  /** Extends a lease. Throws if it has already ended. */
  renew(from: PeerId, loan: number): void {
    const lent = this.#lent.get(`${from}:${loan}`);
    if (lent === undefined) throw new RedisError('CLUSTERDOWN the key lease has expired');
    this.#keepLent(lent);
  }

  /**
   * Reclaims the leases of a member that is down as soon as it can no longer use them. They cannot
   * be reclaimed sooner, because the member may be partitioned from this node only.
   */
  peerDown(member: PeerId): void {
    const nowMs = this.#parts.system.clock.monotonicMs();
    for (const [name, lent] of this.#lent) {
      if (!name.startsWith(`${member}:`)) continue;
      if (lent.useEndsAtMs <= nowMs) lent.isBack.resolve();
      else this.#takeBackAfter(lent, lent.useEndsAtMs - nowMs);
    }
  }

  /** Ends a lease, but only after the commits made under it have been applied locally. */
  takeBack(from: PeerId, loan: number): void {
    const name = `${from}:${loan}`;
    const end = (): void => this.#lent.get(name)?.isBack.resolve();
    const commit = this.#commits.get(name);
    if (commit === undefined) end();
    else commit.then(end, end);
  }

  /**
   * Registers a commit made under a lease. `applied` resolves once its records are applied locally.
   */
  commits(from: PeerId, loan: number, decided: PromiseLike<unknown>): void {
    const name = `${from}:${loan}`;
    // Several transactions may share one lease.
    const before = this.#commits.get(name);
    const all = before === undefined ? decided : Promise.allSettled([before, decided]);
    this.#commits.set(name, all);
    const forget = (): void => {
      if (this.#commits.get(name) === all) this.#commits.delete(name);
    };
    all.then(forget, forget);
  }
}
