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
import { Deferred, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { InFlight } from '../../cluster/leadership/in-flight.ts';
import { estimateWorkMs, postponedPollMs } from '../../cluster/transport/busy-periods.ts';
import { PeerError, type PeerId, type Transport } from '../../cluster/transport/transport.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type {
  LeadershipView,
  OperationSettings,
  PeerCallDeps,
} from '../coordinator/common/deps.ts';
import type { RequestBatcher } from '../coordinator/common/request-batcher.ts';
import { ownerRoutes } from '../coordinator/common/routes.ts';
import type { Failover } from '../ordered/failover.ts';
import { transactionKinds } from '../transactions/peer-kinds.ts';
import type { LeaseGrant } from './lease-messages.ts';
import { decodeLeaseResponse, encodeLeaseId, encodeLeaseRequest } from './lease-messages.ts';
import type { LockTable } from './lock-table.ts';
import { distinctSlots } from './write-request.ts';

/** Maximum time for which a holder may use a lease without renewing it. */
const maxLeaseMs = 500;

interface TimeLimit {
  settings(): Pick<OperationSettings, 'timeoutMs'>;
}

/**
 * The lease duration for the holder. Short enough that a transaction queued behind a dead holder
 * does not time out.
 */
function leaseMs({ settings }: TimeLimit): number {
  return Math.min(maxLeaseMs, settings().timeoutMs / 4);
}

/** The time after which the grantor reclaims a lease. */
function reclaimMs(deps: TimeLimit): number {
  return 2 * leaseMs(deps);
}

/** Number of renewals per lease duration. */
const renewals = 4;

/** Delay before a failed release message is resent. */
const releaseRetryMs = 20;

/** The lease on all keys of one transaction attempt. */
export interface Lease {
  /** Identifies the lease to its grantors. 0 if this node coordinates all the keys. */
  readonly id: number;
  /** True if the lease has not expired, so the holder may still execute. */
  isValid(): boolean;
  /**
   * Renews the lease now and resolves once the grantors have responded. Leases are also renewed
   * periodically.
   */
  renew(): MaybePromise<unknown>;
  /** Returns the member that granted the lease on a key, and that executed its earlier writes. */
  grantorOf(recordKey: RecordKey): number | undefined;
  release(): void;
}

/** The part of a lease that one member has granted. */
interface LeaseTerm {
  readonly durationMs: number;
  /** A lower bound on the expiry, on the monotonic clock. */
  endAtMs: number;
}

interface LeaseClientDeps extends PeerCallDeps {
  readonly commitMessages: Pick<RequestBatcher, 'flush'>;
  readonly leadership: LeadershipView;
  readonly failover: Pick<Failover, 'coordinatorOf' | 'untilSilent'>;
}

export class LeaseClient {
  readonly #deps: LeaseClientDeps;
  readonly #locks: LockTable;

  constructor(deps: LeaseClientDeps, locks: LockTable) {
    this.#deps = deps;
    this.#locks = locks;
  }

  async acquire(recordKeys: readonly RecordKey[], isOrdered = false): Promise<Lease> {
    const { ring, leadership, system, transport } = this.#deps;
    const grantors = new Map<number, number>();
    const byOwner = new Map<number, RecordKey[]>();
    for (const recordKey of recordKeys) {
      const owner =
        (isOrdered ? this.#deps.failover : ring).coordinatorOf(recordKey.slot) ??
        ownerRoutes(this.#deps, recordKey)[0] ??
        ring.self;
      grantors.set(recordKey.slot, owner);
      const lent = byOwner.get(owner);
      if (lent === undefined) byOwner.set(owner, [recordKey]);
      else lent.push(recordKey);
    }
    const isOwn = byOwner.size === 0 || (byOwner.size === 1 && byOwner.has(ring.self));
    const id = isOwn ? 0 : system.random.u48() || 1;
    const ends: (() => void)[] = [];
    const release = (): void => {
      // A grantor must receive the commits before the release.
      if (!isOwn) this.#deps.commitMessages.flush();
      for (const end of ends.splice(0)) end();
    };
    const terms = new Map<number, LeaseTerm>();
    try {
      for (const owner of this.#inOrder([...byOwner.keys()])) {
        const wanted = byOwner.get(owner) ?? [];
        if (owner === ring.self) {
          if (leadership.grantsLeases) ends.push(await this.#locks.lock(distinctSlots(wanted)));
          // This node may have stepped down while it waited for the locks.
          if (!leadership.grantsLeases) throw new NotCoordinator();
        } else {
          ends.push(() => this.#returnTo(owner, id));
          terms.set(owner, await this.#requestLease(owner, id, wanted, isOrdered));
        }
      }
    } catch (error) {
      release();
      throw error;
    }
    const renew = (): MaybePromise<unknown> => this.#renew(id, terms);
    if (terms.size > 0) {
      const timer = system.timers.every(leaseMs(this.#deps) / renewals, () => void renew());
      const renewNow = (): void => {
        void renew();
        transport.flush();
      };
      ends.push(() => timer.cancel(), leadership.onHeartbeat(renewNow));
    }
    const isValid = (): boolean => {
      const nowMs = system.clock.monotonicMs();
      return [...terms.values()].every(({ endAtMs }) => nowMs <= endAtMs);
    };
    return { id, isValid, renew, release, grantorOf: ({ slot }) => grantors.get(slot) };
  }

  /** Sorts by node id, because member numbers differ from node to node. */
  #inOrder(owners: readonly number[]): readonly number[] {
    const { ring } = this.#deps;
    return [...owners].sort((a, b) => (ring.idOf(a) < ring.idOf(b) ? -1 : 1));
  }

  async #requestLease(
    owner: number,
    id: number,
    recordKeys: readonly RecordKey[],
    isOrdered: boolean,
  ): Promise<LeaseTerm> {
    const { failover, ring, transport, settings, system } = this.#deps;
    const askedAtMs = system.clock.monotonicMs();
    const body = encodeLeaseRequest(id, recordKeys);
    const peer = ring.idOf(owner);
    try {
      const call = transport.call(peer, transactionKinds.acquireLease, body, settings().timeoutMs);
      const answer = await (isOrdered ? failover.untilSilent(owner, call) : call);
      const { waitedMs, extraMs } = decodeLeaseResponse(answer);
      const durationMs = leaseMs(this.#deps) + extraMs;
      return { durationMs, endAtMs: askedAtMs + waitedMs + durationMs };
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
  #renew(id: number, terms: ReadonlyMap<number, LeaseTerm>): MaybePromise<unknown> {
    const { ring, transport, system } = this.#deps;
    const askedAtMs = system.clock.monotonicMs();
    const answers = [...terms].map(([owner, term]) =>
      transport
        .call(ring.idOf(owner), transactionKinds.renewLease, encodeLeaseId(id), term.durationMs)
        .then(() => {
          term.endAtMs = askedAtMs + term.durationMs;
        }, noop),
    );
    return Promise.all(answers);
  }

  /**
   * Sends the release, retrying until it is acknowledged or the grantor has reclaimed the lease.
   */
  #returnTo(owner: number, id: number, sinceMs = this.#deps.system.clock.monotonicMs()): void {
    const { ring, transport, settings, system } = this.#deps;
    const again = (): void => {
      if (system.clock.monotonicMs() < sinceMs + reclaimMs(this.#deps))
        this.#returnTo(owner, id, sinceMs);
    };
    transport
      .call(
        ring.idOf(owner),
        transactionKinds.releaseLease,
        encodeLeaseId(id),
        settings().timeoutMs,
      )
      .listen(noop, () => system.timers.after(releaseRetryMs, again));
  }
}

interface LeaseGrantorDeps extends TimeLimit {
  readonly system: System;
  readonly inFlight: InFlight;
  readonly transport: Pick<Transport, 'busy'>;
}

interface GrantedLease {
  readonly isBack: Deferred<void>;
  readonly extraMs: number;
  /** Reclaims the lease when it expires. Undefined until the lease is granted. */
  timer: Timer | undefined;
  /** The time after which the holder can no longer execute, unless it renews the lease. */
  useEndsAtMs: number;
}

/** Grants and tracks leases on the keys that this node coordinates. */
export class LeaseGrantor {
  readonly #deps: LeaseGrantorDeps;
  readonly #locks: LockTable;
  readonly #granted = new Map<string, GrantedLease>();
  /** Commits made under a lease that have not been applied locally yet. */
  readonly #trackCommit = new Map<string, PromiseLike<unknown>>();

  constructor(deps: LeaseGrantorDeps, locks: LockTable) {
    this.#deps = deps;
    this.#locks = locks;
  }

  /** Resolves once the keys are locked for the holder. */
  async grant(to: PeerId, leaseId: number, recordKeys: readonly RecordKey[]): Promise<LeaseGrant> {
    const { settings, system, inFlight, transport } = this.#deps;
    const { clock } = system;
    const lending = inFlight.begin();
    const name = `${to}:${leaseId}`;
    const askedAtMs = clock.monotonicMs();
    const isBack = new Deferred<void>();
    const extraMs = estimateWorkMs(recordKeys.length);
    const lent: GrantedLease = { isBack, extraMs, timer: undefined, useEndsAtMs: askedAtMs };
    this.#granted.set(name, lent);
    const unlock = await this.#locks.lock(distinctSlots(recordKeys));
    this.#extend(lent);
    const end = (): void => {
      lent.timer?.cancel();
      this.#granted.delete(name);
      lending.end();
      unlock();
    };
    isBack.listen(end, end);
    const nowMs = clock.monotonicMs();
    if (transport.busy.cutoffMs(nowMs) - askedAtMs > settings().timeoutMs) {
      isBack.resolve();
      throw new RedisError('CLUSTERDOWN timed out waiting for the key lease');
    }
    return { waitedMs: nowMs - askedAtMs, extraMs };
  }

  #extend(lent: GrantedLease): void {
    const nowMs = this.#deps.system.clock.monotonicMs();
    lent.useEndsAtMs = nowMs + leaseMs(this.#deps) + lent.extraMs;
    this.#reclaimAt(lent, nowMs + reclaimMs(this.#deps) + lent.extraMs);
  }

  /** A busy holder may have begun to execute in time, and have yet to send its commit. */
  #reclaimAt(lent: GrantedLease, atMs: number): void {
    const { system, transport } = this.#deps;
    const leftMs = atMs - system.clock.monotonicMs();
    lent.timer?.cancel();
    lent.timer = system.timers.after(leftMs > 0 ? leftMs : postponedPollMs, () => {
      const nowMs = system.clock.monotonicMs();
      if (transport.busy.cutoffMs(nowMs) < Math.min(atMs, nowMs)) this.#reclaimAt(lent, atMs);
      else lent.isBack.resolve();
    });
  }

  #takeBackAfter(lent: GrantedLease, ms: number): void {
    lent.timer?.cancel();
    lent.timer = this.#deps.system.timers.after(ms, () => lent.isBack.resolve());
  }

  /** Extends a lease. Throws if it has already ended. */
  renew(from: PeerId, leaseId: number): void {
    const lent = this.#granted.get(`${from}:${leaseId}`);
    if (lent === undefined) throw new RedisError('CLUSTERDOWN the key lease has expired');
    this.#extend(lent);
  }

  /**
   * Reclaims the leases of a member that is down as soon as it can no longer use them. They cannot
   * be reclaimed sooner, because the member may be partitioned from this node only.
   */
  peerDown(member: PeerId): void {
    const nowMs = this.#deps.system.clock.monotonicMs();
    for (const [name, lent] of this.#granted) {
      if (!name.startsWith(`${member}:`)) continue;
      if (lent.useEndsAtMs <= nowMs) lent.isBack.resolve();
      else this.#takeBackAfter(lent, lent.useEndsAtMs - nowMs);
    }
  }

  /** Ends a lease, but only after the commits made under it have been applied locally. */
  release(from: PeerId, leaseId: number): void {
    const name = `${from}:${leaseId}`;
    const end = (): void => this.#granted.get(name)?.isBack.resolve();
    const commit = this.#trackCommit.get(name);
    if (commit === undefined) end();
    else commit.then(end, end);
  }

  /**
   * Registers a commit made under a lease. `applied` resolves once its records are applied locally.
   */
  trackCommit(from: PeerId, leaseId: number, applied: PromiseLike<unknown>): void {
    const name = `${from}:${leaseId}`;
    // Several transactions may share one lease.
    const before = this.#trackCommit.get(name);
    const all = before === undefined ? applied : Promise.allSettled([before, applied]);
    this.#trackCommit.set(name, all);
    const forget = (): void => {
      if (this.#trackCommit.get(name) === all) this.#trackCommit.delete(name);
    };
    all.then(forget, forget);
  }
}
