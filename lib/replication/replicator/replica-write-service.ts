/**
 * Stores writes replicated by other coordinators: records that this node owns, and hints for other
 * nodes.
 *
 * A write is acknowledged once it is committed, with the durability that `appendfsync` provides.
 * With the `synced` flag it is acknowledged only after an fsync, because the sender will then
 * delete its copy (rule: sync before delete).
 */

import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { PeerId, PeerRequest } from '../../cluster/transport/transport.ts';
import type { Record } from '../../model/causal/record.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { HintKind } from '../../storage/records/record-state.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { rejectStaleLayout } from '../messaging/message-header.ts';
import {
  decodeHint,
  decodeReplicate,
  encodeReplicateResponse,
  type ReplicateRequest,
  replicateFlags,
} from '../messaging/replicate-messages.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import { hasUnseenWinner } from '../operations/update-core.ts';
import { delayedMergeAccess } from '../quorum/damage-tracker.ts';
import { isSameRecord } from '../reads/record-repair.ts';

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
    return this.#from(from, () => this.#mergeRecord(decodeReplicate(body)));
  }

  /**
   * Attributes the writes made by `store` to `member`. This is needed only while peers track
   * changes to collections.
   */
  #from<T>(member: PeerId, store: () => T): T {
    const { elements } = this.#deps.replica;
    return elements.changeLog.isIdle ? store() : elements.asRemoteWrite(member, store);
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

  /** Returns the merged record if the request's flags call for it. */
  #answerTo(brought: Record, held: Record, flags: number): Record | undefined {
    if ((flags & replicateFlags.returnUnseen) !== 0)
      return hasUnseenWinner(brought, held) ? held : undefined;
    if ((flags & replicateFlags.returnMerged) === 0 || isSameRecord(brought, held))
      return undefined;
    this.#deps.counts.sync.recordsSent += 1;
    return held;
  }

  hint({ body }: PeerRequest, kind: HintKind): MaybePromise<Buffer> {
    const { hints, replica, ring } = this.#deps;
    const request = decodeHint(body);
    const { target, recordKey, record } = request;
    rejectStaleLayout(request, ring.version);
    replica.observeFlush(recordKey.db, request.flushTimestamp);
    const kept = hints.put(target, recordKey, record, kind);
    return andThen(kept, () => emptyBytes);
  }
}
