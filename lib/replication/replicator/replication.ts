/**
 * Replicates one write to its N owners (Dynamo 4.5, 4.6). The write is sent to all of them in
 * parallel. The client gets its reply after W durable acknowledgements from distinct nodes, and the
 * rest complete in the background. If an owner is down, rejects the write or does not respond, the
 * next fallback stores a hint for it, which counts toward W (sloppy quorum). Without a fallback,
 * and always under `quorum-strict`, this node stores a courtesy hint, which does not count.
 *
 * During a layout change, the write needs W acknowledgements in each layout (rule: layout change).
 * If this node learns of a new layout while the write is in flight, directly or from a replica, the
 * write is also sent to the new owners before it completes.
 *
 * This class assigns no dots and computes no values. It sends the record that the coordinator
 * produced, so resending is idempotent.
 */

import type { RedisError } from '../../base/errors.ts';
import { Deferred, type MaybePromise, noop, runWithCallbacks } from '../../base/maybe-promise.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Record } from '../../model/causal/record.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import type { CommitWaiter } from '../../storage/engine/write-batch.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { HintKind } from '../../storage/records/record-state.ts';
import { readRecord } from '../../storage/records/stored-record.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { StagedRow } from '../../storage/replica/record-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { timeoutForSize } from '../messaging/deadlines.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';
import { headerForWrite, isStaleLayoutError } from '../messaging/message-header.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import { uncertainWriteError } from '../quorum/quorum-errors.ts';
import {
  decodeReplicate,
  decodeReplicateResponse,
  encodeHint,
  encodeReplicate,
  replicateFlags,
} from '../messaging/replicate-messages.ts';
import type {
  TimeoutEntry,
  TimeoutListener,
  TimeoutQueue,
} from '../messaging/timeout-queue.ts';
import { WriteQuorumTracker } from '../quorum/write-quorum-tracker.ts';

export interface ReplicationDeps extends PeerCallDeps {
  readonly background: AdmissionController;
  readonly catchUp: (member: number) => MaybePromise<void>;
  readonly counts: OperationCounts;
  readonly hedge: TimeoutQueue;
  readonly hints: HintStore;
  readonly replica: Replica;
}

export interface ReplicationOptions {
  readonly w: number;
  /** True if replicas should report a winning sibling that the write has not seen. */
  readonly reportUnseen: boolean;
  /**
   * The owner for which the local commit counts: this node or, on a fallback, the owner that it
   * replaces.
   */
  readonly onBehalfOf: number;
  /** Disables fallbacks, as `quorum-strict` does. */
  readonly isStrict?: boolean;
  /** True if the record may lack part of the value, so that its hints must not count toward R. */
  readonly isPartial?: boolean;
}

/** The progress that a record has made as part of its transaction (quorum-commit.ts). */
export interface ReplicationProgress {
  /** Owners that have already acknowledged the write. */
  readonly holders: readonly number[];
  readonly startedAtMs: number;
}

interface Refusal {
  readonly error: unknown;
  readonly member: number;
  /** The layout version with which the request was sent. */
  readonly version: number;
}

export class Replication implements CommitWaiter, TimeoutListener {
  /**
   * Resolves with the records of replicas whose winning sibling the write has not seen. Rejects with
   * `-UNCERTAIN`, because the write has been sent.
   */
  readonly outcome = new Deferred<readonly Record[]>();
  readonly #deps: ReplicationDeps;
  readonly recordKey: RecordKey;
  readonly #core: WriteQuorumTracker;
  readonly #flags: number;
  /** The encoded request, which holds its own copy of the record. */
  #body: Buffer;
  /** The newest layout version whose owners are included. */
  #version: number;
  #owners: readonly number[];
  readonly #unseen: Record[] = [];
  /** Owners that have responded or need no request. */
  readonly #heard: number[];
  /** Owners for which a hint has been sent or stored. */
  readonly #standsIn: number[] = [];
  /** Fallbacks that have already been used. */
  readonly #fallbacks: number[] = [];
  #hintCounted = false;
  /** The owner for which the local commit counts. */
  readonly #onBehalfOf: number;
  readonly #isStrict: boolean;
  readonly #isPartial: boolean;
  readonly #startedAtMs: number;
  #secondLook: TimeoutEntry | undefined;

  /** Starts replicating `record`, which is borrowed for the current tick. */
  static start(
    deps: ReplicationDeps,
    recordKey: RecordKey,
    record: Record,
    needs: ReplicationOptions,
  ): Replication {
    const replication = new Replication(deps, recordKey, record, needs);
    replication.start();
    return replication;
  }

  /** `record` is borrowed for the current tick. */
  constructor(
    deps: ReplicationDeps,
    recordKey: RecordKey,
    record: Record,
    needs: ReplicationOptions,
    progress?: ReplicationProgress,
  ) {
    this.#deps = deps;
    this.#onBehalfOf = needs.onBehalfOf;
    this.#isStrict = needs.isStrict === true;
    this.#isPartial = needs.isPartial === true;
    this.recordKey = recordKey;
    const sets = deps.ring.ownerSets(recordKey.slot);
    this.#core = new WriteQuorumTracker(needs.w, sets);
    this.#version = deps.ring.version;
    this.#flags = needs.reportUnseen ? replicateFlags.returnUnseen : 0;
    this.#body = encodeReplicate(headerForWrite(deps, recordKey), this.#flags, record);
    this.#owners = allOf(sets);
    this.#heard = [needs.onBehalfOf];
    this.#startedAtMs = progress?.startedAtMs ?? deps.system.clock.monotonicMs();
    for (const owner of progress?.holders ?? noMembers) {
      if (owner === needs.onBehalfOf) continue;
      this.#heard.push(owner);
      this.#core.startAttempt();
      this.#core.held(owner, owner);
    }
  }

  get record(): Record {
    const { bytes } = decodeReplicate(this.#body);
    return decodeRecord(bytes);
  }

  /** Sends the write to every owner that has not acknowledged it. */
  start(): void {
    const { ring, hedge } = this.#deps;
    const onBehalfOf = this.#onBehalfOf;
    this.#core.startAttempt();
    if (onBehalfOf !== ring.self) {
      this.#fallbacks.push(ring.self);
      this.#standsIn.push(onBehalfOf);
      this.#hintCounted = true;
    }
    for (const owner of this.#owners) {
      if (this.#heard.includes(owner)) continue;
      this.#sendTo(owner);
    }
    this.#secondLook = hedge.add(this, this.#startedAtMs);
  }

  /** A fallback has only committed its working copy so far. Its hint is what counts toward W. */
  resolve(): void {
    const { self } = this.#deps.ring;
    const owner = this.#onBehalfOf;
    if (owner === self) this.#held(self, self);
    else
      this.#keepHint(owner, 'load-bearing').then(
        () => this.#held(self, owner),
        () => this.#missed(),
      );
  }

  #keepHint(owner: number, kind: HintKind): Promise<unknown> {
    const { hints, ring } = this.#deps;
    return deferLocalWrite(() =>
      hints.put(
        ring.idBytesOf(owner),
        this.recordKey,
        this.record,
        this.#isPartial ? 'partial' : kind,
      ),
    );
  }

  reject(): void {
    this.#missed();
  }

  #sendTo(owner: number): void {
    if (this.#deps.ring.isDown(owner)) {
      // No request is sent to this owner, so do not wait for its reply even if it comes back.
      this.#heard.push(owner);
      this.#standIn(owner);
    } else this.#replicate(owner);
  }

  #replicate(owner: number): void {
    const { ring, transport } = this.#deps;
    const version = this.#version;
    this.#core.startAttempt();
    if (owner === ring.self) {
      this.#holdHere();
      return;
    }
    const timeoutMs = timeoutForSize(this.#deps, this.#body.length);
    transport.call(ring.idOf(owner), peerKinds.replicate, this.#body, timeoutMs).listen(
      (answer) => {
        // Usually the client already has its reply, and this response no longer matters.
        if (!this.outcome.pending) return;
        this.#heard.push(owner);
        if (answer[0] !== 0) {
          const unseen = decodeReplicateResponse(Buffer.from(answer));
          if (unseen !== undefined) this.#unseen.push(unseen);
        }
        this.#held(owner, owner);
      },
      (error) => {
        const giveUp = (): void => {
          this.#heard.push(owner);
          this.#standIn(owner);
        };
        this.#again({ error, member: owner, version }, () => this.#replicate(owner), giveUp);
      },
    );
    if (ring.status(owner) === 'suspect') this.#standIn(owner);
  }

  /**
   * Stores the record locally, because this node started as a fallback and has since become an
   * owner.
   */
  #holdHere(): void {
    const { ring, replica } = this.#deps;
    this.#heard.push(ring.self);
    runWithCallbacks(
      () => deferLocalWrite(() => replica.merge(this.recordKey, this.record)),
      () => this.#held(ring.self, ring.self),
      () => this.#missed(),
    );
  }

  /**
   * Stores a hint for `owner`. If the owner is merely slow and there is no fallback, keeps waiting
   * instead.
   */
  #standIn(owner: number): void {
    if (this.#standsIn.includes(owner)) return;
    const mayAnswer = !this.#heard.includes(owner) && !this.#deps.ring.isDown(owner);
    if (mayAnswer && this.#nextFallback(owner) === undefined) return;
    this.#standsIn.push(owner);
    this.#hint(owner);
  }

  #hint(owner: number): void {
    const { ring, transport } = this.#deps;
    const fallback = this.#nextFallback(owner);
    const target = ring.idBytesOf(owner);
    if (fallback === undefined) {
      runWithCallbacks(() => this.#keepHint(owner, 'courtesy'), noop, noop);
      return;
    }
    const version = ring.version;
    this.#fallbacks.push(fallback);
    this.#core.startAttempt();
    const kept = (): void => {
      this.#hintCounted ||= this.outcome.pending;
      this.#held(fallback, owner);
    };
    if (fallback === ring.self) {
      const resume = (): void => {
        this.#hint(owner);
        this.#missed();
      };
      runWithCallbacks(() => this.#keepHint(owner, 'load-bearing'), kept, resume);
      return;
    }
    const kind = this.#isPartial ? peerKinds.partialHint : peerKinds.hint;
    const body = encodeHint(headerForWrite(this.#deps, this.recordKey), target, this.record);
    const timeoutMs = timeoutForSize(this.#deps, body.length);
    transport.call(ring.idOf(fallback), kind, body, timeoutMs).listen(kept, (error) => {
      const hint = (): void => this.#hint(owner);
      this.#again({ error, member: fallback, version }, hint, hint);
    });
  }

  /**
   * Handles a failed request. If the member has a newer layout, retries after adopting that layout.
   */
  #again(refusal: Refusal, again: () => void, giveUp: () => void): void {
    const { error, member, version } = refusal;
    const resume = (): void => {
      const { ring } = this.#deps;
      if (ring.version > this.#version) this.#extend();
      if (ring.version > version) again();
      else giveUp();
      this.#missed();
    };
    if (isStaleLayoutError(error))
      runWithCallbacks(() => this.#deps.catchUp(member), resume, resume);
    else {
      giveUp();
      this.#missed();
    }
  }

  /** Extends the write to the owners in the newest layout. */
  #extend(): void {
    const { ring } = this.#deps;
    const { record } = this;
    this.#version = ring.version;
    this.#body = encodeReplicate(headerForWrite(this.#deps, this.recordKey), this.#flags, record);
    for (const owners of ring.ownerSets(this.recordKey.slot)) {
      this.#core.add(owners);
      const others = owners.filter((owner) => !this.#owners.includes(owner));
      this.#owners = [...this.#owners, ...others];
      for (const owner of others) this.#sendTo(owner);
    }
  }

  /**
   * Returns an unused fallback that is up. A coordinator that is itself a fallback counts as used.
   */
  #nextFallback(owner: number): number | undefined {
    const { ring } = this.#deps;
    if (this.#isStrict) return undefined;
    return ring
      .hintHoldersOf(this.recordKey.slot, owner)
      .find((member) => !this.#fallbacks.includes(member) && ring.status(member) === 'up');
  }

  /** Hedges by storing hints for owners that are slower than usual. */
  onTimeout(): void {
    if (!this.outcome.pending) return;
    const { ring, hedge, system } = this.#deps;
    const waitedMs = system.clock.monotonicMs() - this.#startedAtMs;
    for (const owner of this.#owners) {
      if (!this.#heard.includes(owner) && ring.isOverdue(owner, waitedMs)) this.#standIn(owner);
    }
    this.#secondLook = hedge.add(this);
    this.#judge();
  }

  /**
   * True if a sloppy write should still wait for an owner that is not overdue. Unlike a fallback,
   * the owner may report a winning sibling that must be superseded.
   */
  #awaitsOwner(): boolean {
    if (this.#flags === 0 || !this.#hintCounted) return false;
    const { ring, system } = this.#deps;
    const waitedMs = system.clock.monotonicMs() - this.#startedAtMs;
    const isDue = (owner: number): boolean => !ring.isOverdue(owner, waitedMs);
    // A node that is still receiving the partition has nothing that its old owners lack.
    return ring
      .ownersOf(this.recordKey.slot)
      .some((owner) => !this.#heard.includes(owner) && isDue(owner));
  }

  expire(): void {
    if (this.outcome.pending) this.#fail();
  }

  #held(member: number, owner: number): void {
    this.#core.held(member, owner);
    this.#judge();
  }

  #missed(): void {
    this.#core.failAttempt();
    this.#judge();
  }

  #judge(): void {
    if (!this.outcome.pending || this.#core.state === 'waiting') return;
    if (this.#deps.ring.version > this.#version) this.#extend();
    const { state } = this.#core;
    if (state === 'short') this.#fail();
    else if (state === 'reached' && !this.#awaitsOwner()) {
      const { background, system } = this.#deps;
      background.observe(system.clock.monotonicMs() - this.#startedAtMs);
      if (this.#hintCounted) this.#deps.counts.writesSloppy += 1;
      this.#secondLook?.cancel();
      this.outcome.resolve(this.#unseen);
    }
  }

  get uncertainError(): RedisError {
    return uncertainWriteError(this.#core.acknowledged, this.#core.needed);
  }

  #fail(): void {
    this.#secondLook?.cancel();
    this.outcome.reject(this.uncertainError);
  }
}

const noMembers: readonly number[] = [];

/**
 * Defers a local write until the current write has finished executing. That write is still reading
 * the row that it replaces, and the cache could reuse the row's memory.
 */
export function deferLocalWrite<T>(write: () => MaybePromise<T>): Promise<T> {
  return Promise.resolve().then(write);
}

function allOf(sets: readonly (readonly number[])[]): readonly number[] {
  const [first = [], ...others] = sets;
  return others.length === 0 ? first : [...new Set(sets.flat())];
}

/** Keeps hints on this node for an owner that has missed a commit. */
export function storeLocalHints(
  { hints, ring }: ReplicationDeps,
  owner: number,
  rows: readonly StagedRow[],
  kind: HintKind,
): void {
  const target = ring.idBytesOf(owner);
  void deferLocalWrite(() => {
    for (const { recordKey, row } of rows)
      runWithCallbacks(() => hints.put(target, recordKey, readRecord(row), kind), noop, noop);
  });
}
