/** Implements cjson.encode. */
import { formatNonFinite } from '../../../base/double-text.ts';
import { releaseStack, reserveStack } from '../values/call.ts';
import { failArgument, failMemory, raiseLuaError } from '../values/errors.ts';
import { maxLuaStringBytes, spendFuel, spendFuelForBytes } from '../values/machine.ts';
import { formatLuaGeneral } from '../values/numbers.ts';
import { iteratePairs } from '../values/traversal.ts';
import { type LuaValue, Table, typeName, Userdata } from '../values/value.ts';
import type { JsonSettings } from './json-settings.ts';
import { replaceInSlices } from './replace-in-slices.ts';

const escapes: { readonly [char: string]: string } = {
  '\b': '\\b',
  '\t': '\\t',
  '\n': '\\n',
  '\f': '\\f',
  '\r': '\\r',
  '"': '\\"',
  '\\': '\\\\',
  '/': '\\/',
};
/** Characters that must be escaped: ASCII control characters, quote, slash and backslash. */
const special = /[^ !#-.0-[\]-~\x80-\xff]/;
const allSpecial = new RegExp(special, 'g');
const wordsPerLevel = 60;
const stepsPerValue = 5;

function quote(text: string): string {
  return `"${special.test(text) ? replaceInSlices(text, allSpecial, escapeOf) : text}"`;
}

function escapeOf(char: string): string {
  return escapes[char] ?? `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`;
}

class JsonEncoder {
  readonly #settings: JsonSettings;
  #length = 0;

  constructor(settings: JsonSettings) {
    this.#settings = settings;
  }

  encode(value: LuaValue, depth = 0): string {
    spendFuel(stepsPerValue);
    if (typeof value === 'string') return this.#chargeOutput(quote(value));
    if (typeof value === 'number') return this.#number(value);
    if (typeof value === 'boolean') return `${value}`;
    if (value instanceof Table) return this.#table(value, depth + 1);
    if (value === undefined || (value instanceof Userdata && value.address === 0)) return 'null';
    return failToEncode(value, 'type not supported');
  }

  #chargeOutput(text: string): string {
    this.#length += text.length;
    if (this.#length > maxLuaStringBytes) failMemory();
    spendFuelForBytes(4 * text.length);
    return text;
  }

  #number(value: number): string {
    const { encodeInvalidNumbers, encodePrecision } = this.#settings;
    if (Number.isFinite(value)) return formatLuaGeneral(value, encodePrecision);
    if (encodeInvalidNumbers === 'null') return 'null';
    if (encodeInvalidNumbers) return formatNonFinite(value);
    return failToEncode(value, 'must not be NaN or Inf');
  }

  #table(table: Table, depth: number): string {
    if (depth > this.#settings.encodeDepth) {
      raiseLuaError(`Cannot serialise, excessive nesting (${depth})`);
    }
    const length = this.#listLength(table);
    reserveStack(wordsPerLevel);
    const text = length > 0 ? this.#list(table, length, depth) : this.#object(table, depth);
    releaseStack(wordsPerLevel);
    return text;
  }

  #list(table: Table, length: number, depth: number): string {
    let text = '[';
    for (let at = 1; at <= length; at += 1) {
      if (at > 1) text += ',';
      text += this.encode(table.get(at), depth);
    }
    return `${text}]`;
  }

  #object(table: Table, depth: number): string {
    let text = '{';
    for (const steps = iteratePairs(table); steps.next();) {
      if (text.length > 1) text += ',';
      text += `${this.#key(steps.key)}:${this.encode(steps.value, depth)}`;
    }
    return `${text}}`;
  }

  #key(key: LuaValue): string {
    if (typeof key === 'string') return this.#chargeOutput(quote(key));
    if (typeof key === 'number') return `"${this.#number(key)}"`;
    return failToEncode(key, 'table key must be a number or string');
  }

  /**
   * Returns the table's highest index, or -1 if it must be encoded as an object because it has
   * other keys or is too sparse.
   */
  #listLength(table: Table): number {
    const { sparseRatio, sparseSafe, convertSparse } = this.#settings;
    if (table.keys.length === 0 && table.list.length > 0 && !table.list.includes(undefined)) {
      return table.list.length;
    }
    let highest = 0;
    let count = 0;
    for (const steps = iteratePairs(table); steps.next(); count += 1) {
      const { key } = steps;
      if (typeof key !== 'number' || key < 1 || !Number.isInteger(key)) return -1;
      highest = Math.max(highest, key);
    }
    const isSparse = sparseRatio > 0 && highest > count * sparseRatio && highest > sparseSafe;
    if (isSparse && !convertSparse) failToEncode(table, 'excessively sparse array');
    return isSparse ? -1 : highest;
  }
}

function failToEncode(value: LuaValue, reason: string): never {
  return raiseLuaError(`Cannot serialise ${typeName(value)}: ${reason}`);
}

export function jsonEncode(settings: JsonSettings, args: readonly LuaValue[]): string {
  if (args.length !== 1) failArgument(1, 'expected 1 argument');
  return new JsonEncoder(settings).encode(args[0]);
}
