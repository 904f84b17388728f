/** Implements cjson.decode, including cjson's error messages. */
import { releaseStack, reserveStack } from '../values/call.ts';
import { raiseLuaError } from '../values/errors.ts';
import { bytesToLuaString } from '../values/latin1.ts';
import { spendFuel, spendFuelForBytes } from '../values/machine.ts';
import { parseLuaNumber } from '../values/numbers.ts';
import type { LuaValue, Userdata } from '../values/value.ts';
import { Table } from '../values/value.ts';
import type { JsonSettings } from './json-settings.ts';

const wordsPerLevel = 60;
const stepsPerValue = 5;
const whitespace = /[ \t\n\r]*/y;
/** The number syntax that cjson accepts through C's strtod. */
const numeral =
  /[-+]?(?:0x[\da-f]+(?:\.[\da-f]*)?(?:p[-+]?\d+)?|\d+\.?\d*(?:e[-+]?\d+)?|inf(?:inity)?|nan)/iy;
/** Matches the start of numbers that strict JSON does not allow. */
const invalidNumeral = /\+|-?(?:0[\dx]|inf|nan)/iy;
const plainText = /[^"\\]*/y;
const tokenNames: { readonly [sign: string]: string } = {
  '{': 'T_OBJ_BEGIN',
  '}': 'T_OBJ_END',
  '[': 'T_ARR_BEGIN',
  ']': 'T_ARR_END',
  ':': 'T_COLON',
  ',': 'T_COMMA',
  '"': 'T_STRING',
};
const escapes: { readonly [letter: string]: string } = {
  '"': '"',
  '\\': '\\',
  '/': '/',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
};

export class JsonDecoder {
  readonly #text: string;
  readonly #settings: Pick<JsonSettings, 'decodeDepth' | 'decodeInvalidNumbers'>;
  readonly #null: Userdata;
  #at = 0;
  #depth = 0;

  constructor(text: string, settings: JsonSettings, jsonNull: Userdata) {
    this.#text = text;
    this.#settings = settings;
    this.#null = jsonNull;
  }

  decode(): LuaValue {
    spendFuelForBytes(4 * this.#text.length);
    if (this.#text.slice(0, 2).includes('\0') && this.#text.length > 1) {
      raiseLuaError('JSON parser does not support UTF-16 or UTF-32');
    }
    const value = this.#value();
    if (this.#peek() !== undefined) this.#unexpected('the end');
    return value;
  }

  #take(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#at;
    const text = pattern.exec(this.#text)?.[0];
    if (text !== undefined) this.#at += text.length;
    return text;
  }

  /** Skips whitespace and returns the next character without consuming it. */
  #peek(): string | undefined {
    this.#take(whitespace);
    return this.#text[this.#at];
  }

  #takeChar(sign: string): boolean {
    if (this.#peek() !== sign) return false;
    this.#at += 1;
    return true;
  }

  #value(): LuaValue {
    spendFuel(stepsPerValue);
    const next = this.#peek();
    if (next === '"') return this.#string();
    if (next === '{' || next === '[') return this.#nested(next);
    if (this.#takeWord('true')) return true;
    if (this.#takeWord('false')) return false;
    if (this.#takeWord('null')) return this.#null;
    const number = this.#takeNumeral();
    return number === undefined ? this.#unexpected('value') : parseLuaNumber(number);
  }

  #takeNumeral(): string | undefined {
    const from = this.#at;
    const isRejected =
      !this.#settings.decodeInvalidNumbers && this.#take(invalidNumeral) !== undefined;
    this.#at = from;
    return isRejected ? undefined : this.#take(numeral);
  }

  #takeWord(word: string): boolean {
    const isNext = this.#text.startsWith(word, this.#at);
    if (isNext) this.#at += word.length;
    return isNext;
  }

  #nested(sign: string): Table {
    this.#depth += 1;
    this.#at += 1;
    if (this.#depth > this.#settings.decodeDepth) {
      raiseLuaError(
        `Found too many nested data structures (${this.#depth}) at character ${this.#at}`,
      );
    }
    reserveStack(wordsPerLevel);
    const table = sign === '[' ? this.#list() : this.#object();
    releaseStack(wordsPerLevel);
    this.#depth -= 1;
    return table;
  }

  #list(): Table {
    const items: LuaValue[] = [];
    if (this.#takeChar(']')) return Table.fromItems(items);
    do items.push(this.#value());
    while (this.#takeChar(','));
    if (!this.#takeChar(']')) this.#unexpected('comma or array end');
    return Table.fromItems(items);
  }

  #object(): Table {
    const table = new Table();
    if (this.#takeChar('}')) return table;
    do {
      if (this.#peek() !== '"') this.#unexpected('object key string');
      const key = this.#string();
      if (!this.#takeChar(':')) this.#unexpected('colon');
      table.set(key, this.#value());
    } while (this.#takeChar(','));
    if (!this.#takeChar('}')) this.#unexpected('comma or object end');
    return table;
  }

  #string(): string {
    this.#at += 1;
    let text = this.#take(plainText) ?? '';
    while (this.#text[this.#at] === '\\') {
      text += this.#escape();
      text += this.#take(plainText) ?? '';
    }
    if (this.#at >= this.#text.length) this.#invalid('unexpected end of string', this.#at);
    this.#at += 1;
    return text;
  }

  #escape(): string {
    spendFuel(stepsPerValue);
    const from = this.#at;
    const letter = this.#text[from + 1] ?? '';
    this.#at += 2;
    if (letter === 'u') return this.#unicode(from);
    return escapes[letter] ?? this.#invalid('invalid escape code', from);
  }

  /** Decodes a Unicode escape to UTF-8, combining surrogate pairs. */
  #unicode(from: number): string {
    const code = this.#code(from);
    if (code < 0xd800 || code > 0xdfff) return utf8(code);
    const isPair = code < 0xdc00 && this.#take(/\\u/y) !== undefined;
    const low = isPair ? this.#code(from) : 0;
    if (low < 0xdc00 || low > 0xdfff) this.#invalid('invalid unicode escape code', from);
    return utf8(0x10000 + ((code & 0x3ff) << 10) + (low & 0x3ff));
  }

  #code(from: number): number {
    const digits = this.#take(/[\da-fA-F]{4}/y);
    return digits === undefined
      ? this.#invalid('invalid unicode escape code', from)
      : Number.parseInt(digits, 16);
  }

  #invalid(what: string, at: number): never {
    return raiseLuaError(`Expected value but found ${what} at character ${at + 1}`);
  }

  #unexpected(expected: string): never {
    const next = this.#peek();
    const at = this.#at + 1;
    return raiseLuaError(
      `Expected ${expected} but found ${this.#tokenName(next)} at character ${at}`,
    );
  }

  /** Returns cjson's name for the next token, for error messages. */
  #tokenName(next: string | undefined): string {
    if (next === undefined) return 'T_END';
    if (next === '"') this.#string();
    const sign = tokenNames[next];
    if (sign !== undefined) return sign;
    if (this.#takeWord('true') || this.#takeWord('false')) return 'T_BOOLEAN';
    if (this.#takeWord('null')) return 'T_NULL';
    if (this.#takeNumeral() !== undefined) return 'T_NUMBER';
    const { decodeInvalidNumbers } = this.#settings;
    const isNumber = /[-\d]/.test(next) || (next === '+' && decodeInvalidNumbers);
    return isNumber ? 'invalid number' : 'invalid token';
  }
}

function utf8(code: number): string {
  return bytesToLuaString(Buffer.from(String.fromCodePoint(code)));
}
