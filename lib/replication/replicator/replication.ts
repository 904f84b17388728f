/**
 * Replicates a transaction until W nodes hold it (Dynamo 4.5, 4.6). Each owner stores it atomically,
 * and all transactions for an owner in one tick share a message. The writer learns the outcome after W
 * acknowledgements from distinct nodes, and the rest complete in the background.
 *
 * Normally only owners count, and this node keeps a hint for one that misses the write. In recovery, an
 * owner that has failed gets the records once more, and a fallback stores a hint for one that is down,
 * slow or fails again. That hint counts toward W (sloppy quorum). Hints are not atomic, so a
 * transaction enters recovery only when its owners cannot provide W copies, unless it is a single
 * record or its owners differ between partitions or layouts.
 *
 * During a layout change, the write needs W copies in each layout (rule: layout change). It is extended
 * to any layout that this node learns of before the write has completed.
 *
 * This class assigns no dots and computes no values, so sending a record again is harmless.
 */

import type { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes } from '../../base/bytes.ts';
import type { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { noop, runWithCallbacks } from '../../base/maybe-promise.ts';
import type { Record } from '../../model/causal/record.ts';
import { isSameSet } from '../../model/ring/preference-list.ts';
import type { CommitWaiter } from '../../storage/engine/write-batch.ts';
import { storedCollectionKind } from '../../storage/records/meta-row.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { HintKind } from '../../storage/records/record-state.ts';
import { isPackedRow } from '../../storage/records/stored-record.ts';
import { isStaleLayoutError } from '../messaging/message-header.ts';
import type { BatchedRequest, BatchTarget } from '../messaging/request-batcher.ts';
import type { TimeoutEntry, TimeoutListener, TimeoutQueue } from '../messaging/timeout-queue.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import type { PopEntry } from '../pops/pop-messages.ts';
import { uncertainWriteError } from '../quorum/quorum-errors.ts';
import type { OutgoingRecord } from './commit-messages.ts';
import { commitStatus, encodeCommit } from './commit-messages.ts';
import type { PartitionWrite } from './partition-write.ts';
import { splitByPartition } from './partition-write.ts';
import type { RecordCopyDeps } from './record-copies.ts';
import { sendHints, sendRecords, storeHints, storeRecords } from './record-copies.ts';

export interface ReplicationDeps extends RecordCopyDeps {
  readonly catchUp: (member: number) => MaybePromise<void>;
  readonly counts: OperationCounts;
  readonly hedge: TimeoutQueue;
}

/** How a write in recovery uses hints. */
export interface HintRules {
  /** False if only owners count toward W. */
  readonly usesFallbacks: boolean;
  /** True if the record may lack part of the value, so that its hints must not count toward R. */
  isPartial(recordKey: RecordKey): boolean;
}

/** For each record that was sent, the owners' records whose winning sibling it has not seen. */
export type UnseenRecords = ReadonlyMap<OutgoingRecord, readonly Record[]>;

/** A write to replicate, which also receives the outcome. */
export interface ReplicatedWrite {
  /** Their bytes must not change any more. */
  readonly records: readonly OutgoingRecord[];
  readonly w: number;
  /** The lease under which the write executed, or 0. */
  readonly leaseId: number;
  readonly pop: PopEntry | undefined;
  /** True if owners should report a winning sibling that the write has not seen. */
  readonly reportsUnseen: boolean;
  /** True if it executed without a read quorum. */
  readonly isSloppy: boolean;
  /**
   * The owner for which the local commit counts: this node or, on a fallback, the owner that it
   * replaces. Undefined if there is no local commit.
   */
  readonly onBehalfOf: number | undefined;
  /** True if recovery may help after too few owners have stored the write. */
  mayRecover(): boolean;
  hintRules(isLayoutStable: boolean): HintRules;
  onReplicated(unseen: UnseenRecords | undefined): void;
  /** The error is `-UNCERTAIN`, because the write has been sent. */
  onFailed(error: RedisError): void;
}

type Parts = readonly PartitionWrite[];

/** An owner that has missed a commit message. */
interface Miss {
  readonly owner: number;
  readonly parts: Parts;
}

const none: readonly never[] = [];

/** The caller writes the records locally after `start`, with this object as the waiter. */
export class Replication implements CommitWaiter, TimeoutListener {
  readonly #deps: ReplicationDeps;
  readonly #write: ReplicatedWrite;
  readonly #parts: Parts;
  /** The number of leading parts that have reached W. */
  #reached = 0;
  /** The version of the newest layout whose owners this write is sent to. */
  #layout: number;
  #isPending = true;
  #isRecovering: boolean;
  /** Positive while attempts are being started. One may fail at once, before the others are counted. */
  #starting = 0;
  #hasLocalFailure = false;
  /** Created when they are first needed. */
  #rules: HintRules | undefined;
  #unseen: Map<OutgoingRecord, Record[]> | undefined;
  /** The misses that await recovery. */
  #misses: readonly Miss[] = none;
  /** Owners from which no acknowledgement is expected any more. */
  #givenUp: readonly number[] = none;
  /** Set once the write has taken an unusual turn. */
  #startedAtMs: number | undefined;
  #hedge: TimeoutEntry | undefined;

  constructor(deps: ReplicationDeps, write: ReplicatedWrite) {
    this.#deps = deps;
    this.#write = write;
    this.#parts = splitByPartition(deps.ring, write.records, write.w);
    this.#layout = deps.ring.version;
    this.#isRecovering =
      (isLoneRecord(write) && !isSloppyMetadata(write)) || !this.#hasOneOwnerSet();
  }

  /** Sends the write to its owners, and returns the size of the largest message. */
  start(): number {
    const { self } = this.#deps.ring;
    const { onBehalfOf, pop } = this.#write;
    for (const part of this.#parts) {
      if (onBehalfOf !== undefined) part.quorum.startAttempt();
      if (onBehalfOf === undefined || onBehalfOf === self) continue;
      part.usedFallbacks = [self];
      part.hintedOwners = [onBehalfOf];
      part.countsHint = true;
      this.#scheduleHedge();
    }
    this.#starting += 1;
    const bytes = this.#sendToOwners(ownersOfPart, pop);
    this.#starting -= 1;
    if (onBehalfOf === undefined) this.#evaluate();
    return bytes;
  }

  /** The local commit has succeeded. On a fallback it is only a working copy, and its hint counts. */
  resolve(): void {
    const { self } = this.#deps.ring;
    const owner = this.#write.onBehalfOf ?? self;
    if (owner === self) this.#onStored(self, this.#parts);
    else
      for (const part of this.#parts)
        this.#count(
          storeHints(this.#deps, owner, part.records, this.#hintKind('load-bearing')),
          part,
          self,
          owner,
        );
  }

  /** The local commit has failed. */
  reject(): void {
    this.#hasLocalFailure = true;
    this.#failAttempts(this.#parts);
  }

  /** Stops waiting for the outcome. */
  abandon(): RedisError {
    this.#end();
    const { quorum } = (this.#parts[this.#reached] ?? this.#parts[0]) as PartitionWrite;
    return uncertainWriteError(quorum.acknowledged, quorum.needed);
  }

  // Commit messages

  #hasOneOwnerSet(): boolean {
    const { ring } = this.#deps;
    const { onBehalfOf } = this.#write;
    const owners = ring.ownersOf(this.#parts[0]?.slot ?? 0);
    if (onBehalfOf !== (owners.includes(ring.self) ? ring.self : undefined)) return false;
    for (const { slot } of this.#parts)
      for (const set of ring.ownerSets(slot))
        if (set !== owners && !isSameSet(set, owners)) return false;
    return true;
  }

  /** Sends each owner one transaction with all the parts for which `ownersOf` lists it. */
  #sendToOwners(
    ownersOf: (part: PartitionWrite) => readonly number[],
    pop: PopEntry | undefined,
  ): number {
    const all = this.#parts;
    let whole: CommitRequest | undefined;
    let maxBytes = 0;
    const partsByOwner = all.length === 1 ? undefined : groupByOwner(all, ownersOf);
    for (const owner of partsByOwner?.keys() ?? ownersOf(all[0] as PartitionWrite)) {
      if (owner === this.#write.onBehalfOf) continue;
      const parts = partsByOwner?.get(owner) ?? all;
      if (owner === this.#deps.ring.self) this.#storeHere(parts);
      else if (this.#deps.ring.isDown(owner)) this.#onMissed(owner, parts);
      else {
        const isWhole = parts.length === all.length;
        const request = (isWhole && whole) || this.#encode(parts, pop);
        if (isWhole) whole = request;
        maxBytes = Math.max(maxBytes, request.body.length);
        for (const { quorum } of parts) quorum.startAttempt();
        this.#sendCommit(owner, request);
      }
    }
    // The messages have their own copies, and a large one should not be kept twice.
    if (whole !== undefined) whole.body = emptyBytes;
    return maxBytes;
  }

  #encode(parts: Parts, pop: PopEntry | undefined): CommitRequest {
    const { replica, ring } = this.#deps;
    const { leaseId, records, reportsUnseen } = this.#write;
    const included =
      parts.length < this.#parts.length && new Set(parts.flatMap((part) => part.records));
    const body = encodeCommit(
      { layout: ring.version, leaseId, pop, reportsUnseen },
      included ? records.filter((record) => included.has(record)) : records,
      replica.flushed,
      replica.rows.heartbeat,
    );
    return new CommitRequest(this, parts, ring.version, body);
  }

  #sendCommit(owner: number, request: CommitRequest): void {
    const { commitMessages, ring } = this.#deps;
    commitMessages.add(owner, request, request.body.length);
    if (this.#isRecovering && ring.status(owner) === 'suspect')
      this.#replaceAll(owner, request.parts);
  }

  onCommitResponse(
    { layout, parts }: CommitRequest,
    { member, atMs }: BatchTarget,
    status: number,
  ): void {
    if (status === commitStatus.stored || (status === commitStatus.unseen && !this.#isPending)) {
      this.#onStored(member, parts);
      return;
    }
    this.#startedAtMs ??= atMs;
    const failed = (): void => this.#onCommitFailed(member, parts);
    if (status === commitStatus.unseen) {
      // The status does not say which records the owner has.
      this.#recover();
      for (const part of parts) this.#sendRecords(member, part);
    } else if (status === commitStatus.staleLayout && this.#isPending)
      // A pop may have been acknowledged by now, so it is sent only once.
      this.#adoptLayout(
        member,
        layout,
        () => this.#sendCommit(member, this.#encode(parts, undefined)),
        failed,
      );
    else failed();
  }

  onCommitSlow({ atMs }: BatchTarget): void {
    this.#startedAtMs ??= atMs;
    if (this.#isRecovering) this.onTimeout();
  }

  /** The owner needs the write or a hint even if the client has its reply already. */
  #onCommitFailed(owner: number, parts: Parts): void {
    if (this.#isRecovering && !this.#deps.ring.isDown(owner)) {
      for (const part of parts) this.#sendRecords(owner, part);
      return;
    }
    this.#onMissed(owner, parts);
    this.#failAttempts(parts);
  }

  #onMissed(owner: number, parts: Parts): void {
    if (!this.#givenUp.includes(owner)) this.#givenUp = [...this.#givenUp, owner];
    if (this.#isRecovering) {
      this.#replaceAll(owner, parts);
      return;
    }
    const kind = this.#write.isSloppy ? 'partial' : 'courtesy';
    this.#misses = [...this.#misses, { owner, parts }];
    for (const { records } of parts) storeHints(this.#deps, owner, records, () => kind).catch(noop);
  }

  // Recovery

  #recover(): void {
    if (this.#isRecovering) return;
    this.#isRecovering = true;
    const misses = this.#misses;
    this.#misses = none;
    this.#starting += 1;
    for (const { owner, parts } of misses) {
      this.#givenUp = this.#givenUp.filter((other) => other !== owner);
      for (const { quorum } of parts) quorum.startAttempt();
      this.#onCommitFailed(owner, parts);
    }
    this.#starting -= 1;
    this.#scheduleHedge();
  }

  /** Continues the attempt of a commit message. */
  #sendRecords(owner: number, part: PartitionWrite): void {
    const { ring } = this.#deps;
    const { version } = ring;
    const giveUp = (): void => {
      this.#onMissed(owner, [part]);
      this.#failAttempts([part]);
    };
    const onUnseen = (sent: OutgoingRecord, held: Record): void => {
      if (!this.#isPending) return;
      this.#unseen ??= new Map();
      this.#unseen.set(sent, [...(this.#unseen.get(sent) ?? []), held]);
    };
    this.#scheduleHedge();
    if (ring.status(owner) === 'suspect') this.#replace(owner, part);
    sendRecords(
      this.#deps,
      owner,
      part.records,
      this.#write.reportsUnseen ? onUnseen : undefined,
    ).listen(
      () => this.#onStored(owner, [part]),
      (error) =>
        isStaleLayoutError(error)
          ? this.#adoptLayout(owner, version, () => this.#sendRecords(owner, part), giveUp)
          : giveUp(),
    );
  }

  /** This node has become an owner since it executed the write. */
  #storeHere(parts: Parts): void {
    const { self } = this.#deps.ring;
    for (const part of parts) {
      part.quorum.startAttempt();
      this.#count(storeRecords(this.#deps, part.records), part, self, self);
    }
  }

  #replaceAll(owner: number, parts: Parts): void {
    for (const part of parts) this.#replace(owner, part);
  }

  /** Stores a hint for `owner`. If the owner is merely slow and there is no fallback, keeps waiting. */
  #replace(owner: number, part: PartitionWrite): void {
    if (part.hintedOwners.includes(owner)) return;
    if (!this.#givenUp.includes(owner) && this.#nextFallback(owner, part) === undefined) return;
    part.hintedOwners = [...part.hintedOwners, owner];
    this.#scheduleHedge();
    this.#hint(owner, part);
  }

  #hint(owner: number, part: PartitionWrite): void {
    const deps = this.#deps;
    const { self, version } = deps.ring;
    const fallback = this.#nextFallback(owner, part);
    if (fallback === undefined) {
      storeHints(deps, owner, part.records, this.#hintKind('courtesy')).catch(noop);
      return;
    }
    part.usedFallbacks = [...part.usedFallbacks, fallback];
    part.quorum.startAttempt();
    const kindOf = this.#hintKind('load-bearing');
    const tryNext = (): void => {
      this.#hint(owner, part);
      this.#failAttempts([part]);
    };
    runWithCallbacks(
      () =>
        fallback === self
          ? storeHints(deps, owner, part.records, kindOf)
          : sendHints(deps, fallback, owner, part.records, kindOf),
      () => {
        part.countsHint ||= this.#isPending;
        part.quorum.held(fallback, owner);
        this.#evaluate();
      },
      (error) =>
        isStaleLayoutError(error)
          ? this.#adoptLayout(fallback, version, tryNext, tryNext)
          : tryNext(),
    );
  }

  #nextFallback(owner: number, part: PartitionWrite): number | undefined {
    return this.#hintRules().usesFallbacks ? part.nextFallback(this.#deps.ring, owner) : undefined;
  }

  #hintKind(kind: HintKind): (recordKey: RecordKey) => HintKind {
    const rules = this.#hintRules();
    return (recordKey) => (rules.isPartial(recordKey) ? 'partial' : kind);
  }

  #hintRules(): HintRules {
    const { ring } = this.#deps;
    this.#rules ??= this.#write.hintRules(
      ring.layouts.length === 1 && ring.version === this.#layout,
    );
    return this.#rules;
  }

  #scheduleHedge(): void {
    if (!this.#isPending) return;
    this.#startedAtMs ??= this.#deps.system.clock.monotonicMs();
    this.#hedge ??= this.#deps.hedge.add(this, this.#startedAtMs);
  }

  /** Stores hints for owners that are slower than usual. */
  onTimeout(): void {
    if (!this.#isPending) return;
    this.#hedge?.cancel();
    this.#hedge = this.#deps.hedge.add(this);
    for (const part of this.#parts)
      for (const owner of part.owners)
        if (this.#isAwaited(owner, part) && this.#isOverdue(owner)) this.#replace(owner, part);
    this.#evaluate();
  }

  #isAwaited(owner: number, { quorum }: PartitionWrite): boolean {
    if (owner === this.#deps.ring.self || owner === this.#write.onBehalfOf) return false;
    return !quorum.isHeldBy(owner) && !this.#givenUp.includes(owner);
  }

  #isOverdue(owner: number): boolean {
    const { ring, system } = this.#deps;
    const nowMs = system.clock.monotonicMs();
    return ring.isOverdue(owner, nowMs - (this.#startedAtMs ?? nowMs));
  }

  // Layout changes

  /** Calls `again` if `member` has a layout after `version`, once the write includes it. */
  #adoptLayout(member: number, version: number, again: () => void, giveUp: () => void): void {
    const { catchUp, ring } = this.#deps;
    const resume = (): void => {
      this.#extend();
      if (ring.version > version) again();
      else giveUp();
    };
    runWithCallbacks(() => catchUp(member), resume, resume);
  }

  /** Extends the write to the owners in the newest layout. */
  #extend(): void {
    const { ring } = this.#deps;
    if (ring.version <= this.#layout) return;
    // The rules must be those of a layout change.
    this.#hintRules();
    this.#layout = ring.version;
    this.#reached = 0;
    const added = new Map(this.#parts.map((part) => [part, part.extend(ring)]));
    this.#starting += 1;
    this.#recover();
    this.#sendToOwners((part) => added.get(part) ?? none, undefined);
    this.#starting -= 1;
  }

  // The outcome

  #count(stored: Promise<unknown>, part: PartitionWrite, member: number, owner: number): void {
    stored.then(
      () => {
        part.quorum.held(member, owner);
        this.#evaluate();
      },
      () => this.#failAttempts([part]),
    );
  }

  #onStored(owner: number, parts: Parts): void {
    for (const { quorum } of parts) quorum.held(owner, owner);
    this.#evaluate();
  }

  #failAttempts(parts: Parts): void {
    for (const { quorum } of parts) quorum.failAttempt();
    this.#evaluate();
  }

  #evaluate(): void {
    if (!this.#isPending || this.#starting > 0) return;
    while (this.#parts[this.#reached]?.quorum.state === 'reached') this.#reached += 1;
    const unfinished = this.#parts[this.#reached];
    if (unfinished?.quorum.state === 'waiting') return;
    if (this.#deps.ring.version > this.#layout) this.#extend();
    else if (unfinished === undefined) {
      if (!this.#awaitsOwner()) this.#succeed();
      return;
    } else if (!this.#isRecovering && !this.#hasLocalFailure && this.#write.mayRecover())
      this.#recover();
    else {
      this.#write.onFailed(this.abandon());
      return;
    }
    this.#evaluate();
  }

  /**
   * True if a write that counts on a hint should still wait for an owner that is not overdue. Unlike a
   * fallback, the owner may report a winning sibling that must be superseded.
   */
  #awaitsOwner(): boolean {
    if (!this.#write.reportsUnseen) return false;
    for (const part of this.#parts) {
      if (!part.countsHint) continue;
      // A node that is still receiving the partition has nothing that its old owners lack.
      const owners = this.#deps.ring.ownersOf(part.slot);
      if (owners.some((owner) => this.#isAwaited(owner, part) && !this.#isOverdue(owner)))
        return true;
    }
    return false;
  }

  #succeed(): void {
    this.#end();
    for (const { countsHint, records } of this.#parts)
      if (countsHint) this.#deps.counts.writesSloppy += records.length;
    this.#write.onReplicated(this.#unseen);
  }

  #end(): void {
    this.#isPending = false;
    this.#hedge?.cancel();
  }
}

/** One encoded transaction, which may go to several owners. */
class CommitRequest implements BatchedRequest {
  readonly parts: Parts;
  readonly layout: number;
  body: Buffer;
  readonly #replication: Replication;

  constructor(replication: Replication, parts: Parts, layout: number, body: Buffer) {
    this.#replication = replication;
    this.parts = parts;
    this.layout = layout;
    this.body = body;
  }

  writeTo(body: ByteWriter): void {
    body.bytes(this.body);
  }

  onResponse(target: BatchTarget, status: number): void {
    this.#replication.onCommitResponse(this, target, status);
  }

  onSlow(target: BatchTarget): void {
    this.#replication.onCommitSlow(target);
  }

  onFailure(target: BatchTarget): void {
    this.#replication.onCommitResponse(this, target, commitStatus.refused);
  }
}

/** True if a hint for the write loses nothing that its commit message has. */
export function isLoneRecord({
  leaseId,
  records,
}: Pick<ReplicatedWrite, 'leaseId' | 'records'>): boolean {
  const record = records[0];
  if (record === undefined || records.length > 1 || leaseId !== 0) return false;
  // Elements are read only from owners, whether they are packed or not.
  return !record.recordKey.isElement && !('row' in record && isPackedRow(record.row));
}

/**
 * True for a sloppy change of a collection's expiry. This node must keep it for every owner that misses
 * it, as it does the elements. They would otherwise arrive first, and expire (rule: ordered handoff).
 */
function isSloppyMetadata({ isSloppy, records }: ReplicatedWrite): boolean {
  return isSloppy && records.some((one) => 'row' in one && storedCollectionKind(one.row) !== 0);
}

function ownersOfPart({ owners }: PartitionWrite): readonly number[] {
  return owners;
}

function groupByOwner(
  parts: Parts,
  ownersOf: (part: PartitionWrite) => readonly number[],
): Map<number, PartitionWrite[]> {
  const byOwner = new Map<number, PartitionWrite[]>();
  for (const part of parts) {
    for (const owner of ownersOf(part)) {
      const own = byOwner.get(owner);
      if (own === undefined) byOwner.set(owner, [part]);
      else own.push(part);
    }
  }
  return byOwner;
}
