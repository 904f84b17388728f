/** Sends a transaction's outdated logs to the nodes that granted the lease on their keys. */

import { assert } from '../../../base/assert.ts';
import { CodecError } from '../../../base/byte-reader.ts';
import { pooledCopy } from '../../../base/bytes.ts';
import { hasCode } from '../../../base/errors.ts';
import { peerKinds } from '../../../cluster/transport/peer-messages.ts';
import { PeerError } from '../../../cluster/transport/transport.ts';
import type { Lease } from '../../locks/leases.ts';
import { timeoutForSize } from '../../messaging/deadlines.ts';
import { callMember } from '../../messaging/outbox.ts';
import { isStrict } from '../../operations/quorum-policy.ts';
import type { LeadershipView, PeerCallDeps } from '../../quorum/deps.ts';
import type { KeyLog, RemoteLogs } from '../../transactions/remote-logs.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import { decodeLogOutcomes, encodeShippedLogs } from './participant-messages.ts';

export interface ParticipantClientDeps extends PeerCallDeps {
  readonly leadership: Pick<LeadershipView, 'heartbeat'>;
}

export interface LogExchange {
  readonly request: WriteRequest;
  readonly logs: RemoteLogs;
  readonly lease: Lease;
  readonly nowMs: number;
}

/**
 * Resolves with false if a participant is gone or no longer holds the lease, so that the keys must be
 * locked again. Rejects with a participant's error if it cannot read or write a key.
 */
export async function exchangeLogs(
  deps: ParticipantClientDeps,
  exchange: LogExchange,
): Promise<boolean> {
  const { lease, logs } = exchange;
  logs.id ||= deps.system.random.u48();
  logs.areSent = true;
  const byMember = new Map<number, KeyLog[]>();
  for (const log of logs.used) {
    if (!log.isOutdated) continue;
    const member = lease.grantorOf(log.recordKey);
    // This node coordinated the key before a layout change, or no owner was up.
    if (member === undefined || member === deps.ring.self) return false;
    const others = byMember.get(member);
    if (others === undefined) byMember.set(member, [log]);
    else others.push(log);
  }
  try {
    await Promise.all([...byMember].map(([member, own]) => send(deps, exchange, member, own)));
    return true;
  } catch (error) {
    if (!(error instanceof PeerError || error instanceof CodecError)) throw error;
    const cause = error instanceof PeerError ? error.remoteError : undefined;
    if (cause === undefined || hasCode(cause, 'not-coordinator') || hasCode(cause, 'busy'))
      return false;
    throw cause;
  }
}

async function send(
  deps: ParticipantClientDeps,
  { request, logs: all, lease, nowMs }: LogExchange,
  member: number,
  logs: readonly KeyLog[],
): Promise<void> {
  const { leadership } = deps;
  const [first] = logs;
  assert(first !== undefined, 'a participant must have a log');
  const sent = logs.map(({ operations }) => operations);
  const body = encodeShippedLogs({
    leaseId: lease.id,
    transactionId: all.id,
    nowMs,
    r: request.r,
    isStrict: isStrict(deps, request.policy, first.recordKey.db),
    logs: logs.map(({ recordKey, operations }) => ({
      recordKey,
      operations: operations.map(({ bytes }) => bytes),
    })),
  });
  const message = { kind: peerKinds.executeLogs, body };
  // Loading a large collection can take longer than one timeout.
  const call = callMember(deps, member, message, 3 * timeoutForSize(deps, body.length));
  const response = await request.coordinators
    .watch(member, first.recordKey.slot, call)
    .then((bytes) => pooledCopy(bytes));
  const outcomes = decodeLogOutcomes(response, () => leadership.heartbeat());
  for (const [at, log] of logs.entries()) {
    const [operations = [], outcome] = [sent[at], outcomes[at]];
    if (outcome?.results.length !== operations.length)
      throw new CodecError('a participant has returned the wrong number of results');
    log.setOutcome(operations, outcome, lease);
  }
}
