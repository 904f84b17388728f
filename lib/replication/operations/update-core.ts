/**
 * Pure functions that apply an update to a record. They are the core of every write without a
 * client-supplied context. A plain write supersedes everything that the coordinator's replica
 * holds, including the elements of a collection. EXPIRE, PERSIST and GETEX replace only the winning
 * sibling and keep its order.
 */

import { assert } from '../../base/assert.ts';
import { copyUnlessLarge, emptyBytes } from '../../base/bytes.ts';
import { RedisError, wrongType } from '../../base/errors.ts';
import { mergeCounterSiblings } from '../../model/causal/counter-merge.ts';
import {
  asExpiryChange,
  asFolded,
  asIncrement,
  asOverwrite,
  asReset,
  type CounterContext,
  counterTombstone,
  singleNodeCounters,
} from '../../model/causal/counter-writes.ts';
import {
  mergeRecords,
  plainSibling,
  putCoveringAll,
  putSibling,
  type Record,
  removeSiblings,
  replaceSibling,
  type Sibling,
  siblingKind,
} from '../../model/causal/record.ts';
import {
  compareDots,
  coversDot,
  type Dot,
  joinVectors,
  type VersionVector,
  withDot,
} from '../../model/causal/version-vector.ts';
import {
  holdsCollection,
  liveSiblings,
  visibleSibling,
  winningSibling,
  withoutCollections,
} from '../../model/causal/visibility.ts';
import { counterType } from '../../model/counters/amounts.ts';
import { isLiveShare } from '../../model/counters/counter.ts';
import type { Fold } from '../../model/counters/folding.ts';
import { type ApplyLimits, applyUpdate } from '../../model/strings/apply-update.ts';
import type { Update, UpdateEffect, VisibleValue } from '../../model/strings/update.ts';
import { encodeSuccessorMeta } from '../../storage/records/base-snapshots.ts';
import { type CurrentRecord, LazyRecord } from '../../storage/records/current-record.ts';
import type { MutationResult } from '../../storage/replica/replica.ts';
import type { PutRequest, UpdateResult } from './coordinator.ts';

/** A SET whose outcome does not depend on the current value. */
export type BlindSet = Extract<Update, { kind: 'set' }> & { readonly expireAtMs: number };

/** Collections are merged element by element, so there are no siblings for a client to resolve. */
export const collectionHasNoSiblingsMessage =
  'WRONGTYPE the key holds a collection, which has no siblings or context because its ' +
  'elements are merged individually; read it with the commands for its type or with ' +
  'DYN.GET key FIELD name';

export interface UpdateLimits extends ApplyLimits {
  /** Maximum number of siblings per key. */
  readonly siblingLimit: number;
}

/**
 * With a `clientContext` (TRACK), the write supersedes only the siblings that the context covers.
 */
export function executeUpdate(
  current: CurrentRecord,
  update: Update,
  limits: UpdateLimits,
  clientContext: VersionVector | undefined,
  counters: CounterContext = singleNodeCounters,
): MutationResult<UpdateResult> {
  // A client's context does not cover the elements of a collection.
  const context = clientContext && !holdsCollection(current.record) ? clientContext : undefined;
  if (context === undefined && isBlindSet(update)) return overwrite(current, update, counters);
  if (context !== undefined && update.kind === 'delete') return removeSeen(current, context);
  const existing = visibleSibling(current.record, current.nowMs);
  if (existing?.kind === siblingKind.collection && !acceptsAnyType(update)) {
    throw new RedisError(wrongType);
  }
  const effect = applyUpdate(update, existing, current.nowMs, limits);
  if (effect.kind === 'error') throw new RedisError(effect.text);
  const record =
    write(current, update, effect, context, counters) ?? deleteHiddenSiblings(current, update);
  if (record !== undefined) checkSiblings(current, record, limits.siblingLimit);
  const result: UpdateResult = {
    applied: effect.kind !== 'none',
    before: existing && valueBefore(update, existing),
    after: update.kind === 'set-bit' ? undefined : valueAfter(update, effect, existing),
    vv: contextAfterWrite(current, record, context),
  };
  return record === undefined ? { result } : { record, result };
}

/** Deletes the siblings that `context` covers, and reports the value that they showed. */
function removeSeen(current: CurrentRecord, context: VersionVector): MutationResult<UpdateResult> {
  const siblings = current.record.siblings.filter(({ dot }) => coversDot(context, dot));
  const seen = visibleSibling({ vv: context, siblings }, current.nowMs);
  const before = seen && { bytes: copyUnlessLarge(seen.bytes), expireAtMs: seen.expireAtMs };
  const record = withCounterTombstone(current, removeSiblings(current.record, context));
  const result = { applied: true, before, after: undefined, vv: context };
  return record.vv.length === 0 ? { result } : { record, result };
}

/** Without a tombstone, a concurrent increment would bring back the whole of a removed counter. */
function withCounterTombstone(current: CurrentRecord, remaining: Record): Record {
  const previous = remaining.siblings.length === 0 ? previousCounter(current) : undefined;
  if (previous?.counter === undefined) return remaining;
  return putCoveringAll(remaining, counterTombstone(current.issue(remaining.vv), previous));
}

/** Returns the winning sibling if it may have increments for a reset to cancel. */
function previousCounter(current: CurrentRecord): Sibling | undefined {
  return current.mayHaveCounter === false ? undefined : winningSibling(current.record.siblings);
}

function replacing(current: CurrentRecord, next: Sibling, counters: CounterContext): Sibling {
  return asOverwrite(next, previousCounter(current), counterType.integer, current.nowMs, counters);
}

function tombstoneFor(current: CurrentRecord, fresh: Sibling): Sibling {
  return asReset({ ...fresh, kind: siblingKind.tombstone }, previousCounter(current));
}

/** Replaces the record without reading its value. */
function overwrite(
  current: CurrentRecord,
  update: BlindSet,
  counters: CounterContext,
): MutationResult<UpdateResult> {
  const dot = current.issue(current.vv);
  const held = { vv: fullVersionVector(current) };
  const next = replacing(current, plainSibling(dot, update.bytes, update.expireAtMs), counters);
  const record = putCoveringAll(held, next);
  return { record, result: { applied: true, before: undefined, after: update, vv: record.vv } };
}

/**
 * Implements DYN.PUT and DYN.DEL, which replace exactly the siblings that the client's context
 * covers.
 */
export function executePut(
  current: CurrentRecord,
  request: PutRequest,
  siblingLimit: number,
  counters: CounterContext = singleNodeCounters,
): MutationResult<UpdateResult> {
  const { context, value } = request;
  const resultWith = (vv: VersionVector): UpdateResult => ({
    applied: true,
    before: undefined,
    after: undefined,
    vv,
  });
  const shown = visibleSibling(current.record, current.nowMs);
  if (shown?.kind === siblingKind.collection) throw new RedisError(collectionHasNoSiblingsMessage);
  // Drop even an expired collection, along with its elements, because it would hide the new value.
  const held = { ...withoutCollections(current.record), vv: fullVersionVector(current) };
  if (value === undefined) {
    const record = removeSiblings(holdsCollection(current.record) ? held : current.record, context);
    const result = resultWith(context);
    return record === current.record
      ? { result }
      : { record: withCounterTombstone(current, record), result };
  }
  const fresh = newSibling(current, context);
  const next = replacing(current, plainSibling(fresh.dot, value, request.expireAtMs), counters);
  const record = putSibling(held, context, next);
  checkSiblings(current, record, siblingLimit);
  return { record, result: resultWith(withDot(context, fresh.dot)) };
}

/**
 * Repeats the plain write `first` so that it supersedes the winning siblings that it had not seen.
 * A winner that is newer by more than `maxSkew` really was written later, and is kept. A
 * coordinator sees such writes after a process pause or a network partition, during which its own
 * write was retried on another node.
 */
export function executeSecondRound(
  current: CurrentRecord,
  first: Sibling,
  unseen: readonly Record[],
  maxSkew: number,
): MutationResult<UpdateResult> {
  const record = unseen.reduce(mergeRecords, current.record);
  const result = { applied: true, before: undefined, after: first, vv: record.vv };
  const latest = winningSibling(record.siblings);
  const hasLaterWinner = latest !== undefined && writtenAt(latest) > first.order + maxSkew;
  if (hasLaterWinner || isSuperseded(record, first.dot)) return { record, result };
  const dot = current.issue(record.vv);
  const held = { vv: fullVersionVector({ vv: record.vv, elements: current.elements }) };
  const rewritten = putCoveringAll(held, asReset({ ...first, dot, order: dot.timestamp }, latest));
  return { record: rewritten, result: { ...result, vv: rewritten.vv } };
}

/** Rewrites a counter in less space. Values that conflict with it are kept. */
export function executeFold(current: CurrentRecord, fold: Fold): Record | undefined {
  const { vv, siblings: stored } = current.record;
  const siblings = mergeCounterSiblings(stored);
  const shown = visibleSibling(current.record, current.nowMs);
  const folded = shown && asFolded(shown, 1 + stored.length - siblings.length, fold);
  return (
    folded && replaceSibling({ vv, siblings }, folded.dot, { ...folded, dot: current.issue(vv) })
  );
}

function writtenAt({ counter, dot, order }: Sibling): number {
  return counter?.shares.some(isLiveShare) === true ? dot.timestamp : order;
}

/** True if a later write has seen and replaced the write identified by `dot`. */
function isSuperseded({ vv, siblings }: Record, dot: Dot): boolean {
  return coversDot(vv, dot) && !siblings.some((sibling) => compareDots(sibling.dot, dot) === 0);
}

/** Enforces the sibling limit on the coordinator. Merges on replicas are never rejected. */
function checkSiblings(current: CurrentRecord, record: Record, siblingLimit: number): void {
  const { length } = current.record.siblings;
  if (record.siblings.length <= Math.max(length, siblingLimit)) return;
  throw new RedisError(
    `TOOMANYSIBLINGS the key has ${length} siblings, the limit is ${siblingLimit}; ` +
      'read them with DYN.GET and write the merged value with its context',
  );
}

/**
 * Returns the writer's new context: `context` plus this write, or the record's whole version vector
 * if no context was given.
 */
function contextAfterWrite(
  current: CurrentRecord,
  record: Record | undefined,
  context: VersionVector | undefined,
): VersionVector {
  if (record === undefined) return current.record.vv;
  if (context === undefined) return record.vv;
  const own = record.siblings.find(({ dot }) => !coversDot(current.record.vv, dot));
  return own === undefined ? context : withDot(context, own.dot);
}

function write(
  current: CurrentRecord,
  update: Update,
  effect: UpdateEffect,
  context: VersionVector | undefined,
  counters: CounterContext,
): Record | undefined {
  if (effect.kind === 'none' || effect.kind === 'error') return undefined;
  const fresh = newSibling(current, context);
  if (effect.kind === 'expiry' || update.kind === 'expire') {
    const old = visibleSibling(current.record, current.nowMs);
    assert(old !== undefined, 'an expiry can only be set on an existing value');
    const next: Sibling =
      effect.kind === 'expiry'
        ? asExpiryChange({
            ...withAllSnapshots(old, current.record),
            dot: fresh.dot,
            expireAtMs: effect.expireAtMs,
          })
        : tombstoneFor(current, fresh);
    // A collection has a single expiry, even if both sides of a network partition set one.
    const siblings = mergeCounterSiblings(current.record.siblings).filter(
      (sibling) => sibling === old || sibling.kind !== siblingKind.collection,
    );
    const vv = next.kind === siblingKind.tombstone ? fullVersionVector(current) : current.record.vv;
    return replaceSibling({ vv, siblings }, old.dot, next);
  }
  const next: Sibling =
    effect.kind === 'delete'
      ? tombstoneFor(current, fresh)
      : valueFor(
          current,
          update,
          plainSibling(fresh.dot, effect.bytes, effect.expireAtMs),
          counters,
        );
  return context === undefined
    ? putCoveringAll({ vv: fullVersionVector(current) }, next)
    : putSibling(current.record, context, next);
}

function valueFor(
  current: CurrentRecord,
  { kind }: Update,
  next: Sibling,
  counters: CounterContext,
): Sibling {
  if (kind !== 'increment' && kind !== 'increment-float') return replacing(current, next, counters);
  const type = kind === 'increment' ? counterType.integer : counterType.float;
  return asIncrement(next, winningSibling(current.record.siblings), type, current.nowMs, counters);
}

/** A collection recreated on both sides of a network partition keeps the elements of both. */
function withAllSnapshots(visibleSibling: Sibling, record: Record): Sibling {
  if (record.siblings.length === 1 || visibleSibling.kind !== siblingKind.collection)
    return visibleSibling;
  return {
    ...visibleSibling,
    bytes: encodeSuccessorMeta(visibleSibling.bytes[0] as number, record),
  };
}

/**
 * When a delete finds no visible value, removes any live siblings hidden behind a winning tombstone
 * or expired value.
 */
function deleteHiddenSiblings(current: CurrentRecord, update: Update): Record | undefined {
  if (update.kind !== 'delete' || liveSiblings(current.record, current.nowMs).length === 0) {
    return undefined;
  }
  const fresh = newSibling(current, undefined);
  return putCoveringAll({ vv: fullVersionVector(current) }, tombstoneFor(current, fresh));
}

/** Returns a version vector that covers the key and all its elements on this replica. */
function fullVersionVector({
  vv,
  elements,
}: Pick<CurrentRecord, 'elements' | 'vv'>): VersionVector {
  return elements.length === 0 ? vv : joinVectors(vv, elements);
}

/** True if Redis allows the command on a key of any type. */
function acceptsAnyType(update: Update): boolean {
  switch (update.kind) {
    case 'set':
      return update.readsOld !== true;
    case 'expire':
    case 'persist':
    case 'delete':
      return update.onlyString !== true;
    default:
      return false;
  }
}

/** Creates an empty sibling with a new dot. */
function newSibling(current: CurrentRecord, context: VersionVector | undefined): Sibling {
  return plainSibling(current.issue(context ?? current.record.vv), emptyBytes);
}

export function isBlindSet(update: Update): update is BlindSet {
  if (update.kind !== 'set' || update.expireAtMs === 'keep') return false;
  return update.condition === undefined && update.readsOld !== true;
}

/** The result of a `BlindSet`. Its version vector is decoded lazily from the row. */
export class BlindSetResult implements UpdateResult {
  readonly applied = true;
  readonly before = undefined;
  readonly after = undefined;
  readonly #row: Buffer;

  constructor(row: Buffer) {
    this.#row = row;
  }

  get vv(): VersionVector {
    return new LazyRecord(this.#row, 0).vv;
  }
}

/** True if the command needs the previous bytes. Other commands avoid the cost of copying them. */
export function needsOldBytes(update: Update): boolean {
  switch (update.kind) {
    case 'set':
      return update.readsOld === true;
    case 'append':
    case 'set-range':
    case 'increment':
    case 'increment-float':
      return false;
    case 'set-bit':
      return true;
    case 'expire':
    case 'persist':
    case 'delete':
      return update.onlyString === true;
  }
}

function valueBefore(update: Update, seen: Sibling): VisibleValue | undefined {
  if (needsOldBytes(update)) return copyValue(seen);
  const { kind } = update;
  return kind === 'expire' || kind === 'persist' || kind === 'delete' ? omitBytes(seen) : undefined;
}

function copyValue({ bytes, expireAtMs }: Sibling): VisibleValue {
  return { bytes: copyUnlessLarge(bytes), expireAtMs };
}

function omitBytes({ expireAtMs }: Pick<Sibling, 'expireAtMs'>): VisibleValue {
  return { bytes: emptyBytes, expireAtMs };
}

function valueAfter(
  update: Update,
  effect: UpdateEffect,
  seen: Sibling | undefined,
): VisibleValue | undefined {
  switch (effect.kind) {
    case 'value':
      return effect;
    case 'expiry':
      return omitBytes(effect);
    case 'none':
      return seen && (update.kind === 'set-range' ? copyValue(seen) : omitBytes(seen));
    default:
      return undefined;
  }
}

/**
 * True if `merged` has a winning sibling that `write` has not seen, unless `write` has itself been
 * superseded (rule: sequential write order).
 */
export function hasUnseenWinner(write: Record, merged: Record): boolean {
  const winner = winningSibling(merged.siblings);
  if (winner === undefined) return false;
  // A plain write cancels the increments that it has seen, so any that remain are unseen.
  const hasIncrements =
    merged.siblings.length > 1 && winner.counter?.shares.some(isLiveShare) === true;
  if (!hasIncrements && coversDot(write.vv, winner.dot)) return false;
  return write.siblings.every(({ dot }) =>
    merged.siblings.some((sibling) => compareDots(sibling.dot, dot) === 0),
  );
}
