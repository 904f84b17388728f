/**
 * Reads a record from the owners that are left when fewer than R are reachable (rule: sloppy reads).
 * Their copies are merged, and nothing is written back.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { isUnavailable, RedisError, StoreError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { isPromise } from '../../base/maybe-promise.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { PeerError } from '../../cluster/transport/transport.ts';
import { mergeRecords, type Record } from '../../model/causal/record.ts';
import { withoutFlushed } from '../../model/causal/visibility.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { headerForRead } from '../messaging/message-header.ts';
import { callMember } from '../messaging/outbox.ts';
import type { DamageTracker } from '../quorum/damage-tracker.ts';
import type { QuorumReadDeps } from './quorum-read.ts';
import { decodeReadResponse, encodeReadRequest } from './read-messages.ts';

export interface SloppyReadDeps extends QuorumReadDeps {
  readonly damage: DamageTracker;
}

/**
 * Tries the quorum read first, because a fallback may hold a newer value. An owner whose link has just
 * broken is only suspect when that read fails.
 */
export function withSloppyFallback<T>(
  deps: SloppyReadDeps,
  recordKey: RecordKey,
  r: number,
  read: MaybePromise<T>,
  fromRecord: (record: Record) => T,
): MaybePromise<T> {
  if (!isPromise(read)) return read;
  return read.then(undefined, async (error) => {
    const { ring } = deps;
    const responsive = ring.ownersOf(recordKey.slot).filter((owner) => ring.status(owner) === 'up');
    if (!isUnavailable(error) || responsive.length >= r) throw error;
    return fromRecord(await readSloppily(deps, recordKey));
  });
}

async function readSloppily(deps: SloppyReadDeps, recordKey: RecordKey): Promise<Record> {
  const copies: Record[] = [];
  const collect = async (owner: number): Promise<void> => {
    try {
      const copy = await readCopy(deps, owner, recordKey);
      if (copy !== undefined) copies.push(copy);
    } catch (error) {
      if (!(error instanceof PeerError || error instanceof StoreError)) throw error;
    }
  };
  await Promise.all(ownersToAsk(deps, recordKey.slot).map(collect));
  if (copies.length === 0) {
    throw new RedisError('CLUSTERDOWN no owner with an intact copy of the key is reachable');
  }
  deps.counts.readsSloppy += 1;
  return withoutFlushed(copies.reduce(mergeRecords), deps.replica.flushed.of(recordKey.db));
}

/** Suspect owners are asked only if there is no other, because the read waits for all it asks. */
function ownersToAsk({ ring }: SloppyReadDeps, slot: number): readonly number[] {
  const owners = ring
    .ownersOf(slot)
    .filter((owner) => !ring.isDown(owner) && ring.supports(owner, 'version-0.4'));
  const responsive = owners.filter((owner) => ring.status(owner) === 'up');
  return responsive.length > 0 ? responsive : owners;
}

/** Returns undefined if the owner may have lost records. */
function readCopy(
  deps: SloppyReadDeps,
  owner: number,
  recordKey: RecordKey,
): MaybePromise<Record | undefined> {
  const { damage, replica, ring, settings } = deps;
  if (owner === ring.self)
    return damage.isPossible ? undefined : replica.inspect(recordKey, (held) => held.copy());
  const body = encodeReadRequest(headerForRead(deps, recordKey), 'intact', emptyBytes, true);
  return callMember(deps, owner, { kind: peerKinds.read, body }, settings().timeoutMs).then(
    (bytes) => {
      const response = decodeReadResponse(bytes);
      return response.kind === 'record' ? response.record : undefined;
    },
  );
}
