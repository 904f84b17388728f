/**
 * A read may observe an in-flight write that only some of the queried owners have. The record is
 * written back to the others before the read returns; otherwise a later read from different owners
 * could return the older value (Attiya, Bar-Noy and Dolev, 1995).
 */

import { RedisError } from '../../base/errors.ts';
import { Deferred, runWithCallbacks } from '../../base/maybe-promise.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Record } from '../../model/causal/record.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { atDeadline, timeoutForSize } from '../messaging/deadlines.ts';
import { headerForWrite } from '../messaging/message-header.ts';
import { encodeReplicate } from '../messaging/replicate-messages.ts';
import type { TimeoutQueue } from '../messaging/timeout-queue.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';
import type { UnreplicatedTransactions } from '../quorum/unreplicated-transactions.ts';

/**
 * Resolves once each of `members` has stored the record or failed, or at the deadline of the read
 * that started at `sinceMs`.
 *
 * A fenced read passes the owners that it did not query as `spares`. They get the record too, and
 * the result is rejected unless at least as many nodes store it as `members` has.
 */
export function writeBack(
  deps: PeerCallDeps & {
    readonly deadline: TimeoutQueue;
    readonly replica: Replica;
    readonly unreplicated: UnreplicatedTransactions;
  },
  recordKey: RecordKey,
  record: Record,
  members: readonly number[],
  { sinceMs, spares }: { readonly sinceMs: number; readonly spares: readonly number[] | undefined },
): Deferred<void> {
  const { ring, transport, replica, unreplicated } = deps;
  const written = new Deferred<void>();
  const targets =
    spares === undefined ? members : [...members, ...spares.filter((spare) => !ring.isDown(spare))];
  let outstanding = targets.length;
  let stored = 0;
  const giveUp = (): void => {
    if (spares === undefined) written.resolve();
    else
      written.reject(new RedisError('CLUSTERDOWN too few replicas have the value that was read'));
  };
  const deadline = atDeadline(deps, 0, giveUp, sinceMs);
  const cancel = (): void => deadline.cancel();
  written.listen(cancel, cancel);
  const onDone = (): void => {
    outstanding -= 1;
    if (stored >= members.length) written.resolve();
    else if (outstanding === 0) giveUp();
  };
  const onStored = (): void => {
    stored += 1;
    onDone();
  };
  const send = (): void => {
    for (const member of targets) {
      if (member === ring.self) {
        runWithCallbacks(() => replica.mergeIfFits(recordKey, record), onStored, onDone);
        continue;
      }
      const body = encodeReplicate(headerForWrite(deps, recordKey), 0, record);
      const timeoutMs = timeoutForSize(deps, body.length);
      transport
        .call(ring.idOf(member), peerKinds.replicate, body, timeoutMs)
        .listen(onStored, onDone);
    }
  };
  const replication = unreplicated.pendingFor(recordKey);
  if (replication === undefined) send();
  else replication.listen(send, send);
  return written;
}
