/**
 * Lua's operators where JavaScript's do not do: operands that are not numbers, metamethods, errors.
 * Compiled code calls them by name. Operands are counted from 0, as in `Site.names`.
 */
import { invokeMetamethod, metamethod, stringMetatable } from './call.ts';
import { failOperand } from './failure.ts';
import { exhausted, machine, noMemory, spendBytes, stringBytesMax } from './machine.ts';
import { isText, numberText, textOf, toNumber } from './numbers.ts';
import { failOperation, isTrue, Table, typeName, type Value } from './value.ts';

/** Up to it a string costs no more than the step that handles it. */
const shortChars = 1000;

/** Metatables that lead to metatables: Lua follows so many. */
const chainMax = 100;
/** For an operand that the source has no name for. */
const unnamed = -1;

export function index(object: Value, key: Value): Value {
  if (object instanceof Table) {
    const value = object.get(key);
    if (value !== undefined || object.metatable === undefined) return value;
  }
  return indexThrough(object, key, 0);
}

/** `object.name` */
export function field(object: Value, name: string): Value {
  if (object instanceof Table) {
    const value = object.field(name);
    if (value !== undefined || object.metatable === undefined) return value;
  }
  return indexThrough(object, name, 0);
}

export function indexThrough(object: Value, key: Value, operand: number): Value {
  let holder = object;
  for (let count = 0; count < chainMax; count += 1) {
    let next: Value;
    if (holder instanceof Table) {
      const value = holder.get(key);
      if (value !== undefined || holder.metatable === undefined) return value;
      next = holder.metatable.field('__index');
      if (next === undefined) return undefined;
    } else {
      next = typeof holder === 'string' ? stringMetatable.field('__index') : undefined;
      if (next === undefined) failOperand('index', holder, count === 0 ? operand : unnamed);
    }
    if (typeof next === 'function') return invokeMetamethod(next, holder, key);
    holder = next;
  }
  return failOperation('loop in gettable');
}

export function setIndex(object: Value, key: Value, value: Value): void {
  if (object instanceof Table && object.metatable === undefined && !object.sealed) {
    object.set(key, value);
    return;
  }
  let holder = object;
  for (let count = 0; count < chainMax; count += 1) {
    if (!(holder instanceof Table)) failOperand('index', holder, count === 0 ? 0 : unnamed);
    const next = holder.get(key) === undefined ? metamethod(holder, '__newindex') : undefined;
    if (next === undefined) {
      if (holder.sealed) failSealed();
      holder.set(key, value);
      return;
    }
    if (typeof next === 'function') {
      invokeMetamethod(next, holder, key, value);
      return;
    }
    holder = next;
  }
  failOperation('loop in settable');
}

export function failSealed(): never {
  return failOperation('Attempt to modify a readonly table');
}

/** An operand is no number: it spells one, has a metamethod, or is wrong. */
function arithmetic(
  event: string,
  compute: (a: number, b: number) => number,
  a: Value,
  b: Value,
): Value {
  const left = toNumber(a);
  const right = toNumber(b);
  if (left !== undefined && right !== undefined) return compute(left, right);
  const method = metamethod(a, event) ?? metamethod(b, event);
  if (method !== undefined) return invokeMetamethod(method, a, b);
  const operand = left === undefined ? 0 : 1;
  return failOperand('perform arithmetic on', operand === 0 ? a : b, operand);
}

/** Up to this exponent, powers of integers are computed without V8, which is off by a bit. */
const exactExponentMax = 64;

/** As C's `pow`, which knows better what 1 to an unknown power is. */
export function power(base: number, exponent: number): number {
  if (base === 1 || (base === -1 && Math.abs(exponent) === Number.POSITIVE_INFINITY)) return 1;
  const isExact = Math.abs(exponent) <= exactExponentMax && Number.isInteger(exponent);
  if (!isExact || !Number.isInteger(base) || base === 0) return base ** exponent;
  const size = integerPower(base, Math.abs(exponent));
  return exponent < 0 ? 1 / size : size;
}

function integerPower(base: number, exponent: number): number {
  let product = 1;
  for (let count = 0; count < exponent; count += 1) {
    product *= base;
    if (!Number.isSafeInteger(product)) return Number(BigInt(base) ** BigInt(exponent));
  }
  return product;
}

export function modulo(a: number, b: number): number {
  return a - Math.floor(a / b) * b;
}

// Each is a function of its own, short enough for V8 to put it where it is called.

export function add(a: Value, b: Value): Value {
  if (typeof a === 'number' && typeof b === 'number') return a + b;
  return arithmetic('__add', (left, right) => left + right, a, b);
}

export function subtract(a: Value, b: Value): Value {
  if (typeof a === 'number' && typeof b === 'number') return a - b;
  return arithmetic('__sub', (left, right) => left - right, a, b);
}

export function multiply(a: Value, b: Value): Value {
  if (typeof a === 'number' && typeof b === 'number') return a * b;
  return arithmetic('__mul', (left, right) => left * right, a, b);
}

export function divide(a: Value, b: Value): Value {
  if (typeof a === 'number' && typeof b === 'number') return a / b;
  return arithmetic('__div', (left, right) => left / right, a, b);
}

export function remainder(a: Value, b: Value): Value {
  if (typeof a === 'number' && typeof b === 'number') return modulo(a, b);
  return arithmetic('__mod', modulo, a, b);
}

export function raise(a: Value, b: Value): Value {
  if (typeof a === 'number' && typeof b === 'number') return power(a, b);
  return arithmetic('__pow', power, a, b);
}

export function negate(value: Value): Value {
  const number = toNumber(value);
  if (number !== undefined) return -number;
  const method = metamethod(value, '__unm');
  if (method !== undefined) return invokeMetamethod(method, value, value);
  return failOperand('perform arithmetic on', value, 0);
}

export function lengthOf(value: Value): number {
  if (value instanceof Table) return value.length;
  return typeof value === 'string' ? value.length : failOperand('get length of', value, 0);
}

export function equal(a: Value, b: Value): boolean {
  if (typeof a === 'string' && typeof b === 'string') {
    if (a.length === b.length && a.length > shortChars) spendBytes(a.length);
    return a === b;
  }
  if (a === b) return true;
  if (!(a instanceof Table && b instanceof Table) || a.metatable === undefined) return false;
  const method = metamethod(a, '__eq');
  if (method === undefined || method !== metamethod(b, '__eq')) return false;
  return isTrue(invokeMetamethod(method, a, b));
}

export function lessThan(a: Value, b: Value): boolean {
  if (typeof a === 'number' && typeof b === 'number') return a < b;
  if (typeof a === 'string' && typeof b === 'string') return compared(a, b) < 0;
  return ordered('__lt', a, b) ?? failComparison(a, b);
}

export function lessOrEqual(a: Value, b: Value): boolean {
  if (typeof a === 'number' && typeof b === 'number') return a <= b;
  if (typeof a === 'string' && typeof b === 'string') return compared(a, b) <= 0;
  const answer = ordered('__le', a, b);
  if (answer !== undefined) return answer;
  const opposite = ordered('__lt', b, a);
  return opposite === undefined ? failComparison(a, b) : !opposite;
}

/** Below 0, 0 or above, as the first is less than the second, the same, or greater. */
function compared(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  if (length > shortChars) spendBytes(2 * length);
  return a === b ? 0 : a < b ? -1 : 1;
}

/** Lua has no operator > of its own: it changes the sides. */
export function greaterThan(a: Value, b: Value): boolean {
  return lessThan(b, a);
}

export function greaterOrEqual(a: Value, b: Value): boolean {
  return lessOrEqual(b, a);
}

/** undefined: the two have no such metamethod in common. */
function ordered(event: string, a: Value, b: Value): boolean | undefined {
  if (!(a instanceof Table && b instanceof Table)) return undefined;
  const method = metamethod(a, event);
  if (method === undefined || method !== metamethod(b, event)) return undefined;
  return isTrue(invokeMetamethod(method, a, b));
}

function failComparison(a: Value, b: Value): never {
  const [left, right] = [typeName(a), typeName(b)];
  if (left === right) return failOperation(`attempt to compare two ${left} values`);
  return failOperation(`attempt to compare ${left} with ${right}`);
}

/** A string that has just been made, paid for and within the limit. */
export function made(text: string): string {
  if (text.length > shortChars) {
    if (text.length > stringBytesMax) failOperation(exhausted(noMemory));
    spendBytes(text.length);
  }
  return text;
}

/** `a .. b`, which is the most frequent; longer rows go to `concatenateAll`. */
export function concatenate(a: Value, b: Value): Value {
  if (typeof a === 'string') {
    if (typeof b === 'string') return made(a + b);
    if (typeof b === 'number') return made(a + numberText(b));
  }
  return concatenateAll(a, b);
}

/** From the right, as Lua does it; the metamethods see what has been joined so far. */
export function concatenateAll(...parts: Value[]): Value {
  machine.fuel -= parts.length;
  let joined = parts.at(-1);
  for (let at = parts.length - 2; at >= 0; at -= 1) {
    const part = parts[at];
    if (isText(part) && isText(joined)) joined = made(textOf(part) + textOf(joined));
    else {
      const method = metamethod(part, '__concat') ?? metamethod(joined, '__concat');
      if (method === undefined) {
        return isText(part)
          ? failOperand('concatenate', joined, at + 1)
          : failOperand('concatenate', part, at);
      }
      joined = invokeMetamethod(method, part, joined);
    }
  }
  return joined;
}
