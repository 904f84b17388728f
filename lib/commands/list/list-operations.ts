/**
 * Push, pop and move operations shared by the blocking and non-blocking list commands. They can be
 * called inside any transaction. A list item is stored as a collection element whose name is its
 * position (a sort key) and whose value is the item.
 */

import { RedisError, syntaxError } from '../../base/errors.ts';
import { positionAfter, positionBefore } from '../../model/collections/list-positions.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import type { RankSpan } from '../../model/collections/selection.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { type RemovalTarget, removeElements, removeSpans } from '../collections/bulk-removal.ts';
import { elementsAt, elementsToChange, notifyCollectionChanged } from '../collections/elements.ts';
import type { MultiPopRequest } from '../collections/pop-request.ts';
import { type CommandContext, listTiebreakers, wallMsOf } from '../core/command.ts';
import { listEvent } from '../notifications/notifier.ts';
import { isKeyword } from '../protocol/arguments.ts';
import { keyOperation } from '../transactions/key-operations.ts';

export const listEnds = ['left', 'right'] as const;
export type ListEnd = (typeof listEnds)[number];

const pushEvents = { left: listEvent('lpush'), right: listEvent('rpush') } as const;
const popEvents = { left: listEvent('lpop'), right: listEvent('rpop') } as const;

/** Parses `LEFT` or `RIGHT`. */
export function parseListEnd(argument: Buffer | undefined): ListEnd {
  if (isKeyword(argument, 'left')) return 'left';
  if (isKeyword(argument, 'right')) return 'right';
  throw new RedisError(syntaxError);
}

/** Pushes the values in order, so the last one ends up at the given end of the list. */
export function pushItems(
  call: CommandContext,
  key: Buffer,
  items: KeyElements,
  end: ListEnd,
  values: readonly string[],
): void {
  const nextTiebreaker = listTiebreakers(call);
  const nowMs = wallMsOf(call);
  const positionBeyond = end === 'left' ? positionBefore : positionAfter;
  let position = items.ranked('name').nameAt(end === 'left' ? 0 : items.size - 1);
  for (const value of values) {
    position = positionBeyond(position, nowMs, nextTiebreaker());
    items.add(position, value);
  }
  notifyCollectionChanged(call, key, pushEvents[end], items);
}

/** Pops up to `count` items and returns them in pop order. */
export function popItems(
  call: CommandContext,
  key: Buffer,
  items: KeyElements,
  end: ListEnd,
  count = 1,
): readonly string[] {
  const popped = peekItems(items, end, count);
  if (popped.length === 0) return [];
  items.pop(popped, () => removeItems({ call, key, elements: items }, popped));
  notifyCollectionChanged(call, key, popEvents[end], items);
  return popped.map(({ value }) => value);
}

/**
 * The list is rewritten, instead of deleting items one by one, if that saves more than this many
 * writes. See `KeyElements.deleteAll`.
 */
const rewriteThreshold = 1000;

export function removeItems(target: RemovalTarget, removed: readonly Element[]): void {
  removeElements(target, removed, rewriteThreshold);
}

export function removeItemSpans(target: RemovalTarget, spans: readonly RankSpan[]): void {
  removeSpans(target, 'name', spans, rewriteThreshold);
}

/** Pops an item from one list and pushes it to another, which may be the same list. */
export function moveItem(
  call: CommandContext,
  from: { readonly key: Buffer; readonly end: ListEnd },
  to: { readonly key: Buffer; readonly end: ListEnd },
): string | undefined {
  const item = itemToMove(call, from.key, from.end);
  if (item === null) return undefined;
  const [position, value] = item;
  // Push before deleting, so that rotating a single-item list preserves its TTL.
  pushMovedItem(call, to.key, to.end, value);
  removeMovedItem(call, from.key, from.end, position);
  return value;
}

const itemToMove = keyOperation('lmove-peek', (call, key, end: ListEnd) => {
  const item = peekItem(elementsAt(call, key, 'list'), end);
  return item === undefined ? null : ([item.name, item.value] as const);
});

const pushMovedItem = keyOperation('lmove-push', (call, key, end: ListEnd, value: string) => {
  pushItems(call, key, elementsToChange(call, key, 'list'), end, [value]);
  return null;
});

const removeMovedItem = keyOperation(
  'lmove-remove',
  (call, key, end: ListEnd, position: string) => {
    const items = elementsToChange(call, key, 'list');
    items.delete(position);
    notifyCollectionChanged(call, key, popEvents[end], items);
    return null;
  },
);

/** Pops from the first non-empty list. Returns undefined if all lists are empty. */
export function popFromFirstList(
  call: CommandContext,
  { keys, end, count }: MultiPopRequest<ListEnd>,
): { readonly key: Buffer; readonly items: readonly string[] } | undefined {
  for (const key of keys) {
    const items = elementsToChange(call, key, 'list');
    if (items.size > 0) return { key, items: popItems(call, key, items, end, count) };
  }
  return undefined;
}

function peekItem(items: KeyElements, end: ListEnd): Element | undefined {
  return items.ranked('name').at(end === 'left' ? 0 : items.size - 1);
}

function peekItems(items: KeyElements, end: ListEnd, count: number): readonly Element[] {
  const { size } = items;
  const ranked = items.ranked('name');
  return end === 'left' ? ranked.slice(0, count) : ranked.slice(size - count, size, true);
}
