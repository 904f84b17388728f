/**
 * SORT and SORT_RO sort the elements of a list, set or sorted set, either by their own value or by
 * weights stored in other keys.
 */

import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { collatorOf } from '../../base/collation.ts';
import { notAnInteger, RedisError, wrongType } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { assignListPositions } from '../../model/collections/list-positions.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import {
  anyElementsOf,
  countKeyLookup,
  storeElements,
  toBulkOrNull,
} from '../collections/elements.ts';
import {
  collectWithHeartbeats,
  mapWithHeartbeats,
  sortWithHeartbeats,
} from '../collections/heartbeat-loops.ts';
import {
  type Command,
  type CommandContext,
  type Handler,
  listTiebreakers,
  wallMsOf,
} from '../core/command.ts';
import { isCollection, lookUpAny, peekKey, peekWhole } from '../keyspace/access.ts';
import { HashView } from '../keyspace/hash-view.ts';
import { firstArgumentKey, targetKeys } from '../metadata/command-metadata.ts';
import { listEvent } from '../notifications/notifier.ts';
import {
  argument,
  firstKey,
  OptionReader,
  parseClampedInteger,
  parseDoubleArgument,
} from '../protocol/arguments.ts';
import { orderedSetMembers } from '../set/member-order.ts';
import { isClusterEnabled } from '../settings/settings.ts';
import { atomicOnlyHandler, currentTransaction } from '../transactions/atomic-handler.ts';
import { keyOperation } from '../transactions/key-operations.ts';

const invalidScoreError = "ERR One or more scores can't be converted into double";

interface SortRequest {
  readonly isDescending: boolean;
  readonly isAlphabetic: boolean;
  readonly from: number;
  /** Negative means no limit. */
  readonly count: number;
  /** The BY pattern. `none` skips sorting and keeps the stored order. */
  readonly by: Pattern | 'none' | undefined;
  readonly gets: readonly Pattern[];
  readonly storeAt: Buffer | undefined;
}

function parseSortRequest(
  call: CommandContext,
  args: readonly Buffer[],
  mayStore: boolean,
): SortRequest {
  const options = new OptionReader(args, 2);
  const gets: Pattern[] = [];
  let [isDescending, isAlphabetic, from, count] = [false, false, 0, -1];
  let by: SortRequest['by'];
  let storeAt: Buffer | undefined;
  while (!options.done) {
    if (options.take('asc')) isDescending = false;
    else if (options.take('desc')) isDescending = true;
    else if (options.take('alpha')) isAlphabetic = true;
    else if (options.take('limit')) {
      const [first, length] = [options.value(), options.value()];
      from = parseClampedInteger(first, notAnInteger);
      count = parseClampedInteger(length, notAnInteger);
    } else if (mayStore && options.take('store')) storeAt = options.value();
    else if (options.take('by')) {
      const pattern = mapKey(options.value());
      if (pattern.includes('*')) rejectInCluster(call, 'BY');
      by = pattern.includes('*') && by !== 'none' ? parsePattern(pattern) : 'none';
    } else if (options.take('get')) {
      gets.push(parsePattern(mapKey(options.value())));
      rejectInCluster(call, 'GET');
    } else options.reject();
  }
  return { isDescending, isAlphabetic, from, count, by, gets, storeAt };
}

/** Cluster mode rejects BY and GET patterns, because the keys that they name may be in any slot. */
function rejectInCluster({ deps }: CommandContext, option: string): void {
  if (isClusterEnabled(deps))
    throw new RedisError(`ERR ${option} option of SORT denied in Cluster mode.`);
}

/** For each ordered type, the index that defines its order and how to extract an element's item. */
const orderedTypes = {
  list: { order: 'name', itemOf: ({ value }: Element) => value },
  sortedSet: { order: 'value', itemOf: ({ name }: Element) => name },
} as const;

/** Returns the items to sort, in stored order. */
function itemsOf(call: CommandContext, elements: KeyElements | undefined): readonly string[] {
  if (elements === undefined) return [];
  if (elements.kind === 'set') return orderedSetMembers(elements).map(({ name }) => name);
  if (elements.kind !== 'list' && elements.kind !== 'sortedSet') throw new RedisError(wrongType);
  const { order, itemOf } = orderedTypes[elements.kind];
  return mapWithHeartbeats(call, elements.ranked(order).range(), itemOf);
}

type Page = readonly [from: number, count: number, isDescending: boolean];

/**
 * Returns the key's items. If `page` is given and they have a stored order, only that page is read.
 */
const readItems = keyOperation('sort-items', (call, key, page: Page | null) => {
  const visible = currentTransaction(call).once(() => lookUpAny(call, key));
  const elements = anyElementsOf(call, key);
  if (visible !== undefined && (elements?.kind ?? 'string') === 'string')
    throw new RedisError(wrongType);
  if (page === null || (elements?.kind !== 'list' && elements?.kind !== 'sortedSet'))
    return [itemsOf(call, elements), false] as const;
  const { order, itemOf } = orderedTypes[elements.kind];
  const ranked = elements.ranked(order);
  const { size } = ranked;
  const [first, count, isDescending] = page;
  const [from, to] = limitRange({ from: first, count }, size);
  const range = isDescending ? ranked.range(size - to, size - from, true) : ranked.range(from, to);
  return [mapWithHeartbeats(call, range, itemOf), true] as const;
});

/** Returns the items after sorting and LIMIT. */
function selectItems(call: CommandContext, request: SortRequest, key: Buffer): readonly string[] {
  const { by, from, count, isDescending } = request;
  const [items, isPage] = readItems(call, key, by === 'none' ? [from, count, isDescending] : null);
  return isPage
    ? items
    : sortItems(call, request, items).slice(...limitRange(request, items.length));
}

function sortHandler(mayStore: boolean): Handler {
  return (call, args) => {
    const request = parseSortRequest(call, args, mayStore);
    const rows = applyGetPatterns(call, request, selectItems(call, request, argument(args, 1)));
    if (request.storeAt === undefined) return mapWithHeartbeats(call, rows, toBulkOrNull);
    return store(call, request.storeAt, rows);
  };
}

function sortItems(
  call: CommandContext,
  request: SortRequest,
  items: readonly string[],
): readonly string[] {
  const { by, isDescending, isAlphabetic } = request;
  if (by === 'none') {
    // Sets are unordered, but scripts and STORE need a deterministic result.
    const needsOrder = request.storeAt !== undefined || call.session.source === 'lua';
    return needsOrder ? applyDirection(sortWithHeartbeats(call, items, compare), request) : items;
  }
  if (by !== undefined) preloadKeys(call, [by], items);
  const weightOf = by && createLookup(call, by);
  // As in Redis, a stored result does not depend on the locale.
  const collates = isAlphabetic && request.storeAt === undefined;
  const collator = collates ? collatorOf(call.deps.settings.text('locale-collate')) : undefined;
  const weighted = mapWithHeartbeats(call, items, (item) => {
    const bytes = weightOf === undefined ? item : weightOf(item);
    const weight = collator && bytes ? fromMapKey(bytes).toString() : bytes;
    return { item, weight, score: isAlphabetic ? 0 : parseScore(weight) };
  });
  const order = isAlphabetic
    ? (a: WeightedItem, b: WeightedItem) => compareWeights(a.weight, b.weight, collator)
    : (a: WeightedItem, b: WeightedItem) => compare(a.score, b.score) || compare(a.item, b.item);
  const sorted = sortWithHeartbeats(call, weighted, (a, b) =>
    isDescending ? order(b, a) : order(a, b),
  );
  return sorted.map(({ item }) => item);
}

interface WeightedItem {
  readonly item: string;
  readonly weight: string | undefined;
  readonly score: number;
}

function applyDirection(
  items: readonly string[],
  { isDescending }: SortRequest,
): readonly string[] {
  return isDescending ? items.toReversed() : items;
}

/** Parses a numeric weight. A missing or empty weight counts as 0. */
function parseScore(text: string | undefined): number {
  return text === undefined || text === ''
    ? 0
    : parseDoubleArgument(fromMapKey(text.replace(/^[ \t-\r]+/, '')), invalidScoreError);
}

function compare<T extends string | number>(a: T, b: T): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

/** Missing weights sort first. */
function compareWeights(
  a: string | undefined,
  b: string | undefined,
  collator: Intl.Collator | undefined,
): number {
  if (a === undefined || b === undefined)
    return compare(Number(a !== undefined), Number(b !== undefined));
  return collator?.compare(a, b) || compare(a, b);
}

/** Returns the half-open index range that LIMIT selects from `length` items. */
function limitRange(
  { from, count }: Pick<SortRequest, 'from' | 'count'>,
  length: number,
): readonly [number, number] {
  const first = Math.min(Math.max(from, 0), length);
  return [first, count < 0 ? length : Math.min(first + count, length)];
}

function applyGetPatterns(
  call: CommandContext,
  { gets }: SortRequest,
  items: readonly string[],
): readonly (string | undefined)[] {
  if (gets.length === 0) return items;
  // Repeated patterns share their values.
  const idOf = ({ text, field }: Pattern): string => JSON.stringify([text, field]);
  const distinct = [...new Map(gets.map((pattern) => [idOf(pattern), pattern])).values()];
  preloadKeys(call, distinct, items);
  const byId = new Map(distinct.map((pattern) => [idOf(pattern), createLookup(call, pattern)]));
  const getters = gets.map((pattern) =>
    pattern.text === '#' ? undefined : byId.get(idOf(pattern)),
  );
  return items.flatMap((item) => getters.map((get) => (get === undefined ? item : get(item))));
}

/** Values of at least this length are cached, so that duplicate items share one copy. */
const minSharedChars = 1000;

function createLookup(
  call: CommandContext,
  pattern: Pattern,
): (item: string) => string | undefined {
  const long = new Map<string, string>();
  return (item) => {
    const value = long.get(item) ?? valueAt(call, pattern, item);
    if (value !== undefined && value.length >= minSharedChars) long.set(item, value);
    return value;
  };
}

/** Loads all keys that the patterns refer to in a single batch. */
function preloadKeys(
  { txn, session }: CommandContext,
  patterns: readonly Pattern[],
  items: readonly string[],
): void {
  const names = patterns.flatMap((pattern) => items.flatMap((item) => keyFor(pattern, item) ?? []));
  txn?.preload(session.db, names.map(fromMapKey));
}

/** Returns the string or hash field that the pattern refers to for `element`. */
function valueAt(call: CommandContext, pattern: Pattern, element: string): string | undefined {
  const name = keyFor(pattern, element);
  if (name === undefined) return undefined;
  return readValue(call, fromMapKey(name), pattern.field ?? null) ?? undefined;
}

const readValue = keyOperation('sort-value', (call, key, field: string | null) => {
  const txn = currentTransaction(call);
  const visible = txn.once(() => (field === null ? peekWhole : peekKey)(call, key, true));
  countKeyLookup(call, key, visible !== undefined);
  if (visible === undefined) return null;
  if (field === null) return isCollection(visible) ? null : mapKey(visible.bytes);
  const fields = anyElementsOf(call, key);
  return (fields?.kind === 'hash' ? new HashView(call, fields).get(field) : undefined) ?? null;
});

function store(
  call: CommandContext,
  key: Buffer,
  rows: readonly (string | undefined)[],
): MaybePromise<Reply> {
  const values = rows.map((row) => row ?? '');
  const items = collectWithHeartbeats(
    call,
    assignListPositions(values, wallMsOf(call), listTiebreakers(call)),
  );
  return storeElements(call, key, 'list', items, listEvent('sortstore'));
}

const onKey = { group: 'generic', keys: firstArgumentKey } as const;
const syntax =
  'key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]';

// A BY or GET pattern: `weight_*`, `user_*->age`, or `#` for the element itself.

interface Pattern {
  readonly text: string;
  /** The hash field after `->`, or undefined if the pattern refers to a string key. */
  readonly field: string | undefined;
}

/** Patterns and elements are binary strings (see `mapKey`). */
function parsePattern(text: string): Pattern {
  const star = text.indexOf('*');
  const arrow = star < 0 ? -1 : text.indexOf('->', star + 1);
  const hasField = arrow >= 0 && arrow + 2 < text.length;
  return hasField
    ? { text: text.slice(0, arrow), field: text.slice(arrow + 2) }
    : { text, field: undefined };
}

/** Substitutes the element for `*`. Returns undefined if the pattern has no `*`. */
function keyFor({ text }: Pattern, element: string): string | undefined {
  const star = text.indexOf('*');
  return star < 0 ? undefined : text.slice(0, star) + element + text.slice(star + 1);
}

export const sortCommands: readonly Command[] = [
  {
    ...onKey,
    name: 'sort',
    arity: -2,
    flags: ['write', 'denyoom', 'movablekeys'],
    since: '1.0.0',
    summary: 'Sort the elements in a list, set or sorted set',
    syntax: `${syntax} [STORE destination]`,
    targetsAfter: [{ word: 'store', from: 2 }],
    handler: atomicOnlyHandler(sortHandler(true), (args) => [
      ...firstKey(args),
      ...targetKeys(args, [{ word: 'store', from: 2 }]),
    ]),
  },
  {
    ...onKey,
    name: 'sort_ro',
    arity: -2,
    flags: ['readonly', 'movablekeys'],
    since: '7.0.0',
    summary: 'Sort the elements in a list, set or sorted set, as SORT does without STORE',
    syntax,
    path: 'transaction',
    handler: atomicOnlyHandler(sortHandler(false), firstKey),
  },
];
