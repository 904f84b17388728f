/**
 * A read may observe an in-flight write that only some of the queried owners have. The record is
 * written back to the others before the read returns; otherwise a later read from different owners
 * could return the older value (Attiya, Bar-Noy and Dolev, 1995).
 */
import { Deferred, noop, runWithCallbacks } from '../../../base/maybe-promise.ts';
import type { Record } from '../../../model/causal/record.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { atDeadline, timeoutForSize } from '../common/deadlines.ts';
import type { PeerCallDeps } from '../common/deps.ts';
import { headerForWrite } from '../common/message-header.ts';
import { coordinatorKinds } from '../common/peer-kinds.ts';
import { encodeReplicate } from '../common/replicate-messages.ts';
import type { TimeoutQueue } from '../common/timeout-queue.ts';
import type { UnreplicatedTransactions } from '../common/unreplicated-transactions.ts';

/**
 * Resolves once each of `members` has stored the record or failed, or at the deadline of the read
 * that started at `sinceMs`.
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
  sinceMs: number,
): Deferred<void> {
  const { ring, transport, replica, unreplicated } = deps;
  const written = new Deferred<void>();
  const deadline = atDeadline(deps, 0, () => written.resolve(), sinceMs);
  written.listen(() => deadline.cancel(), noop);
  let outstanding = members.length;
  const onDone = (): void => {
    outstanding -= 1;
    if (outstanding === 0) written.resolve();
  };
  const send = (): void => {
    for (const member of members) {
      if (member === ring.self) {
        runWithCallbacks(() => replica.mergeIfFits(recordKey, record), onDone, onDone);
        continue;
      }
      const body = encodeReplicate(headerForWrite(deps, recordKey), 0, record);
      const timeoutMs = timeoutForSize(deps, body.length);
      transport
        .call(ring.idOf(member), coordinatorKinds.replicate, body, timeoutMs)
        .listen(onDone, onDone);
    }
  };
  const replication = unreplicated.pendingFor(recordKey);
  if (replication === undefined) send();
  else replication.listen(send, send);
  return written;
}
