/**
 * What happens to the items of a list, for commands and for those that wait for an item: each
 * function can be called inside any unit of work. An item is an element: its name is its position,
 * its value the item.
 */
import { RedisError, syntaxError } from '../../base/errors.ts';
import type { Element } from '../../model/collections/ordering.ts';
import { positionAfter, positionBefore } from '../../model/collections/positions.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { changed, elementsToChange } from '../collections/elements.ts';
import type { PopRequest } from '../collections/pop-request.ts';
import { type Call, wallMsOf } from '../core/command.ts';
import { listEvent } from '../notifications/notifier.ts';
import { isWord } from '../protocol/arguments.ts';

export const ends = ['left', 'right'] as const;
export type End = (typeof ends)[number];

const pushEvents = { left: listEvent('lpush'), right: listEvent('rpush') } as const;
const popEvents = { left: listEvent('lpop'), right: listEvent('rpop') } as const;

/** `LEFT` or `RIGHT`. */
export function endOf(argument: Buffer | undefined): End {
  if (isWord(argument, 'left')) return 'left';
  if (isWord(argument, 'right')) return 'right';
  throw new RedisError(syntaxError);
}

/** Pushes items one after the other, so the last one becomes the outermost. */
export function push(
  call: Call,
  key: Buffer,
  items: KeyElements,
  end: End,
  values: readonly string[],
): void {
  const { random } = call.ports.system;
  const nowMs = wallMsOf(call);
  const positionBeyond = end === 'left' ? positionBefore : positionAfter;
  let position = items.outerName(end === 'left' ? 'first' : 'last');
  for (const value of values) {
    position = positionBeyond(position, nowMs, random.u48());
    items.add(position, value);
  }
  changed(call, key, pushEvents[end], items);
}

/** Takes up to so many items from an end, the outermost first. */
export function pop(
  call: Call,
  key: Buffer,
  items: KeyElements,
  end: End,
  count = 1,
): readonly string[] {
  const popped = outermost(items, end, count);
  if (popped.length === 0) return [];
  items.take(popped, () => remove(items, popped));
  changed(call, key, popEvents[end], items);
  return popped.map(({ value }) => value);
}

/** See `KeyElements.deleteAll`. */
const spareWrites = 1000;

export function remove(items: KeyElements, removed: readonly Element[]): void {
  items.deleteAll(removed, spareWrites);
}

/** Takes an item from one list and pushes it to another, or to the same one. */
export function move(
  call: Call,
  from: { readonly key: Buffer; readonly end: End },
  to: { readonly key: Buffer; readonly end: End },
): string | undefined {
  const source = elementsToChange(call, from.key, 'list');
  const item = itemAt(source, from.end);
  if (item === undefined) return undefined;
  // Pushed first, so that a list of one item which is moved within it keeps its expiry.
  push(call, to.key, elementsToChange(call, to.key, 'list'), to.end, [item.value]);
  source.delete(item.name);
  changed(call, from.key, popEvents[from.end], source);
  return item.value;
}

/** Pops from the first list that has items; undefined: none has. */
export function popFirst(
  call: Call,
  { keys, end, count }: PopRequest<End>,
): { readonly key: Buffer; readonly items: readonly string[] } | undefined {
  for (const key of keys) {
    const items = elementsToChange(call, key, 'list');
    if (items.size > 0) return { key, items: pop(call, key, items, end, count) };
  }
  return undefined;
}

function itemAt(items: KeyElements, end: End): Element | undefined {
  return items.ranked('name').at(end === 'left' ? 0 : items.size - 1);
}

function outermost(items: KeyElements, end: End, count: number): readonly Element[] {
  const { size } = items;
  const ranked = items.ranked('name');
  return end === 'left' ? ranked.slice(0, count) : ranked.slice(size - count, size, true);
}
