/**
 * Reads a record from R nodes (Dynamo 4.5). The full record comes from this node if it is an owner,
 * and otherwise from the nearest owner; the rest only compare versions. Another member is queried
 * after a short delay if one is slow, and immediately if one fails. Too few responses result in
 * `-CLUSTERDOWN`, never in "not found" (rule: corruption is not absence).
 *
 * A read that fails while the read layout changes is retried with the new layout.
 *
 * Stale owners are updated after the reply (read repair). Fallbacks are not, because they only hold
 * hints.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import {
  andThen,
  Deferred,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Record } from '../../model/causal/record.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { isPeerCorruptionError } from '../quorum/damage-tracker.ts';
import { timeoutForSize } from '../messaging/deadlines.ts';
import type { OperationSettings, PeerCallDeps } from '../quorum/deps.ts';
import { headerForRead, headerForWrite } from '../messaging/message-header.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import { tooFewReplicasError } from '../quorum/quorum-errors.ts';
import { isStrict } from '../operations/quorum-policy.ts';
import {
  overlappingR,
  ReadQuorumTracker,
  type ReplicaResponse,
} from '../quorum/read-quorum-tracker.ts';
import { encodeReplicate } from '../messaging/replicate-messages.ts';
import type { TimeoutEntry, TimeoutListener, TimeoutQueue } from '../messaging/timeout-queue.ts';
import type { UnreplicatedTransactions } from '../quorum/unreplicated-transactions.ts';
import {
  decodeReadResponse,
  encodeReadRequest,
  type ReadMode,
  type ReadResponse,
  recordDigest,
  stateDigest,
} from './read-messages.ts';
import { spareOwners, writeBack } from './write-back.ts';

export interface QuorumReadDeps extends PeerCallDeps {
  readonly background: AdmissionController;
  readonly counts: OperationCounts;
  readonly deadline: TimeoutQueue;
  readonly hedge: TimeoutQueue;
  readonly hints: HintStore;
  readonly mac: (bytes: Buffer) => Buffer;
  readonly replica: Replica;
  readonly unreplicated: UnreplicatedTransactions;
}

/** Maximum number of read repairs in flight. Further repairs are left to a later read. */
const maxRepairs = 256;

export interface QuorumReadOptions {
  /** The start time of an earlier attempt, if there was one. Defaults to now. */
  readonly startedAtMs?: number | undefined;
  /** A member whose response is always awaited, unless it fails or is down. */
  readonly source?: number | undefined;
  /** Overrides `quorum-strict`. */
  readonly strict?: boolean | undefined;
}

export class QuorumRead implements TimeoutListener {
  /** Resolves with the merged record, or rejects with `-CLUSTERDOWN`. */
  readonly outcome = new Deferred<Record>();
  readonly #deps: QuorumReadDeps;
  readonly #recordKey: RecordKey;
  readonly #tracker: ReadQuorumTracker;
  readonly #owners: readonly number[];
  /** Members to query once all owners have been tried. */
  readonly #fallbacks: readonly number[];
  /** The version of the read layout. */
  readonly #version: number;
  readonly #source: number | undefined;
  readonly #queried: number[] = [];
  /** Members with an outstanding request. */
  readonly #outstanding: number[] = [];
  readonly #startedAtMs: number;
  /** Members whose full record was requested because their version differs. */
  readonly #fetched: number[] = [];
  /** The largest record size that any member has reported. */
  #recordBytes = 0;
  /** Owners whose copy of the record is corrupt. */
  readonly #corrupt: number[] = [];
  #hasRepairedCorrupt = false;
  /** True once the quorum is reached. Only write-back and read repair remain. */
  #isReached = false;
  #hedgeWait: TimeoutEntry | undefined;
  #deadlineWait: TimeoutEntry | undefined;

  constructor(
    deps: QuorumReadDeps,
    recordKey: RecordKey,
    r: number,
    options: QuorumReadOptions = {},
  ) {
    const { ring } = deps;
    this.#deps = deps;
    this.#recordKey = recordKey;
    this.#tracker = new ReadQuorumTracker(r, (record) => recordDigest(record, deps.mac));
    this.#startedAtMs = options.startedAtMs ?? deps.system.clock.monotonicMs();
    const { source } = options;
    this.#source = source !== undefined && ring.isDown(source) ? undefined : source;
    this.#owners = ring.ownersOf(recordKey.slot);
    this.#version = ring.readLayout.version;
    this.#fallbacks = isStrict(deps, options, recordKey.db)
      ? noMembers
      : ring.fallbacksOf(recordKey.slot);
  }

  start(): Deferred<Record> {
    const { ring, hedge, deadline } = this.#deps;
    const { needed } = this.#tracker;
    const ownersUp = ring.countUp(this.#owners);
    const reachable = ownersUp < needed ? ownersUp + ring.countUp(this.#fallbacks) : ownersUp;
    if (reachable < needed) {
      this.#fail(reachable);
      return this.outcome;
    }
    if (this.#owners.includes(ring.self)) this.#queryNext();
    else this.#queryMore();
    if (this.#lacksSource()) this.#queryNext();
    if (this.outcome.pending) {
      this.#hedgeWait = hedge.add(this, this.#startedAtMs);
      this.#deadlineWait = deadline.add(this, this.#startedAtMs);
    }
    return this.outcome;
  }

  onTimeout(wait: TimeoutEntry): void {
    if (wait === this.#deadlineWait) this.#expire();
    else this.#hedge();
  }

  /** Cancels the timers so that they do not keep this read in memory. */
  #cancelTimers(): void {
    this.#hedgeWait?.cancel();
    this.#deadlineWait?.cancel();
  }

  #markResponded(member: number): void {
    const at = this.#outstanding.indexOf(member);
    const last = this.#outstanding.pop();
    if (last !== undefined && at < this.#outstanding.length) this.#outstanding[at] = last;
  }

  /**
   * Reads the local replica. This happens first, so that the other owners only need to compare
   * versions.
   */
  #readLocal(self: number): void {
    this.#outstanding.push(self);
    const done = (response: ReplicaResponse | undefined): void => {
      this.#markResponded(self);
      if (response !== undefined) this.#tracker.add(response);
      this.#advance();
    };
    const failed = (error: unknown): void => {
      if (!(error instanceof StoreError)) throw error;
      if (error.code === 'corrupt') this.#corrupt.push(self);
      this.#markResponded(self);
      this.#advance();
    };
    runWithCallbacks(() => this.#localResponse(self), done, failed);
  }

  /** Returns undefined if this node is not an owner and has no hint. */
  #localResponse(member: number): MaybePromise<ReplicaResponse | undefined> {
    const { replica, hints, ring, mac } = this.#deps;
    const isOrdered = this.#fallbacks === noMembers && this.#tracker.needed > 1;
    const proposal = isOrdered && this.#deps.unreplicated.proposalFor(this.#recordKey);
    if (proposal) return proposal.then(() => this.#localResponse(member));
    if (this.#owners.includes(member)) {
      return replica.inspect(this.#recordKey, (held) => {
        const version = stateDigest(held.state, mac);
        return { member, version, record: held.copy() };
      });
    }
    const targets = this.#owners.map((owner) => ring.idBytesOf(owner));
    return andThen(hints.read(targets, this.#recordKey), (record) =>
      record === undefined ? undefined : { member, version: recordDigest(record, mac), record },
    );
  }

  /** Queries more members until the responses and outstanding requests add up to R. */
  #queryMore(): void {
    while (
      this.outcome.pending &&
      this.#tracker.responseCount + this.#outstanding.length < this.#tracker.needed
    ) {
      if (!this.#queryNext()) return;
    }
  }

  #lacksSource(): boolean {
    return this.#source !== undefined && !this.#queried.includes(this.#source);
  }

  /**
   * Queries one more member: this node first, then `source`, then the nearest. Returns false if
   * none is left.
   */
  #queryNext(): boolean {
    const { ring } = this.#deps;
    const member =
      (this.#queried.length > 0 && this.#lacksSource() ? this.#source : undefined) ??
      ring.nearest(this.#owners, this.#queried) ??
      ring.nearest(this.#fallbacks, this.#queried);
    if (member === undefined) return false;
    this.#queried.push(member);
    if (member === ring.self) {
      this.#readLocal(member);
      return true;
    }
    const { version } = this.#tracker;
    if (version !== undefined) this.#query(member, 'compare', version);
    else this.#query(member, this.#outstanding.length === 0 ? 'record' : 'version', emptyBytes);
    return true;
  }

  #query(member: number, mode: ReadMode, version: Buffer): void {
    const { ring, transport } = this.#deps;
    const header = { ...headerForRead(this.#deps, this.#recordKey), layout: this.#version };
    const timeoutMs = timeoutForSize(this.#deps, this.#recordBytes);
    this.#outstanding.push(member);
    transport
      .call(ring.idOf(member), peerKinds.read, encodeReadRequest(header, mode, version), timeoutMs)
      .listen(
        (body) => {
          const response = decodeReadResponse(body);
          this.#addResponse(
            member,
            response.kind === 'same' ? { kind: 'version', version } : response,
          );
          this.#advance();
        },
        (error) => {
          if (isPeerCorruptionError(error) && this.#owners.includes(member))
            this.#corrupt.push(member);
          this.#markResponded(member);
          this.#tracker.drop(member);
          this.#advance();
        },
      );
  }

  #addResponse(member: number, response: ReadResponse): void {
    this.#markResponded(member);
    if (response.kind === 'record') this.#tracker.record(member, response.record);
    else if (response.kind === 'version') this.#tracker.addVersion(member, response.version);
    else if (response.kind === 'large') {
      this.#recordBytes = Math.max(this.#recordBytes, response.recordBytes);
      this.#tracker.addVersion(member, response.version);
    }
  }

  #advance(): void {
    if (!this.outcome.pending || this.#isReached) return;
    if (this.#source !== undefined && this.#outstanding.includes(this.#source)) return;
    const state = this.#tracker.state();
    if (state.kind === 'reached') {
      const { background, system } = this.#deps;
      background.observe(system.clock.monotonicMs() - this.#startedAtMs);
      this.#cancelTimers();
      this.#isReached = true;
      const { record } = state;
      const lagging = state.stale.length === 0 ? noMembers : this.#tracker.laggingMembers(record);
      const stale = state.stale.filter((member) => !lagging.includes(member));
      if (lagging.length === 0) this.outcome.resolve(record);
      else {
        const settle = (): void => this.outcome.resolve(record);
        const sinceMs = this.#startedAtMs;
        const responded = this.#owners.filter((owner) => this.#tracker.has(owner));
        const spares = spareOwners(
          this.#deps,
          this.#recordKey,
          { strict: this.#fallbacks === noMembers },
          responded,
        );
        writeBack(this.#deps, this.#recordKey, record, lagging, { sinceMs, spares }).listen(
          settle,
          () => this.#fail(responded.length - lagging.length),
        );
      }
      const damaged = this.#hasRepairQuorum() ? this.#corrupt : noMembers;
      for (const member of [...stale, ...damaged]) this.#repair(member, record, noop);
      return;
    }
    if (state.kind === 'fetch') {
      this.#fetch(state.members);
      return;
    }
    this.#queryMore();
    if (this.#outstanding.length > 0 || !this.outcome.pending) return;
    if (!this.#repairCorrupt()) this.#fail(this.#tracker.recordCount);
  }

  /** Requests the full records of `members`. Returns false if all were already requested. */
  #fetch(members: readonly number[]): boolean {
    const others = members.filter((member) => !this.#fetched.includes(member));
    this.#fetched.push(...others);
    for (const member of others) this.#query(member, 'whole', emptyBytes);
    return others.length > 0;
  }

  /**
   * Repairs corrupt replicas and rereads them, at most once. A repaired replica counts toward R, so
   * it must receive every acknowledged write, or at least every write that survives on any owner.
   */
  #repairCorrupt(): boolean {
    if (this.#corrupt.length === 0 || this.#hasRepairedCorrupt) return false;
    const tracker = this.#tracker;
    const allOwnersResponded = this.#owners.every(
      (owner) => this.#corrupt.includes(owner) || tracker.has(owner),
    );
    if (allOwnersResponded && tracker.versionOnlyMembers.length > 0)
      return this.#fetch(tracker.versionOnlyMembers);
    const record = tracker.merged();
    if (record === undefined) return false;
    // An owner that never received the key cannot prove that the key does not exist.
    if (!this.#hasRepairQuorum() && !(allOwnersResponded && record.vv.length > 0)) return false;
    this.#hasRepairedCorrupt = true;
    const members = this.#corrupt.splice(0);
    this.#outstanding.push(...members);
    for (const member of members) {
      this.#repair(member, record, () => {
        this.#markResponded(member);
        if (member === this.#deps.ring.self) this.#readLocal(member);
        else this.#query(member, 'record', emptyBytes);
      });
    }
    return true;
  }

  #hasRepairQuorum(): boolean {
    return this.#tracker.recordCount >= repairQuorumSize(this.#deps, this.#recordKey.db);
  }

  /**
   * Fails the read at its deadline, or extends the deadline if a member reported a large record.
   */
  #expire(): void {
    const { system, settings } = this.#deps;
    const extraMs = timeoutForSize(this.#deps, this.#recordBytes) - settings().timeoutMs;
    const fail = (): void => this.#fail(this.#tracker.recordCount);
    if (extraMs === 0) fail();
    else system.timers.after(extraMs, fail);
  }

  /**
   * Sends a hedged request if a member is overdue. The threshold is relative to normal latency,
   * because in a busy ring all members are slow.
   */
  #hedge(): void {
    if (!this.outcome.pending) return;
    const waitedMs = this.#deps.system.clock.monotonicMs() - this.#startedAtMs;
    const isOverdue = this.#outstanding.some((member) =>
      this.#deps.ring.isOverdue(member, waitedMs),
    );
    if (isOverdue && !this.#queryNext()) return;
    this.#hedgeWait = this.#deps.hedge.add(this);
  }

  #fail(reachable: number): void {
    if (!this.outcome.pending) return;
    this.#cancelTimers();
    const { needed } = this.#tracker;
    if (this.#deps.ring.readLayout.version !== this.#version) {
      const retryOptions = { source: this.#source, strict: this.#fallbacks === noMembers };
      this.outcome.resolveWith(() =>
        new QuorumRead(this.#deps, this.#recordKey, needed, retryOptions).start(),
      );
      return;
    }
    this.#deps.counts.readFailures += 1;
    this.outcome.reject(tooFewReplicasError(needed, reachable));
  }

  /** Replicates the merged record to a stale owner, without creating a new dot. */
  #repair(member: number, record: Record, onDone: () => void): void {
    const { ring, replica, transport, counts, settings, unreplicated } = this.#deps;
    const isReplicating = unreplicated.pendingFor(this.#recordKey) !== undefined;
    const mayRepair = counts.repairsInFlight < maxRepairs && !isReplicating;
    if (!this.#owners.includes(member) || !mayRepair) {
      onDone();
      return;
    }
    counts.readRepairs += 1;
    counts.repairsInFlight += 1;
    const onRepaired = (): void => {
      counts.repairsInFlight -= 1;
      onDone();
    };
    if (member === ring.self) {
      runWithCallbacks(() => replica.mergeIfFits(this.#recordKey, record), onRepaired, onRepaired);
      return;
    }
    const body = encodeReplicate(headerForWrite(this.#deps, this.#recordKey), 0, record);
    transport
      .call(ring.idOf(member), peerKinds.replicate, body, settings().timeoutMs)
      .listen(onRepaired, onRepaired);
  }
}

/**
 * Returns the number of intact replicas needed to repair a corrupt one: enough to include every
 * acknowledged write, or else all the others.
 */
export function repairQuorumSize(
  { ring, settings }: { readonly ring: RingView; readonly settings: () => OperationSettings },
  db: number,
): number {
  return Math.min(overlappingR(ring.n, settings().quorum(db).w), ring.n - 1);
}

const noMembers: readonly number[] = [];
