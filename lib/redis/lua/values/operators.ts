/**
 * Lua operators for the cases that JavaScript's operators do not cover: non-numeric operands,
 * metamethods and errors. Generated code calls these functions by name. Operands are numbered from
 * 0, as in `SourceSite.names`.
 */
import { getMetamethod, invokeMetamethod, stringMetatable } from './call.ts';
import { failOperand } from './errors.ts';
import {
  machine,
  markExhausted,
  maxLuaStringBytes,
  outOfMemoryMessage,
  spendFuelForBytes,
} from './machine.ts';
import { formatLuaNumber, isStringLike, toLuaString, toNumber } from './numbers.ts';
import { failOperation, isTruthy, type LuaValue, Table, typeName } from './value.ts';

/** Strings up to this length consume no extra fuel. */
const shortChars = 1000;

/** Maximum length of an `__index` or `__newindex` chain, as in Lua. */
const maxChain = 100;
/** Operand index for a value that has no name in the source. */
const unnamed = -1;

export function index(object: LuaValue, key: LuaValue): LuaValue {
  if (object instanceof Table) {
    const value = object.get(key);
    if (value !== undefined || object.metatable === undefined) return value;
  }
  return indexViaMetatable(object, key, 0);
}

/** Implements `object.name`. */
export function field(object: LuaValue, name: string): LuaValue {
  if (object instanceof Table) {
    const value = object.field(name);
    if (value !== undefined || object.metatable === undefined) return value;
  }
  return indexViaMetatable(object, name, 0);
}

export function indexViaMetatable(object: LuaValue, key: LuaValue, operand: number): LuaValue {
  let holder = object;
  for (let count = 0; count < maxChain; count += 1) {
    let next: LuaValue;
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

export function setIndex(object: LuaValue, key: LuaValue, value: LuaValue): void {
  if (object instanceof Table && object.metatable === undefined && !object.isReadOnly) {
    object.set(key, value);
    return;
  }
  let holder = object;
  for (let count = 0; count < maxChain; count += 1) {
    if (!(holder instanceof Table)) failOperand('index', holder, count === 0 ? 0 : unnamed);
    const next = holder.get(key) === undefined ? getMetamethod(holder, '__newindex') : undefined;
    if (next === undefined) {
      if (holder.isReadOnly) failReadOnly();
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

export function failReadOnly(): never {
  return failOperation('Attempt to modify a readonly table');
}

/**
 * Slow path for non-numeric operands: tries string coercion, then a metamethod, and otherwise
 * raises an error.
 */
function arithmetic(
  event: string,
  compute: (a: number, b: number) => number,
  a: LuaValue,
  b: LuaValue,
): LuaValue {
  const left = toNumber(a);
  const right = toNumber(b);
  if (left !== undefined && right !== undefined) return compute(left, right);
  const method = getMetamethod(a, event) ?? getMetamethod(b, event);
  if (method !== undefined) return invokeMetamethod(method, a, b);
  const operand = left === undefined ? 0 : 1;
  return failOperand('perform arithmetic on', operand === 0 ? a : b, operand);
}

/**
 * Integer powers up to this exponent are computed exactly, because V8's result can be off in the
 * last bit.
 */
const maxExactExponent = 64;

/** Emulates C's `pow`, which unlike JavaScript returns 1 for a base of 1 and any exponent. */
export function power(base: number, exponent: number): number {
  if (base === 1 || (base === -1 && Math.abs(exponent) === Number.POSITIVE_INFINITY)) return 1;
  const isExact = Math.abs(exponent) <= maxExactExponent && Number.isInteger(exponent);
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

export function add(a: LuaValue, b: LuaValue): LuaValue {
  if (typeof a === 'number' && typeof b === 'number') return a + b;
  return arithmetic('__add', (left, right) => left + right, a, b);
}

export function subtract(a: LuaValue, b: LuaValue): LuaValue {
  if (typeof a === 'number' && typeof b === 'number') return a - b;
  return arithmetic('__sub', (left, right) => left - right, a, b);
}

export function multiply(a: LuaValue, b: LuaValue): LuaValue {
  if (typeof a === 'number' && typeof b === 'number') return a * b;
  return arithmetic('__mul', (left, right) => left * right, a, b);
}

export function divide(a: LuaValue, b: LuaValue): LuaValue {
  if (typeof a === 'number' && typeof b === 'number') return a / b;
  return arithmetic('__div', (left, right) => left / right, a, b);
}

export function remainder(a: LuaValue, b: LuaValue): LuaValue {
  if (typeof a === 'number' && typeof b === 'number') return modulo(a, b);
  return arithmetic('__mod', modulo, a, b);
}

export function raise(a: LuaValue, b: LuaValue): LuaValue {
  if (typeof a === 'number' && typeof b === 'number') return power(a, b);
  return arithmetic('__pow', power, a, b);
}

export function negate(value: LuaValue): LuaValue {
  const number = toNumber(value);
  if (number !== undefined) return -number;
  const method = getMetamethod(value, '__unm');
  if (method !== undefined) return invokeMetamethod(method, value, value);
  return failOperand('perform arithmetic on', value, 0);
}

export function lengthOf(value: LuaValue): number {
  if (value instanceof Table) return value.length;
  return typeof value === 'string' ? value.length : failOperand('get length of', value, 0);
}

export function equal(a: LuaValue, b: LuaValue): boolean {
  if (typeof a === 'string' && typeof b === 'string') {
    if (a.length === b.length && a.length > shortChars) spendFuelForBytes(a.length);
    return a === b;
  }
  if (a === b) return true;
  if (!(a instanceof Table && b instanceof Table) || a.metatable === undefined) return false;
  const method = getMetamethod(a, '__eq');
  if (method === undefined || method !== getMetamethod(b, '__eq')) return false;
  return isTruthy(invokeMetamethod(method, a, b));
}

export function lessThan(a: LuaValue, b: LuaValue): boolean {
  if (typeof a === 'number' && typeof b === 'number') return a < b;
  if (typeof a === 'string' && typeof b === 'string') return compareStrings(a, b) < 0;
  return compareByMetamethod('__lt', a, b) ?? failComparison(a, b);
}

export function lessOrEqual(a: LuaValue, b: LuaValue): boolean {
  if (typeof a === 'number' && typeof b === 'number') return a <= b;
  if (typeof a === 'string' && typeof b === 'string') return compareStrings(a, b) <= 0;
  const result = compareByMetamethod('__le', a, b);
  if (result !== undefined) return result;
  const opposite = compareByMetamethod('__lt', b, a);
  return opposite === undefined ? failComparison(a, b) : !opposite;
}

/** Returns -1, 0 or 1 according to byte order. Long strings consume fuel. */
function compareStrings(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  if (length > shortChars) spendFuelForBytes(2 * length);
  return a === b ? 0 : a < b ? -1 : 1;
}

/** Lua evaluates `a > b` as `b < a`. */
export function greaterThan(a: LuaValue, b: LuaValue): boolean {
  return lessThan(b, a);
}

export function greaterOrEqual(a: LuaValue, b: LuaValue): boolean {
  return lessOrEqual(b, a);
}

/**
 * Compares two tables using their shared metamethod. Returns undefined if they do not share one.
 */
function compareByMetamethod(event: string, a: LuaValue, b: LuaValue): boolean | undefined {
  if (!(a instanceof Table && b instanceof Table)) return undefined;
  const method = getMetamethod(a, event);
  if (method === undefined || method !== getMetamethod(b, event)) return undefined;
  return isTruthy(invokeMetamethod(method, a, b));
}

function failComparison(a: LuaValue, b: LuaValue): never {
  const [left, right] = [typeName(a), typeName(b)];
  if (left === right) return failOperation(`attempt to compare two ${left} values`);
  return failOperation(`attempt to compare ${left} with ${right}`);
}

/** Charges fuel for a newly built string and enforces the length limit. */
export function chargeString(text: string): string {
  if (text.length > shortChars) {
    if (text.length > maxLuaStringBytes) failOperation(markExhausted(outOfMemoryMessage));
    spendFuelForBytes(text.length);
  }
  return text;
}

/** Fast path for the common two-operand `a .. b`. Longer chains use `concatenateAll`. */
export function concatenate(a: LuaValue, b: LuaValue): LuaValue {
  if (typeof a === 'string') {
    if (typeof b === 'string') return chargeString(a + b);
    if (typeof b === 'number') return chargeString(a + formatLuaNumber(b));
  }
  return concatenateAll(a, b);
}

/** Concatenates right to left as Lua does, so metamethods receive the partial result. */
export function concatenateAll(...parts: LuaValue[]): LuaValue {
  machine.fuel -= parts.length;
  let joined = parts.at(-1);
  for (let at = parts.length - 2; at >= 0; at -= 1) {
    const part = parts[at];
    if (isStringLike(part) && isStringLike(joined))
      joined = chargeString(toLuaString(part) + toLuaString(joined));
    else {
      const method = getMetamethod(part, '__concat') ?? getMetamethod(joined, '__concat');
      if (method === undefined) {
        return isStringLike(part)
          ? failOperand('concatenate', joined, at + 1)
          : failOperand('concatenate', part, at);
      }
      joined = invokeMetamethod(method, part, joined);
    }
  }
  return joined;
}
