/**
 * Leases give a transaction exclusive write access to its keys. All writes to a key run on its
 * coordinator, so that node grants the lease (lease-grantor.ts) and queues other writes until it is
 * released. Plain reads are not blocked.
 *
 * To prevent deadlock, a holder waits for grantors in order of their ids. A transaction that
 * discovers another key takes it only if it is free, and otherwise reacquires all its keys. A lease
 * expires for its holder before it expires for its grantor, so a dead or paused holder neither
 * blocks other transactions nor commits. An active holder renews its lease.
 */

import { NotCoordinator, RedisError } from '../../base/errors.ts';
import type { Deferred, MaybePromise } from '../../base/maybe-promise.ts';
import { noop } from '../../base/maybe-promise.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { isRefusedWith, PeerError } from '../../cluster/transport/transport.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { distinctSlots } from '../../storage/records/record-key.ts';
import type { StagedRow } from '../../storage/replica/record-store.ts';
import type { RequestBatcher } from '../messaging/request-batcher.ts';
import type { LeadershipView, OperationSettings, PeerCallDeps } from '../quorum/deps.ts';
import type { Coordinators } from '../quorum/routes.ts';
import { ownerRoutes } from '../quorum/routes.ts';
import {
  createLeaseId,
  decodeLeaseResponse,
  encodeLeaseExtension,
  encodeLeaseId,
  encodeLeaseRelease,
  encodeLeaseRequest,
} from './lease-messages.ts';
import type { LockTable } from './lock-table.ts';

/** Maximum time for which a holder may use a lease without renewing it. */
const maxLeaseMs = 500;
/** Number of renewals per lease duration. */
const renewals = 4;
/** Delay before a failed release message is resent. */
const releaseRetryMs = 20;

export interface TimeLimit {
  settings(): Pick<OperationSettings, 'timeoutMs'>;
}

/**
 * The lease duration for the holder. Short enough that a transaction queued behind a dead holder
 * does not time out.
 */
export function leaseMs({ settings }: TimeLimit): number {
  return Math.min(maxLeaseMs, settings().timeoutMs / 4);
}

/** The time after which the grantor reclaims a lease. */
export function reclaimMs(deps: TimeLimit): number {
  return 2 * leaseMs(deps);
}

/** The part of a lease that one member has granted. */
interface LeaseTerm {
  readonly durationMs: number;
  /** A lower bound on the expiry, on the monotonic clock. */
  endAtMs: number;
}

interface LeaseDeps extends PeerCallDeps {
  readonly commitMessages: Pick<RequestBatcher, 'flush'>;
  readonly leadership: LeadershipView;
}

export class LeaseClient {
  readonly #deps: LeaseDeps;
  readonly #locks: LockTable;

  constructor(deps: LeaseDeps, locks: LockTable) {
    this.#deps = deps;
    this.#locks = locks;
  }

  async acquire(recordKeys: readonly RecordKey[], coordinators: Coordinators): Promise<Lease> {
    const lease = new Lease(this.#deps, this.#locks, coordinators);
    try {
      await lease.acquire(recordKeys);
    } catch (error) {
      lease.release();
      throw error;
    }
    return lease;
  }
}

/** The lease on all keys of one batch. */
export class Lease {
  /** Identifies the lease to its grantors. 0 if this node coordinates all the keys. */
  id = 0;
  /** See `LeaseResponse`. */
  hasUnfencedWrites = false;
  readonly #deps: LeaseDeps;
  readonly #locks: LockTable;
  readonly #coordinators: Coordinators;
  /** The grantor of each slot. */
  readonly #grantors = new Map<number, number>();
  readonly #terms = new Map<number, LeaseTerm>();
  /** The members that have been asked for the lease, and whether their rows have been committed. */
  readonly #asked = new Map<number, boolean>();
  readonly #cleanups: (() => void)[] = [];
  /** The batch and its unfinished cross-group commits. */
  #users = 1;

  constructor(deps: LeaseDeps, locks: LockTable, coordinators: Coordinators) {
    this.#deps = deps;
    this.#locks = locks;
    this.#coordinators = coordinators;
  }

  async acquire(recordKeys: readonly RecordKey[]): Promise<void> {
    const { leadership, ring } = this.#deps;
    // Node ids give the same order everywhere, unlike member numbers.
    const inOrder = [...this.#assignGrantors(recordKeys)].sort(([a], [b]) =>
      ring.idOf(a) < ring.idOf(b) ? -1 : 1,
    );
    for (const [grantor, keys] of inOrder) {
      if (grantor !== ring.self)
        await this.#request(
          grantor,
          keys,
          peerKinds.acquireLease,
          encodeLeaseRequest(this.id, keys),
        );
      else {
        if (leadership.grantsLeases)
          this.#cleanups.push(await this.#locks.lock(distinctSlots(keys)));
        // This node may have stepped down while it waited for the locks.
        if (!leadership.grantsLeases) throw new NotCoordinator();
      }
    }
  }

  /** Adds the keys if none of them is locked. After a failure, the lease must be released. */
  async tryExtend(recordKeys: readonly RecordKey[]): Promise<boolean> {
    const { leadership, ring } = this.#deps;
    const byGrantor = this.#assignGrantors(
      recordKeys.filter(({ slot }) => !this.#grantors.has(slot)),
    );
    const ownSlots = distinctSlots(byGrantor.get(ring.self) ?? []);
    if (byGrantor.delete(ring.self)) {
      if (!leadership.grantsLeases || !this.#locks.areFree(ownSlots)) return false;
      this.#locks.lock(ownSlots).listen((unlock) => this.#cleanups.push(unlock), noop);
    }
    const requests = [...byGrantor].map(([grantor, keys]) => {
      const body = encodeLeaseExtension(this.id, keys, this.#terms.has(grantor));
      return this.#request(grantor, keys, peerKinds.extendLease, body);
    });
    return (await Promise.allSettled(requests)).every(({ status }) => status === 'fulfilled');
  }

  /** True if the lease has not expired, so the holder may still execute. */
  isValid(): boolean {
    const nowMs = this.#deps.system.clock.monotonicMs();
    for (const { endAtMs } of this.#terms.values()) if (nowMs > endAtMs) return false;
    return true;
  }

  /** Returns the member that granted the lease on a key, and that executed its earlier writes. */
  grantorOf({ slot }: RecordKey): number | undefined {
    return this.#grantors.get(slot);
  }

  /**
   * Renews the lease now and resolves once the grantors have responded. A grantor that has reclaimed
   * its keys refuses, and the lease keeps its old expiry.
   */
  renew(): MaybePromise<unknown> {
    const { ring, transport, system } = this.#deps;
    const askedAtMs = system.clock.monotonicMs();
    const body = encodeLeaseId(this.id);
    const answers = [...this.#terms].map(([grantor, term]) =>
      transport.call(ring.idOf(grantor), peerKinds.renewLease, body, term.durationMs).then(() => {
        term.endAtMs = askedAtMs + term.durationMs;
      }, noop),
    );
    return Promise.all(answers);
  }

  /** Notes that rows may now be stored, so that the grantors that staged them wait for them. */
  markCommitted(rows: readonly StagedRow[]): void {
    for (const { isRemote, recordKey } of rows) {
      const grantor = isRemote && this.grantorOf(recordKey);
      if (grantor !== undefined) this.#asked.set(grantor, true);
    }
  }

  /** Delays the release until `commit` has settled. */
  holdUntil(commit: Deferred<void>): void {
    const release = (): void => this.release();
    this.#users += 1;
    commit.listen(release, release);
  }

  release(): void {
    this.#users -= 1;
    if (this.#users > 0) return;
    // A grantor must receive the commits before the release.
    if (this.id !== 0) this.#deps.commitMessages.flush();
    for (const [grantor, isCommitted] of this.#asked)
      this.#sendRelease(grantor, encodeLeaseRelease(this.id, isCommitted));
    for (const cleanUp of this.#cleanups.splice(0)) cleanUp();
  }

  #assignGrantors(recordKeys: readonly RecordKey[]): Map<number, RecordKey[]> {
    const { ring, system } = this.#deps;
    const byGrantor = new Map<number, RecordKey[]>();
    for (const recordKey of recordKeys) {
      const grantor =
        this.#coordinators.coordinatorOf(recordKey.slot) ??
        ownerRoutes(this.#deps, recordKey)[0] ??
        ring.self;
      this.#grantors.set(recordKey.slot, grantor);
      if (grantor !== ring.self)
        this.id ||= createLeaseId(system.random.u48(), this.#coordinators.areFenced);
      const keys = byGrantor.get(grantor);
      if (keys === undefined) byGrantor.set(grantor, [recordKey]);
      else keys.push(recordKey);
    }
    return byGrantor;
  }

  async #request(
    grantor: number,
    keys: readonly RecordKey[],
    kind: number,
    body: Buffer,
  ): Promise<void> {
    const { ring, transport, settings, system } = this.#deps;
    const askedAtMs = system.clock.monotonicMs();
    if (!this.#asked.has(grantor)) this.#asked.set(grantor, false);
    try {
      const call = transport.call(ring.idOf(grantor), kind, body, settings().timeoutMs);
      const answer = this.#coordinators.watch(grantor, keys[0]?.slot ?? 0, call);
      const { waitedMs, extraMs, hasUnfencedWrites } = await answer.then(decodeLeaseResponse);
      this.hasUnfencedWrites ||= hasUnfencedWrites;
      if (this.#terms.has(grantor) || this.#users === 0) return;
      // Renewals begin at once, because the next grantor may keep this node waiting.
      if (this.#terms.size === 0) this.#startRenewing();
      const durationMs = leaseMs(this.#deps) + extraMs;
      this.#terms.set(grantor, { durationMs, endAtMs: askedAtMs + waitedMs + durationMs });
    } catch (error) {
      if (!(error instanceof PeerError)) throw error;
      if (kind === peerKinds.acquireLease && isRefusedWith(error, 'unavailable'))
        this.#coordinators.avoid(grantor);
      throw new RedisError(
        `CLUSTERDOWN failed to acquire a key lease from ${ring.nameOf(grantor)}: ${error.message}`,
      );
    }
  }

  #startRenewing(): void {
    const { leadership, system, transport } = this.#deps;
    const timer = system.timers.every(leaseMs(this.#deps) / renewals, () => void this.renew());
    const renewNow = (): void => {
      void this.renew();
      transport.flush();
    };
    this.#cleanups.push(() => timer.cancel(), leadership.onHeartbeat(renewNow));
  }

  /** Retries until the release is acknowledged or the grantor has reclaimed the lease. */
  #sendRelease(
    grantor: number,
    body: Buffer,
    sinceMs = this.#deps.system.clock.monotonicMs(),
  ): void {
    const { ring, transport, settings, system } = this.#deps;
    const again = (): void => {
      if (system.clock.monotonicMs() < sinceMs + reclaimMs(this.#deps))
        this.#sendRelease(grantor, body, sinceMs);
    };
    transport
      .call(ring.idOf(grantor), peerKinds.releaseLease, body, settings().timeoutMs)
      .listen(noop, () => system.timers.after(releaseRetryMs, again));
  }
}
