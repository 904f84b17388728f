/**
 * Helpers shared by the hash, set, sorted set, list and stream commands. Each command runs as a
 * transaction: it operates on its key's elements in memory and computes its reply within one
 * event-loop tick.
 */
import { fromMapKey, mapKey, ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { matchesScanPattern } from '../../base/glob.ts';
import { andThen, type MaybePromise } from '../../base/later.ts';
import type { Element } from '../../model/collections/ordering.ts';
import { Bulk, type Reply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { DatabaseKey } from '../../replication/transactions/unit.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import type { PointLookupMode } from '../../storage/replica/look-up.ts';
import type { Call, Command, Handler } from '../core/command.ts';
import { noteWrite, notify, tellMiss } from '../keyspace/key-notes.ts';
import { type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import { argument, clampedInteger, firstKey, Options, scanCursor } from '../protocol/arguments.ts';
import { asUnit, onlyAsUnit, unitOf } from '../transactions/together.ts';
import { type Fill, fillNow, mayFill } from './filling.ts';
import { mapPaced } from './pacing.ts';

/** A command handler that also receives the elements of the command's first key. */
export type OnElements = (elements: KeyElements, call: Call, args: readonly Buffer[]) => Reply;

/** Creates the handler for a read-only command on one collection. */
export function reads(kind: ElementKind, run: OnElements): Handler {
  return together(firstKey, reading(kind, run));
}

/** The fields of a command table entry that `pointAccess` provides. */
type ByName = Required<Pick<Command, 'looksUp' | 'handler'>>;

/**
 * Defines a command that gets or sets elements only by name, so it can run without loading the
 * whole collection.
 */
export function byName(looksUp: PointLookupMode, run: Handler): ByName {
  return { looksUp, handler: onceAllCan(onlyAsUnit(run, firstKey, looksUp)) };
}

export function readsByName(kind: ElementKind, run: OnElements): ByName {
  return byName('reads', reading(kind, run));
}

/** `check` validates the arguments before the key is accessed. */
export function writesByName(kind: ElementKind, run: OnElements, check?: Check): ByName {
  const { looksUp, handler } = byName('writes', writing(kind, run));
  return { looksUp, handler: check === undefined ? handler : checked(check, handler) };
}

function reading(kind: ElementKind, run: OnElements): Handler {
  return (call, args) => run(elementsToRead(call, argument(args, 1), kind), call, args);
}

export function writes(kind: ElementKind, run: OnElements): Handler {
  return together(firstKey, writing(kind, run));
}

function writing(kind: ElementKind, run: OnElements): Handler {
  return (call, args) => run(elementsToChange(call, argument(args, 1), kind), call, args);
}

type Check = (args: readonly Buffer[]) => void;

/** Wraps a handler so that invalid arguments are rejected before the key is accessed. */
export function checked(check: Check, handler: Handler): Handler {
  return (call, args) => {
    check(args);
    return handler(call, args);
  };
}

/**
 * Like `collectionReader` and `collectionWriter`, but `run` opens the collection itself, so it can
 * report syntax errors first.
 */
export function onFirstKey(run: Handler): Handler {
  return together(firstKey, run);
}

/**
 * Creates a handler that runs atomically on the collections that `keysOf` returns. `crossShard` is
 * used instead if no single node owns all the keys.
 */
export function together(
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
  run: Handler,
  apart?: Handler,
): Handler {
  return onceAllCan(apart === undefined ? onlyAsUnit(run, keysOf) : asUnit(run, keysOf, apart));
}

/** Wraps a handler so that it fails while any ring member runs a release without collections. */
function onceAllCan(handler: Handler): Handler {
  return (call, args) => {
    const { severalMembers, members } = call.ports.cluster;
    if (severalMembers && !members.allSupport('collections')) {
      members.requireAll('collections', argument(args, 0).toString().toUpperCase());
    }
    return handler(call, args);
  };
}

/**
 * Returns the key's elements, which are empty if the key is missing. Throws WRONGTYPE if the key
 * holds another type.
 */
export function elementsAt(call: Call, key: Buffer, kind: ElementKind): KeyElements {
  return unitOf(call).elements(call.session.db, key, kind);
}

/** Like `elementsAt`, but also records a write for WAIT. */
export function elementsToChange(call: Call, key: Buffer, kind: ElementKind): KeyElements {
  noteWrite(call, call.session.db, key);
  return elementsAt(call, key, kind);
}

/** Like `elementsAt`, but also counts a keyspace hit or miss. */
export function elementsToRead(call: Call, key: Buffer, kind: ElementKind): KeyElements {
  const elements = elementsAt(call, key, kind);
  countLook(call, key, elements.exists);
  return elements;
}

/** Counts a keyspace hit or miss. A miss also publishes a `keymiss` notification. */
export function countLook(call: Call, key: Buffer, isThere: boolean): void {
  if (isThere) call.statistics.hit();
  else {
    call.statistics.miss();
    tellMiss(call, key);
  }
}

/**
 * Returns the elements of a collection of any type, or undefined if the key is missing or holds a
 * string.
 */
export function anyElementsOf(call: Call, key: Buffer): KeyElements | undefined {
  return unitOf(call).anyElements(call.session.db, key);
}

/**
 * Publishes the keyspace event for a change, plus `new` if it created the key and `del` if it
 * removed the last element.
 */
export function changed(call: Call, key: Buffer, event: KeyEvent, elements: KeyElements): void {
  if (!call.notifier.isOn) return;
  const events = elements.exists ? [event] : [event, keyEvents.del];
  tell(call, key, elements.consumeCreated() ? [keyEvents.new, ...events] : events);
}

/**
 * Maximum number of elements that a command may copy as individual records. A larger copy would
 * block other clients for seconds.
 */
export const copiedMax = 100_000;
/**
 * Maximum number of elements that a command may copy as snapshot chunks (filling.ts), which are
 * sent to each owner in a single message.
 */
export const cratedMax = 2_000_000;
const cratedBytesMax = 256 * 1024 * 1024;

export function checkCopied(elements: number, most: number = copiedMax): void {
  if (elements <= most) return;
  throw new RedisError(
    `ERR at most ${most} elements can be copied at once, because copying blocks other ` +
      `clients; this command would copy ${elements}`,
  );
}

type Pairs = readonly (readonly [name: string, value: string])[];

function checkStored({ ports }: Call, elements: Pairs): void {
  const { length } = elements;
  if (length <= copiedMax) return;
  const bytes = elements.reduce((sum, [name, value]) => sum + name.length + value.length, 0);
  const fits = bytes <= cratedBytesMax && mayFill(ports, length);
  checkCopied(length, fits ? cratedMax : copiedMax);
}

/** Inserts the elements into `target`, which must be empty. */
function putAll(call: Call, to: DatabaseKey, target: KeyElements, elements: Pairs): void {
  if (mayFill(call.ports, elements.length)) fillNow(unitOf(call), to, target, elements);
  else for (const [name, value] of elements) target.set(name, value);
}

/** Synchronously copies the elements into `target`, which must be empty. */
export function copyNow(
  call: Call,
  to: DatabaseKey,
  target: KeyElements,
  source: Iterable<Element>,
): void {
  const elements = mapPaced(call, source, ({ name, value }) => [name, value] as const);
  checkStored(call, elements);
  putAll(call, to, target, elements);
}

/** Stores the result of a command such as SUNIONSTORE, after checking the size limit. */
export const storeElements: typeof replaceElements = (call, key, kind, elements, event) => {
  checkStored(call, elements);
  return replaceElements(call, key, kind, elements, event);
};

/**
 * Replaces the key's value with the given elements, or deletes the key if there are none. Returns
 * the number of elements.
 */
export function replaceElements(
  call: Call,
  key: Buffer,
  kind: ElementKind,
  elements: Pairs,
  event: KeyEvent,
): MaybePromise<number> {
  return replaceBy(call, key, kind, event, (stored) => {
    putAll(call, { db: call.session.db, key }, stored, elements);
    return elements.length;
  });
}

/**
 * Like `replaceElements`, for a snapshot whose chunks are already stored. If the key was written
 * after the snapshot was started, the elements are stored again.
 */
export function replaceByFill(
  call: Call,
  key: Buffer,
  { kind, dot, elements }: Fill,
  event: KeyEvent,
): MaybePromise<number> {
  return replaceBy(call, key, kind, event, (stored) => {
    if (!stored.fill(dot, elements)) copyNow(call, { db: call.session.db, key }, stored, elements);
    return elements.size;
  });
}

/** `put` inserts the new elements and returns their count. */
function replaceBy(
  call: Call,
  key: Buffer,
  kind: ElementKind,
  event: KeyEvent,
  put: (stored: KeyElements) => number,
): MaybePromise<number> {
  const removed = unitOf(call).coordinator.update(call.session.db, key, { kind: 'delete' });
  return andThen(removed, ({ applied: wasThere }) => {
    const count = put(elementsToChange(call, key, kind));
    if (count > 0) tell(call, key, wasThere ? [event] : [keyEvents.new, event]);
    else if (wasThere) tell(call, key, [keyEvents.del]);
    return count;
  });
}

function tell(call: Call, key: Buffer, events: readonly KeyEvent[]): void {
  if (call.notifier.isOn) notify(call, call.session.db, ownedCopy(key), events);
}

/** Converts the arguments from index `at` onwards to element names. */
export function namesFrom(args: readonly Buffer[], at: number): readonly string[] {
  return args.slice(at).map(mapKey);
}

/** Converts an element's name or value to a bulk reply, and undefined to a null reply. */
export function bulkOf(text: string | undefined): Bulk | null {
  return text === undefined ? null : new Bulk(text);
}

export function bulksOf(texts: readonly string[]): readonly Bulk[] {
  return texts.map((text) => new Bulk(text));
}

export function bulksOfNames(elements: readonly Element[]): readonly Bulk[] {
  return elements.map(({ name }) => new Bulk(name));
}

const pageDefault = 10;

/**
 * Creates the handler for HSCAN, SSCAN or ZSCAN. Elements are returned in the order of their name
 * hashes and the cursor is a hash, so an element that exists throughout the scan is returned
 * despite concurrent changes. `singlePage` returns all elements if the collection is small enough
 * that Redis would return it in one page.
 */
export function scans(
  kind: ElementKind,
  short: (elements: KeyElements) => Iterable<Element> | undefined,
  shown: (element: Element) => readonly Reply[],
): Handler {
  return checked(
    (args) => scanCursor(argument(args, 2)),
    reads(kind, (elements, _, args) => scanElements(elements, args, short, shown)),
  );
}

function scanElements(
  elements: KeyElements,
  args: readonly Buffer[],
  short: (elements: KeyElements) => Iterable<Element> | undefined,
  shown: (element: Element) => readonly Reply[],
): Reply {
  if (elements.size === 0) return ['0', []];
  const options = new Options(args, 3);
  let pattern: Buffer | undefined;
  let count = pageDefault;
  while (!options.done) {
    if (options.take('match')) pattern = options.value();
    else if (options.take('count')) count = clampedInteger(options.value());
    else options.refuse();
    if (count < 1) options.refuse();
  }
  const all = short(elements);
  const from = Number(scanCursor(argument(args, 2)));
  const { next, page } =
    all === undefined ? elements.page(from, count) : { next: 0, page: [...all] };
  const matching = page.filter(
    ({ name }) => pattern === undefined || matchesScanPattern(pattern, fromMapKey(name)),
  );
  return [String(next), matching.flatMap(shown)];
}
