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
import { slotCount } from '../../model/ring/slots.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { leafIndexOf, leavesPerSlot } from '../antientropy/leaves.ts';
import type { DamageTracker } from '../quorum/damage-tracker.ts';
import type { SlotHashes } from '../quorum/deps.ts';
import type {
  BatchedRequest,
  BatchTarget,
  RequestBatcherDeps,
} from '../messaging/request-batcher.ts';

export interface LeafCheckDeps extends RequestBatcherDeps {
  readonly damage: DamageTracker;
  readonly store: Pick<Store, 'readable'>;
  readonly trees: SlotHashes;
}

const leafStatus = { same: 0, different: 1, unknown: 2 } as const;

export interface LeafCheckListener {
  /** Called once per check. `isCurrent` is false if a peer may hold writes that this node lacks. */
  onLeafChecked(recordKey: RecordKey, isCurrent: boolean): void;
}

/** The comparison of one leaf with one or more members. */
export class LeafCheck implements BatchedRequest, Hash64 {
  low = 0;
  high = 0;
  readonly #deps: LeafCheckDeps;
  readonly #recordKey: RecordKey;
  readonly #listener: LeafCheckListener;
  #awaited: number;

  constructor(deps: LeafCheckDeps, key: RecordKey, members: number, listener: LeafCheckListener) {
    this.#deps = deps;
    this.#recordKey = key;
    this.#awaited = members;
    this.#listener = listener;
    deps.trees.readLeaf(key.db, leafIndexOf(key.slot, key.hash32), this);
  }

  writeTo(body: ByteWriter): void {
    const { db, slot, hash32 } = this.#recordKey;
    body.varint(this.#deps.ring.readLayout.version).byte(db).varint(leafIndexOf(slot, hash32));
    body.int32(this.low).int32(this.high);
  }

  onResponse(_target: BatchTarget, status: number, extra: ByteReader): void {
    if (status === leafStatus.different)
      this.#compareAgain({ low: extra.int32(), high: extra.int32() });
    else this.#count(status === leafStatus.same);
  }

  /** The peer may only have been faster than this node to commit the same write. */
  #compareAgain(theirs: Hash64): void {
    const { store, trees } = this.#deps;
    const { db, slot, hash32 } = this.#recordKey;
    const matches = (): boolean => {
      trees.readLeaf(db, leafIndexOf(slot, hash32), this);
      return hash64Equals(this, theirs);
    };
    runWithCallbacks(
      () => matches() || andThen(store.readable(), matches),
      (isSame) => this.#count(isSame),
      () => this.#finish(false),
    );
  }

  #count(isSame: boolean): void {
    if (isSame && this.#awaited > 1) this.#awaited -= 1;
    else this.#finish(isSame);
  }

  onSlow(): void {
    this.#finish(false);
  }

  onFailure(): void {
    this.#finish(false);
  }

  #finish(isSame: boolean): void {
    if (this.#awaited === 0) return;
    this.#awaited = 0;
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
