/**
 * How the commands of a connection reach the data: with the R and W that it has set (DYN.QUORUM)
 * and the contexts that it has seen (DYN.CONTEXT TRACK). Handlers read and write values through
 * these functions only. A connection that has set neither pays two comparisons for them.
 */
import { own } from '../../base/bytes.ts';
import { RedisError, wrongType } from '../../base/errors.ts';
import { after, isLater, type Later } from '../../base/later.ts';
import { siblingKind } from '../../model/causal/record.ts';
import type { Update, Visible } from '../../model/strings/update.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { ownUpdate } from '../../replication/coordinator/common/borrowed.ts';
import type { UpdateResult } from '../../replication/coordinator/common/coordinator.ts';
import { type ElementKind, elementKindOf } from '../../storage/engine/element-keys.ts';
import type { Call } from '../core/command.ts';
import type { Statistics } from '../diagnostics/statistics.ts';
import { eventsOfUpdate, type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import { noteWrite, notify, tellMiss } from './key-notes.ts';
import {
  type Deletion,
  shownBefore,
  trackedRead,
  trackedRemove,
  trackedUpdate,
} from './tracked.ts';

const borrowing = { borrows: true } as const;

/**
 * The string that a plain GET shows, counted as a hit or a miss. `borrows`: the value is needed
 * only in the turn in which it comes. Other types are refused.
 */
export function lookUp(call: Call, key: Buffer, borrows = false): Later<Visible | undefined> {
  return after(lookUpAny(call, key, borrows), onlyString);
}

/** Whether the key holds a collection, whose elements are records of their own. */
export function isCollection(shown: Visible | undefined): boolean {
  return shown?.kind === siblingKind.collection;
}

/** The kind of the elements that the key has; undefined: it has none. */
export function elementsIn(shown: Visible | undefined): ElementKind | undefined {
  return isCollection(shown) ? elementKindOf(shown?.bytes[0]) : undefined;
}

function onlyString(shown: Visible | undefined): Visible | undefined {
  if (isCollection(shown)) throw new RedisError(wrongType);
  return shown;
}

/** As `lookUp`, for a key of any type. */
export function lookUpAny(call: Call, key: Buffer, borrows = false): Later<Visible | undefined> {
  return orTellMiss(call, key, counted(call.statistics, glance(call, key, borrows)));
}

/** As `lookUp`, for a command that writes what it makes of the string: neither hit nor miss. */
export function lookUpToWrite(
  call: Call,
  key: Buffer,
  borrows = false,
): Later<Visible | undefined> {
  return after(glance(call, key, borrows), onlyString);
}

/** What the key holds, for a command that counts neither as a read nor as a write. */
export function glance(call: Call, key: Buffer, borrows = false): Later<Visible | undefined> {
  const { db, r } = call.session;
  return call.coordinator.read(
    db,
    key,
    r !== undefined ? { r, borrows } : borrows ? borrowing : undefined,
  );
}

/** As `lookUp`, for a command that shows the value to the client: TRACK remembers its context. */
export function readValue(call: Call, key: Buffer, borrows = false): Later<Visible | undefined> {
  return after(readAny(call, key, borrows), onlyString);
}

/** As `readValue`, for a command that passes over keys of other types. */
export function readString(call: Call, key: Buffer): Later<Visible | undefined> {
  return after(readAny(call, key, false), (shown) => (isCollection(shown) ? undefined : shown));
}

function readAny(call: Call, key: Buffer, borrows: boolean): Later<Visible | undefined> {
  const { contexts } = call.session;
  if (contexts === undefined) return lookUpAny(call, key, borrows);
  return counted(call.statistics, trackedRead(call, key, contexts));
}

/** Passes on what a reader has found, and tells if it is nothing. */
export function orTellMiss(
  call: Call,
  key: Buffer,
  found: Later<Visible | undefined>,
): Later<Visible | undefined> {
  if (!call.notifier.isOn) return found;
  const owned = own(key);
  const { db } = call.session;
  return after(found, (shown) => {
    if (shown === undefined) tellMiss(call, owned, db);
    return shown;
  });
}

/** The usual reply of a command that answers a value. */
export function bytesOrNull(shown: Visible | undefined): Reply {
  return shown === undefined ? null : shown.bytes;
}

/**
 * Runs an update and tells of it; a plain SET carries what TRACK remembers of the key. `events`:
 * others than those of the update, for a command that does more than it.
 */
export function update(
  call: Call,
  key: Buffer,
  change: Update,
  db: number = call.session.db,
  events?: readonly KeyEvent[],
): Later<UpdateResult> {
  if (!call.notifier.isOn) return changeKey(call, key, change, db);
  const owned = own(key);
  if (!call.notifier.tells(keyEvents.new)) return toldUpdate(call, owned, change, db, events);
  const kept = ownUpdate(change);
  // Whether the key is new must still be true when it is written.
  const begun = call.coordinator.exclusive(db, [owned], (inside) =>
    after(inside.read(db, owned, borrowing), (shown) => {
      const isNew = shown === undefined;
      return { done: toldUpdate({ ...call, coordinator: inside }, owned, kept, db, events, isNew) };
    }),
  );
  return after(begun, ({ done }) => done);
}

function toldUpdate(
  call: Call,
  key: Buffer,
  change: Update,
  db: number,
  events: readonly KeyEvent[] | undefined,
  isNew = false,
): Later<UpdateResult> {
  const shows = change.kind === 'set' && change.readsOld === true;
  return after(changeKey(call, key, change, db), (result) => {
    if (shows && result.before === undefined) tellMiss(call, key, db);
    if (!result.applied) return result;
    const done = events ?? eventsOfUpdate(change, result);
    const told = isNew && done[0] !== keyEvents.new ? [keyEvents.new, ...done] : done;
    if (told.length > 0) notify(call, db, key, told);
    return result;
  });
}

function changeKey(call: Call, key: Buffer, change: Update, db: number): Later<UpdateResult> {
  noteWrite(call, db, key);
  const { contexts, w } = call.session;
  if (contexts !== undefined) {
    const target = { db, key: own(key) };
    const kept = ownUpdate(change);
    return contexts.inOrder(() => trackedUpdate(call, target, kept, contexts));
  }
  return w === undefined
    ? call.coordinator.update(db, key, change)
    : call.coordinator.update(db, key, change, { w });
}

/**
 * Deletes a key and returns its value. Under TRACK it deletes what the connection has seen of it.
 */
export function remove(
  call: Call,
  key: Buffer,
  deletion: Deletion = plainDeletion,
): Later<Visible | undefined> {
  const { contexts } = call.session;
  return contexts === undefined
    ? after(update(call, key, deletion), shownBefore)
    : trackedRemove(call, key, deletion, contexts);
}

const plainDeletion: Deletion = { kind: 'delete' };

/**
 * For updates that refuse other types than strings. Older members don't know it, but as long as
 * there are some, there are no other types.
 */
export function stringsOnly({ ports }: Call): { readonly onlyString?: true } {
  return ports.cluster.members.allCan('collections') ? { onlyString: true } : {};
}

/** Counts what a reader has found as a hit, or as a miss. */
export function counted(
  statistics: Statistics,
  found: Later<Visible | undefined>,
): Later<Visible | undefined> {
  if (isLater(found)) return countedLater(statistics, found);
  if (found === undefined) statistics.miss();
  else statistics.hit();
  return found;
}

/** Separate from `counted`, so that an answer from the cache needs no closure. */
function countedLater(
  statistics: Statistics,
  found: PromiseLike<Visible | undefined>,
): PromiseLike<Visible | undefined> {
  return found.then((value) => counted(statistics, value));
}
