/** Drives the write pipelines of a `ReplicationHarness` through their client and peer interfaces. */

import { ByteReader } from '../../../lib/base/byte-reader.ts';
import { ByteWriter } from '../../../lib/base/byte-writer.ts';
import { RedisError } from '../../../lib/base/errors.ts';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import type { PeerRequest } from '../../../lib/cluster/transport/transport.ts';
import type { Record } from '../../../lib/model/causal/record.ts';
import { winningSibling } from '../../../lib/model/causal/visibility.ts';
import type { Update } from '../../../lib/model/strings/update.ts';
import {
  encodeLeaseId,
  encodeLeaseRequest,
} from '../../../lib/replication/locks/lease-messages.ts';
import type { UpdateResult } from '../../../lib/replication/operations/coordinator.ts';
import { defaultPolicy } from '../../../lib/replication/operations/quorum-policy.ts';
import type {
  ForwardedKeyRequest,
  ForwardedRequest,
} from '../../../lib/replication/pipeline/requests/forward-messages.ts';
import {
  decodeUpdateResult,
  readForwardedResult,
  writeForwardedCommands,
  writeForwardedKeyRequest,
} from '../../../lib/replication/pipeline/requests/forward-messages.ts';
import { noActors } from '../../../lib/storage/records/actor-allocator.ts';
import type { RecordKey } from '../../../lib/storage/records/record-key.ts';
import { liveRecordStatus } from '../../../lib/storage/records/record-state.ts';
import { encodeRecordRow } from '../../../lib/storage/records/stored-record.ts';
import type { StagedRow } from '../../../lib/storage/replica/record-store.ts';
import {
  nodeIdOf,
  type ReplicationHarness,
  type ReplicationTestNode,
} from '../replication-harness.ts';

export const increment: Update = { kind: 'increment', by: 1n };

export function setTo(text: string): Update {
  return { kind: 'set', bytes: Buffer.from(text), expireAtMs: 0 };
}

/** Returns the first three owners of a key, starting with its coordinator. */
export function ownersOf(harness: ReplicationHarness, { slot }: RecordKey) {
  const { ring } = harness.node('a').deps;
  const nodes = ring.coordinatorsOf(slot).map((member) => harness.node(ring.nameOf(member)));
  return nodes as [ReplicationTestNode, ReplicationTestNode, ReplicationTestNode];
}

/** Resolves with `ok` or the error message. */
export async function outcomeOf(start: () => unknown): Promise<string> {
  try {
    await start();
    return 'ok';
  } catch (error) {
    return (error as Error).message;
  }
}

/** Returns the value that wins among all nodes' copies of a key. */
export async function storedValue(
  harness: ReplicationHarness,
  recordKey: RecordKey,
): Promise<string | undefined> {
  return winningSibling((await harness.mergedRecord(recordKey)).siblings)?.bytes.toString();
}

/** Passes a request to the node as if a peer had sent it. */
export async function deliver(
  node: ReplicationTestNode,
  kind: number,
  body: Buffer,
  fields: Partial<PeerRequest> = {},
): Promise<Buffer> {
  const handler = node.handlers.get(kind);
  if (handler === undefined) throw new Error(`no handler for request kind ${kind}`);
  const from = nodeIdOf(node.name === 'a' ? 'b' : 'a');
  return await handler({ from, fromHost: 'peer', ageMs: 0, sendPart: noop, body, ...fields });
}

export function encodeForwardedRequests(requests: readonly ForwardedRequest[]): Buffer {
  const writer = new ByteWriter(64);
  for (const request of requests) {
    if ('commands' in request) writeForwardedCommands(writer, request);
    else writeForwardedKeyRequest(writer, request);
  }
  return writer.finish();
}

/** Forwards an update to the node. Unless it is the coordinator, it executes as after a failover. */
export async function executeOn(
  node: ReplicationTestNode,
  recordKey: RecordKey,
  update: Update,
  options: Partial<ForwardedKeyRequest> = {},
  message: Partial<PeerRequest> = {},
): Promise<UpdateResult> {
  const { ring, settings } = node.deps;
  const request: ForwardedKeyRequest = {
    recordKey,
    layout: ring.oldest,
    policy: defaultPolicy,
    flushTimestamp: 0,
    write: { op: 'update', update, options: undefined },
    timeoutMs: settings().timeoutMs,
    w: 2,
    r: 2,
    skipsLease: ring.coordinatorOf(recordKey.slot) !== ring.self,
    ...options,
  };
  const reply = await deliver(node, peerKinds.forward, encodeForwardedRequests([request]), message);
  const { isError, bytes } = readForwardedResult(new ByteReader('a reply', reply));
  if (isError) throw new RedisError(bytes.toString());
  return decodeUpdateResult(bytes);
}

/** Holds a lease on the key at its coordinator until the returned function is called. */
export async function holdKey(
  harness: ReplicationHarness,
  recordKey: RecordKey,
): Promise<() => void> {
  const [grantor] = ownersOf(harness, recordKey);
  const send = (kind: number): void => void deliver(grantor, kind, encodeLeaseId(1));
  await harness.time.run(
    deliver(grantor, peerKinds.acquireLease, encodeLeaseRequest(1, [recordKey])),
  );
  const renewals = harness.time.timers().every(50, () => send(peerKinds.renewLease));
  return () => {
    renewals.cancel();
    send(peerKinds.releaseLease);
  };
}

export function countHandled({ handled }: ReplicationHarness, kind: number): number {
  return handled.filter((request) => request[2] === kind).length;
}

/** Returns a record as `encodeCommit` takes it. The row has no valid checksum. */
export function rowOf(recordKey: RecordKey, record: Record): Pick<StagedRow, 'recordKey' | 'row'> {
  const stored = { ...liveRecordStatus(0), localActors: noActors, record };
  return { recordKey, row: encodeRecordRow(recordKey.storageKey, stored, () => 0) };
}
