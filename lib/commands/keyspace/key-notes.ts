/**
 * What is noted of reads and writes beside their answer: the events that subscribers, waiting
 * clients and caches hear of, and the keys that WAIT asks about.
 */
import { own } from '../../base/bytes.ts';
import type { Call } from '../core/command.ts';
import { type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import { WrittenKeys } from '../session/written-keys.ts';

/** Tells that a key has changed, in a unit of work when that is committed. `key` is owned. */
export function notify(call: Call, db: number, key: Buffer, events: readonly KeyEvent[]): void {
  const { notifier, session, unit } = call;
  if (unit === undefined) notifier.changed(db, key, events, session);
  else {
    const isUnread = session.caching !== undefined && !notifier.caches.isReader(session, key);
    unit.onCommit(() => notifier.changed(db, key, events, session, isUnread));
  }
}

/** Tells that a key was looked for in vain. */
export function tellMiss(call: Call, key: Buffer, db = call.session.db): void {
  const { notifier, unit } = call;
  if (!notifier.isOn) return;
  const owned = own(key);
  const tell = (): void => notifier.tell(db, owned, [keyEvents.keymiss]);
  if (unit === undefined) tell();
  else unit.onCommit(tell);
}

/**
 * Notes a key for WAIT, before its write begins. Not needed in a ring of one member, nor for the
 * client of another node.
 */
export function noteWrite(
  { session, coordinator, ports }: Call,
  db: number,
  key: Buffer,
  w: number | undefined = session.w,
): void {
  const client = session.caller ?? session;
  if (!ports.cluster.severalMembers || client.isElsewhere) return;
  client.written ??= new WrittenKeys();
  client.written.note(db, key, w ?? coordinator.quorum(db).w);
}
