/**
 * Stores writes replicated by other coordinators: records that this node owns, and hints for other
 * nodes.
 *
 * A write is acknowledged once it is committed, with the durability that `appendfsync` provides.
 * With the `synced` flag it is acknowledged only after an fsync, because the sender will then
 * delete its copy (rule: sync before delete).
 */
import { emptyBytes, ownedCopy } from '../../../base/bytes.ts';
import { RedisError } from '../../../base/errors.ts';
import {
  andThen,
  Deferred,
  type MaybePromise,
  runWithCallbacks,
} from '../../../base/maybe-promise.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import {
  type PeerId,
  type PeerRequest,
  refusalText,
} from '../../../cluster/transport/transport.ts';
import type { Record } from '../../../model/causal/record.ts';
import { decodeRecord } from '../../../model/causal/record-codec.ts';
import { compareDots, coversDot } from '../../../model/causal/version-vector.ts';
import { winningSibling } from '../../../model/causal/visibility.ts';
import type { Store } from '../../../storage/engine/store.ts';
import type { HintStore } from '../../../storage/replica/hint-store.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import type { PendingWrite } from '../../../storage/replica/rows/overlay.ts';
import { delayedMergeAccess } from '../common/damage-tracker.ts';
import { rejectStaleLayout } from '../common/message-header.ts';
import type { OperationCounts } from '../common/operation-counts.ts';
import {
  decodeHint,
  decodeReplicate,
  decodeReplicateAll,
  encodeReplicateResponse,
  type ReplicateRequest,
  replicateFlags,
  replicateStatus,
} from '../common/replicate-messages.ts';
import { isSameRecord } from './record-repair.ts';

export interface ReplicaWriteServiceDeps {
  readonly counts: OperationCounts;
  readonly hints: HintStore;
  readonly replica: Replica;
  readonly ring: RingView;
  readonly store: Store;
}

export class ReplicaWriteService {
  readonly #deps: ReplicaWriteServiceDeps;

  constructor(deps: ReplicaWriteServiceDeps) {
    this.#deps = deps;
  }

  replicate({ from, body }: PeerRequest): MaybePromise<Buffer> {
    return this.#from(from, () => this.#replicate(decodeReplicate(body)));
  }

  /**
   * Attributes the writes made by `store` to `member`. This is needed only while peers track
   * changes to collections.
   */
  #from<T>(member: PeerId, store: () => T): T {
    const { elements } = this.#deps.replica;
    return elements.changeLog.isIdle ? store() : elements.asRemoteWrite(member, store);
  }

  #replicate(request: ReplicateRequest): MaybePromise<Buffer> {
    const written = this.#succeed(request);
    return written === undefined
      ? this.#mergeRecord(request)
      : written.afterCommit(encodeReplicateResponse(undefined));
  }

  /**
   * Fast path that stores the encoded record without merging. Returns undefined if it does not
   * apply.
   */
  #succeed(request: ReplicateRequest): PendingWrite | undefined {
    const { replica, ring } = this.#deps;
    const { recordKey, flags, layout } = request;
    const isUsual = layout >= ring.version && (flags & ~replicateFlags.returnUnseen) === 0;
    if (!isUsual || !ring.isOwner(recordKey.slot)) return undefined;
    replica.observeFlush(recordKey.db, request.flushTimestamp);
    return replica.applySuccessor(recordKey, request.bytes);
  }

  #mergeRecord(request: ReplicateRequest): MaybePromise<Buffer> {
    const { replica, store, ring } = this.#deps;
    const { recordKey, flags, bytes } = request;
    rejectStaleLayout(request, ring.version);
    if (!ring.isOwner(recordKey.slot)) throw new RedisError('ERR this node does not own the key');
    replica.observeFlush(recordKey.db, request.flushTimestamp);
    // Copy the bytes if the merged record will be returned after the commit, since it may reference
    // them.
    const kept = (flags & replicateFlags.returnMerged) === 0 ? bytes : ownedCopy(bytes);
    const brought = decodeRecord(kept);
    const isLate = (flags & (replicateFlags.synced | replicateFlags.returnMerged)) !== 0;
    const access = isLate ? delayedMergeAccess(ring) : 'overwrite';
    const merged = andThen(replica.mergeIfFits(recordKey, brought, access), (held) =>
      encodeReplicateResponse(this.#answerTo(brought, held, flags)),
    );
    if ((flags & replicateFlags.synced) === 0) return merged;
    return andThen(merged, (answer) => store.sync().then(() => answer));
  }

  /** Handles a batch, treating each write like a separate `replicate` request. */
  replicateAll({ from, body }: PeerRequest): MaybePromise<Buffer> {
    return this.#from(from, () => this.#replicateAll(decodeReplicateAll(body)));
  }

  /**
   * Responds once all writes have completed. Commits are ordered, so only the last fast-path write
   * needs to be awaited.
   */
  #replicateAll(requests: readonly ReplicateRequest[]): MaybePromise<Buffer> {
    this.#deps.replica.prefetchOf(requests);
    const answer = new Deferred<Buffer>();
    const codes = Buffer.alloc(requests.length, replicateStatus.stored);
    let open = 1;
    const end = (): void => {
      open -= 1;
      if (open === 0) answer.resolve(codes);
    };
    let last: PendingWrite | undefined;
    for (let at = 0; at < requests.length; at += 1) {
      const request = requests[at] as ReplicateRequest;
      const written = this.#succeed(request);
      if (written !== undefined) {
        last = written;
        continue;
      }
      open += 1;
      runWithCallbacks(
        () => this.#mergeRecord(request),
        (held) => {
          codes[at] = held[0] ?? replicateStatus.refused;
          end();
        },
        (error) => {
          codes[at] = replicateStatus.refused;
          if (refusalText(error) === undefined) answer.reject(error);
          else end();
        },
      );
    }
    if (last === undefined) end();
    else last.listen({ resolve: end, reject: (error) => answer.reject(error) });
    return answer;
  }

  /** Returns the merged record if the request's flags call for it. */
  #answerTo(brought: Record, held: Record, flags: number): Record | undefined {
    if ((flags & replicateFlags.returnUnseen) !== 0) return unseenBy(brought, held);
    if ((flags & replicateFlags.returnMerged) === 0 || isSameRecord(brought, held))
      return undefined;
    this.#deps.counts.sync.recordsSent += 1;
    return held;
  }

  hint({ body }: PeerRequest): MaybePromise<Buffer> {
    const { hints, replica, ring } = this.#deps;
    const request = decodeHint(body);
    const { target, recordKey, record } = request;
    rejectStaleLayout(request, ring.version);
    replica.observeFlush(recordKey.db, request.flushTimestamp);
    const kept = hints.put(target, recordKey, record, 'load-bearing');
    return andThen(kept, () => emptyBytes);
  }
}

/**
 * Returns the merged record if `write` has not seen its winning sibling. Returns undefined if
 * `write` has itself been superseded (rule: sequential write order).
 */
function unseenBy(write: Record, merged: Record): Record | undefined {
  const best = winningSibling(merged.siblings);
  if (best === undefined || coversDot(write.vv, best.dot)) return undefined;
  const isThere = write.siblings.every(({ dot }) =>
    merged.siblings.some((sibling) => compareDots(sibling.dot, dot) === 0),
  );
  return isThere ? merged : undefined;
}
