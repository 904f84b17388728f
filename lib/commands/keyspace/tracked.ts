/**
 * Reads and writes that use causal contexts, either supplied by the client (DYN.PUT, DYN.DEL) or
 * tracked by its connection (DYN.CONTEXT TRACK).
 */

import { ownedCopy } from '../../base/bytes.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { emptyVersionVector, type VersionVector } from '../../model/causal/version-vector.ts';
import { visibleSibling } from '../../model/causal/visibility.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import type {
  PutRequest,
  UpdateResult,
  WriteOptions,
} from '../../replication/operations/coordinator.ts';
import type { DatabaseKey } from '../../replication/transactions/transaction.ts';
import { type CommandContext, wallMsOf } from '../core/command.ts';
import { eventsOfUpdate, type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import type { TrackedContexts } from '../session/tracked-contexts.ts';
import { notifyKeyChanged, recordWriteForWait } from './key-effects.ts';
import { isSegmented, readSegmented } from './segmented.ts';

/** Deletes only the siblings that the context covers, as DYN.DEL does. Returns the new context. */
export function removeCovered(
  call: CommandContext,
  target: DatabaseKey,
  context: VersionVector,
  events?: readonly KeyEvent[],
): MaybePromise<VersionVector> {
  const { w } = call.session;
  const request = { context, value: undefined, expireAtMs: 0 };
  return putVersioned(call, target, w === undefined ? request : { ...request, w }, events);
}

/**
 * Writes with a client-supplied context and publishes the events. Returns the key's new context.
 */
export function putVersioned(
  call: CommandContext,
  { db, key }: DatabaseKey,
  request: PutRequest,
  events: readonly KeyEvent[] = [request.value === undefined ? keyEvents.del : keyEvents.set],
): MaybePromise<VersionVector> {
  recordWriteForWait(call, db, key, request.w);
  const done = call.coordinator.put(db, key, { ...request, policy: call.policy });
  if (!call.notifier.isActive) return done;
  const owned = ownedCopy(key);
  return andThen(done, (newContext) => {
    notifyKeyChanged(call, db, owned, events);
    return newContext;
  });
}

export function trackedRead(
  call: CommandContext,
  key: Buffer,
  contexts: TrackedContexts,
): MaybePromise<VisibleValue | undefined> {
  const { session, coordinator } = call;
  const { db, r } = session;
  const target = { db, key: ownedCopy(key) };
  return contexts.inOrder(() => {
    contexts.checkCapacity(target);
    const record = coordinator.readRecord(db, target.key, {
      r,
      strict: session.strict,
      sloppy: call.policy.sloppy === 'read',
    });
    return andThen(record, (found) => {
      contexts.set(target, found?.vv ?? emptyVersionVector);
      const shown = found && visibleSibling(found, wallMsOf(call));
      if (!isSegmented(shown)) return shown;
      return andThen(readSegmented(call, db, target.key), ({ before, vv }) => {
        contexts.set(target, vv);
        return before;
      });
    });
  });
}

/**
 * A write whose condition (NX, XX, ...) fails leaves the tracked context unchanged, unless it
 * returns the old value to the client.
 */
export function trackedUpdate(
  call: CommandContext,
  target: DatabaseKey,
  change: Update,
  contexts: TrackedContexts,
  detectsCreation = false,
): MaybePromise<UpdateResult> {
  const plainSet =
    change.kind === 'set' && change.condition === undefined && change.readsOld !== true;
  const context = plainSet ? contexts.get(target) : undefined;
  return updateAndTrack(call, target, change, contexts, { context, detectsCreation });
}

function updateAndTrack(
  call: CommandContext,
  target: DatabaseKey,
  change: Update,
  contexts: TrackedContexts,
  write: WriteOptions,
): MaybePromise<UpdateResult> {
  const { w } = call.session;
  const readsOld = change.kind === 'set' && change.readsOld === true;
  contexts.checkCapacity(target);
  const options = { ...write, w, policy: call.policy, returnsContext: true };
  return andThen(call.coordinator.update(target.db, target.key, change, options), (result) => {
    if (result.applied || readsOld) contexts.set(target, result.vv);
    return result;
  });
}

/**
 * Deletes the siblings that the connection has seen. If it has no context for the key, this is an
 * ordinary delete.
 */
export function trackedRemove(
  call: CommandContext,
  key: Buffer,
  deletion: Deletion,
  contexts: TrackedContexts,
): MaybePromise<VisibleValue | undefined> {
  const { db } = call.session;
  recordWriteForWait(call, db, key);
  const target = { db, key: ownedCopy(key) };
  return contexts.inOrder(() => deleteAndNotify(call, target, deletion, contexts));
}

function deleteAndNotify(
  call: CommandContext,
  target: DatabaseKey,
  deletion: Deletion,
  contexts: TrackedContexts,
): MaybePromise<VisibleValue | undefined> {
  const context = contexts.get(target);
  return andThen(updateAndTrack(call, target, deletion, contexts, { context }), (result) => {
    const events = result.applied && call.notifier.isActive ? eventsOfUpdate(deletion, result) : [];
    if (events.length > 0) notifyKeyChanged(call, target.db, target.key, events);
    return result.before;
  });
}

export type Deletion = Extract<Update, { kind: 'delete' }>;

export function previousValue({ before }: UpdateResult): VisibleValue | undefined {
  return before;
}
