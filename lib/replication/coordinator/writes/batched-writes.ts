/**
 * The fast path for replicating a write (Dynamo 4.5), for the common case in which all owners
 * accept it. All writes to a member in one tick share a message, and the response acknowledges each
 * of them.
 *
 * The write falls back to a `Replication` if the layout changes, or if an owner is slow, rejects
 * the write or holds a winning sibling that the write has not seen. Acknowledgements received so
 * far carry over.
 */
import type { ByteWriter } from '../../../base/byte-writer.ts';
import type { RedisError } from '../../../base/errors.ts';
import { Deferred } from '../../../base/maybe-promise.ts';
import type { Record } from '../../../model/causal/record.ts';
import { decodeRecord } from '../../../model/causal/record-codec.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { headerForWrite } from '../common/message-header.ts';
import { coordinatorKinds } from '../common/peer-kinds.ts';
import { uncertainWriteError } from '../common/quorum-errors.ts';
import {
  replicateFlags,
  replicateStatus,
  writeReplicateRequest,
} from '../common/replicate-messages.ts';
import {
  type BatchedRequest,
  type BatchTarget,
  RequestBatcher,
} from '../common/request-batcher.ts';
import {
  Replication,
  type ReplicationDeps,
  type ReplicationHandle,
  type ReplicationOptions,
} from './replication.ts';

/** Maximum size of a batched record. A larger record would delay the others in its batch. */
export const maxBatchedRecordBytes = 8 * 1024;

export class BatchedWrites {
  readonly #deps: ReplicationDeps;
  readonly #requests: RequestBatcher;

  constructor(deps: ReplicationDeps) {
    this.#deps = deps;
    this.#requests = new RequestBatcher(deps, coordinatorKinds.replicateAll);
  }

  /**
   * Sends the write, or returns undefined if it needs a full `Replication`. `record` is already
   * encoded and must not be modified afterwards.
   */
  start(
    recordKey: RecordKey,
    record: Buffer,
    needs: ReplicationOptions,
  ): ReplicationHandle | undefined {
    const { ring } = this.#deps;
    const [owners = [], another] = ring.ownerSets(recordKey.slot);
    const isOwner = needs.onBehalfOf === ring.self && owners.includes(ring.self);
    if (another !== undefined || !isOwner) return undefined;
    if (record.length > maxBatchedRecordBytes) return undefined;
    for (const owner of owners) if (ring.status(owner) !== 'up') return undefined;
    const write = new BatchedWrite(this.#deps, recordKey, record, owners, needs);
    for (const owner of owners) if (owner !== ring.self) this.#requests.add(owner, write);
    return write;
  }
}

/** The state of one batched write in flight. */
class BatchedWrite implements ReplicationHandle, BatchedRequest {
  readonly outcome = new Deferred<readonly Record[]>();
  readonly #deps: ReplicationDeps;
  readonly #recordKey: RecordKey;
  readonly #record: Buffer;
  readonly #needs: ReplicationOptions;
  readonly #owners: readonly number[];
  readonly #layout: number;
  /** One bit for each owner that has the write. */
  #holders = 0;
  #held = 0;
  #replication: Replication | undefined;

  constructor(
    deps: ReplicationDeps,
    recordKey: RecordKey,
    record: Buffer,
    owners: readonly number[],
    needs: ReplicationOptions,
  ) {
    this.#deps = deps;
    this.#recordKey = recordKey;
    this.#record = record;
    this.#owners = owners;
    this.#needs = needs;
    this.#layout = deps.ring.version;
  }

  get record(): Record {
    return decodeRecord(this.#record);
  }

  get uncertainError(): RedisError {
    return this.#replication?.uncertainError ?? uncertainWriteError(this.#held, this.#needed());
  }

  #needed(): number {
    return Math.min(this.#needs.w, this.#owners.length);
  }

  writeTo(body: ByteWriter): void {
    const flags = this.#needs.reportUnseen ? replicateFlags.returnUnseen : 0;
    writeReplicateRequest(body, headerForWrite(this.#deps, this.#recordKey), flags, this.#record);
  }

  resolve(): void {
    if (this.#replication === undefined) this.#heldBy(this.#needs.onBehalfOf);
    else this.#replication.resolve();
  }

  reject(): void {
    this.#fallBack(this.#deps.system.clock.monotonicMs()).reject();
  }

  onResponse({ member, atMs }: BatchTarget, code: number): void {
    const isKept = code === replicateStatus.stored || code === replicateStatus.unseen;
    // Once the client has its reply, later acknowledgements cannot change the outcome.
    if (isKept && !this.outcome.pending) this.#holders |= this.#bitOf(member);
    else if (code === replicateStatus.stored) this.#heldBy(member);
    else this.#fallBack(atMs);
  }

  onSlow({ atMs }: BatchTarget): void {
    if (this.outcome.pending) this.#fallBack(atMs);
  }

  onFailure({ atMs }: BatchTarget): void {
    this.#fallBack(atMs);
  }

  expire(): void {
    if (this.#replication !== undefined) this.#replication.expire();
    else if (this.outcome.pending) {
      this.#deps.counts.writesUncertain += 1;
      this.outcome.reject(this.uncertainError);
    }
  }

  #heldBy(owner: number): void {
    if (this.#replication !== undefined) return;
    this.#holders |= this.#bitOf(owner);
    this.#held += 1;
    if (this.#held < this.#needed() || !this.outcome.pending) return;
    const { ring, system } = this.#deps;
    if (ring.version === this.#layout) this.outcome.resolve(nothingUnseen);
    else this.#fallBack(system.clock.monotonicMs());
  }

  /**
   * Falls back to a full `Replication`. This happens even after the client has its reply, because a
   * hint must be stored for an owner that failed.
   */
  #fallBack(startedAtMs: number): Replication {
    if (this.#replication !== undefined) return this.#replication;
    const { onBehalfOf } = this.#needs;
    const holders = this.#owners.filter((owner) => (this.#holders & this.#bitOf(owner)) !== 0);
    const sofar = { holders, startedAtMs };
    const replication = new Replication(
      this.#deps,
      this.#recordKey,
      this.record,
      this.#needs,
      sofar,
    );
    this.#replication = replication;
    if (!this.outcome.pending) replication.outcome.resolve(nothingUnseen);
    replication.start();
    if (holders.includes(onBehalfOf)) replication.resolve();
    this.outcome.resolveWith(() => replication.outcome);
    return replication;
  }

  #bitOf(owner: number): number {
    return 1 << this.#owners.indexOf(owner);
  }
}

const nothingUnseen: readonly Record[] = [];
