/** Lua's `struct` library, which packs and unpacks binary data using a format such as `>I2s`. */
import { single } from '../compiler/constants.ts';
import { fail, failArgument, failMemory } from '../values/failure.ts';
import { bytesFrom, textFrom } from '../values/latin1.ts';
import { spend, spendBytes, stringBytesMax } from '../values/machine.ts';
import type { Results, Value } from '../values/value.ts';
import { integerArgument, numberArgument, stringArgument, unsignedOf } from './arguments.ts';
import { doubleBytes, doubleOf, floatBytes, floatOf, integerBytes, numberOf } from './binary.ts';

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
const usual: { readonly [option: string]: number } = { c: 1, i: 4, I: 4, '!': 8 };
const integerSizeMax = 32;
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

function* itemsOf(format: string): Generator<Item> {
  let isLittle = true;
  spendBytes(format.length);
  let alignment = 1;
  for (const [, counted, digits = '', other = ''] of format.matchAll(/([cIi!])(\d*)|(.)/gs)) {
    spend(stepsPerItem);
    const option = counted ?? other;
    const size = sizes[option] ?? (digits === '' ? usual[option] : Number(digits));
    if (size === undefined || option === '!') yield control;
    if (option === '<' || option === '>') isLittle = option === '<';
    else if (option === '!') {
      alignment = size ?? 1;
      if ((alignment & (alignment - 1)) !== 0) fail(`alignment ${size} is not a power of 2`);
    } else if (size !== undefined) {
      const isInteger = option === 'i' || option === 'I';
      if (isInteger && size > integerSizeMax) {
        fail(`integral size ${size} is larger than limit of ${integerSizeMax}`);
      }
      const isAligned = option !== 'c' && size > 0;
      yield { option, size, isLittle, alignment: isAligned ? Math.min(size, alignment) : 1 };
    } else if (option !== ' ') failArgument(1, `invalid format option '${option}'`);
  }
}

function gapAt(place: number, { alignment }: Item): number {
  return (alignment - (place & (alignment - 1))) & (alignment - 1);
}

function ordered(bytes: string, isLittle: boolean): string {
  return isLittle ? textFrom(bytesFrom(bytes).reverse()) : bytes;
}

function packed({ option, size, isLittle }: Item, value: Value, number: number): string {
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
  if (option === 'f') return ordered(floatBytes(given), isLittle);
  if (option === 'd') return ordered(doubleBytes(given), isLittle);
  return ordered(integerBytes(unsignedOf(given), size), isLittle);
}

function pack(format: Value, ...values: Value[]): string {
  let bytes = '';
  let number = 0;
  for (const item of itemsOf(stringArgument(format, 1))) {
    if (item === control) continue;
    const value = values[number];
    const part = packed(item, value, number + 2);
    if (item.option !== 'x') number += 1;
    bytes += '\0'.repeat(gapAt(bytes.length, item)) + part;
    spendBytes(part.length);
    if (bytes.length > stringBytesMax) failMemory();
  }
  return bytes;
}

function unpacked({ option, size, isLittle }: Item, bytes: string): number {
  const given = ordered(bytes, isLittle);
  if (option === 'f') return floatOf(given);
  if (option === 'd') return doubleOf(given);
  const whole = numberOf(given);
  const isSigned = option >= 'a';
  return Number(isSigned && size > 0 ? BigInt.asIntN(Math.min(8 * size, 64), whole) : whole);
}

function unpack(format: Value, data: Value, position: Value): Results {
  const items = itemsOf(stringArgument(format, 1));
  const bytes = stringArgument(data, 2);
  const found: Value[] = [];
  let place = (position === undefined ? 1 : integerArgument(position, 3)) - 1;
  if (place === -1) failArgument(3, 'offset must be 1 or greater');
  for (const item of items) {
    const { option } = item;
    place += gapAt(place, item);
    requireBytes(bytes, place, item.size);
    if (item === control) continue;
    const size = option === 'c' && item.size === 0 ? sizeBefore(found) : item.size;
    requireBytes(bytes, place, size);
    const end = option === 's' ? bytes.indexOf('\0', place) : place + size;
    spendBytes((end < 0 ? bytes.length : end) - place);
    if (end < 0) fail('unfinished string in data');
    const part = bytes.slice(place, end);
    if (option === 'c' || option === 's') found.push(part);
    else if (option !== 'x') found.push(unpacked(item, part));
    place = option === 's' ? end + 1 : end;
  }
  return [...found, place + 1];
}

function requireBytes(bytes: string, place: number, size: number): void {
  if (place < 0 || size < 0 || place + size > bytes.length)
    failArgument(2, 'data string too short');
}

/** Pops the previously unpacked number, which is the string length in a format such as `Bc0`. */
function sizeBefore(found: Value[]): number {
  const size = found.pop();
  return typeof size === 'number' ? size : fail("format 'c0' needs a previous size");
}

function sizeOf(format: Value): number {
  let size = 0;
  for (const item of itemsOf(stringArgument(format, 1))) {
    if (item.option === 's') failArgument(1, "option 's' has no fixed size");
    if (item.option === 'c' && item.size === 0) {
      failArgument(1, "option 'c0' has no fixed size");
    }
    size += gapAt(size, item) + item.size;
  }
  return size;
}

export const struct = { ...single({ pack, size: sizeOf }), unpack };
