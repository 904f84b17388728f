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
import { Deferred } from '../../../base/later.ts';
import type { Record } from '../../../model/causal/record.ts';
import { decodeRecord } from '../../../model/causal/record-codec.ts';
import type { RecordKey } from '../../../storage/records/place.ts';
import { type Asked, type Bundled, Bundles } from '../common/bundles.ts';
import { writeHead } from '../common/heads.ts';
import { peerKinds } from '../common/peer-kinds.ts';
import { addReplicate, replicated, replicateFlags } from '../common/replicate-messages.ts';
import { uncertain } from '../common/unanswered.ts';
import {
  type Delivery,
  Replication,
  type ReplicationNeeds,
  type ReplicationParts,
} from './replication.ts';

/** Maximum size of a batched record. A larger record would delay the others in its batch. */
export const recordBytesMax = 8 * 1024;

export class BundledWrites {
  readonly #parts: ReplicationParts;
  readonly #requests: Bundles;

  constructor(parts: ReplicationParts) {
    this.#parts = parts;
    this.#requests = new Bundles(parts, peerKinds.replicateAll);
  }

  /**
   * Sends the write, or returns undefined if it needs a full `Replication`. `record` is already
   * encoded and must not be modified afterwards.
   */
  start(place: RecordKey, record: Buffer, needs: ReplicationNeeds): Delivery | undefined {
    const { ring } = this.#parts;
    const [owners = [], another] = ring.ownerSets(place.slot);
    const isOwner = needs.ownShare === ring.self && owners.includes(ring.self);
    if (another !== undefined || !isOwner) return undefined;
    if (record.length > recordBytesMax) return undefined;
    for (const owner of owners) if (ring.status(owner) !== 'up') return undefined;
    const write = new BundledWrite(this.#parts, place, record, owners, needs);
    for (const owner of owners) if (owner !== ring.self) this.#requests.add(owner, write);
    return write;
  }
}

/** The state of one batched write in flight. */
class BundledWrite implements Delivery, Bundled {
  readonly outcome = new Deferred<readonly Record[]>();
  readonly #parts: ReplicationParts;
  readonly #place: RecordKey;
  readonly #record: Buffer;
  readonly #needs: ReplicationNeeds;
  readonly #owners: readonly number[];
  readonly #layout: number;
  /** One bit for each owner that has the write. */
  #holders = 0;
  #held = 0;
  #replication: Replication | undefined;

  constructor(
    parts: ReplicationParts,
    place: RecordKey,
    record: Buffer,
    owners: readonly number[],
    needs: ReplicationNeeds,
  ) {
    this.#parts = parts;
    this.#place = place;
    this.#record = record;
    this.#owners = owners;
    this.#needs = needs;
    this.#layout = parts.ring.version;
  }

  get record(): Record {
    return decodeRecord(this.#record);
  }

  get uncertainty(): RedisError {
    return this.#replication?.uncertainty ?? uncertain(this.#held, this.#needed());
  }

  #needed(): number {
    return Math.min(this.#needs.w, this.#owners.length);
  }

  writeTo(body: ByteWriter): void {
    const flags = this.#needs.examine ? replicateFlags.examine : 0;
    addReplicate(body, writeHead(this.#parts, this.#place), flags, this.#record);
  }

  resolve(): void {
    if (this.#replication === undefined) this.#heldBy(this.#needs.ownShare);
    else this.#replication.resolve();
  }

  reject(): void {
    this.#leave(this.#parts.system.clock.monotonicMs()).reject();
  }

  answered({ member, atMs }: Asked, code: number): void {
    const isKept = code === replicated.kept || code === replicated.unseen;
    // Once the client has its reply, later acknowledgements cannot change the outcome.
    if (isKept && !this.outcome.pending) this.#holders |= this.#bitOf(member);
    else if (code === replicated.kept) this.#heldBy(member);
    else this.#leave(atMs);
  }

  late({ atMs }: Asked): void {
    if (this.outcome.pending) this.#leave(atMs);
  }

  failed({ atMs }: Asked): void {
    this.#leave(atMs);
  }

  expire(): void {
    if (this.#replication !== undefined) this.#replication.expire();
    else if (this.outcome.pending) {
      this.#parts.counts.writesUncertain += 1;
      this.outcome.reject(this.uncertainty);
    }
  }

  #heldBy(owner: number): void {
    if (this.#replication !== undefined) return;
    this.#holders |= this.#bitOf(owner);
    this.#held += 1;
    if (this.#held < this.#needed() || !this.outcome.pending) return;
    const { ring, system } = this.#parts;
    if (ring.version === this.#layout) this.outcome.resolve(nothingUnseen);
    else this.#leave(system.clock.monotonicMs());
  }

  /**
   * Falls back to a full `Replication`. This happens even after the client has its reply, because a
   * hint must be stored for an owner that failed.
   */
  #leave(startedAtMs: number): Replication {
    if (this.#replication !== undefined) return this.#replication;
    const { ownShare } = this.#needs;
    const holders = this.#owners.filter((owner) => (this.#holders & this.#bitOf(owner)) !== 0);
    const sofar = { holders, startedAtMs };
    const replication = new Replication(this.#parts, this.#place, this.record, this.#needs, sofar);
    this.#replication = replication;
    if (!this.outcome.pending) replication.outcome.resolve(nothingUnseen);
    replication.start();
    if (holders.includes(ownShare)) replication.resolve();
    this.outcome.resolveWith(() => replication.outcome);
    return replication;
  }

  #bitOf(owner: number): number {
    return 1 << this.#owners.indexOf(owner);
  }
}

const nothingUnseen: readonly Record[] = [];
