/** Passes the write messages of release 52c81810 to the pipeline. */

import { emptyBytes, pooledCopy } from '../../base/bytes.ts';
import { NotCoordinator, RedisError } from '../../base/errors.ts';
import { minHeartbeatBytes } from '../../base/heartbeat-thresholds.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { andThen, awaitAll, Deferred, noop } from '../../base/maybe-promise.ts';
import type { InFlight } from '../../cluster/leadership/in-flight.ts';
import type { PeerRequest, PeerRequestHandler } from '../../cluster/transport/transport.ts';
import { refusalText } from '../../cluster/transport/transport.ts';
import type { LeadershipView, PeerCallDeps } from '../coordinator/common/deps.ts';
import { rejectStaleLayout } from '../coordinator/common/message-header.ts';
import { decodeReplicate, replicateFlags } from '../coordinator/common/replicate-messages.ts';
import type { PeerRequestCategory } from '../coordinator/peer-service.ts';
import { commitStatus } from '../pipeline/commit-messages.ts';
import type { CommitServiceDeps } from '../pipeline/commit-service.ts';
import { storeTransactions } from '../pipeline/commit-service.ts';
import type { ForwardedResult } from '../pipeline/forward-messages.ts';
import type { RunCommands } from '../pipeline/forward-service.ts';
import { KeyRequest } from '../pipeline/key-request.ts';
import type { WritePipeline } from '../pipeline/pipeline.ts';
import { requestTimeoutError } from '../pipeline/write-request.ts';
import {
  decodeLegacyCommit,
  decodeLegacyForward,
  encodeForwardAllResponse,
  encodeLegacyResult,
  legacyKinds,
  legacyStatus,
  splitLegacyBatch,
} from './legacy-messages.ts';

export interface LegacyServiceDeps extends CommitServiceDeps, PeerCallDeps {
  readonly catchUp: (member: number) => MaybePromise<void>;
  readonly forwardedTransactions: InFlight;
  readonly inFlight: InFlight;
  readonly leadership: LeadershipView;
  readonly pipeline: Pick<WritePipeline, 'submit'>;
  readonly runCommands: RunCommands;
}

/** Allowed error in the measured age of a message, whose clock token may be a ping interval old. */
const tokenAgeMs = 300;
/** The sender of a command batch waits for this many request timeouts. */
const commandTimeouts = 4;

export function serveLegacyPeers(
  deps: LegacyServiceDeps,
  handle: (kind: number, category: PeerRequestCategory, run: PeerRequestHandler) => void,
): void {
  handle(legacyKinds.forward, 'coordinate', (message) => runWrite(deps, message, message.body));
  handle(legacyKinds.forwardAll, 'coordinate', (message) => runWrites(deps, message));
  handle(legacyKinds.forwardCommands, 'coordinate', (message) => runBatch(deps, message));
  handle(legacyKinds.replicateAll, 'keep', (message) => storeRecords(deps, message));
  for (const kind of [legacyKinds.commit, legacyKinds.commitWithPop, legacyKinds.commitWithPops])
    handle(kind, 'keep', (message) => storeCommit(deps, kind, message));
}

/**
 * The sender does not yield to a new coordinator until this write has finished. The write therefore
 * needs no lease from that coordinator, and waiting for one would deadlock.
 */
function runWrite(
  deps: LegacyServiceDeps,
  { ageMs, delayedMs, from }: PeerRequest,
  body: Buffer,
): MaybePromise<Buffer> {
  const { catchUp, inFlight, leadership, pipeline, replica, ring, system } = deps;
  const forwarded = decodeLegacyForward(pooledCopy(body));
  const { recordKey, write, timeoutMs, w, r } = forwarded;
  if (leadership.mayHaveBeenRetried(delayedMs)) throw new NotCoordinator();
  rejectStaleLayout(forwarded, ring.oldest);
  replica.observeFlush(recordKey.db, forwarded.flushTimestamp);
  const arrivedAtMs = system.clock.monotonicMs();
  const request = new KeyRequest('peer', recordKey, write, w, r);
  request.skipsLease = true;
  request.deadlineMs = arrivedAtMs + timeoutMs - Math.max(0, ageMs - tokenAgeMs);
  const submit = (): MaybePromise<Buffer> => {
    if (system.clock.monotonicMs() > request.deadlineMs) throw requestTimeoutError();
    if (leadership.lostLeadershipSince(arrivedAtMs)) throw new NotCoordinator();
    rejectStaleLayout(forwarded, ring.oldest);
    if (request.access === 'modify' && !ring.isOwner(recordKey.slot))
      throw new RedisError('CLUSTERDOWN need 1 owner of the key, 0 reachable');
    const result = pipeline.submit(request);
    return inFlight.track(andThen(result, (value) => encodeLegacyResult(write, value)));
  };
  const submitWhenServing = (): MaybePromise<Buffer> =>
    leadership.isServing ? submit() : leadership.run(submit, recordKey.slot);
  if (forwarded.layout === ring.oldest) return submitWhenServing();
  const caughtUp = new Deferred<void>();
  caughtUp.resolveWith(() => catchUp(ring.numberOf(from) ?? ring.self));
  return caughtUp.then(submitWhenServing, () => {
    throw new RedisError(
      'CLUSTERDOWN failed to fetch the ring layout used by the request; nothing was written',
    );
  });
}

function runWrites(deps: LegacyServiceDeps, message: PeerRequest): Deferred<Buffer> {
  const results: ForwardedResult[] = [];
  return awaitAll([...splitLegacyBatch(message.body).entries()], ([index, body]) => {
    const result = new Deferred<Buffer>();
    result.resolveWith(() => runWrite(deps, message, body));
    return result.then(
      (bytes) => {
        results[index] = { index, isError: false, bytes };
      },
      (error) => {
        const text = refusalText(error);
        if (text === undefined) throw error;
        results[index] = { index, isError: true, bytes: Buffer.from(text) };
      },
    );
  }).then(() => encodeForwardAllResponse(results));
}

function runBatch(deps: LegacyServiceDeps, { body, delayedMs }: PeerRequest): MaybePromise<Buffer> {
  const { forwardedTransactions, leadership, runCommands, settings, system } = deps;
  if (leadership.mayHaveBeenRetried(delayedMs)) throw new NotCoordinator();
  const commands = pooledCopy(body);
  const deadlineMs = system.clock.monotonicMs() + commandTimeouts * settings().timeoutMs;
  const submit = (): MaybePromise<Buffer> => {
    if (system.clock.monotonicMs() > deadlineMs) throw requestTimeoutError();
    return forwardedTransactions.track(runCommands(commands, undefined, deadlineMs));
  };
  return leadership.isServing ? submit() : leadership.run(submit);
}

/** Each record is a transaction of its own. */
function storeRecords(deps: LegacyServiceDeps, { from, body }: PeerRequest): Deferred<Buffer> {
  const transactions = splitLegacyBatch(body).map((request) => {
    const record = decodeReplicate(request);
    const reportsUnseen = (record.flags & replicateFlags.returnUnseen) !== 0;
    return { layout: record.layout, leaseId: 0, pop: undefined, reportsUnseen, records: [record] };
  });
  const stored = storeTransactions(deps, from, transactions);
  return stored.then((statuses) => Buffer.from(statuses.map(toLegacyStatus)));
}

function toLegacyStatus(status: number): number {
  if (status === commitStatus.stored) return legacyStatus.stored;
  return status === commitStatus.unseen ? legacyStatus.unseen : legacyStatus.refused;
}

function storeCommit(
  deps: LegacyServiceDeps,
  kind: number,
  { from, body }: PeerRequest,
): Deferred<Buffer> {
  const { leadership, ring, unackedPops } = deps;
  const heartbeat = body.length < minHeartbeatBytes ? noop : () => leadership.heartbeat();
  const { leaseId, pops, records } = decodeLegacyCommit(kind, body, heartbeat);
  for (const record of records) {
    rejectStaleLayout(record, ring.version);
    if (!ring.isOwner(record.recordKey.slot))
      throw new RedisError('ERR this node does not own the key');
  }
  const commit = { layout: ring.version, leaseId, pop: undefined, reportsUnseen: false, records };
  const stored = storeTransactions(deps, from, records.length === 0 ? [] : [commit]);
  for (const { number, popped } of pops) unackedPops.trackReplicated(number, popped);
  return stored.then((statuses) => {
    if (statuses.every((status) => status === commitStatus.stored)) return emptyBytes;
    throw new RedisError('ERR this node failed to store the transaction');
  });
}
