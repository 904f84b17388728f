/**
 * What an update makes of a record, as a pure step: the heart of every write without a context of
 * the client's own. A plain write covers all that the coordinating replica holds, the elements of
 * a collection included; EXPIRE, PERSIST and GETEX replace the winner alone and keep its order.
 */
import { assert } from '../../../base/assert.ts';
import { emptyBytes, unborrowed } from '../../../base/bytes.ts';
import { RedisError, wrongType } from '../../../base/errors.ts';
import {
  merge,
  plainSibling,
  put,
  putCoveringAll,
  type Record,
  remove,
  replace,
  type Sibling,
  siblingKind,
} from '../../../model/causal/record.ts';
import {
  compareDots,
  covered,
  type Dot,
  including,
  join,
  type VersionVector,
} from '../../../model/causal/version-vector.ts';
import {
  holdsCollection,
  liveSiblings,
  visible,
  winner,
  withoutCollections,
} from '../../../model/causal/visible.ts';
import { type ApplyLimits, applyUpdate } from '../../../model/strings/apply.ts';
import type { Effect, Update, Visible } from '../../../model/strings/update.ts';
import { type Current, HeldRow } from '../../../storage/records/current.ts';
import { collectionValue, fillsIn } from '../../../storage/records/fills.ts';
import type { Decision } from '../../../storage/replica/replica.ts';
import type { PutRequest, UpdateResult } from './coordinator.ts';

/** A write whose outcome does not depend on what is there. */
export type BlindSet = Extract<Update, { kind: 'set' }> & { readonly expireAtMs: number };

/** Elements are merged one by one, so there is nothing that a client could settle. */
export const noSiblings =
  'WRONGTYPE the key holds a collection, which has no siblings and no context: its elements are ' +
  'merged one by one, and read by the commands of its type, or by DYN.GET key FIELD name';

export interface UpdateLimits extends ApplyLimits {
  /** Versions of one key. */
  readonly siblingLimit: number;
}

/** `given`: replaces all that the replica holds as what the write has seen (TRACK). */
export function decideUpdate(
  current: Current,
  update: Update,
  limits: UpdateLimits,
  given: VersionVector | undefined,
): Decision<UpdateResult> {
  // What a client has seen of a key says nothing of its elements.
  const context = given && !holdsCollection(current.record) ? given : undefined;
  if (context === undefined && readsNothing(update)) return overwrite(current, update);
  const seen = visible(current.record, current.nowMs);
  if (seen?.kind === siblingKind.collection && !mayMeetCollection(update)) {
    throw new RedisError(wrongType);
  }
  const effect = applyUpdate(update, seen, current.nowMs, limits);
  if (effect.kind === 'error') throw new RedisError(effect.text);
  const record = write(current, update, effect, context) ?? endLosers(current, update);
  if (record !== undefined) checkSiblings(current, record, limits.siblingLimit);
  const result: UpdateResult = {
    applied: effect.kind !== 'none',
    before:
      seen !== undefined && answersOld(update)
        ? { bytes: unborrowed(seen.bytes), expireAtMs: seen.expireAtMs }
        : undefined,
    after: update.kind === 'set-bit' ? undefined : seenAfter(effect, seen),
    vv: seenBy(current, record, context),
  };
  return record === undefined ? { result } : { record, result };
}

/** A plain write that asks nothing of what is there: it replaces it, unread. */
function overwrite(current: Current, update: BlindSet): Decision<UpdateResult> {
  const dot = current.issue(current.vv);
  const held = { vv: allSeen(current) };
  const record = putCoveringAll(held, plainSibling(dot, update.bytes, update.expireAtMs));
  return { record, result: { applied: true, before: undefined, after: update, vv: record.vv } };
}

/** DYN.PUT and DYN.DEL: exactly what the client has seen is replaced. */
export function decidePut(
  current: Current,
  request: PutRequest,
  siblingLimit: number,
): Decision<UpdateResult> {
  const { context, value } = request;
  const seen = (vv: VersionVector): UpdateResult => ({
    applied: true,
    before: undefined,
    after: undefined,
    vv,
  });
  const shown = visible(current.record, current.nowMs);
  if (shown?.kind === siblingKind.collection) throw new RedisError(noSiblings);
  // Even an expired collection would hide a value, and its elements end with it.
  const held = { ...withoutCollections(current.record), vv: allSeen(current) };
  if (value === undefined) {
    const record = remove(holdsCollection(current.record) ? held : current.record, context);
    const result = seen(context);
    return record === current.record ? { result } : { record, result };
  }
  const fresh = newSibling(current, context);
  const record = put(held, context, {
    ...fresh,
    expireAtMs: request.expireAtMs,
    bytes: value,
  });
  checkSiblings(current, record, siblingLimit);
  return { record, result: seen(including(context, fresh.dot)) };
}

/**
 * A plain write once more, over winners it had not seen; `first`: as it was written before. One
 * that is later by more than the clocks can be `apart` has come after it and stays: a coordinator
 * that stood still, or was cut off, hears of such writes, and its own was repeated by others.
 */
export function decideCovering(
  current: Current,
  first: Sibling,
  unseen: readonly Record[],
  apart: number,
): Decision<UpdateResult> {
  const record = unseen.reduce(merge, current.record);
  const result = { applied: true, before: undefined, after: first, vv: record.vv };
  const latest = winner(record.siblings);
  const isOutrun = latest !== undefined && latest.order > first.order + apart;
  if (isOutrun || isSuperseded(record, first.dot)) return { record, result };
  const dot = current.issue(record.vv);
  const held = { vv: allSeen({ vv: record.vv, elements: current.elements }) };
  const again = putCoveringAll(held, { ...first, dot, order: dot.stamp });
  return { record: again, result: { ...result, vv: again.vv } };
}

/** A later write has seen this one and replaced it. */
function isSuperseded({ vv, siblings }: Record, dot: Dot): boolean {
  return covered(vv, dot) && !siblings.some((sibling) => compareDots(sibling.dot, dot) === 0);
}

/** Checked where a write is coordinated; merging never refuses. */
function checkSiblings(current: Current, record: Record, siblingLimit: number): void {
  const { length } = current.record.siblings;
  if (record.siblings.length <= Math.max(length, siblingLimit)) return;
  throw new RedisError(
    `TOOMANYSIBLINGS the key has ${length} siblings, the limit is ${siblingLimit}; ` +
      'read them with DYN.GET and write the merged value with its context',
  );
}

/** A write with a context has seen that and itself; without one, all that the replica holds. */
function seenBy(
  current: Current,
  record: Record | undefined,
  context: VersionVector | undefined,
): VersionVector {
  if (record === undefined) return current.record.vv;
  if (context === undefined) return record.vv;
  const own = record.siblings.find(({ dot }) => !covered(current.record.vv, dot));
  return own === undefined ? context : including(context, own.dot);
}

function write(
  current: Current,
  update: Update,
  effect: Effect,
  context: VersionVector | undefined,
): Record | undefined {
  if (effect.kind === 'none' || effect.kind === 'error') return undefined;
  const fresh = newSibling(current, context);
  if (effect.kind === 'expiry' || update.kind === 'expire') {
    const old = visible(current.record, current.nowMs);
    assert(old !== undefined, 'an expiry is set on what is there');
    const next: Sibling =
      effect.kind === 'expiry'
        ? { ...withAllFills(old, current.record), dot: fresh.dot, expireAtMs: effect.expireAtMs }
        : { ...fresh, kind: siblingKind.tombstone };
    // A collection has one expiry, whatever two sides of a split have set.
    const siblings = current.record.siblings.filter(
      (one) => one === old || one.kind !== siblingKind.collection,
    );
    const vv = next.kind === siblingKind.tombstone ? allSeen(current) : current.record.vv;
    return replace({ vv, siblings }, old.dot, next);
  }
  const next: Sibling =
    effect.kind === 'delete'
      ? { ...fresh, kind: siblingKind.tombstone }
      : plainSibling(fresh.dot, effect.bytes, effect.expireAtMs);
  return context === undefined
    ? putCoveringAll({ vv: allSeen(current) }, next)
    : put(current.record, context, next);
}

/** A collection that two sides of a split have made anew has the elements of both. */
function withAllFills(shown: Sibling, record: Record): Sibling {
  if (record.siblings.length === 1 || shown.kind !== siblingKind.collection) return shown;
  return { ...shown, bytes: collectionValue(shown.bytes[0] as number, fillsIn(record)) };
}

/**
 * A delete that finds no winner still ends the losers that a tombstone or an expired value hides.
 */
function endLosers(current: Current, update: Update): Record | undefined {
  if (update.kind !== 'delete' || liveSiblings(current.record, current.nowMs).length === 0) {
    return undefined;
  }
  const fresh = newSibling(current, undefined);
  return putCoveringAll({ vv: allSeen(current) }, { ...fresh, kind: siblingKind.tombstone });
}

/** All that the replica holds of a key, and of its elements. */
function allSeen({ vv, elements }: Pick<Current, 'elements' | 'vv'>): VersionVector {
  return elements.length === 0 ? vv : join(vv, elements);
}

/** Whether Redis runs the command on a key of any type. */
function mayMeetCollection(update: Update): boolean {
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

/** A value without bytes under a dot of its own. */
function newSibling(current: Current, context: VersionVector | undefined): Sibling {
  return plainSibling(current.issue(context ?? current.record.vv), emptyBytes);
}

export function readsNothing(update: Update): update is BlindSet {
  if (update.kind !== 'set' || update.expireAtMs === 'keep') return false;
  return update.condition === undefined && update.readsOld !== true;
}

/** The result of a `BlindSet`. What it has seen is read from its row only when asked for. */
export class Overwritten implements UpdateResult {
  readonly applied = true;
  readonly before = undefined;
  readonly after = undefined;
  readonly #row: Buffer;

  constructor(row: Buffer) {
    this.#row = row;
  }

  get vv(): VersionVector {
    return new HeldRow(this.#row, 0).vv;
  }
}

/** Whether a command wants the value before the change; copying it costs. */
function answersOld(update: Update): boolean {
  switch (update.kind) {
    case 'set':
      return update.readsOld === true;
    case 'append':
    case 'set-range':
    case 'increment':
    case 'increment-float':
      return false;
    case 'set-bit':
    case 'expire':
    case 'persist':
    case 'delete':
      return true;
  }
}

function seenAfter(effect: Effect, seen: Sibling | undefined): Visible | undefined {
  switch (effect.kind) {
    case 'value':
      return effect;
    case 'expiry':
      return { bytes: emptyBytes, expireAtMs: effect.expireAtMs };
    case 'none':
      return seen && { bytes: unborrowed(seen.bytes), expireAtMs: seen.expireAtMs };
    default:
      return undefined;
  }
}
