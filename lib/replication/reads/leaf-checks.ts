/**
 * Confirms that the local copy of a key is current, by comparing the Merkle leaf that contains it
 * with other owners. A leaf covers a key and all its elements, so one comparison serves every data
 * type, and the peer reads no records. If a leaf differs, the key is read in full instead.
 *
 *   request   for each key: varint read layout | u8 db | varint leaf index | hash (8)
 *   response  for each key: u8 status; then the hash (8) of each leaf that differs
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { allocPooled } from '../../base/bytes.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { hash64Equals } from '../../base/keyed-hash.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { andThen, runWithCallbacks } from '../../base/maybe-promise.ts';
import type { FailedPeerDrain } from '../../cluster/leadership/peer-drain.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { leafIndexOf, leavesPerSlot } from '../antientropy/leaves.ts';
import type {
  BatchedRequest,
  BatchTarget,
  RequestBatcher,
  RequestBatcherDeps,
} from '../messaging/request-batcher.ts';
import type { DamageTracker } from '../quorum/damage-tracker.ts';
import type { SlotHashes } from '../quorum/deps.ts';
import { OwnerQuery, type OwnerQueryDeps, type QueryTargets } from './owner-query.ts';

export interface LeafCheckDeps extends RequestBatcherDeps, OwnerQueryDeps {
  readonly damage: DamageTracker;
  readonly lastMessages: Pick<FailedPeerDrain, 'hasRecentDisconnect' | 'allDrained'>;
  readonly store: Pick<Store, 'readable'>;
  readonly trees: SlotHashes;
}

const leafStatus = { same: 0, different: 1, unknown: 2 } as const;

export interface LeafCheckListener {
  /** Called once per check. `isCurrent` is false if a peer may hold writes that this node lacks. */
  onLeafChecked(recordKey: RecordKey, isCurrent: boolean): void;
}

/** The comparison of one leaf with other owners. This node is one of the members that it needs. */
export class LeafCheck extends OwnerQuery implements BatchedRequest, Hash64 {
  low = 0;
  high = 0;
  readonly #deps: LeafCheckDeps;
  readonly #batcher: RequestBatcher;
  readonly #recordKey: RecordKey;
  readonly #listener: LeafCheckListener;
  #agreeing = 0;
  #hasStarted = false;

  constructor(
    deps: LeafCheckDeps,
    batcher: RequestBatcher,
    key: RecordKey,
    targets: QueryTargets,
    listener: LeafCheckListener,
  ) {
    super(deps, targets);
    this.#deps = deps;
    this.#batcher = batcher;
    this.#recordKey = key;
    this.#listener = listener;
  }

  /** The listener may be called at once. */
  start(): void {
    const { db, slot, hash32 } = this.#recordKey;
    this.#deps.trees.readLeaf(db, leafIndexOf(slot, hash32), this);
    this.askEnough();
    this.#hasStarted = true;
    if (this.hasQuorum()) this.#finish(true);
  }

  protected ask(member: number): void {
    if (member !== this.#deps.ring.self) this.#batcher.add(member, this);
    else if (this.markAnswered(member)) this.#agreeing += 1;
  }

  /** After a member has failed, only a full read waits for its last writes (read-before-write.ts). */
  protected override mayAsk(member: number): boolean {
    const { damage, lastMessages } = this.#deps;
    return !damage.isPossibleAt(member) && !(this.#hasStarted && lastMessages.hasRecentDisconnect);
  }

  protected countResponses(): number {
    return this.#agreeing;
  }

  /** The full read starts at once. If all owners are slow, a later start could make it time out. */
  override onSlow(): void {
    this.#finish(false);
  }

  protected onNoMemberLeft(): void {
    this.#finish(false);
  }

  writeTo(body: ByteWriter): void {
    const { db, slot, hash32 } = this.#recordKey;
    body.varint(this.layout).byte(db).varint(leafIndexOf(slot, hash32));
    body.int32(this.low).int32(this.high);
  }

  onResponse({ member }: BatchTarget, status: number, extra: ByteReader): void {
    if (status === leafStatus.different)
      this.#compareAgain(member, { low: extra.int32(), high: extra.int32() });
    else this.#count(member, status === leafStatus.same);
  }

  /** The peer may only have been faster than this node to commit the same write. */
  #compareAgain(member: number, theirs: Hash64): void {
    const { store, trees } = this.#deps;
    const { db, slot, hash32 } = this.#recordKey;
    const matches = (): boolean => {
      trees.readLeaf(db, leafIndexOf(slot, hash32), this);
      return hash64Equals(this, theirs);
    };
    runWithCallbacks(
      () => matches() || andThen(store.readable(), matches),
      (isSame) => this.#count(member, isSame),
      () => this.#finish(false),
    );
  }

  #count(member: number, isSame: boolean): void {
    this.markAnswered(member);
    if (isSame) this.#agreeing += 1;
    if (!isSame || this.hasQuorum()) this.#finish(isSame);
  }

  /** The source may have writes that no other owner has, so only a full read can replace it. */
  onFailure({ member }: BatchTarget): void {
    if (member === this.source) this.#finish(false);
    else this.failOver(member);
  }

  #finish(isSame: boolean): void {
    if (this.isEnded()) return;
    this.end();
    this.#listener.onLeafChecked(this.#recordKey, isSame && this.#deps.trees.complete);
  }
}

export interface LeafQuery extends Hash64 {
  readonly layout: number;
  readonly db: number;
  readonly leaf: number;
}

export function decodeLeafQueries(body: Buffer): readonly LeafQuery[] {
  const reader = new ByteReader('a leaf check', body);
  const queries: LeafQuery[] = [];
  while (!reader.isAtEnd) {
    const layout = reader.varint();
    const db = reader.byte();
    const leaf = reader.varint();
    if (leaf >= slotCount * leavesPerSlot) throw reader.error('has an invalid leaf index');
    queries.push({ layout, db, leaf, low: reader.int32(), high: reader.int32() });
  }
  return queries;
}

/**
 * Leaves reflect committed rows. A difference usually means that the sender's previous write is
 * still being committed here, so the response then waits for that commit.
 */
export function answerLeafChecks(deps: LeafCheckDeps, body: Buffer): MaybePromise<Buffer> {
  const { damage, ring, store, trees } = deps;
  const queries = decodeLeafQueries(body);
  const own: Hash64 = { low: 0, high: 0 };
  const statusOf = (query: LeafQuery): number => {
    const isOwner = ring.owns(query.layout, Math.floor(query.leaf / leavesPerSlot));
    if (!isOwner || !trees.complete || damage.isPossible) return leafStatus.unknown;
    trees.readLeaf(query.db, query.leaf, own);
    return hash64Equals(own, query) ? leafStatus.same : leafStatus.different;
  };
  const statuses = allocPooled(queries.length);
  for (let at = 0; at < queries.length; at += 1) statuses[at] = statusOf(queries[at] as LeafQuery);
  if (!statuses.includes(leafStatus.different)) return statuses;
  return andThen(store.readable(), () => {
    const hashes = new ByteWriter(64);
    for (const [at, query] of queries.entries()) {
      if (statuses[at] === leafStatus.different) statuses[at] = statusOf(query);
      if (statuses[at] === leafStatus.different) hashes.int32(own.low).int32(own.high);
    }
    return Buffer.concat([statuses, hashes.finish()]);
  });
}
