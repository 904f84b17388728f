/**
 * Side effects of reads and writes: notifying subscribers, blocked clients and client-side caches,
 * and recording written keys for WAIT.
 */
import { ownedCopy } from '../../base/bytes.ts';
import type { Call } from '../core/command.ts';
import { type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import { WrittenKeys } from '../session/written-keys.ts';

/**
 * Publishes the events for a changed key, deferred until commit inside a transaction. `key` is
 * retained, so it must not be a borrowed buffer.
 */
export function notify(call: Call, db: number, key: Buffer, events: readonly KeyEvent[]): void {
  const { notifier, session, unit } = call;
  if (unit === undefined) notifier.changed(db, key, events, session);
  else {
    const isUnread = session.caching !== undefined && !notifier.caches.isReader(session, key);
    unit.onCommit(() => notifier.changed(db, key, events, session, isUnread));
  }
}

/** Publishes a `keymiss` event, deferred until commit inside a transaction. */
export function tellMiss(call: Call, key: Buffer, db = call.session.db): void {
  const { notifier, unit } = call;
  if (!notifier.isOn) return;
  const owned = ownedCopy(key);
  const tell = (): void => notifier.tell(db, owned, [keyEvents.keymiss]);
  if (unit === undefined) tell();
  else unit.onCommit(tell);
}

/**
 * Records a key for WAIT; call this before the write starts. Does nothing on a single node or for
 * forwarded requests.
 */
export function noteWrite(
  { session, coordinator, ports }: Call,
  db: number,
  key: Buffer,
  w: number | undefined = session.w,
): void {
  const client = session.caller ?? session;
  if (!ports.cluster.severalMembers || client.isRemote) return;
  client.written ??= new WrittenKeys();
  client.written.note(db, key, w ?? coordinator.quorum(db).w);
}
