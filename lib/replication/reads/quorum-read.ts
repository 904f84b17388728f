/**
 * Reads a record from R nodes (Dynamo 4.5). The full record comes from this node if it is an owner,
 * and otherwise from the nearest owner; the rest only compare versions. Fallbacks are asked when too
 * few owners are up. Too few responses result in `-CLUSTERDOWN`, never in
 * "not found" (rule: corruption is not absence).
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
import { timeoutForSize } from '../messaging/deadlines.ts';
import { headerForRead, headerForWrite } from '../messaging/message-header.ts';
import { encodeReplicate } from '../messaging/replicate-messages.ts';
import type { TimeoutQueue } from '../messaging/timeout-queue.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import { isPeerCorruptionError } from '../quorum/damage-tracker.ts';
import type { OperationSettings, PeerCallDeps } from '../quorum/deps.ts';
import { countsOnlyOwners } from '../quorum/fencing.ts';
import { tooFewReplicasError } from '../quorum/quorum-errors.ts';
import {
  overlappingR,
  ReadQuorumTracker,
  type ReplicaResponse,
} from '../quorum/read-quorum-tracker.ts';
import type { SpareCopies } from '../quorum/spare-copies.ts';
import type { UnreplicatedTransactions } from '../quorum/unreplicated-transactions.ts';
import { OwnerQuery } from './owner-query.ts';
import {
  decodeReadResponse,
  encodeReadRequest,
  type ReadMode,
  type ReadResponse,
  recordDigest,
  stateDigest,
} from './read-messages.ts';
import { writeBack } from './write-back.ts';

export interface QuorumReadDeps extends PeerCallDeps {
  readonly background: AdmissionController;
  readonly counts: OperationCounts;
  readonly deadline: TimeoutQueue;
  readonly spareCopies: Pick<SpareCopies, 'expedite'>;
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
  /** Set if no client sees the result, so that the read need not wait for open proposals. */
  readonly skipsProposals?: boolean | undefined;
}

export class QuorumRead extends OwnerQuery {
  /** Resolves with the merged record, or rejects with `-CLUSTERDOWN`. */
  readonly outcome = new Deferred<Record>();
  readonly #deps: QuorumReadDeps;
  readonly #recordKey: RecordKey;
  readonly #tracker: ReadQuorumTracker;
  readonly #options: QuorumReadOptions;
  readonly #countsOnlyOwners: boolean;
  readonly #startedAtMs: number;
  /** Members whose full record was requested because their version differs. */
  readonly #fetched: number[] = [];
  /** The largest record size that any member has reported. */
  #recordBytes = 0;
  /** Owners whose copy of the record is corrupt. */
  readonly #corrupt: number[] = [];
  #hasRepairedCorrupt = false;

  constructor(
    deps: QuorumReadDeps,
    recordKey: RecordKey,
    r: number,
    options: QuorumReadOptions = {},
  ) {
    const { ring } = deps;
    const onlyOwners = countsOnlyOwners(deps, recordKey, options.strict, r);
    super(deps, {
      owners: ring.ownersOf(recordKey.slot),
      spares: onlyOwners ? undefined : ring.fallbacksOf(recordKey.slot),
      needed: r,
      source: options.source,
    });
    this.#deps = deps;
    this.#recordKey = recordKey;
    this.#tracker = new ReadQuorumTracker(r, (record) => recordDigest(record, deps.mac));
    this.#startedAtMs = options.startedAtMs ?? deps.system.clock.monotonicMs();
    this.#options = options;
    this.#countsOnlyOwners = onlyOwners;
  }

  start(): Deferred<Record> {
    const { ring } = this.#deps;
    const ownersUp = ring.countUp(this.owners);
    const reachable = ownersUp < this.needed ? ownersUp + ring.countUp(this.spares) : ownersUp;
    if (reachable < this.needed) {
      this.#fail(reachable);
      return this.outcome;
    }
    if (this.owners.includes(ring.self)) this.askNext();
    else this.askEnough();
    this.startHedging(this.#startedAtMs);
    this.startDeadline(this.#startedAtMs);
    return this.outcome;
  }

  protected ask(member: number): void {
    const { version } = this.#tracker;
    if (member === this.#deps.ring.self) this.#readLocal(member);
    else if (version !== undefined) this.#query(member, 'compare', version);
    else this.#query(member, this.countOutstanding() === 1 ? 'record' : 'version', emptyBytes);
  }

  protected countResponses(): number {
    return this.#tracker.responseCount;
  }

  protected onNoMemberLeft(): void {
    if (!this.isWaiting() && !this.#repairCorrupt()) this.#fail(this.#tracker.recordCount);
  }

  /**
   * Reads the local replica. This happens first, so that the other owners only need to compare
   * versions.
   */
  #readLocal(self: number): void {
    const done = (response: ReplicaResponse | undefined): void => {
      this.markAnswered(self);
      if (response !== undefined) this.#tracker.add(response);
      this.#advance();
    };
    const failed = (error: unknown): void => {
      if (!(error instanceof StoreError)) throw error;
      if (error.code === 'corrupt') this.#corrupt.push(self);
      this.markAnswered(self);
      this.#advance();
    };
    runWithCallbacks(() => this.#localResponse(self), done, failed);
  }

  /** Returns undefined if this node is not an owner and has no hint. */
  #localResponse(member: number): MaybePromise<ReplicaResponse | undefined> {
    const { replica, hints, ring, mac } = this.#deps;
    const proposal =
      this.#awaitsProposals() && this.#deps.unreplicated.proposalFor(this.#recordKey);
    if (proposal) return proposal.then(() => this.#localResponse(member));
    if (this.owners.includes(member)) {
      return replica.inspect(this.#recordKey, (held) => {
        const version = stateDigest(held.state, mac);
        return { member, version, record: held.copy() };
      });
    }
    const targets = this.owners.map((owner) => ring.idBytesOf(owner));
    return andThen(hints.read(targets, this.#recordKey), (record) =>
      record === undefined ? undefined : { member, version: recordDigest(record, mac), record },
    );
  }

  /** Without a majority, an open proposal would never end. */
  #awaitsProposals(): boolean {
    const isMajority = this.#countsOnlyOwners && 2 * this.needed > this.owners.length;
    return isMajority && this.#options.skipsProposals !== true;
  }

  #query(member: number, mode: ReadMode, version: Buffer): void {
    const { ring, transport } = this.#deps;
    const header = { ...headerForRead(this.#deps, this.#recordKey), layout: this.layout };
    const timeoutMs = timeoutForSize(this.#deps, this.#recordBytes);
    const skipsProposals = !this.#awaitsProposals() && ring.supports(member, 'version-0.4');
    const request = encodeReadRequest(header, mode, version, skipsProposals);
    transport.call(ring.idOf(member), peerKinds.read, request, timeoutMs).listen(
      (body) => {
        const response = decodeReadResponse(body);
        this.#addResponse(
          member,
          response.kind === 'same' ? { kind: 'version', version } : response,
        );
        this.#advance();
      },
      (error) => {
        if (isPeerCorruptionError(error) && this.owners.includes(member))
          this.#corrupt.push(member);
        this.markAnswered(member);
        this.#tracker.drop(member);
        this.#advance();
      },
    );
  }

  #addResponse(member: number, response: ReadResponse): void {
    this.markAnswered(member);
    if (response.kind === 'record') this.#tracker.record(member, response.record);
    else if (response.kind === 'version') this.#tracker.addVersion(member, response.version);
    else if (response.kind === 'large') {
      this.#recordBytes = Math.max(this.#recordBytes, response.recordBytes);
      this.#tracker.addVersion(member, response.version);
    }
  }

  #advance(): void {
    this.askEnough();
    if (this.isEnded() || !this.hasQuorum()) return;
    const state = this.#tracker.state();
    if (state.kind === 'reached') {
      const { background, system } = this.#deps;
      background.observe(system.clock.monotonicMs() - this.#startedAtMs);
      this.end();
      const { record } = state;
      const lagging = state.stale.length === 0 ? noMembers : this.#tracker.laggingMembers(record);
      const stale = state.stale.filter((member) => !lagging.includes(member));
      if (lagging.length === 0) this.outcome.resolve(record);
      else {
        const settle = (): void => this.outcome.resolve(record);
        const sinceMs = this.#startedAtMs;
        const responded = this.owners.filter((owner) => this.#tracker.has(owner));
        const spares = this.#countsOnlyOwners
          ? this.owners.filter((owner) => !responded.includes(owner))
          : undefined;
        writeBack(this.#deps, this.#recordKey, record, lagging, { sinceMs, spares }).listen(
          settle,
          () => this.#fail(responded.length - lagging.length),
        );
      }
      const damaged = this.#hasRepairQuorum() ? this.#corrupt : noMembers;
      for (const member of [...stale, ...damaged]) this.#repair(member, record, noop);
      return;
    }
    if (state.kind === 'fetch') this.#fetch(state.members);
  }

  /** Requests the full records of `members`. Returns false if all were already requested. */
  #fetch(members: readonly number[]): boolean {
    const others = members.filter((member) => !this.#fetched.includes(member));
    this.#fetched.push(...others);
    for (const member of others) {
      this.markOutstanding(member);
      this.#query(member, 'whole', emptyBytes);
    }
    return others.length > 0;
  }

  /**
   * Repairs corrupt replicas and rereads them, at most once. A repaired replica counts toward R, so
   * it must receive every acknowledged write, or at least every write that survives on any owner.
   */
  #repairCorrupt(): boolean {
    if (this.#corrupt.length === 0 || this.#hasRepairedCorrupt) return false;
    const tracker = this.#tracker;
    const allOwnersResponded = this.owners.every(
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
    for (const member of members) this.markOutstanding(member);
    for (const member of members) {
      this.#repair(member, record, () => {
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
  protected override onDeadline(): void {
    const { system, settings } = this.#deps;
    const extraMs = timeoutForSize(this.#deps, this.#recordBytes) - settings().timeoutMs;
    const fail = (): void => this.#fail(this.#tracker.recordCount);
    if (extraMs === 0) fail();
    else system.timers.after(extraMs, fail);
  }

  #fail(reachable: number): void {
    if (!this.outcome.pending) return;
    this.end();
    const { needed } = this;
    const isMoved = this.#deps.ring.readLayout.version !== this.layout;
    const mayUseHints =
      this.#countsOnlyOwners &&
      !countsOnlyOwners(this.#deps, this.#recordKey, this.#options.strict, needed);
    if (isMoved || mayUseHints) {
      const startedAtMs = isMoved ? undefined : this.#startedAtMs;
      const retryOptions = { ...this.#options, source: this.source, startedAtMs };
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
    if (!this.owners.includes(member) || !mayRepair) {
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
