/** Lua's `struct` library, which packs and unpacks binary data using a format such as `>I2s`. */
import { markSingleResult } from '../compiler/constants.ts';
import { failArgument, failMemory, raiseLuaError } from '../values/errors.ts';
import { bytesToLuaString, luaStringToBytes } from '../values/latin1.ts';
import { maxLuaStringBytes, spendFuel, spendFuelForBytes } from '../values/machine.ts';
import type { LuaResults, LuaValue } from '../values/value.ts';
import { castToUint64, integerArgument, numberArgument, stringArgument } from './arguments.ts';
import {
  packDouble,
  packFloat,
  packInteger,
  unpackDouble,
  unpackFloat,
  unpackUint64,
} from './binary.ts';

const sizes: { readonly [option: string]: number } = {
  b: 1,
  B: 1,
  h: 2,
  H: 2,
  l: 8,
  L: 8,
  T: 8,
  f: 4,
  d: 8,
  x: 1,
  s: 0,
};
/** Default sizes for options whose numeric suffix is omitted. */
const defaultSizes: { readonly [option: string]: number } = { c: 1, i: 4, I: 4, '!': 8 };
const maxIntegerSize = 32;
const stepsPerItem = 10;

interface Item {
  readonly option: string;
  readonly size: number;
  readonly isLittle: boolean;
  /** The item's offset must be a multiple of this. */
  readonly alignment: number;
}

/** Placeholder for options that consume no data, such as endianness and alignment. */
const control: Item = { option: '', size: 0, isLittle: true, alignment: 1 };

function* parseFormat(format: string): Generator<Item> {
  let isLittle = true;
  spendFuelForBytes(format.length);
  let alignment = 1;
  for (const [, counted, digits = '', other = ''] of format.matchAll(/([cIi!])(\d*)|(.)/gs)) {
    spendFuel(stepsPerItem);
    const option = counted ?? other;
    const size = sizes[option] ?? (digits === '' ? defaultSizes[option] : Number(digits));
    if (size === undefined || option === '!') yield control;
    if (option === '<' || option === '>') isLittle = option === '<';
    else if (option === '!') {
      alignment = size ?? 1;
      if ((alignment & (alignment - 1)) !== 0)
        raiseLuaError(`alignment ${size} is not a power of 2`);
    } else if (size !== undefined) {
      const isInteger = option === 'i' || option === 'I';
      if (isInteger && size > maxIntegerSize) {
        raiseLuaError(`integral size ${size} is larger than limit of ${maxIntegerSize}`);
      }
      const isAligned = option !== 'c' && size > 0;
      yield { option, size, isLittle, alignment: isAligned ? Math.min(size, alignment) : 1 };
    } else if (option !== ' ') failArgument(1, `invalid format option '${option}'`);
  }
}

function paddingAt(offset: number, { alignment }: Item): number {
  return (alignment - (offset & (alignment - 1))) & (alignment - 1);
}

function applyEndianness(bytes: string, isLittle: boolean): string {
  return isLittle ? bytesToLuaString(luaStringToBytes(bytes).reverse()) : bytes;
}

function packItem({ option, size, isLittle }: Item, value: LuaValue, number: number): string {
  if (option === 'x') return '\0';
  const isText = option === 'c' || option === 's';
  // Redis pushes a nil after the arguments, so a missing argument is reported as nil.
  if (value === undefined) {
    failArgument(number, `${isText ? 'string' : 'number'} expected, got nil`);
  }
  if (isText) {
    const text = stringArgument(value, number);
    if (text.length < size) failArgument(number + 1, 'string too short');
    return text.slice(0, size === 0 ? text.length : size) + (option === 's' ? '\0' : '');
  }
  const given = numberArgument(value, number);
  if (option === 'f') return applyEndianness(packFloat(given), isLittle);
  if (option === 'd') return applyEndianness(packDouble(given), isLittle);
  return applyEndianness(packInteger(castToUint64(given), size), isLittle);
}

function pack(format: LuaValue, ...values: LuaValue[]): string {
  let bytes = '';
  let number = 0;
  for (const item of parseFormat(stringArgument(format, 1))) {
    if (item === control) continue;
    const value = values[number];
    const part = packItem(item, value, number + 2);
    if (item.option !== 'x') number += 1;
    bytes += '\0'.repeat(paddingAt(bytes.length, item)) + part;
    spendFuelForBytes(part.length);
    if (bytes.length > maxLuaStringBytes) failMemory();
  }
  return bytes;
}

function unpackItem({ option, size, isLittle }: Item, bytes: string): number {
  const given = applyEndianness(bytes, isLittle);
  if (option === 'f') return unpackFloat(given);
  if (option === 'd') return unpackDouble(given);
  const whole = unpackUint64(given);
  const isSigned = option >= 'a';
  return Number(isSigned && size > 0 ? BigInt.asIntN(Math.min(8 * size, 64), whole) : whole);
}

function unpack(format: LuaValue, data: LuaValue, position: LuaValue): LuaResults {
  const items = parseFormat(stringArgument(format, 1));
  const bytes = stringArgument(data, 2);
  const found: LuaValue[] = [];
  let offset = (position === undefined ? 1 : integerArgument(position, 3)) - 1;
  if (offset === -1) failArgument(3, 'offset must be 1 or greater');
  for (const item of items) {
    const { option } = item;
    offset += paddingAt(offset, item);
    requireBytes(bytes, offset, item.size);
    if (item === control) continue;
    const size = option === 'c' && item.size === 0 ? popSize(found) : item.size;
    requireBytes(bytes, offset, size);
    const end = option === 's' ? bytes.indexOf('\0', offset) : offset + size;
    spendFuelForBytes((end < 0 ? bytes.length : end) - offset);
    if (end < 0) raiseLuaError('unfinished string in data');
    const part = bytes.slice(offset, end);
    if (option === 'c' || option === 's') found.push(part);
    else if (option !== 'x') found.push(unpackItem(item, part));
    offset = option === 's' ? end + 1 : end;
  }
  return [...found, offset + 1];
}

function requireBytes(bytes: string, offset: number, size: number): void {
  if (offset < 0 || size < 0 || offset + size > bytes.length)
    failArgument(2, 'data string too short');
}

/** Pops the previously unpacked number, which is the string length in a format such as `Bc0`. */
function popSize(found: LuaValue[]): number {
  const size = found.pop();
  return typeof size === 'number' ? size : raiseLuaError("format 'c0' needs a previous size");
}

function sizeOf(format: LuaValue): number {
  let size = 0;
  for (const item of parseFormat(stringArgument(format, 1))) {
    if (item.option === 's') failArgument(1, "option 's' has no fixed size");
    if (item.option === 'c' && item.size === 0) {
      failArgument(1, "option 'c0' has no fixed size");
    }
    size += paddingAt(size, item) + item.size;
  }
  return size;
}

export const structLibrary = { ...markSingleResult({ pack, size: sizeOf }), unpack };
