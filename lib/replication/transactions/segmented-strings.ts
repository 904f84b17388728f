/**
 * Makes a string in segments (model/strings/segments.ts) behave like any other within a transaction,
 * and converts between the two forms.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { type Record, siblingKind } from '../../model/causal/record.ts';
import { coversDot, joinVectors, type VersionVector } from '../../model/causal/version-vector.ts';
import { withoutCollections } from '../../model/causal/visibility.ts';
import { applyUpdate } from '../../model/strings/apply-update.ts';
import {
  defaultSegmentLimits,
  findGeneration,
  SegmentedString,
  type SegmentLimits,
} from '../../model/strings/segments.ts';
import { noExpireCondition, type Update } from '../../model/strings/update.ts';
import { elementKinds } from '../../storage/engine/element-keys.ts';
import type { StagedRecord } from '../../storage/replica/staged-record.ts';
import type { UpdateResult, WriteOptions } from '../operations/coordinator.ts';
import { needsOldBytes } from '../operations/update-core.ts';
import type { KeyElements } from './key-elements.ts';

/** The operations that the enclosing transaction provides (transaction-view.ts). */
export interface StringChanges {
  /** Opens the key's segments. Throws if some of them are corrupt and cannot be restored. */
  segmentsOf(staged: StagedRecord): KeyElements;
  /** Applies an update to the key's own record. */
  updateOwnRecord(staged: StagedRecord, update: Update, options?: WriteOptions): UpdateResult;
  change(staged: StagedRecord, record: Record): void;
  revive(db: number, key: Buffer): void;
  heartbeat(): void;
}

export function damagedStringError(): RedisError {
  return new RedisError(
    'UNAVAILABLE a part of the string is corrupt; restore it from a backup, or replace or delete it',
    'corrupt',
  );
}

export function isSegmented(staged: StagedRecord): boolean {
  return staged.visibleCollectionKind === elementKinds.string;
}

/** Returns undefined unless the key holds a string in segments. */
export function openSegments(
  changes: StringChanges,
  staged: StagedRecord,
): SegmentedString | undefined {
  if (!isSegmented(staged)) return undefined;
  const elements = changes.segmentsOf(staged);
  const generation = findGeneration(elements);
  if (generation !== undefined)
    return new SegmentedString(elements, generation, () => changes.heartbeat());
  // A concurrent write has superseded the value, and only later edits of it remain.
  changes.revive(staged.recordKey.db, staged.recordKey.key);
  return undefined;
}

/** Replaces a whole string, or a missing key, with segments. The expiry stays. */
export function splitString(
  changes: StringChanges,
  staged: StagedRecord,
  limits: SegmentLimits = defaultSegmentLimits,
): SegmentedString {
  const { bytes = emptyBytes, expireAtMs = 0 } = staged.visibleSibling ?? {};
  const generation = staged.issue(staged.vv);
  changes.updateOwnRecord(staged, { kind: 'delete' });
  const segments = SegmentedString.create(changes.segmentsOf(staged), generation, limits, () =>
    changes.heartbeat(),
  );
  segments.write(0, bytes);
  if (expireAtMs !== 0)
    changes.updateOwnRecord(staged, { kind: 'expire', expireAtMs, condition: noExpireCondition });
  return segments;
}

/**
 * True if the update renews the expiry of a large string that is stored whole. A first expiry does not
 * count, because most such values are only read afterwards, which is cheaper in one piece.
 */
export function renewsLargeString(staged: StagedRecord, update: Update): boolean {
  if (update.kind !== 'expire' || update.onlyString === true) return false;
  const shown = staged.visibleSibling;
  if (shown?.kind !== siblingKind.value || shown.expireAtMs === 0) return false;
  return shown.bytes.length > defaultSegmentLimits.maxRewrittenBytes;
}

/** Applies an update to a key for which `isSegmented` is true. */
export function updateSegmented(
  changes: StringChanges,
  staged: StagedRecord,
  update: Update,
  options: WriteOptions | undefined,
): UpdateResult {
  switch (update.kind) {
    case 'append':
    case 'set-range':
    case 'set-bit':
      // The result carries the whole value. Commands avoid this path unless they track contexts.
      joinSegments(changes, staged);
      return changes.updateOwnRecord(staged, update, options);
    case 'increment':
    case 'increment-float':
      rejectIfLong(changes, staged, update);
      joinSegments(changes, staged);
      return changes.updateOwnRecord(staged, update, options);
    default:
      if (options?.context !== undefined && !hasSeenAll(staged, options.context))
        joinSegments(changes, staged);
      return needsOldBytes(update)
        ? updateReturningValue(changes, staged, update, options)
        : changes.updateOwnRecord(staged, update, options);
  }
}

/** No number is written with this many bytes. */
const overlongNumberBytes = 8192;

/** Throws the error of an increment without reading all of a long string. */
function rejectIfLong(changes: StringChanges, staged: StagedRecord, update: Update): void {
  const segments = openSegments(changes, staged);
  if (segments === undefined || segments.length < overlongNumberBytes) return;
  const current = { bytes: segments.read(0, overlongNumberBytes), expireAtMs: 0 };
  const effect = applyUpdate(update, current, staged.nowMs, { maxStringBytes: 0 });
  if (effect.kind === 'error') throw new RedisError(effect.text);
}

function updateReturningValue(
  changes: StringChanges,
  staged: StagedRecord,
  update: Update,
  options: WriteOptions | undefined,
): UpdateResult {
  const segments = openSegments(changes, staged);
  if (segments === undefined) return changes.updateOwnRecord(staged, update, options);
  const before = { bytes: segments.read(0, segments.length), expireAtMs: staged.expireAtMs };
  const anyType =
    update.kind === 'set' ? { ...update, readsOld: false } : { ...update, onlyString: false };
  const result = changes.updateOwnRecord(staged, anyType, options);
  // Edits leave the key's own version vector as it is, so a context must name them too.
  return { ...result, before, vv: joinVectors(result.vv, staged.elements) };
}

/**
 * Prepares a key for which `isSegmented` is true for DYN.PUT or DYN.DEL. The string becomes a sibling,
 * unless the client's context covers it with all its edits.
 */
export function prepareForContext(
  changes: StringChanges,
  staged: StagedRecord,
  context: VersionVector,
): void {
  if (!hasSeenAll(staged, context)) joinSegments(changes, staged);
  else
    changes.change(staged, {
      vv: joinVectors(staged.vv, staged.elements),
      siblings: withoutCollections(staged.record).siblings,
    });
}

function hasSeenAll({ dots, elements, vv }: StagedRecord, context: VersionVector): boolean {
  const edits = elements.filter((dot) => !coversDot(vv, dot));
  return [...dots, ...edits].every((dot) => coversDot(context, dot));
}

function joinSegments(changes: StringChanges, staged: StagedRecord): void {
  const segments = openSegments(changes, staged);
  if (segments === undefined) return;
  const bytes = segments.read(0, segments.length);
  changes.updateOwnRecord(staged, { kind: 'set', bytes, expireAtMs: 'keep' });
}
