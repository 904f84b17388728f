/** Lua's `cmsgpack` library. */
import { markSingleResult } from '../compiler/constants.ts';
import { releaseStack, reserveStack } from '../values/call.ts';
import { failArgument, failMemory, raiseLuaError } from '../values/errors.ts';
import {
  maxLuaStringBytes,
  spendFuel,
  spendFuelForBytes,
  spendOneFuel,
} from '../values/machine.ts';
import { chargeString } from '../values/operators.ts';
import { iteratePairs } from '../values/traversal.ts';
import { type LuaResults, type LuaValue, none, Table } from '../values/value.ts';
import { intArgument, stringArgument } from './arguments.ts';
import { maxResults } from './base.ts';
import {
  packDouble,
  packFloat,
  packInteger,
  unpackDouble,
  unpackFloat,
  unpackUint64,
} from './binary.ts';

/** Tables nested deeper than this are encoded as nil. */
const maxNesting = 16;
const nil = '\xc0';
const wordsPerLevel = 60;
const stepsPerValue = 5;

/** MessagePack type tags, each with the byte width of the length or integer that follows it. */
type Tags = readonly (readonly [mark: number, bytes: number])[];

const unsignedTags: Tags = [
  [0xcc, 1],
  [0xcd, 2],
  [0xce, 4],
  [0xcf, 8],
];
const signedTags: Tags = [
  [0xd0, 1],
  [0xd1, 2],
  [0xd2, 4],
  [0xd3, 8],
];
const stringTags: Tags = [
  [0xd9, 1],
  [0xda, 2],
  [0xdb, 4],
];
const listTags: Tags = [
  [0xdc, 2],
  [0xdd, 4],
];
const mapTags: Tags = [
  [0xde, 2],
  [0xdf, 4],
];

function byte(code: number): string {
  return String.fromCharCode(code & 255);
}

/** Encodes `value` with the smallest tag that fits. */
function packTagged(value: number, tags: Tags, bits = 8): string {
  const [tag, bytes] = tags.find((entry) => Math.abs(value) < 2 ** (bits * entry[1])) ?? [0, 0];
  return byte(tag) + packInteger(value, bytes);
}

function packLength(length: number, short: number, maxShort: number, tags: Tags): string {
  return length <= maxShort ? byte(short | length) : packTagged(length, tags);
}

function packNumber(value: number): string {
  const isInteger = Number.isInteger(value) && value >= -(2 ** 63) && value < 2 ** 63;
  if (!isInteger)
    return Math.fround(value) === value ? `\xca${packFloat(value)}` : `\xcb${packDouble(value)}`;
  if (value >= 0) return value < 128 ? byte(value) : packTagged(value, unsignedTags);
  if (value >= -32) return byte(value);
  const [tag, bytes] = signedTags.find((entry) => value >= -(2 ** (8 * entry[1] - 1))) ?? [0, 0];
  return byte(tag) + packInteger(value, bytes);
}

function packValue(value: LuaValue, level: number): string {
  spendFuel(stepsPerValue);
  if (typeof value === 'string') {
    spendFuelForBytes(4 * value.length);
    return packLength(value.length, 0xa0, 31, stringTags) + value;
  }
  if (typeof value === 'number') return packNumber(value);
  if (typeof value === 'boolean') return value ? '\xc3' : '\xc2';
  return value instanceof Table && level < maxNesting ? packTable(value, level + 1) : nil;
}

function packTable(table: Table, level: number): string {
  const count = listLength(table);
  let bytes = '';
  if (count >= 0) {
    bytes = packLength(count, 0x90, 15, listTags);
    for (let at = 1; at <= count; at += 1) bytes += packValue(table.get(at), level);
  } else {
    let entries = 0;
    for (const steps = iteratePairs(table); steps.next(); entries += 1) {
      bytes += packValue(steps.key, level) + packValue(steps.value, level);
    }
    bytes = packLength(entries, 0x80, 15, mapTags) + bytes;
  }
  if (bytes.length > maxLuaStringBytes) failMemory();
  return bytes;
}

/** Returns n if the table's keys are exactly 1 to n, otherwise -1. */
function listLength(table: Table): number {
  let highest = 0;
  let count = 0;
  for (const steps = iteratePairs(table); steps.next(); count += 1) {
    spendOneFuel();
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

  value(): LuaValue {
    spendFuel(stepsPerValue);
    const tag = this.#take(1).charCodeAt(0);
    if (tag < 0x80) return tag;
    if (tag < 0x90) return this.#map(tag & 15);
    if (tag < 0xa0) return this.#list(tag & 15);
    if (tag < 0xc0) return this.#take(tag & 31);
    if (tag >= 0xe0) return tag - 256;
    return this.#readTagged(tag);
  }

  #readTagged(tag: number): LuaValue {
    if (tag === 0xc0) return undefined;
    if (tag === 0xc2 || tag === 0xc3) return tag === 0xc3;
    if (tag === 0xca) return unpackFloat(this.#take(4));
    if (tag === 0xcb) return unpackDouble(this.#take(8));
    if (tag === 0xcf) return this.#signed(8);
    if (tag >= 0xcc && tag <= 0xce) return this.#unsigned(1 << (tag - 0xcc));
    if (tag >= 0xd0 && tag <= 0xd3) return this.#signed(1 << (tag - 0xd0));
    if (tag >= 0xd9 && tag <= 0xdb) return this.#take(this.#unsigned(1 << (tag - 0xd9)));
    if (tag === 0xdc || tag === 0xdd) return this.#list(this.#unsigned(tag === 0xdc ? 2 : 4));
    if (tag === 0xde || tag === 0xdf) return this.#map(this.#unsigned(tag === 0xde ? 2 : 4));
    return raiseLuaError('Bad data format in input.');
  }

  #take(length: number): string {
    const from = this.at;
    this.at += length;
    if (this.at > this.#bytes.length) raiseLuaError('Missing bytes in input.');
    return this.#bytes.slice(from, this.at);
  }

  #unsigned(length: number): number {
    return Number(unpackUint64(this.#take(length)));
  }

  #signed(length: number): number {
    return Number(BigInt.asIntN(8 * length, unpackUint64(this.#take(length))));
  }

  #list(length: number): Table {
    const table = new Table();
    reserveStack(wordsPerLevel);
    for (let at = 1; at <= length; at += 1) table.set(at, this.value());
    releaseStack(wordsPerLevel);
    return table;
  }

  #map(length: number): Table {
    const table = new Table();
    reserveStack(wordsPerLevel);
    for (let at = 0; at < length; at += 1) table.set(this.value(), this.value());
    releaseStack(wordsPerLevel);
    return table;
  }
}

/**
 * Unpacks values. Unless `limit` and `offset` are both 0, the first result is the next offset, or
 * -1 at the end of the input.
 */
function unpackFrom(bytes: string, limit: number, offset: number): LuaResults {
  const { length } = bytes;
  const isAll = limit === 0 && offset === 0;
  if (limit < 0 || offset < 0) {
    raiseLuaError(`Invalid request to unpack with offset of ${offset} and limit of ${length}.`);
  }
  if (offset > length) raiseLuaError(`Start offset ${offset} greater than input length ${length}.`);
  const unpacker = new Unpacker(bytes, offset);
  const found: LuaValue[] = [];
  while (unpacker.at < length && (isAll || found.length < limit)) {
    found.push(unpacker.value());
    if (found.length > maxResults) {
      raiseLuaError('too many return values at once; use unpack_one or unpack_limit instead.');
    }
  }
  if (!isAll) return [unpacker.at === length ? -1 : unpacker.at, ...found];
  return found.length === 0 ? none : found;
}

function pack(...values: LuaValue[]): string {
  if (values.length === 0) failArgument(0, 'MessagePack pack needs input.');
  return chargeString(values.reduce<string>((bytes, value) => bytes + packValue(value, 0), ''));
}

export const cmsgpackLibrary = {
  ...markSingleResult({ pack }),
  unpack: (bytes: LuaValue) => unpackFrom(stringArgument(bytes, 1), 0, 0),
  unpack_one: (bytes: LuaValue, offset: LuaValue) =>
    unpackFrom(stringArgument(bytes, 1), 1, offset === undefined ? 0 : intArgument(offset, 2)),
  unpack_limit: (bytes: LuaValue, limit: LuaValue, offset: LuaValue) =>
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
