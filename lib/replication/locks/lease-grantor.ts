/** Grants and tracks leases on the keys that this node coordinates. See leases.ts. */

import { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { Deferred, runWithCallbacks } from '../../base/maybe-promise.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { InFlight } from '../../cluster/leadership/in-flight.ts';
import { estimateWorkMs, postponedPollMs } from '../../cluster/transport/busy-periods.ts';
import type { PeerId, Transport } from '../../cluster/transport/transport.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { distinctSlots } from '../../storage/records/record-key.ts';
import type { LeaseGrant } from './lease-messages.ts';
import { isFencedLease } from './lease-messages.ts';
import type { TimeLimit } from './leases.ts';
import { leaseMs, reclaimMs } from './leases.ts';
import type { LockTable } from './lock-table.ts';

interface LeaseGrantorDeps extends TimeLimit {
  readonly system: System;
  readonly inFlight: InFlight;
  readonly transport: Pick<Transport, 'busy'>;
}

/** Work that the grantor does for the holder. */
export interface LeaseUse {
  /** Called when the lease ends. The slots stay locked until it has finished. */
  end(mayBeCommitted: boolean, isAbandoned: boolean): MaybePromise<void>;
}

export interface GrantedLease {
  /** The slots that are locked so far. */
  readonly slots: Set<number>;
  use: LeaseUse | undefined;
}

interface LeaseState extends GrantedLease {
  /** Resolves when the lease ends, with false if the holder has committed none of this node's rows. */
  readonly ended: Deferred<boolean>;
  readonly extraMs: number;
  readonly isFenced: boolean;
  /** True if the holder has failed, so that no commit is expected from it. */
  isAbandoned: boolean;
  /** Reclaims the lease when it expires. Undefined until the lease is granted. */
  timer: Timer | undefined;
  /** The time after which the holder can no longer execute, unless it renews the lease. */
  useEndsAtMs: number;
}

const expiredMessage = 'CLUSTERDOWN the key lease has expired';

export class LeaseGrantor {
  readonly #deps: LeaseGrantorDeps;
  readonly #locks: LockTable;
  readonly #granted = new Map<string, LeaseState>();
  /** Commits made under a lease that have not been applied locally yet. */
  readonly #commits = new Map<string, PromiseLike<unknown>>();

  constructor(deps: LeaseGrantorDeps, locks: LockTable) {
    this.#deps = deps;
    this.#locks = locks;
  }

  /** Resolves once the keys are locked for the holder. */
  async grant(to: PeerId, leaseId: number, recordKeys: readonly RecordKey[]): Promise<LeaseGrant> {
    const { settings, system, inFlight, transport } = this.#deps;
    const { clock } = system;
    const cohort = inFlight.begin();
    const name = `${to}:${leaseId}`;
    const askedAtMs = clock.monotonicMs();
    const lease: LeaseState = {
      slots: new Set(),
      use: undefined,
      ended: new Deferred(),
      extraMs: estimateWorkMs(recordKeys.length),
      isFenced: isFencedLease(leaseId),
      isAbandoned: false,
      timer: undefined,
      useEndsAtMs: askedAtMs,
    };
    this.#granted.set(name, lease);
    const slots = distinctSlots(recordKeys);
    await this.#locks.lock(slots);
    for (const slot of slots) lease.slots.add(slot);
    this.#prolong(lease);
    const unlock = (): void => {
      cohort.end();
      this.#locks.release({ lockIds: [...lease.slots] });
    };
    const end = (mayBeCommitted: unknown): void => {
      lease.timer?.cancel();
      this.#granted.delete(name);
      runWithCallbacks(
        () => lease.use?.end(mayBeCommitted !== false, lease.isAbandoned),
        unlock,
        unlock,
      );
    };
    lease.ended.listen(end, end);
    const nowMs = clock.monotonicMs();
    if (transport.busy.cutoffMs(nowMs) - askedAtMs > settings().timeoutMs) {
      lease.ended.resolve(false);
      throw new RedisError('CLUSTERDOWN timed out waiting for the key lease');
    }
    return { waitedMs: nowMs - askedAtMs, extraMs: lease.extraMs };
  }

  /** Like `grant`, but throws instead of waiting. With `isHeld`, adds the keys to a running lease. */
  grantIfFree(
    to: PeerId,
    leaseId: number,
    recordKeys: readonly RecordKey[],
    isHeld: boolean,
  ): MaybePromise<LeaseGrant> {
    const slots = distinctSlots(recordKeys);
    if (!this.#locks.areFree(slots)) throw new RedisError('BUSY the keys are locked');
    const lease = this.#granted.get(`${to}:${leaseId}`);
    if (isHeld !== (lease !== undefined)) throw new RedisError(expiredMessage);
    if (lease === undefined) return this.grant(to, leaseId, recordKeys);
    void this.#locks.lock(slots);
    for (const slot of slots) lease.slots.add(slot);
    return { waitedMs: 0, extraMs: lease.extraMs };
  }

  find(from: PeerId, leaseId: number): GrantedLease | undefined {
    return this.#granted.get(`${from}:${leaseId}`);
  }

  /** Extends a lease. Throws if it has already ended. */
  renew(from: PeerId, leaseId: number): void {
    const lease = this.#granted.get(`${from}:${leaseId}`);
    if (lease === undefined) throw new RedisError(expiredMessage);
    this.#prolong(lease);
  }

  #prolong(lease: LeaseState): void {
    const nowMs = this.#deps.system.clock.monotonicMs();
    lease.useEndsAtMs = nowMs + leaseMs(this.#deps) + lease.extraMs;
    this.#reclaimAt(lease, nowMs + reclaimMs(this.#deps) + lease.extraMs);
  }

  /** A busy holder may have begun to execute in time, and have yet to send its commit. */
  #reclaimAt(lease: LeaseState, atMs: number): void {
    const { system, transport } = this.#deps;
    const leftMs = atMs - system.clock.monotonicMs();
    lease.timer?.cancel();
    lease.timer = system.timers.after(leftMs > 0 ? leftMs : postponedPollMs, () => {
      const nowMs = system.clock.monotonicMs();
      if (transport.busy.cutoffMs(nowMs) < Math.min(atMs, nowMs)) this.#reclaimAt(lease, atMs);
      else lease.ended.resolve(true);
    });
  }

  /**
   * Reclaims the leases of a member that is down as soon as it can no longer use them. They cannot
   * be reclaimed sooner, because the member may be partitioned from this node only.
   */
  peerDown(member: PeerId): void {
    const { clock, timers } = this.#deps.system;
    for (const [name, lease] of this.#granted) {
      if (!name.startsWith(`${member}:`)) continue;
      const leftMs = lease.useEndsAtMs - clock.monotonicMs();
      lease.timer?.cancel();
      if (leftMs <= 0) lease.ended.resolve(true);
      else lease.timer = timers.after(leftMs, () => lease.ended.resolve(true));
    }
  }

  /** Reclaims a member's fenced leases at once. If it still commits, ballots decide (rule: fencing). */
  reclaimFenced(member: PeerId): void {
    for (const [name, lease] of this.#granted) {
      if (!lease.isFenced || !name.startsWith(`${member}:`)) continue;
      lease.isAbandoned = true;
      lease.ended.resolve(true);
    }
  }

  /** Ends a lease, but only after the commits made under it have been applied locally. */
  release(from: PeerId, leaseId: number, isCommitted = false): void {
    const name = `${from}:${leaseId}`;
    const end = (): void => this.#granted.get(name)?.ended.resolve(isCommitted);
    const commit = this.#commits.get(name);
    if (commit === undefined) end();
    else commit.then(end, end);
  }

  /**
   * Registers a commit made under a lease. `applied` resolves once its records are applied locally.
   */
  trackCommit(from: PeerId, leaseId: number, applied: PromiseLike<unknown>): void {
    const name = `${from}:${leaseId}`;
    // Several transactions may share one lease.
    const before = this.#commits.get(name);
    const all = before === undefined ? applied : Promise.allSettled([before, applied]);
    this.#commits.set(name, all);
    const forget = (): void => {
      if (this.#commits.get(name) === all) this.#commits.delete(name);
    };
    all.then(forget, forget);
  }
}
