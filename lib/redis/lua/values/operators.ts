/**
 * Lua operators for the cases that JavaScript's operators do not cover: non-numeric operands,
 * metamethods and errors. Generated code calls these functions by name. Operands are numbered from
 * 0, as in `Site.names`.
 */
import { invokeMetamethod, metamethod, stringMetatable } from './call.ts';
import { failOperand } from './failure.ts';
import { exhausted, machine, noMemory, spendBytes, stringBytesMax } from './machine.ts';
import { isText, numberText, textOf, toNumber } from './numbers.ts';
import { failOperation, isTrue, Table, typeName, type Value } from './value.ts';

/** Strings up to this length consume no extra fuel. */
const shortChars = 1000;

/** Maximum length of an `__index` or `__newindex` chain, as in Lua. */
const chainMax = 100;
/** Operand index for a value that has no name in the source. */
const unnamed = -1;

export function index(object: Value, key: Value): Value {
  if (object instanceof Table) {
    const value = object.get(key);
    if (value !== undefined || object.metatable === undefined) return value;
  }
  return indexThrough(object, key, 0);
}

/** Implements `object.name`. */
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

/**
 * Slow path for non-numeric operands: tries string coercion, then a metamethod, and otherwise
 * raises an error.
 */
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

/**
 * Integer powers up to this exponent are computed exactly, because V8's result can be off in the
 * last bit.
 */
const exactExponentMax = 64;

/** Emulates C's `pow`, which unlike JavaScript returns 1 for a base of 1 and any exponent. */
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

// Each operator is a separate small function so that V8 can inline it.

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

/** Returns -1, 0 or 1 according to byte order. Long strings consume fuel. */
function compared(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  if (length > shortChars) spendBytes(2 * length);
  return a === b ? 0 : a < b ? -1 : 1;
}

/** Lua evaluates `a > b` as `b < a`. */
export function greaterThan(a: Value, b: Value): boolean {
  return lessThan(b, a);
}

export function greaterOrEqual(a: Value, b: Value): boolean {
  return lessOrEqual(b, a);
}

/**
 * Compares two tables using their shared metamethod. Returns undefined if they do not share one.
 */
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

/** Charges fuel for a newly built string and enforces the length limit. */
export function made(text: string): string {
  if (text.length > shortChars) {
    if (text.length > stringBytesMax) failOperation(exhausted(noMemory));
    spendBytes(text.length);
  }
  return text;
}

/** Fast path for the common two-operand `a .. b`. Longer chains use `concatenateAll`. */
export function concatenate(a: Value, b: Value): Value {
  if (typeof a === 'string') {
    if (typeof b === 'string') return made(a + b);
    if (typeof b === 'number') return made(a + numberText(b));
  }
  return concatenateAll(a, b);
}

/** Concatenates right to left as Lua does, so metamethods receive the partial result. */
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
