/**
 * Requests that hold their locks together and share one load. Twenty clients that write the same
 * key thus cost the round trips of one.
 */

import { fastFlatMap } from '../../../base/arrays.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { OperationCohort } from '../../../cluster/leadership/in-flight.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { distinctKeys } from '../../../storage/records/record-key.ts';
import type { Lease } from '../../locks/leases.ts';
import type { ModeName, WriteRequest } from './write-request.ts';

/** Any more requests would miss their time slice and be loaded repeatedly. */
export const maxBatchSize = 300;
/** The same limit for requests with many keys. A single request may have more. */
const maxBatchKeys = 8192;

/** Delay before a request tries again for a lease, or for a ring that is not ready. */
export const lockRetryMs = 20;

const none: readonly never[] = [];

export interface LockListener {
  /** Called when a batch holds its locks. */
  onLocked(batch: Batch): void;
}

/** The holder of a batch's locks. */
export interface BatchOwner {
  /** Called once, when every request of the batch has executed, failed or been deferred. */
  onBatchDone(batch: Batch): void;
}

export class Batch {
  requests: readonly WriteRequest[] = none;
  first: WriteRequest;
  /** The commit mode of all its requests. */
  readonly mode: ModeName;
  /** The distinct keys of the requests. */
  recordKeys: readonly RecordKey[] = none;
  /** The keys that this node loads. A cross-group transaction leaves the others to their coordinators. */
  localKeys: readonly RecordKey[] = none;
  /** The time for expiry, if it must stay the same over several runs. */
  nowMs: number | undefined;
  readonly owner: BatchOwner;
  /** Set if the keys were locked through a lease. */
  lease: Lease | undefined;
  /** What the claim stage has acquired. */
  claim: { release(): void } | undefined;
  /** On a fallback, the owner on whose behalf it executes. */
  hintTarget: number | undefined;
  /** When the batch began to acquire its locks, on the monotonic clock. */
  beganAtMs = 0;
  /** Changes of leadership and layout wait for these cohorts, which the batch's commits join. */
  inFlight: OperationCohort | undefined;
  decisions: OperationCohort | undefined;
  /** Requests that must be locked and loaded again, in order. */
  deferred: WriteRequest[] | undefined;
  /** The deferred requests keep their place in the queue until this resolves. */
  resumeAfter: MaybePromise<void> = undefined;

  constructor(requests: readonly WriteRequest[], owner: BatchOwner) {
    this.first = requests[0] as WriteRequest;
    this.owner = owner;
    this.mode = this.first.mode;
    this.restart(requests);
  }

  /** Continues with these requests under the same locks, which must cover their keys. */
  restart(requests: readonly WriteRequest[]): void {
    this.requests = requests;
    this.first = requests[0] as WriteRequest;
    this.deferred = undefined;
    this.recordKeys =
      requests.length === 1
        ? this.first.recordKeys
        : distinctKeys(fastFlatMap(requests, ({ recordKeys }) => recordKeys));
    this.localKeys = this.recordKeys;
  }

  /** Leaves the keys that this node does not own out of the load. */
  excludeRemoteKeys(ring: Pick<RingView, 'isOwner'>): void {
    if (this.requests.length > 1 || !this.first.maySpanGroups) return;
    this.localKeys = this.recordKeys.filter(({ slot }) => ring.isOwner(slot));
  }

  defer(request: WriteRequest): void {
    this.deferred ??= [];
    this.deferred.push(request);
  }

  deferAll(): void {
    this.deferred = [...this.requests];
  }

  /** Releases the locks. */
  finish(): void {
    this.claim?.release();
    this.owner.onBatchDone(this);
    this.decisions?.end();
    this.inFlight?.end();
  }
}

/** Returns how many requests at the head of a queue may form a batch. */
export function nextBatchSize(queue: readonly WriteRequest[]): number {
  const limit = Math.min(queue.length, maxBatchSize);
  let keyCount = 0;
  for (let at = 0; at < limit; at += 1) {
    const { mode, recordKeys, runsAlone } = queue[at] as WriteRequest;
    if (mode !== queue[0]?.mode) return at;
    keyCount += recordKeys.length;
    if (runsAlone || keyCount > maxBatchKeys) return Math.max(1, at);
  }
  return limit;
}
