/**
 * Helpers shared by the hash, set, sorted set, list and stream commands. Each command runs as a
 * transaction: it operates on its key's elements in memory and computes its reply within one
 * event-loop tick.
 */

import { fromMapKey, mapKey, ownedCopy } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { matchesScanPattern } from '../../base/glob.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import { Bulk, type Reply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { DatabaseKey } from '../../replication/transactions/transaction.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import type { PointLookupMode } from '../../storage/replica/point-lookup.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { notifyKeyChanged, notifyKeyMiss, recordWriteForWait } from '../keyspace/key-effects.ts';
import { type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import {
  argument,
  firstKey,
  OptionReader,
  parseClampedInteger,
  parseScanCursor,
} from '../protocol/arguments.ts';
import { isRedis74 } from '../protocol/redis-version.ts';
import {
  atomicHandler,
  atomicOnlyHandler,
  currentTransaction,
} from '../transactions/atomic-handler.ts';
import { keyOperation } from '../transactions/key-operations.ts';
import { redisEncodingOf } from './encodings.ts';
import { mapWithHeartbeats } from './heartbeat-loops.ts';
import { longReplyHandler } from './long-replies.ts';
import { type PreparedSnapshot, shouldUseSnapshot, writeSnapshotSync } from './snapshot-writes.ts';

/** A command handler that also receives the elements of the command's first key. */
export type ElementsHandler = (
  elements: KeyElements,
  call: CommandContext,
  args: readonly Buffer[],
) => Reply;

/** Creates the handler for a read-only command on one collection. */
export function collectionReader(kind: ElementKind, run: ElementsHandler): Handler {
  return atomicOnKeys(firstKey, withReadableElements(kind, run));
}

/** The fields of a command table entry that `pointAccess` provides. */
type PointAccess = Required<Pick<Command, 'looksUp' | 'handler'>>;

/**
 * Defines a command that gets or sets elements only by name, so it can run without loading the
 * whole collection.
 */
export function pointAccess(looksUp: PointLookupMode, run: Handler): PointAccess {
  return { looksUp, handler: atomicOnlyHandler(run, firstKey, { looksUp }) };
}

export function pointReader(kind: ElementKind, run: ElementsHandler): PointAccess {
  return pointAccess('reads', withReadableElements(kind, run));
}

/** `check` validates the arguments before the key is accessed. */
export function pointWriter(kind: ElementKind, run: ElementsHandler, check?: Check): PointAccess {
  const { looksUp, handler } = pointAccess('writes', withWritableElements(kind, run));
  return { looksUp, handler: check === undefined ? handler : withArgumentCheck(check, handler) };
}

/** Like `collectionReader`, for a command that may call `handleIfLong`. */
export function longCollectionReader(kind: ElementKind, run: ElementsHandler): Handler {
  return longReplyHandler(withReadableElements(kind, run));
}

function withReadableElements(kind: ElementKind, run: ElementsHandler): Handler {
  return (call, args) => run(elementsToRead(call, argument(args, 1), kind), call, args);
}

export function collectionWriter(kind: ElementKind, run: ElementsHandler): Handler {
  return atomicOnKeys(firstKey, withWritableElements(kind, run));
}

function withWritableElements(kind: ElementKind, run: ElementsHandler): Handler {
  return (call, args) => run(elementsToChange(call, argument(args, 1), kind), call, args);
}

type Check = (args: readonly Buffer[]) => void;

/** Wraps a handler so that invalid arguments are rejected before the key is accessed. */
export function withArgumentCheck(check: Check, handler: Handler): Handler {
  return (call, args) => {
    check(args);
    return handler(call, args);
  };
}

/**
 * Like `collectionReader` and `collectionWriter`, but `run` opens the collection itself, so it can
 * report syntax errors first.
 */
export function atomicOnFirstKey(run: Handler): Handler {
  return atomicOnKeys(firstKey, run);
}

/**
 * Creates a handler that runs atomically on the collections that `keysOf` returns. `crossShard` is
 * the fallback of `atomicHandler`.
 */
export function atomicOnKeys(
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
  run: Handler,
  crossShard?: Handler,
): Handler {
  return crossShard === undefined
    ? atomicOnlyHandler(run, keysOf)
    : atomicHandler(run, keysOf, crossShard);
}

/**
 * Returns the key's elements, which are empty if the key is missing. Throws WRONGTYPE if the key
 * holds another type.
 */
export function elementsAt(call: CommandContext, key: Buffer, kind: ElementKind): KeyElements {
  return currentTransaction(call).elements(call.session.db, key, kind);
}

/** Like `elementsAt`, but also records a write for WAIT. */
export function elementsToChange(
  call: CommandContext,
  key: Buffer,
  kind: ElementKind,
): KeyElements {
  recordWriteForWait(call, call.session.db, key);
  return elementsAt(call, key, kind);
}

/** Like `elementsAt`, but also counts a keyspace hit or miss. */
export function elementsToRead(call: CommandContext, key: Buffer, kind: ElementKind): KeyElements {
  const elements = elementsAt(call, key, kind);
  countKeyLookup(call, key, elements.exists);
  return elements;
}

/** Counts a keyspace hit or miss. A miss also publishes a `keymiss` notification. */
export function countKeyLookup(call: CommandContext, key: Buffer, exists: boolean): void {
  if (exists) call.statistics.hit();
  else {
    call.statistics.miss();
    notifyKeyMiss(call, key);
  }
}

/**
 * Returns the elements of a collection of any type, or undefined if the key is missing or holds a
 * string.
 */
export function anyElementsOf(call: CommandContext, key: Buffer): KeyElements | undefined {
  return currentTransaction(call).anyElements(call.session.db, key);
}

/**
 * Publishes the keyspace event for a change, plus `new` if it created the key and `del` if it
 * removed the last element.
 */
export function notifyCollectionChanged(
  call: CommandContext,
  key: Buffer,
  event: KeyEvent,
  elements: KeyElements,
): void {
  if (!call.notifier.isActive) return;
  const events = elements.exists ? [event] : [event, keyEvents.del];
  publishEvents(call, key, elements.consumeCreated() ? [keyEvents.new, ...events] : events);
}

/**
 * Maximum number of elements that a command may copy as individual records. A larger copy would
 * block other clients for seconds.
 */
export const maxCopiedElements = 100_000;
/**
 * Maximum number of elements that a command may copy as snapshot chunks (snapshot-writes.ts), which are
 * sent to each owner in a single message.
 */
export const maxChunkedElements = 2_000_000;
const maxChunkedBytes = 256 * 1024 * 1024;

export function checkCopyLimit(elements: number, limit: number = maxCopiedElements): void {
  if (elements <= limit) return;
  throw new RedisError(
    `ERR at most ${limit} elements can be copied at once, because copying blocks other ` +
      `clients; this command would copy ${elements}`,
  );
}

export type Pairs = readonly (readonly [name: string, value: string])[];

function checkStoreLimit(call: CommandContext, elements: Pairs): void {
  const { length } = elements;
  if (length <= maxCopiedElements) return;
  const bytes = elements.reduce((sum, [name, value]) => sum + name.length + value.length, 0);
  const fits = bytes <= maxChunkedBytes && shouldUseSnapshot(call, length);
  checkCopyLimit(length, fits ? maxChunkedElements : maxCopiedElements);
}

/** Inserts the elements into `target`, which must be empty. */
function putAll(call: CommandContext, to: DatabaseKey, target: KeyElements, elements: Pairs): void {
  if (shouldUseSnapshot(call, elements.length))
    writeSnapshotSync(
      currentTransaction(call),
      to,
      target,
      elements,
      call.deps.bulkLimits.chunkBytes,
    );
  else for (const [name, value] of elements) target.set(name, value);
}

/** Synchronously copies the elements into `target`, which must be empty. */
export function copyElementsSync(
  call: CommandContext,
  to: DatabaseKey,
  target: KeyElements,
  source: Iterable<Element>,
): void {
  putAll(call, to, target, pairsToStore(call, source));
}

/** Stores the result of a command such as SUNIONSTORE, after checking the size limit. */
export const storeElements: typeof replaceElements = (call, key, kind, elements, event) => {
  checkStoreLimit(call, elements);
  return replaceElements(call, key, kind, elements, event);
};

/**
 * Replaces the key's value with the given elements, or deletes the key if there are none. Returns
 * the number of elements.
 */
export function replaceElements(
  call: CommandContext,
  key: Buffer,
  kind: ElementKind,
  elements: Pairs,
  event: KeyEvent,
): number {
  return replaceOnCoordinator(call, key, kind, elements, [event.letter, event.name]);
}

const replaceOnCoordinator = keyOperation(
  'replace',
  (call, key, kind: ElementKind, elements: Pairs, [letter, name]: readonly [string, string]) =>
    replaceWith(call, key, kind, { letter, name }, (stored) => {
      putAll(call, { db: call.session.db, key }, stored, elements);
      return elements.length;
    }),
);

/** Returns all elements of a collection of any type. Throws if they are too many to copy. */
export const elementsToCopy = keyOperation('elements', (call, key) =>
  pairsToStore(call, anyElementsOf(call, key) ?? []),
);

function pairsToStore(call: CommandContext, source: Iterable<Element>): Pairs {
  const elements = mapWithHeartbeats(call, source, ({ name, value }) => [name, value] as const);
  checkStoreLimit(call, elements);
  return elements;
}

/** Inserts the elements into a key that has just been deleted. */
export const fillCollection = keyOperation(
  'fill',
  (call, key, kind: ElementKind, elements: Pairs) => {
    putAll(call, { db: call.session.db, key }, elementsAt(call, key, kind), elements);
    return null;
  },
);

/**
 * Like `replaceElements`, for a snapshot whose chunks are already stored. If the key was written
 * after the snapshot was started, the elements are stored again.
 */
export function replaceWithSnapshot(
  call: CommandContext,
  key: Buffer,
  { kind, dot, elements }: PreparedSnapshot,
  event: KeyEvent,
): number {
  return replaceWith(call, key, kind, event, (stored) => {
    if (!stored.fill(dot, elements))
      copyElementsSync(call, { db: call.session.db, key }, stored, elements);
    return elements.size;
  });
}

/** Like `replaceWithSnapshot`, but fails instead of storing the elements again. */
export function installSnapshot(
  call: CommandContext,
  key: Buffer,
  { kind, dot, elements }: PreparedSnapshot,
  event: KeyEvent,
): void {
  replaceWith(call, key, kind, event, (stored) => {
    if (stored.fill(dot, elements)) return elements.size;
    throw new RedisError('TRYAGAIN the key was replaced or flushed meanwhile; nothing was written');
  });
}

/** `put` inserts the new elements and returns their count. */
function replaceWith(
  call: CommandContext,
  key: Buffer,
  kind: ElementKind,
  event: KeyEvent,
  put: (stored: KeyElements) => number,
): number {
  const txn = currentTransaction(call);
  const { applied: existed } = txn.once(() =>
    txn.coordinator.update(call.session.db, key, { kind: 'delete' }),
  );
  const count = put(elementsToChange(call, key, kind));
  if (count > 0) publishEvents(call, key, existed ? [event] : [keyEvents.new, event]);
  else if (existed) publishEvents(call, key, [keyEvents.del]);
  return count;
}

function publishEvents(call: CommandContext, key: Buffer, events: readonly KeyEvent[]): void {
  if (call.notifier.isActive) notifyKeyChanged(call, call.session.db, ownedCopy(key), events);
}

/** Converts the arguments from index `at` onwards to element names. */
export function elementNamesFrom(args: readonly Buffer[], at: number): readonly string[] {
  return args.slice(at).map(mapKey);
}

/** Converts an element's name or value to a bulk reply, and undefined to a null reply. */
export function toBulkOrNull(text: string | undefined): Bulk | null {
  return text === undefined ? null : new Bulk(text);
}

export function toBulks(texts: readonly string[]): readonly Bulk[] {
  return texts.map((text) => new Bulk(text));
}

export function namesToBulks(elements: readonly Element[]): readonly Bulk[] {
  return elements.map(({ name }) => new Bulk(name));
}

const defaultScanCount = 10;
const noValuesError = 'ERR NOVALUES option can only be used in HSCAN';

interface ScanTarget {
  readonly source: Pick<KeyElements, 'page'>;
  /** Returns all elements, in the order of Redis' compact encoding. */
  all(): Iterable<Element>;
  toReplies(element: Element): readonly Reply[];
}

/**
 * Creates the handler for HSCAN, SSCAN or ZSCAN. Elements are returned in the order of their name
 * hashes and the cursor is a hash, so an element that exists throughout the scan is returned
 * despite concurrent changes.
 */
export function collectionScanHandler(
  kind: ElementKind,
  targetOf: (elements: KeyElements, call: CommandContext) => ScanTarget,
): Handler {
  return withArgumentCheck(
    (args) => parseScanCursor(argument(args, 2)),
    collectionReader(kind, (elements, call, args) =>
      elements.size === 0
        ? ['0', []]
        : scanElements(call, args, elements, targetOf(elements, call)),
    ),
  );
}

function scanElements(
  call: CommandContext,
  args: readonly Buffer[],
  elements: KeyElements,
  { source, all, toReplies }: ScanTarget,
): Reply {
  const options = new OptionReader(args, 3);
  let pattern: Buffer | undefined;
  let count = defaultScanCount;
  let hasValues = true;
  while (!options.done) {
    if (options.take('match')) pattern = options.value();
    else if (options.take('count')) count = parseClampedInteger(options.value());
    else if (!options.take('novalues')) options.reject();
    else if (elements.kind === 'hash') hasValues = false;
    else options.reject(isRedis74(call.deps) ? noValuesError : syntaxError);
    if (count < 1) options.reject();
  }
  const from = Number(parseScanCursor(argument(args, 2)));
  // Redis returns a collection in a compact encoding as one page.
  const isPaged = ['hashtable', 'skiplist'].includes(redisEncodingOf(elements, call.deps.settings));
  const { next, page } = isPaged ? source.page(from, count) : { next: 0, page: [...all()] };
  const matching = page.filter(
    ({ name }) => pattern === undefined || matchesScanPattern(pattern, fromMapKey(name)),
  );
  return [String(next), hasValues ? matching.flatMap(toReplies) : namesToBulks(matching)];
}
