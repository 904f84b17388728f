/**
 * What the commands on hashes, sets, sorted sets, lists and streams share. Each is a unit of work:
 * it sees the elements of its key in memory and answers in one turn.
 */
import { fromMapKey, mapKey, own } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { findsName } from '../../base/glob.ts';
import { after, type Later } from '../../base/later.ts';
import type { Element } from '../../model/collections/ordering.ts';
import { Bulk, type Reply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { Key } from '../../replication/transactions/unit.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import type { LookUp } from '../../storage/replica/look-up.ts';
import type { Call, Command, Handler } from '../core/command.ts';
import { noteWrite, notify, tellMiss } from '../keyspace/key-notes.ts';
import { type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import { argument, clampedInteger, firstKey, Options, scanCursor } from '../protocol/arguments.ts';
import { asUnit, onlyAsUnit, unitOf } from '../transactions/together.ts';
import { type Fill, fillNow, mayFill } from './filling.ts';
import { mapPaced } from './pacing.ts';

/** A command on the elements of its first key; `args` are as in any handler. */
export type OnElements = (elements: KeyElements, call: Call, args: readonly Buffer[]) => Reply;

/** A command that only reads. */
export function reads(kind: ElementKind, run: OnElements): Handler {
  return together(firstKey, reading(kind, run));
}

/** The part of a command's row that `byName` makes. */
type ByName = Required<Pick<Command, 'looksUp' | 'handler'>>;

/** A command that gets and sets the elements that it names, and asks for nothing else. */
export function byName(looksUp: LookUp, run: Handler): ByName {
  return { looksUp, handler: onceAllCan(onlyAsUnit(run, firstKey, looksUp)) };
}

export function readsByName(kind: ElementKind, run: OnElements): ByName {
  return byName('reads', reading(kind, run));
}

/** `check`: as in `checked`. */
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

/** A command whose arguments are refused before its key is looked at. */
export function checked(check: Check, handler: Handler): Handler {
  return (call, args) => {
    check(args);
    return handler(call, args);
  };
}

/** As `reads` and `writes`, for a command whose grammar is checked before its key is looked at. */
export function onFirstKey(run: Handler): Handler {
  return together(firstKey, run);
}

/**
 * A command on the elements of several keys, which `keysOf` names. `apart`: what happens where no
 * node owns all of them.
 */
export function together(
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
  run: Handler,
  apart?: Handler,
): Handler {
  return onceAllCan(apart === undefined ? onlyAsUnit(run, keysOf) : asUnit(run, keysOf, apart));
}

/** Refuses while a member of the ring is too old to know of elements. */
function onceAllCan(handler: Handler): Handler {
  return (call, args) => {
    const { severalMembers, members } = call.ports.cluster;
    if (severalMembers && !members.allCan('collections')) {
      members.requireAll('collections', argument(args, 0).toString().toUpperCase());
    }
    return handler(call, args);
  };
}

/** The elements of a key that holds this kind of them, or nothing. Else it throws. */
export function elementsAt(call: Call, key: Buffer, kind: ElementKind): KeyElements {
  return unitOf(call).elements(call.session.db, key, kind);
}

/** As `elementsAt`, for a command that may change them, which WAIT counts as a write. */
export function elementsToChange(call: Call, key: Buffer, kind: ElementKind): KeyElements {
  noteWrite(call, call.session.db, key);
  return elementsAt(call, key, kind);
}

/** As `elementsAt`, for a command that only reads: a missing key counts as a miss. */
export function elementsToRead(call: Call, key: Buffer, kind: ElementKind): KeyElements {
  const elements = elementsAt(call, key, kind);
  countLook(call, key, elements.isThere);
  return elements;
}

/** Counts a look at a key, and tells of it if it was in vain. */
export function countLook(call: Call, key: Buffer, isThere: boolean): void {
  if (isThere) call.statistics.hit();
  else {
    call.statistics.miss();
    tellMiss(call, key);
  }
}

/** The elements that a key has, whatever their kind; undefined: it holds a string, or nothing. */
export function anyElementsOf(call: Call, key: Buffer): KeyElements | undefined {
  return unitOf(call).anyElements(call.session.db, key);
}

/** Tells of a change; a key that has lost its last element is gone. */
export function changed(call: Call, key: Buffer, event: KeyEvent, elements: KeyElements): void {
  if (!call.notifier.isOn) return;
  const events = elements.isThere ? [event] : [event, keyEvents.del];
  tell(call, key, elements.takeNews() ? [keyEvents.new, ...events] : events);
}

/** The most elements that a command copies with a record for each: others wait for seconds. */
export const copiedMax = 100_000;
/** The same in crates (filling.ts), which go to each owner in one message. */
export const cratedMax = 2_000_000;
const cratedBytesMax = 256 * 1024 * 1024;

export function checkCopied(elements: number, most: number = copiedMax): void {
  if (elements <= most) return;
  throw new RedisError(
    `ERR at most ${most} elements can be copied at once, because all other clients wait; ` +
      `these are ${elements}`,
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

/** Puts elements in the place of none. */
function putAll(call: Call, to: Key, target: KeyElements, elements: Pairs): void {
  if (mayFill(call.ports, elements.length)) fillNow(unitOf(call), to, target, elements);
  else for (const [name, value] of elements) target.set(name, value);
}

/** Copies elements in this turn, in the place of none. */
export function copyNow(call: Call, to: Key, target: KeyElements, source: Iterable<Element>): void {
  const elements = mapPaced(call, source, ({ name, value }) => [name, value] as const);
  checkStored(call, elements);
  putAll(call, to, target, elements);
}

/** What the STORE forms do with their result. */
export const storeElements: typeof replaceElements = (call, key, kind, elements, event) => {
  checkStored(call, elements);
  return replaceElements(call, key, kind, elements, event);
};

/**
 * Puts these elements in the place of whatever the key holds; without any the key is gone. Answers
 * how many there are.
 */
export function replaceElements(
  call: Call,
  key: Buffer,
  kind: ElementKind,
  elements: Pairs,
  event: KeyEvent,
): Later<number> {
  return replaceBy(call, key, kind, event, (stored) => {
    putAll(call, { db: call.session.db, key }, stored, elements);
    return elements.length;
  });
}

/** The same for elements that have been stored ahead, and anew if the key was written since. */
export function replaceByFill(
  call: Call,
  key: Buffer,
  { kind, dot, elements }: Fill,
  event: KeyEvent,
): Later<number> {
  return replaceBy(call, key, kind, event, (stored) => {
    if (!stored.fill(dot, elements)) copyNow(call, { db: call.session.db, key }, stored, elements);
    return elements.size;
  });
}

/** `put` answers how many elements there are. */
function replaceBy(
  call: Call,
  key: Buffer,
  kind: ElementKind,
  event: KeyEvent,
  put: (stored: KeyElements) => number,
): Later<number> {
  const removed = unitOf(call).coordinator.update(call.session.db, key, { kind: 'delete' });
  return after(removed, ({ applied: wasThere }) => {
    const count = put(elementsToChange(call, key, kind));
    if (count > 0) tell(call, key, wasThere ? [event] : [keyEvents.new, event]);
    else if (wasThere) tell(call, key, [keyEvents.del]);
    return count;
  });
}

function tell(call: Call, key: Buffer, events: readonly KeyEvent[]): void {
  if (call.notifier.isOn) notify(call, call.session.db, own(key), events);
}

/** The arguments as names of elements. */
export function namesFrom(args: readonly Buffer[], at: number): readonly string[] {
  return args.slice(at).map(mapKey);
}

/** A name or value as a reply. */
export function bulkOf(text: string | undefined): Bulk | null {
  return text === undefined ? null : new Bulk(text);
}

export function bulksOf(texts: readonly string[]): readonly Bulk[] {
  return texts.map((text) => new Bulk(text));
}

/** The names of elements as a reply. */
export function bulksOfNames(elements: readonly Element[]): readonly Bulk[] {
  return elements.map(({ name }) => new Bulk(name));
}

const pageDefault = 10;

/**
 * HSCAN, SSCAN and ZSCAN. The cursor is a hash: elements are shown by the hashes of their names, so
 * one that is there throughout is shown whatever comes and goes. `short`: all of them, if Redis
 * would show them in one page.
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
    ({ name }) => pattern === undefined || findsName(pattern, fromMapKey(name)),
  );
  return [String(next), matching.flatMap(shown)];
}
