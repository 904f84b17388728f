/**
 * Adds counter state to the sibling that a write creates (rule: counter merge). In each function,
 * `previous` is the winning sibling that the write replaces, even a tombstone or an expired value.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { amountBetween, type CounterType, parseAmount } from '../counters/amounts.ts';
import {
  addIncrement,
  type Counter,
  clearCounter,
  emptyCounter,
  resetCounter,
} from '../counters/counter.ts';
import { type Fold, foldCounter } from '../counters/folding.ts';
import { counterOf } from './counter-merge.ts';
import { timestampFromMs } from './hybrid-clock.ts';
import { type Sibling, siblingKind } from './record.ts';
import type { Dot } from './version-vector.ts';
import { isExpired } from './visibility.ts';

/** What a writer knows about its ring. */
export interface CounterContext {
  /** True if this node does not own the key, and so has not seen its earlier increments. */
  readonly isFallback: boolean;
  /** True if a value may be given counter state. One that has it always keeps it. */
  isEnabled(): boolean;
  /** The wall-clock time at which this node last started, stalled or lost contact with a member. */
  outageAtMs(): number;
  /** True while a member is down. */
  isInOutage(): boolean;
  /** True while a member is down, or the ring is linked to another region. */
  mayHaveUnseenWriters(): boolean;
}

/** A single node has no concurrent writes to merge. */
export const singleNodeCounters: CounterContext = {
  isFallback: false,
  isEnabled: () => false,
  outageAtMs: () => 0,
  isInOutage: () => false,
  mayHaveUnseenWriters: () => false,
};

/** Records `next` as an increment of `previous`. A change to or from infinity is a reset. */
export function asIncrement(
  next: Sibling,
  previous: Sibling | undefined,
  type: CounterType,
  nowMs: number,
  context: CounterContext,
): Sibling {
  if (previous?.counter === undefined && !context.isEnabled()) return next;
  const exists = previous?.kind === siblingKind.value && !isExpired(previous.expireAtMs, nowMs);
  const amount = amountBetween(type, exists ? previous.bytes : undefined, next.bytes);
  if (amount === undefined) return asReset(next, previous);
  const before = previous === undefined ? emptyCounter : counterOf(previous);
  const counter = addIncrement(exists ? before : clearCounter(before), {
    type,
    amount,
    actor: next.dot.actor,
    timestamp: next.dot.timestamp,
    at: timestampFromMs(nowMs),
    outageAt: timestampFromMs(context.outageAtMs()),
    isInOutage: context.isInOutage(),
  });
  // A flush hides by order, so a new order would carry the old total past a missed flush.
  return withCounter(next, exists ? previous.order : next.order, counter);
}

/** Makes a value or tombstone cancel the increments in `previous`. */
export function asReset(next: Sibling, previous: Sibling | undefined): Sibling {
  const seen = previous?.counter;
  if (seen === undefined) return next;
  const baseOrder = Math.max(next.order, seen.baseOrder + 1);
  return withCounter(
    next,
    next.order,
    resetCounter(seen, baseOrder, next.kind === siblingKind.value),
  );
}

/** Like `asReset`, but a number written on a fallback also cancels earlier, unseen increments. */
export function asOverwrite(
  next: Sibling,
  previous: Sibling | undefined,
  type: CounterType,
  nowMs: number,
  context: CounterContext,
): Sibling {
  const reset = asReset(next, previous);
  if (!context.isFallback || !context.isEnabled()) return reset;
  if (parseAmount(type, next.bytes) === undefined) return reset;
  return withCounter(reset, reset.order, {
    ...counterOf(reset),
    blindResetAt: timestampFromMs(nowMs),
  });
}

/** Returns a tombstone that cancels only the base and increments of `previous`. */
export function counterTombstone(dot: Dot, previous: Sibling): Sibling {
  const counter = clearCounter(counterOf(previous));
  const kind = siblingKind.tombstone;
  return { dot, order: previous.order, kind, expireAtMs: 0, bytes: emptyBytes, counter };
}

/** Makes the expiry of `next` take precedence over earlier ones when counters are merged. */
export function asExpiryChange(next: Sibling): Sibling {
  if (next.counter === undefined) return next;
  const { type, baseOrder, hasBase, blindResetAt, foldedUpTo, shares } = next.counter;
  const expiryOrder = Math.max(next.dot.timestamp, next.counter.expiryOrder + 1);
  const counter = { type, baseOrder, hasBase, expiryOrder, blindResetAt, foldedUpTo, shares };
  return withCounter(next, next.order, counter);
}

/**
 * Returns the sibling with its retired shares folded, to be written under a new dot. `parts` is the
 * number of stored siblings that it stands for. Returns undefined if that write would save no space.
 */
export function asFolded(sibling: Sibling, parts: number, fold: Fold): Sibling | undefined {
  const counter = sibling.counter && foldCounter(sibling.counter, fold);
  if (counter === undefined || (counter === sibling.counter && parts === 1)) return undefined;
  return withCounter(sibling, sibling.order, counter);
}

function withCounter(
  { dot, kind, expireAtMs, bytes }: Sibling,
  order: number,
  counter: Counter,
): Sibling {
  return { dot, order, kind, expireAtMs, bytes, counter };
}
