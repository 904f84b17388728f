/**
 * The functions through which handlers read and write values. They apply the connection's R and W
 * (DYN.QUORUM) and its tracked contexts (DYN.CONTEXT TRACK). A connection that uses neither feature
 * pays only two comparisons.
 */

import { ownedCopy, pooledCopy } from '../../base/bytes.ts';
import { RedisError, wrongType } from '../../base/errors.ts';
import { andThen, isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import { siblingKind } from '../../model/causal/record.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { copyUpdate } from '../../replication/operations/borrowed.ts';
import type { PlainReadOptions, UpdateResult } from '../../replication/operations/coordinator.ts';
import { defaultPolicy } from '../../replication/operations/quorum-policy.ts';
import { type ElementKind, elementKindOf } from '../../storage/engine/element-keys.ts';
import type { CommandContext } from '../core/command.ts';
import type { Statistics } from '../diagnostics/statistics.ts';
import { eventsOfUpdate, type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import { notifyKeyChanged, notifyKeyMiss, recordWriteForWait } from './key-effects.ts';
import { isSegmented, readSegmented } from './segmented.ts';
import {
  type Deletion,
  previousValue,
  trackedRead,
  trackedRemove,
  trackedUpdate,
} from './tracked.ts';

const borrowing = { borrows: true } as const;

/**
 * Reads a string value and counts a keyspace hit or miss. Throws WRONGTYPE for other types. Set
 * `borrows` if the value is used only in the tick in which it is returned.
 */
export function lookUpString(
  call: CommandContext,
  key: Buffer,
  borrows = false,
): MaybePromise<VisibleValue | undefined> {
  return andThen(lookUpWhole(call, key, borrows), requireString);
}

/** Like `lookUpString`, but accepts a key of any type. */
export function lookUpWhole(
  call: CommandContext,
  key: Buffer,
  borrows = false,
): MaybePromise<VisibleValue | undefined> {
  return notifyIfMissing(call, key, countHitOrMiss(call.statistics, peekWhole(call, key, borrows)));
}

/** True if the value has elements, which are stored as separate records. They may be segments. */
export function isCollection(current: VisibleValue | undefined): boolean {
  return current?.kind === siblingKind.collection;
}

/** Returns the kind of the value's elements, or undefined for a whole string or a missing key. */
export function collectionKindOf(current: VisibleValue | undefined): ElementKind | undefined {
  return isCollection(current) ? elementKindOf(current?.bytes[0]) : undefined;
}

export function requireString(current: VisibleValue | undefined): VisibleValue | undefined {
  if (isCollection(current)) throw new RedisError(wrongType);
  return current;
}

/** Like `lookUpWhole`, but does not read the segments of a string. */
export function lookUpAny(
  call: CommandContext,
  key: Buffer,
  borrows = false,
): MaybePromise<VisibleValue | undefined> {
  return notifyIfMissing(call, key, countHitOrMiss(call.statistics, peekKey(call, key, borrows)));
}

/** Like `lookUpString`, for read-modify-write commands. Does not count a hit or miss. */
export function lookUpForWrite(
  call: CommandContext,
  key: Buffer,
  borrows = false,
): MaybePromise<VisibleValue | undefined> {
  return andThen(peekWhole(call, key, borrows), requireString);
}

/** Reads a key of any type without updating statistics or publishing events. */
export function peekKey(
  call: CommandContext,
  key: Buffer,
  borrows = false,
): MaybePromise<VisibleValue | undefined> {
  return call.coordinator.read(call.session.db, key, readOptionsOf(call, borrows));
}

/** Like `peekKey`. If the result `isSegmented`, it has no bytes, and the caller must read the segments. */
export function peekString(
  call: CommandContext,
  key: Buffer,
  borrows: boolean,
): MaybePromise<VisibleValue | undefined> {
  return call.coordinator.readString(call.session.db, key, readOptionsOf(call, borrows));
}

function readOptionsOf(call: CommandContext, borrows: boolean): PlainReadOptions | undefined {
  const { r } = call.session;
  const { sloppy, strict } = call.policy;
  if (r !== undefined || strict !== undefined)
    return { r, strict, sloppy: sloppy === 'read', borrows };
  return borrows ? borrowing : undefined;
}

/** Like `peekKey`, but reassembles the full value of a segmented string. */
export function peekWhole(
  call: CommandContext,
  key: Buffer,
  borrows = false,
): MaybePromise<VisibleValue | undefined> {
  const found = peekString(call, key, borrows);
  if (isPromise(found)) return joinWhenRead(call, pooledCopy(key), found);
  return isSegmented(found) ? joinSegments(call, key) : found;
}

/** Separate from `peekWhole`, so that a cache hit allocates no closure. */
function joinWhenRead(
  call: CommandContext,
  key: Buffer,
  found: PromiseLike<VisibleValue | undefined>,
): PromiseLike<VisibleValue | undefined> {
  return found.then((value) => (isSegmented(value) ? joinSegments(call, key) : value));
}

function joinSegments(call: CommandContext, key: Buffer): MaybePromise<VisibleValue | undefined> {
  return andThen(readSegmented(call, call.session.db, key), ({ before }) => before);
}

/**
 * Like `lookUpString`, for commands that return the value to the client. Under DYN.CONTEXT TRACK,
 * it also records the key's context.
 */
export function readValue(
  call: CommandContext,
  key: Buffer,
  borrows = false,
): MaybePromise<VisibleValue | undefined> {
  return andThen(readAny(call, key, borrows), requireString);
}

/** Like `readValue`, but accepts a key of any type. */
export function readAny(
  call: CommandContext,
  key: Buffer,
  borrows: boolean,
): MaybePromise<VisibleValue | undefined> {
  const { contexts } = call.session;
  if (contexts === undefined) return lookUpWhole(call, key, borrows);
  return notifyIfMissing(
    call,
    key,
    countHitOrMiss(call.statistics, trackedRead(call, key, contexts)),
  );
}

/** Returns the read result unchanged, and publishes a `keymiss` event if the key is missing. */
export function notifyIfMissing(
  call: CommandContext,
  key: Buffer,
  found: MaybePromise<VisibleValue | undefined>,
): MaybePromise<VisibleValue | undefined> {
  if (!call.notifier.isActive) return found;
  const owned = ownedCopy(key);
  const { db } = call.session;
  return andThen(found, (current) => {
    if (current === undefined) notifyKeyMiss(call, owned, db);
    return current;
  });
}

/** Counts a keyspace hit or miss for a value that was read by other means than `lookUpAny`. */
export function countLookup(
  call: CommandContext,
  key: Buffer,
  found: VisibleValue | undefined,
): void {
  if (found !== undefined) call.statistics.hit();
  else {
    call.statistics.miss();
    notifyKeyMiss(call, key);
  }
}

/** Returns the value as a bulk reply, or null for a missing key. */
export function bytesOrNull(current: VisibleValue | undefined): Reply {
  return current === undefined ? null : current.bytes;
}

/**
 * Applies an update and publishes its keyspace events. Under DYN.CONTEXT TRACK, a plain SET uses
 * the key's tracked context. `events` overrides the default events when the update is one step of a
 * larger command.
 */
export function updateKey(
  call: CommandContext,
  key: Buffer,
  change: Update,
  db: number = call.session.db,
  events?: readonly KeyEvent[],
): MaybePromise<UpdateResult> {
  if (!call.notifier.isActive) return changeKey(call, key, change, db);
  const owned = ownedCopy(key);
  const detectsCreation = call.notifier.isEventEnabled(keyEvents.new);
  const returnsOld = change.kind === 'set' && change.readsOld === true;
  return andThen(changeKey(call, key, change, db, detectsCreation), (result) => {
    if (returnsOld && result.before === undefined) notifyKeyMiss(call, owned, db);
    if (!result.applied) return result;
    const done = events ?? eventsOfUpdate(change, result);
    const allEvents =
      result.isCreation === true && done[0] !== keyEvents.new ? [keyEvents.new, ...done] : done;
    if (allEvents.length > 0) notifyKeyChanged(call, db, owned, allEvents);
    return result;
  });
}

function changeKey(
  call: CommandContext,
  key: Buffer,
  change: Update,
  db: number,
  detectsCreation = false,
): MaybePromise<UpdateResult> {
  recordWriteForWait(call, db, key);
  const { contexts, w } = call.session;
  if (contexts !== undefined) {
    const target = { db, key: ownedCopy(key) };
    const ownedChange = copyUpdate(change);
    return contexts.inOrder(() =>
      trackedUpdate(call, target, ownedChange, contexts, detectsCreation),
    );
  }
  const { policy } = call;
  const isDefault = w === undefined && policy === defaultPolicy && !detectsCreation;
  return call.coordinator.update(
    db,
    key,
    change,
    isDefault ? undefined : { w, policy, detectsCreation },
  );
}

/**
 * Deletes a key and returns its previous value. Under DYN.CONTEXT TRACK, it deletes only the
 * siblings that the connection has seen.
 */
export function deleteKey(
  call: CommandContext,
  key: Buffer,
  deletion: Deletion = plainDeletion,
): MaybePromise<VisibleValue | undefined> {
  const { contexts } = call.session;
  return contexts === undefined
    ? andThen(updateKey(call, key, deletion), previousValue)
    : trackedRemove(call, key, deletion, contexts);
}

const plainDeletion: Deletion = { kind: 'delete' };

/** Counts a read result as a keyspace hit or miss, and returns it unchanged. */
export function countHitOrMiss(
  statistics: Statistics,
  found: MaybePromise<VisibleValue | undefined>,
): MaybePromise<VisibleValue | undefined> {
  if (isPromise(found)) return countHitOrMissAsync(statistics, found);
  if (found === undefined) statistics.miss();
  else statistics.hit();
  return found;
}

/** Separate from `countHitOrMiss`, so that a cache hit allocates no closure. */
function countHitOrMissAsync(
  statistics: Statistics,
  found: PromiseLike<VisibleValue | undefined>,
): PromiseLike<VisibleValue | undefined> {
  return found.then((value) => countHitOrMiss(statistics, value));
}
