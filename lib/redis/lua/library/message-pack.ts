/** Lua's `cmsgpack` library. */
import { single } from '../compiler/constants.ts';
import { enter, leave } from '../values/call.ts';
import { fail, failArgument, failMemory } from '../values/failure.ts';
import { spend, spendBytes, step, stringBytesMax } from '../values/machine.ts';
import { made } from '../values/operators.ts';
import { pairsOf } from '../values/traversal.ts';
import { none, type Results, Table, type Value } from '../values/value.ts';
import { intArgument, stringArgument } from './arguments.ts';
import { resultsMax } from './base.ts';
import { doubleBytes, doubleOf, floatBytes, floatOf, integerBytes, numberOf } from './binary.ts';

/** Tables nested deeper than this are encoded as nil. */
const levelsMax = 16;
const nil = '\xc0';
const wordsPerLevel = 60;
const stepsPerValue = 5;

/** MessagePack type tags, each with the byte width of the length or integer that follows it. */
type Marks = readonly (readonly [mark: number, bytes: number])[];

const unsignedMarks: Marks = [
  [0xcc, 1],
  [0xcd, 2],
  [0xce, 4],
  [0xcf, 8],
];
const signedMarks: Marks = [
  [0xd0, 1],
  [0xd1, 2],
  [0xd2, 4],
  [0xd3, 8],
];
const stringMarks: Marks = [
  [0xd9, 1],
  [0xda, 2],
  [0xdb, 4],
];
const listMarks: Marks = [
  [0xdc, 2],
  [0xdd, 4],
];
const mapMarks: Marks = [
  [0xde, 2],
  [0xdf, 4],
];

function byte(code: number): string {
  return String.fromCharCode(code & 255);
}

/** Encodes `value` with the smallest tag that fits. */
function marked(value: number, marks: Marks, bits = 8): string {
  const [mark, bytes] = marks.find((entry) => Math.abs(value) < 2 ** (bits * entry[1])) ?? [0, 0];
  return byte(mark) + integerBytes(value, bytes);
}

function packLength(length: number, short: number, shortMax: number, marks: Marks): string {
  return length <= shortMax ? byte(short | length) : marked(length, marks);
}

function packNumber(value: number): string {
  const isInteger = Number.isInteger(value) && value >= -(2 ** 63) && value < 2 ** 63;
  if (!isInteger)
    return Math.fround(value) === value ? `\xca${floatBytes(value)}` : `\xcb${doubleBytes(value)}`;
  if (value >= 0) return value < 128 ? byte(value) : marked(value, unsignedMarks);
  if (value >= -32) return byte(value);
  const [mark, bytes] = signedMarks.find((entry) => value >= -(2 ** (8 * entry[1] - 1))) ?? [0, 0];
  return byte(mark) + integerBytes(value, bytes);
}

function packValue(value: Value, level: number): string {
  spend(stepsPerValue);
  if (typeof value === 'string') {
    spendBytes(4 * value.length);
    return packLength(value.length, 0xa0, 31, stringMarks) + value;
  }
  if (typeof value === 'number') return packNumber(value);
  if (typeof value === 'boolean') return value ? '\xc3' : '\xc2';
  return value instanceof Table && level < levelsMax ? packTable(value, level + 1) : nil;
}

function packTable(table: Table, level: number): string {
  const count = listLength(table);
  let bytes = '';
  if (count >= 0) {
    bytes = packLength(count, 0x90, 15, listMarks);
    for (let at = 1; at <= count; at += 1) bytes += packValue(table.get(at), level);
  } else {
    let entries = 0;
    for (const steps = pairsOf(table); steps.next(); entries += 1) {
      bytes += packValue(steps.key, level) + packValue(steps.value, level);
    }
    bytes = packLength(entries, 0x80, 15, mapMarks) + bytes;
  }
  if (bytes.length > stringBytesMax) failMemory();
  return bytes;
}

/** Returns n if the table's keys are exactly 1 to n, otherwise -1. */
function listLength(table: Table): number {
  let highest = 0;
  let count = 0;
  for (const steps = pairsOf(table); steps.next(); count += 1) {
    step();
    const { key } = steps;
    if (typeof key !== 'number' || key <= 0 || !Number.isInteger(key)) return -1;
    highest = Math.max(highest, key);
  }
  return highest === count ? count : -1;
}

/** Decodes consecutive MessagePack values from a byte string. */
class Unpacker {
  readonly #bytes: string;
  at: number;

  constructor(bytes: string, at: number) {
    this.#bytes = bytes;
    this.at = at;
  }

  value(): Value {
    spend(stepsPerValue);
    const mark = this.#take(1).charCodeAt(0);
    if (mark < 0x80) return mark;
    if (mark < 0x90) return this.#map(mark & 15);
    if (mark < 0xa0) return this.#list(mark & 15);
    if (mark < 0xc0) return this.#take(mark & 31);
    if (mark >= 0xe0) return mark - 256;
    return this.#marked(mark);
  }

  #marked(mark: number): Value {
    if (mark === 0xc0) return undefined;
    if (mark === 0xc2 || mark === 0xc3) return mark === 0xc3;
    if (mark === 0xca) return floatOf(this.#take(4));
    if (mark === 0xcb) return doubleOf(this.#take(8));
    if (mark === 0xcf) return this.#signed(8);
    if (mark >= 0xcc && mark <= 0xce) return this.#unsigned(1 << (mark - 0xcc));
    if (mark >= 0xd0 && mark <= 0xd3) return this.#signed(1 << (mark - 0xd0));
    if (mark >= 0xd9 && mark <= 0xdb) return this.#take(this.#unsigned(1 << (mark - 0xd9)));
    if (mark === 0xdc || mark === 0xdd) return this.#list(this.#unsigned(mark === 0xdc ? 2 : 4));
    if (mark === 0xde || mark === 0xdf) return this.#map(this.#unsigned(mark === 0xde ? 2 : 4));
    return fail('Bad data format in input.');
  }

  #take(length: number): string {
    const from = this.at;
    this.at += length;
    if (this.at > this.#bytes.length) fail('Missing bytes in input.');
    return this.#bytes.slice(from, this.at);
  }

  #unsigned(length: number): number {
    return Number(numberOf(this.#take(length)));
  }

  #signed(length: number): number {
    return Number(BigInt.asIntN(8 * length, numberOf(this.#take(length))));
  }

  #list(length: number): Table {
    const table = new Table();
    enter(wordsPerLevel);
    for (let at = 1; at <= length; at += 1) table.set(at, this.value());
    leave(wordsPerLevel);
    return table;
  }

  #map(length: number): Table {
    const table = new Table();
    enter(wordsPerLevel);
    for (let at = 0; at < length; at += 1) table.set(this.value(), this.value());
    leave(wordsPerLevel);
    return table;
  }
}

/**
 * Unpacks values. Unless `limit` and `offset` are both 0, the first result is the next offset, or
 * -1 at the end of the input.
 */
function unpackFrom(bytes: string, limit: number, offset: number): Results {
  const { length } = bytes;
  const isAll = limit === 0 && offset === 0;
  if (limit < 0 || offset < 0) {
    fail(`Invalid request to unpack with offset of ${offset} and limit of ${length}.`);
  }
  if (offset > length) fail(`Start offset ${offset} greater than input length ${length}.`);
  const unpacker = new Unpacker(bytes, offset);
  const found: Value[] = [];
  while (unpacker.at < length && (isAll || found.length < limit)) {
    found.push(unpacker.value());
    if (found.length > resultsMax) {
      fail('too many return values at once; use unpack_one or unpack_limit instead.');
    }
  }
  if (!isAll) return [unpacker.at === length ? -1 : unpacker.at, ...found];
  return found.length === 0 ? none : found;
}

function pack(...values: Value[]): string {
  if (values.length === 0) failArgument(0, 'MessagePack pack needs input.');
  return made(values.reduce<string>((bytes, value) => bytes + packValue(value, 0), ''));
}

export const messagePack = {
  ...single({ pack }),
  unpack: (bytes: Value) => unpackFrom(stringArgument(bytes, 1), 0, 0),
  unpack_one: (bytes: Value, offset: Value) =>
    unpackFrom(stringArgument(bytes, 1), 1, offset === undefined ? 0 : intArgument(offset, 2)),
  unpack_limit: (bytes: Value, limit: Value, offset: Value) =>
    unpackFrom(
      stringArgument(bytes, 1),
      intArgument(limit, 2),
      offset === undefined ? 0 : intArgument(offset, 3),
    ),
  _NAME: 'cmsgpack',
  _VERSION: 'lua-cmsgpack 0.4.0',
  _COPYRIGHT: 'Copyright (C) 2012, Salvatore Sanfilippo',
  _DESCRIPTION: 'MessagePack C implementation for Lua',
};
