/**
 * A read may observe an in-flight write that only some of the queried owners have. The record is
 * written back to the others before the read returns; otherwise a later read from different owners
 * could return the older value (Attiya, Bar-Noy and Dolev, 1995).
 */
import { Deferred, noop, runWithCallbacks } from '../../../base/later.ts';
import type { Record } from '../../../model/causal/record.ts';
import type { RecordKey } from '../../../storage/records/place.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { atDeadline, timeoutFor } from '../common/deadlines.ts';
import type { DelayLine } from '../common/delay-line.ts';
import { writeHead } from '../common/heads.ts';
import type { AskingParts } from '../common/parts.ts';
import { peerKinds } from '../common/peer-kinds.ts';
import { encodeReplicate } from '../common/replicate-messages.ts';
import type { Undelivered } from '../common/undelivered.ts';

/**
 * Resolves once each of `members` has stored the record or failed, or at the deadline of the read
 * that started at `sinceMs`.
 */
export function writeBack(
  parts: AskingParts & {
    readonly deadline: DelayLine;
    readonly replica: Replica;
    readonly undelivered: Undelivered;
  },
  place: RecordKey,
  record: Record,
  members: readonly number[],
  sinceMs: number,
): Deferred<void> {
  const { ring, transport, replica, undelivered } = parts;
  const written = new Deferred<void>();
  const deadline = atDeadline(parts, 0, () => written.resolve(), sinceMs);
  written.listen(() => deadline.cancel(), noop);
  let open = members.length;
  const over = (): void => {
    open -= 1;
    if (open === 0) written.resolve();
  };
  const send = (): void => {
    for (const member of members) {
      if (member === ring.self) {
        runWithCallbacks(() => replica.mergeIfFits(place, record), over, over);
        continue;
      }
      const body = encodeReplicate(writeHead(parts, place), 0, record);
      const timeoutMs = timeoutFor(parts, body.length);
      transport.call(ring.idOf(member), peerKinds.replicate, body, timeoutMs).listen(over, over);
    }
  };
  const unit = undelivered.of(place);
  if (unit === undefined) send();
  else unit.listen(send, send);
  return written;
}
