/** The Lua lexer. The source is a latin1 string, with one character per byte. */
import { parseDouble } from '../../../base/double-text.ts';

export interface Token {
  /** `name`, `string`, `number`, `<eof>`, or the keyword or operator itself. */
  readonly kind: string;
  /** The contents of a name or string token. */
  readonly text: string;
  /** The value of a number token. */
  readonly value: number;
  /** The token as it appears in error messages. */
  readonly display: string;
  readonly line: number;
}

/** Thrown when the source is not valid Lua. */
export class LuaSyntaxError extends Error {}

const keywords = new Set(
  (
    'and break do else elseif end false for function if in local nil not or repeat return then ' +
    'true until while'
  ).split(' '),
);
const escapes: { readonly [letter: string]: string } = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
};
const newline = /\r\n|\n\r|\r|\n/g;
const whitespace = /[ \t-\r]+/y;
const word = /[A-Za-z_]\w*/y;
/**
 * Matches everything that Lua consumes as one numeric token, even if it turns out to be malformed.
 */
const numeral = /\.?\d[\d.]*(?:[eE][+-]?)?\w*/y;
const longBracket = /\[(=*)\[/y;
const operator = /\.\.\.|\.\.|[=~<>]=|./sy;
const plainText = /[^\\\r\n"']+/y;
const endOfFile = '<eof>';

/** Compilation blocks the event loop, and takes seconds at either of these limits. */
const maxSourceBytes = 8 * 1024 * 1024;
const maxTokens = 1_000_000;

export class Lexer {
  readonly #source: string;
  readonly #name: string;
  #at = 0;
  #tokens = 0;
  line = 1;

  constructor(source: string, name: string) {
    this.#source = source;
    this.#name = name;
    if (source.length > maxSourceBytes) this.fail(`chunk has more than ${maxSourceBytes} bytes`);
  }

  next(): Token {
    this.#tokens += 1;
    if (this.#tokens > maxTokens) this.fail(`chunk has more than ${maxTokens} tokens`);
    this.#skipWhitespace();
    const { line } = this;
    const source = this.#source;
    const char = source[this.#at];
    if (char === undefined) return token(endOfFile, line);
    if (char === '"' || char === "'") return this.#string(char);
    const name = this.#take(word);
    if (name !== undefined) {
      return keywords.has(name) ? token(name, line) : token('name', line, name, name);
    }
    const digits = this.#take(numeral);
    if (digits !== undefined) return this.#number(digits);
    const from = this.#at;
    const bracket = this.#take(longBracket);
    if (bracket !== undefined) {
      const text = this.#longText(bracket, 'string');
      return { ...token('string', this.line, text, source.slice(from, this.#at)) };
    }
    if (/^\[=/.test(source.slice(from, from + 2))) {
      this.fail('invalid long string delimiter', /^\[=+/.exec(source.slice(from))?.[0]);
    }
    return token(this.#take(operator) ?? '', line);
  }

  /** Throws a syntax error. `near` is the display text of the offending token. */
  fail(message: string, near?: string): never {
    const suffix = near === undefined ? '' : ` near '${near}'`;
    throw new LuaSyntaxError(`${this.#name}:${this.line}: ${message}${suffix}`);
  }

  #take(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#at;
    const text = pattern.exec(this.#source)?.[0];
    if (text !== undefined) this.#at += text.length;
    return text;
  }

  #skipWhitespace(): void {
    for (;;) {
      const space = this.#take(whitespace);
      if (space !== undefined) this.#countLines(space);
      else if (this.#source.startsWith('--', this.#at)) this.#comment();
      else return;
    }
  }

  #comment(): void {
    this.#at += 2;
    const bracket = this.#take(longBracket);
    if (bracket !== undefined) this.#longText(bracket, 'comment');
    else this.#take(/[^\r\n]*/y);
  }

  /** Reads the contents of a long string or comment whose opening bracket has been consumed. */
  #longText(bracket: string, what: string): string {
    const end = this.#source.indexOf(bracket.replaceAll('[', ']'), this.#at);
    if (end < 0) {
      this.#countLines(this.#source.slice(this.#at));
      this.fail(`unfinished long ${what}`, endOfFile);
    }
    const text = this.#source.slice(this.#at, end);
    this.#at = end + bracket.length;
    this.#countLines(text);
    return text.replace(newline, '\n').replace(/^\n/, '');
  }

  #countLines(text: string): void {
    this.line += text.match(newline)?.length ?? 0;
  }

  #number(digits: string): Token {
    const value = parseDouble(digits);
    if (value === undefined) this.fail('malformed number', digits);
    return { ...token('number', this.line, '', digits), value };
  }

  #string(quote: string): Token {
    this.#at += 1;
    const parts: string[] = [];
    for (;;) {
      const plain = this.#take(plainText);
      if (plain !== undefined) parts.push(plain);
      const char = this.#source[this.#at];
      if (char === undefined) this.fail('unfinished string', endOfFile);
      if (char === '\n' || char === '\r') {
        this.fail('unfinished string', quote + parts.join(''));
      }
      this.#at += 1;
      if (char === quote) break;
      parts.push(char === '\\' ? this.#escape(quote, parts) : char);
    }
    const text = parts.join('');
    return token('string', this.line, text, quote + text + quote);
  }

  #escape(quote: string, before: readonly string[]): string {
    const code = this.#take(/\d{1,3}/y);
    if (code !== undefined) {
      if (Number(code) > 255) this.fail('escape sequence too large', quote + before.join(''));
      return String.fromCharCode(Number(code));
    }
    if (this.#take(/\r\n|\n\r|\r|\n/y) !== undefined) {
      this.line += 1;
      return '\n';
    }
    const letter = this.#take(/./sy) ?? '';
    return escapes[letter] ?? letter;
  }
}

function token(kind: string, line: number, text = '', display = kind): Token {
  const isControl = kind.length === 1 && kind < ' ';
  return {
    kind,
    text,
    value: 0,
    display: isControl ? `char(${kind.charCodeAt(0)})` : display,
    line,
  };
}
