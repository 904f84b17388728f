/**
 * Lets the write pipeline work with members that run release 52c81810. This transport translates the
 * pipeline's messages to them, and legacy-service.ts handles their messages. The pipeline itself
 * treats all members alike.
 */

import { minHeartbeatBytes } from '../../base/heartbeat-thresholds.ts';
import { awaitAll, Deferred, noop } from '../../base/maybe-promise.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import { PeerError } from '../../cluster/transport/transport.ts';
import { isStaleLayoutError } from '../coordinator/common/message-header.ts';
import { coordinatorKinds } from '../coordinator/common/peer-kinds.ts';
import { replicateFlags } from '../coordinator/common/replicate-messages.ts';
import type { CommittedTransaction } from '../pipeline/commit-messages.ts';
import { commitStatus, decodeCommits } from '../pipeline/commit-messages.ts';
import { decodeLeafQueries, leafStatus } from '../pipeline/leaf-checks.ts';
import { pipelineKinds } from '../pipeline/peer-kinds.ts';
import { transactionKinds } from '../transactions/peer-kinds.ts';
import type { LegacyForwarderDeps, ReadRecord } from './legacy-forwarder.ts';
import { LegacyForwarder } from './legacy-forwarder.ts';
import {
  encodeLegacyCommit,
  encodeLegacyHandOff,
  encodeLegacyRecord,
  encodeReplicateAll,
  legacyKinds,
  legacyStatus,
} from './legacy-messages.ts';

/** The protocol is known from the handshake, whereas capabilities arrive only with a ping. */
const legacyProtocol = 1;

type Send = (kind: number, body: Buffer) => Deferred<Buffer>;

export function createLegacyTransport(deps: LegacyForwarderDeps, read: ReadRecord): Transport {
  const { leadership, ring, transport } = deps;
  const forwarder = new LegacyForwarder(deps, read);
  const call: Transport['call'] = (peer, kind, body, timeoutMs, onPart) => {
    const member = transport.protocolOf(peer) === legacyProtocol ? ring.numberOf(peer) : undefined;
    if (member === undefined) return transport.call(peer, kind, body, timeoutMs, onPart);
    const send: Send = (sentKind, sent) => transport.call(peer, sentKind, sent, timeoutMs);
    const heartbeat = body.length < minHeartbeatBytes ? noop : () => leadership.heartbeat();
    switch (kind) {
      case pipelineKinds.forward:
        return forwarder.forward(member, body, onPart ?? noop);
      case pipelineKinds.commit:
        return sendCommits(send, body, heartbeat);
      case pipelineKinds.checkLeaves:
        return answerUnknown(body);
      case transactionKinds.handOffPop:
        return send(legacyKinds.commitWithPop, encodeLegacyHandOff(body));
      default:
        return send(kind, body);
    }
  };
  return new Proxy(transport, {
    get(target, name) {
      if (name === 'call') return call;
      const value: unknown = Reflect.get(target, name);
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
}

/** The member cannot compare leaves, so the keys are read in full. */
function answerUnknown(body: Buffer): Deferred<Buffer> {
  const response = new Deferred<Buffer>();
  response.resolve(Buffer.alloc(decodeLeafQueries(body).length, leafStatus.unknown));
  return response;
}

function sendCommits(send: Send, body: Buffer, heartbeat: () => void): Deferred<Buffer> {
  const commits = decodeCommits(body, heartbeat);
  const statuses = Buffer.alloc(commits.length);
  return awaitAll([...commits.entries()], ([at, commit]) =>
    sendCommit(send, commit, heartbeat)
      .then(undefined, statusOfRefusal)
      .then((status) => statuses.writeUInt8(status, at)),
  ).then(() => statuses);
}

/**
 * An old `commit` is atomic, but only `replicate` and `replicateAll` report unseen siblings. A
 * transaction that needs both is committed first and then replicated again, which changes nothing.
 */
function sendCommit(
  send: Send,
  commit: CommittedTransaction,
  heartbeat: () => void,
): Deferred<number> {
  const { layout, leaseId, pop, records, reportsUnseen } = commit;
  const { returnUnseen } = replicateFlags;
  const only = records.length === 1 ? records[0] : undefined;
  if (reportsUnseen && only !== undefined && leaseId === 0 && pop === undefined) {
    const request = encodeLegacyRecord(layout, returnUnseen, only);
    return send(coordinatorKinds.replicate, request).then((reply) => worstOf(reply.subarray(0, 1)));
  }
  const kind = pop === undefined ? legacyKinds.commit : legacyKinds.commitWithPop;
  return send(kind, encodeLegacyCommit(commit, heartbeat)).then<number>(() => {
    if (!reportsUnseen) return commitStatus.stored;
    const request = encodeReplicateAll(commit, returnUnseen, heartbeat);
    return send(legacyKinds.replicateAll, request).then(worstOf);
  });
}

function worstOf(statuses: Buffer): number {
  if (statuses.includes(legacyStatus.refused)) return commitStatus.refused;
  return statuses.includes(legacyStatus.unseen) ? commitStatus.unseen : commitStatus.stored;
}

function statusOfRefusal(error: unknown): number {
  if (!(error instanceof PeerError && error.code === 'refused')) throw error;
  return isStaleLayoutError(error) ? commitStatus.staleLayout : commitStatus.refused;
}
