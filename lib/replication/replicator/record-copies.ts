/**
 * The copies of a write that are made record by record: hints, and records that are merged into a
 * replica because a commit message was not enough. Each function settles once all records have.
 */

import { ownedCopy } from '../../base/bytes.ts';
import type { Deferred, MaybePromise } from '../../base/maybe-promise.ts';
import { awaitAll } from '../../base/maybe-promise.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Record } from '../../model/causal/record.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { HintKind } from '../../storage/records/record-state.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { timeoutForSize } from '../messaging/deadlines.ts';
import { headerForWrite } from '../messaging/message-header.ts';
import { callMember } from '../messaging/outbox.ts';
import {
  decodeReplicateResponse,
  encodeHint,
  encodeReplicate,
  replicateFlags,
} from '../messaging/replicate-messages.ts';
import type { RequestBatcher } from '../messaging/request-batcher.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';
import type { OutgoingRecord } from './commit-messages.ts';
import { bytesOf } from './commit-messages.ts';

export interface RecordCopyDeps extends PeerCallDeps {
  readonly commitMessages: RequestBatcher;
  readonly hints: HintStore;
  readonly replica: Replica;
}

export function recordOf(outgoing: OutgoingRecord): Record {
  return decodeRecord(bytesOf(outgoing));
}

/**
 * Merges the records into a peer's replica, where they also replace corrupt rows. If `onUnseen` is
 * given, it receives each of the peer's records whose winning sibling the write has not seen.
 */
export function sendRecords(
  deps: RecordCopyDeps,
  member: number,
  records: readonly OutgoingRecord[],
  onUnseen: ((sent: OutgoingRecord, held: Record) => void) | undefined,
): Deferred<unknown> {
  const flags = onUnseen === undefined ? 0 : replicateFlags.returnUnseen;
  return sendEach(deps, records, (outgoing) => {
    const body = encodeReplicate(
      headerForWrite(deps, outgoing.recordKey),
      flags,
      recordOf(outgoing),
    );
    return call(deps, member, peerKinds.replicate, body).then((response) => {
      const held = decodeReplicateResponse(ownedCopy(response));
      if (held !== undefined) onUnseen?.(outgoing, held);
    });
  });
}

/** Has a fallback store the records as hints for `owner`. */
export function sendHints(
  deps: RecordCopyDeps,
  fallback: number,
  owner: number,
  records: readonly OutgoingRecord[],
  kindOf: (recordKey: RecordKey) => HintKind,
): Deferred<unknown> {
  const target = deps.ring.idBytesOf(owner);
  return sendEach(deps, records, (outgoing) => {
    const { recordKey } = outgoing;
    const kind = kindOf(recordKey) === 'partial' ? peerKinds.partialHint : peerKinds.hint;
    return call(
      deps,
      fallback,
      kind,
      encodeHint(headerForWrite(deps, recordKey), target, recordOf(outgoing)),
    );
  });
}

/** Stores the records on this node as hints for `owner`. One that fails does not stop the others. */
export function storeHints(
  { hints, ring }: RecordCopyDeps,
  owner: number,
  records: readonly OutgoingRecord[],
  kindOf: (recordKey: RecordKey) => HintKind,
): Promise<unknown> {
  const target = ring.idBytesOf(owner);
  return storeEach(records, (recordKey, record) =>
    hints.put(target, recordKey, record, kindOf(recordKey)),
  );
}

/** Merges the records into this node's replica. */
export function storeRecords(
  { replica }: RecordCopyDeps,
  records: readonly OutgoingRecord[],
): Promise<unknown> {
  return storeEach(records, (recordKey, record) => replica.merge(recordKey, record));
}

/**
 * Defers a local write until the current write has finished executing. That write is still reading
 * the row that it replaces, and the cache could reuse the row's memory.
 */
export function deferLocalWrite<T>(write: () => MaybePromise<T>): Promise<T> {
  return Promise.resolve().then(write);
}

function storeEach(
  records: readonly OutgoingRecord[],
  store: (recordKey: RecordKey, record: Record) => MaybePromise<unknown>,
): Promise<unknown> {
  return deferLocalWrite(() =>
    Promise.all(records.map(async (outgoing) => store(outgoing.recordKey, recordOf(outgoing)))),
  );
}

function sendEach(
  { commitMessages, replica }: RecordCopyDeps,
  records: readonly OutgoingRecord[],
  send: (outgoing: OutgoingRecord) => Deferred<unknown>,
): Deferred<unknown> {
  // These messages must not overtake earlier transactions.
  commitMessages.flush();
  return awaitAll(records, (outgoing) => {
    replica.rows.heartbeat();
    return send(outgoing);
  });
}

function call(deps: RecordCopyDeps, member: number, kind: number, body: Buffer): Deferred<Buffer> {
  return callMember(deps, member, { kind, body }, timeoutForSize(deps, body.length));
}
