/**
 * Side effects of reads and writes: notifying subscribers, blocked clients and client-side caches,
 * and recording written keys for WAIT.
 */

import { ownedCopy } from '../../base/bytes.ts';
import type { DatabaseKey } from '../../replication/transactions/transaction.ts';
import type { CommandContext } from '../core/command.ts';
import { type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import type { KeyEffect } from '../session/session.ts';
import { WrittenKeys } from '../session/written-keys.ts';

/** Repeats the side effects of an operation that another node has executed. */
export function applyKeyEffects(
  call: CommandContext,
  { db, key }: DatabaseKey,
  effects: readonly KeyEffect[],
): void {
  for (const effect of effects) {
    if (effect === 'miss') notifyKeyMiss(call, key, db);
    else if (effect === 'write') recordWriteForWait(call, db, key);
    else {
      const events = effect.map(([letter, name]) => ({ letter, name }));
      notifyKeyChanged(call, db, key, events);
    }
  }
}

/**
 * Publishes the events for a changed key, deferred until commit inside a transaction. `key` is
 * retained, so it must not be a borrowed buffer.
 */
export function notifyKeyChanged(
  call: CommandContext,
  db: number,
  key: Buffer,
  events: readonly KeyEvent[],
): void {
  const { notifier, session, txn } = call;
  if (session.keyEffects !== undefined)
    session.keyEffects.push(events.map(({ letter, name }) => [letter, name]));
  else if (txn === undefined) notifier.changed(db, key, events, session);
  else {
    const isUnread = session.caching !== undefined && !notifier.caches.isReader(session, key);
    txn.onCommit(() => notifier.changed(db, key, events, session, isUnread));
  }
}

/** Publishes a `keymiss` event, deferred until commit inside a transaction. */
export function notifyKeyMiss(call: CommandContext, key: Buffer, db = call.session.db): void {
  const { notifier, session, txn } = call;
  if (!notifier.isActive) return;
  const owned = ownedCopy(key);
  const publish = (): void => notifier.publishEvents(db, owned, [keyEvents.keymiss]);
  if (session.keyEffects !== undefined) session.keyEffects.push('miss');
  else if (txn === undefined) publish();
  else txn.onCommit(publish);
}

/**
 * Records a key for WAIT; call this before the write starts. Does nothing on a single node or for
 * forwarded requests.
 */
export function recordWriteForWait(
  { session, coordinator, deps }: CommandContext,
  db: number,
  key: Buffer,
  w: number | undefined = session.w,
): void {
  const client = session.caller ?? session;
  session.keyEffects?.push('write');
  if (!deps.cluster.isMultiNode || client.isRemote) return;
  client.written ??= new WrittenKeys(deps.cluster.placement);
  client.written.recordWrite(db, key, w ?? coordinator.quorum(db).w);
}
