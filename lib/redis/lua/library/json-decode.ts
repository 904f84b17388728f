/** Implements cjson.decode, including cjson's error messages. */
import { enter, leave } from '../values/call.ts';
import { fail } from '../values/failure.ts';
import { textFrom } from '../values/latin1.ts';
import { spend, spendBytes } from '../values/machine.ts';
import { parseNumber } from '../values/numbers.ts';
import type { Userdata, Value } from '../values/value.ts';
import { Table } from '../values/value.ts';
import type { JsonSettings } from './json-settings.ts';

const wordsPerLevel = 60;
const stepsPerValue = 5;
const blank = /[ \t\n\r]*/y;
/** The number syntax that cjson accepts through C's strtod. */
const numeral =
  /[-+]?(?:0x[\da-f]+(?:\.[\da-f]*)?(?:p[-+]?\d+)?|\d+\.?\d*(?:e[-+]?\d+)?|inf(?:inity)?|nan)/iy;
/** Matches the start of numbers that strict JSON does not allow. */
const invalidNumeral = /\+|-?(?:0[\dx]|inf|nan)/iy;
const plainText = /[^"\\]*/y;
const signs: { readonly [sign: string]: string } = {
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

  constructor(text: string, settings: JsonSettings, nothing: Userdata) {
    this.#text = text;
    this.#settings = settings;
    this.#null = nothing;
  }

  decode(): Value {
    spendBytes(4 * this.#text.length);
    if (this.#text.slice(0, 2).includes('\0') && this.#text.length > 1) {
      fail('JSON parser does not support UTF-16 or UTF-32');
    }
    const value = this.#value();
    if (this.#next() !== undefined) this.#unexpected('the end');
    return value;
  }

  #take(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#at;
    const text = pattern.exec(this.#text)?.[0];
    if (text !== undefined) this.#at += text.length;
    return text;
  }

  /** Skips whitespace and returns the next character without consuming it. */
  #next(): string | undefined {
    this.#take(blank);
    return this.#text[this.#at];
  }

  #takeSign(sign: string): boolean {
    if (this.#next() !== sign) return false;
    this.#at += 1;
    return true;
  }

  #value(): Value {
    spend(stepsPerValue);
    const next = this.#next();
    if (next === '"') return this.#string();
    if (next === '{' || next === '[') return this.#nested(next);
    if (this.#takeWord('true')) return true;
    if (this.#takeWord('false')) return false;
    if (this.#takeWord('null')) return this.#null;
    const number = this.#takeNumeral();
    return number === undefined ? this.#unexpected('value') : parseNumber(number);
  }

  #takeNumeral(): string | undefined {
    const from = this.#at;
    const isRefused =
      !this.#settings.decodeInvalidNumbers && this.#take(invalidNumeral) !== undefined;
    this.#at = from;
    return isRefused ? undefined : this.#take(numeral);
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
      fail(`Found too many nested data structures (${this.#depth}) at character ${this.#at}`);
    }
    enter(wordsPerLevel);
    const table = sign === '[' ? this.#list() : this.#object();
    leave(wordsPerLevel);
    this.#depth -= 1;
    return table;
  }

  #list(): Table {
    const items: Value[] = [];
    if (this.#takeSign(']')) return Table.filled(items);
    do items.push(this.#value());
    while (this.#takeSign(','));
    if (!this.#takeSign(']')) this.#unexpected('comma or array end');
    return Table.filled(items);
  }

  #object(): Table {
    const table = new Table();
    if (this.#takeSign('}')) return table;
    do {
      if (this.#next() !== '"') this.#unexpected('object key string');
      const key = this.#string();
      if (!this.#takeSign(':')) this.#unexpected('colon');
      table.set(key, this.#value());
    } while (this.#takeSign(','));
    if (!this.#takeSign('}')) this.#unexpected('comma or object end');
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
    spend(stepsPerValue);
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
    return fail(`Expected value but found ${what} at character ${at + 1}`);
  }

  #unexpected(expected: string): never {
    const next = this.#next();
    const at = this.#at + 1;
    return fail(`Expected ${expected} but found ${this.#found(next)} at character ${at}`);
  }

  /** Returns cjson's name for the next token, for error messages. */
  #found(next: string | undefined): string {
    if (next === undefined) return 'T_END';
    if (next === '"') this.#string();
    const sign = signs[next];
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
  return textFrom(Buffer.from(String.fromCodePoint(code)));
}
