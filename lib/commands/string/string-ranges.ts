/** Reads and writes parts of a string, which may be stored whole or in segments. */

import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, isPromise, type MaybePromise, mapResult } from '../../base/maybe-promise.ts';
import { stringTooLongMessage } from '../../model/strings/apply-update.ts';
import { type StringView, viewOfBytes } from '../../model/strings/segments.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { UpdateResult } from '../../replication/operations/coordinator.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import {
  countLookup,
  lookUpForWrite,
  lookUpString,
  peekString,
  requireString,
  updateKey,
} from '../keyspace/access.ts';
import { notifyKeyChanged, recordWriteForWait } from '../keyspace/key-effects.ts';
import { isSegmented } from '../keyspace/segmented.ts';
import { eventsOfUpdate, type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import { argument, copyArguments, firstKey } from '../protocol/arguments.ts';
import { atomicOnlyHandler, currentTransaction } from '../transactions/atomic-handler.ts';

/** Computes a reply from a string, which is undefined if the key is missing. */
export type RangeRead = (value: StringView | undefined) => Reply;

/**
 * Creates the handler of a command that reads parts of its first key. `parse` must not retain the
 * arguments. Segments are read where they are, in a transaction.
 */
export function rangeReader(
  parse: (call: CommandContext, args: readonly Buffer[]) => RangeRead,
): Handler {
  const inside: Handler = (call, args) => readRanges(call, argument(args, 1), parse(call, args));
  const atomically = atomicOnlyHandler(inside, firstKey);
  return (call, borrowedArgs) => {
    if (call.txn !== undefined) return inside(call, borrowedArgs);
    const read = parse(call, borrowedArgs);
    const found = peekString(call, argument(borrowedArgs, 1), true);
    const args = isPromise(found) ? copyArguments(borrowedArgs) : borrowedArgs;
    return andThen(found, (value) => {
      if (isSegmented(value)) return atomically(call, args);
      countLookup(call, argument(args, 1), value);
      return read(viewOf(requireString(value)));
    });
  };
}

/** Must run inside a transaction. Counts a keyspace hit or miss. */
export function readRanges(
  call: CommandContext,
  key: Buffer,
  read: RangeRead,
): MaybePromise<Reply> {
  const segments = currentTransaction(call).segments(call.session.db, key);
  if (segments === undefined)
    return andThen(lookUpString(call, key, true), (value) => read(viewOf(value)));
  call.statistics.hit();
  return read(segments);
}

/** Must run inside a transaction. The result is valid until the next write. */
export function viewForEdit(call: CommandContext, key: Buffer): StringView | undefined {
  return (
    currentTransaction(call).segments(call.session.db, key) ??
    viewOf(lookUpForWrite(call, key, true) as VisibleValue | undefined)
  );
}

function viewOf(value: VisibleValue | undefined): StringView | undefined {
  return value && viewOfBytes(value.bytes);
}

type Edit = Extract<Update, { readonly kind: 'append' | 'set-range' }>;

/** Applies an edit, and returns the new length. `events` replaces the default events. */
export function editString(
  call: CommandContext,
  key: Buffer,
  edit: Edit,
  events?: readonly KeyEvent[],
): MaybePromise<number> {
  const { deps, notifier, session, txn } = call;
  const { db } = session;
  const { bytes } = edit;
  const givenOffset = edit.kind === 'append' ? undefined : edit.offset;
  // A causal context stands for a whole value.
  const opened =
    session.contexts === undefined
      ? txn?.segmentsToEdit(db, key, givenOffset, bytes.length, deps.bulkLimits)
      : undefined;
  if (opened === undefined) return mapResult(updateKey(call, key, edit, db, events), lengthAfter);
  const { segments, isCreation } = opened;
  const { length } = segments;
  if (bytes.length === 0 && edit.kind === 'set-range') return length;
  const offset = givenOffset ?? length;
  const end = Math.max(length, offset + bytes.length);
  if (end > length && end > deps.settings.number('proto-max-bulk-len'))
    throw new RedisError(stringTooLongMessage);
  recordWriteForWait(call, db, key);
  // An empty APPEND counts as a modification, for WATCH too.
  if (bytes.length === 0) segments.write(length - 1, segments.read(length - 1, length));
  else segments.write(offset, bytes);
  if (notifier.isActive) {
    const own = events ?? eventsOfUpdate(edit, appliedEdit);
    const all = isCreation ? [keyEvents.new, ...own] : own;
    if (all.length > 0) notifyKeyChanged(call, db, ownedCopy(key), all);
  }
  return end;
}

const appliedEdit: UpdateResult = { applied: true, before: undefined, after: undefined, vv: [] };

function lengthAfter({ after }: UpdateResult): number {
  return after?.bytes.length ?? 0;
}
