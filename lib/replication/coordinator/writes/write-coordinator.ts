/**
 * Executes the writes that this node coordinates. It does so as an owner or, when no owner is
 * reachable, as a fallback that writes to a hint (Dynamo 4.5, 4.6). There are three kinds:
 *
 * - A plain SET supersedes everything on this replica. It is by far the most common, so `overwrite`
 *   replaces the cached record without decoding it.
 * - DYN.PUT, DYN.DEL and tracked SETs supersede exactly the siblings in the client's context.
 * - A read-modify-write first reads the value from a quorum.
 *
 * `overwrite` borrows its buffers for the call. `update` and `put` may run later and must be given
 * copies (`borrowed.ts`).
 */
import { RedisError } from '../../../base/errors.ts';
import type { Deferred, MaybePromise } from '../../../base/later.ts';
import type { VersionVector } from '../../../model/causal/version-vector.ts';
import type { Update } from '../../../model/strings/update.ts';
import type { RecordKey } from '../../../storage/records/place.ts';
import { encodedRecordInRow, readRecord } from '../../../storage/records/stored-record.ts';
import type { PutRequest, UpdateResult } from '../common/coordinator.ts';
import { atDeadline } from '../common/deadlines.ts';
import type { Gates } from '../common/gates.ts';
import { RingWaits } from '../common/ring-waits.ts';
import { Undecided } from '../common/undecided.ts';
import {
  type BlindSet,
  decidePut,
  decideUpdate,
  Overwritten,
  readsNothing,
} from '../common/update-core.ts';
import { BatchedReads } from '../reads/batched-reads.ts';
import { readToDecide } from '../reads/deciding-reads.ts';
import type { DigestReads } from '../reads/digest-reads.ts';
import type { ElementReads } from '../reads/element-reads.ts';
import { BundledWrites } from './bundled-writes.ts';
import { coverUnseen, QuorumWrite } from './quorum-write.ts';
import { Replication } from './replication.ts';
import type { WriteParts, WritePlan, WriteTools } from './write-plan.ts';

export interface Needs {
  readonly w: number;
  readonly r: number;
  /** Start of the request timeout on the monotonic clock. Defaults to now. */
  readonly sinceMs?: number;
}

export class WriteCoordinator {
  readonly #tools: WriteTools;

  /** `txnLocks` are the slot locks held by transactions. */
  constructor(parts: WriteParts, reads: DigestReads, elements: ElementReads, lent: Gates) {
    this.#tools = {
      lent,
      elements,
      parts,
      reads: new BatchedReads((place, r) =>
        readToDecide(parts, place, r, (most) => reads.readKnown(place, most)),
      ),
      waits: new RingWaits(parts),
      undecided: new Undecided(),
      bundledWrites: new BundledWrites(parts),
    };
  }

  /**
   * Fast path for a plain SET of a cached record. `value` is borrowed for the call. Returns
   * undefined if the caller must use `update` instead.
   */
  overwrite(place: RecordKey, value: BlindSet, w: number): MaybePromise<UpdateResult> | undefined {
    const { parts, waits, bundledWrites, lent, undecided } = this.#tools;
    const { ring, replica, system, decisions } = parts;
    if (!lent.areOpen || waits.mustWait(place, w) || ring.isDisputed) return undefined;
    // Do not overtake an earlier write to the key that is still waiting.
    if (!ring.isOwner(place.slot) || undecided.has(place)) return undefined;
    const written = replica.overwrite(place, value);
    if (written === undefined) return undefined;
    const startedAtMs = system.clock.monotonicMs();
    const { row } = written;
    const needs = { w, examine: true, ownShare: ring.self };
    const delivery =
      bundledWrites.start(place, encodedRecordInRow(row), needs) ??
      Replication.start(parts, place, readRecord(row), needs);
    const valueBytes = value.bytes.length;
    const deadline = atDeadline(parts, valueBytes, () => delivery.expire(), startedAtMs);
    written.listen(delivery);
    const decision = decisions.begin();
    return delivery.outcome.then(
      (unseen) => {
        deadline.cancel();
        if (unseen.length === 0) {
          decision.end();
          return new Overwritten(row);
        }
        const first = { delivery, startedAtMs };
        const covered = coverUnseen(this.#tools, place, { w, valueBytes }, first, unseen);
        const end = (): void => decision.end();
        covered.listen(end, end);
        return covered;
      },
      (error: unknown) => {
        decision.end();
        throw error;
      },
    );
  }

  /** With a `context`, replaces exactly the siblings that the client has seen. */
  update(
    place: RecordKey,
    update: Update,
    { w, r, sinceMs }: Needs,
    context: VersionVector | undefined,
  ): MaybePromise<UpdateResult> {
    const valueBytes = 'bytes' in update ? update.bytes.length : 0;
    const isBlind = context === undefined && readsNothing(update);
    if (context === undefined && !isBlind) this.#refuseUnlessOwner(place);
    const { replica, settings } = this.#tools.parts;
    return this.#write(place, {
      w,
      valueBytes,
      sinceMs,
      context,
      decide: (current) => {
        const seen = context && replica.prunedActors.stripFromContext(place, context);
        return replica.ifFits(current, decideUpdate(current, update, settings().limits, seen));
      },
      ...(isBlind && { isPlain: true }),
      ...(context === undefined && !isBlind && { r }),
    });
  }

  /** Returns the client's context plus the new write. */
  put(
    place: RecordKey,
    request: PutRequest,
    { w, sinceMs }: Omit<Needs, 'r'>,
  ): MaybePromise<VersionVector> {
    const { replica, settings } = this.#tools.parts;
    const written = this.#write(place, {
      w,
      sinceMs,
      valueBytes: request.value?.length ?? 0,
      context: request.context,
      decide: (current) => {
        const context = replica.prunedActors.stripFromContext(place, request.context);
        return decidePut(current, { ...request, context }, settings().limits.siblingLimit);
      },
      sendsAlways: true,
    });
    return written.then(({ vv }) => vv);
  }

  /** Resolves once the writes now pending on these keys have executed. */
  settled(places: readonly RecordKey[]): MaybePromise<void> {
    return this.#tools.undecided.settled(places);
  }

  #write(place: RecordKey, plan: WritePlan): Deferred<UpdateResult> {
    return new QuorumWrite(this.#tools, place, plan).start();
  }

  #refuseUnlessOwner({ slot }: RecordKey): void {
    const { ring, counts } = this.#tools.parts;
    if (ring.isOwner(slot)) return;
    counts.writeFailures += 1;
    throw new RedisError('CLUSTERDOWN need 1 owner of the key, 0 reachable');
  }
}
