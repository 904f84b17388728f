/**
 * Lua pattern matching. It backtracks from left to right like the reference implementation and
 * raises the same errors at the same points. Positions are zero-based. Each step consumes fuel, and
 * recursion counts toward the stack limit.
 */
import { overflow } from '../values/call.ts';
import { fail } from '../values/failure.ts';
import { depthMax, machine, refuel, spend, spendBytes, step } from '../values/machine.ts';
import type { Results, Value } from '../values/value.ts';

const [percent, opening, closing, caret, dollar, dot, bracket, bracketEnd] = codes('%()^$.[]');
const [star, plus, minus, question, letterB, letterF] = codes('*+-?bf');
const capturesMax = 32;
const wordsPerLevel = 40;
const setCharsPerStep = 8;
/** Sentinel capture lengths for an unfinished capture and a position capture. */
const unclosed = -1;
const isPosition = -2;

function codes(text: string): number[] {
  return Array.from(text, (char) => char.charCodeAt(0));
}

/** Truncates at the first NUL byte, as a C string would be. */
export function untilZero(pattern: string): string {
  spendBytes(pattern.length);
  const zeroAt = pattern.indexOf('\0');
  return zeroAt < 0 ? pattern : pattern.slice(0, zeroAt);
}

export class Matcher {
  readonly text: string;
  readonly #pattern: string;
  /** Start offset and length of each capture. */
  #starts: number[] = [];
  #lengths: number[] = [];

  constructor(text: string, pattern: string) {
    this.text = text;
    this.#pattern = untilZero(pattern);
  }

  get isAnchored(): boolean {
    return this.#pattern.charCodeAt(0) === caret;
  }

  /** Returns the end of the match that begins at `start`, or -1 if there is none. */
  matchAt(start: number, isAnchored: boolean): number {
    this.#starts = [];
    this.#lengths = [];
    return this.#match(start, isAnchored ? 1 : 0);
  }

  /** Returns the captures. If the pattern has none and `whole` is true, returns the whole match. */
  captures(start: number, end: number, whole: boolean): readonly Value[] {
    const count = this.#starts.length === 0 && whole ? 1 : this.#starts.length;
    return Array.from({ length: count }, (_, number) => this.capture(number, start, end));
  }

  capture(number: number, start: number, end: number): string | number {
    const from = this.#starts[number];
    const length = this.#lengths[number];
    if (from === undefined || length === undefined) {
      return number === 0 ? this.text.slice(start, end) : fail('invalid capture index');
    }
    if (length === unclosed) return fail('unfinished capture');
    return length === isPosition ? from + 1 : this.text.slice(from, from + length);
  }

  /**
   * Matches the text at `from` against the pattern at `at`. Returns the end of the match, or -1.
   */
  #match(from: number, at: number): number {
    machine.depth += wordsPerLevel;
    if (machine.depth > depthMax) overflow();
    const end = this.#matchLevel(from, at);
    machine.depth -= wordsPerLevel;
    return end;
  }

  #matchLevel(from: number, at: number): number {
    const pattern = this.#pattern;
    let place = from;
    let item = at;
    while (item < pattern.length) {
      machine.fuel -= 1;
      if (machine.fuel < 0) refuel();
      const code = pattern.charCodeAt(item);
      if (code === opening) return this.#open(place, item + 1);
      if (code === closing) return this.#close(place, item + 1);
      if (code === dollar && item + 1 === pattern.length) {
        return place === this.text.length ? place : -1;
      }
      if (code === percent) {
        const next = pattern.charCodeAt(item + 1);
        const isSpecial = next === letterB || next === letterF || isDigit(next);
        if (isSpecial) {
          place = this.#special(place, item + 1, next);
          if (place < 0) return -1;
          item =
            next === letterB ? item + 4 : next === letterF ? this.#itemEnd(item + 2) : item + 2;
          continue;
        }
      }
      const end = this.#itemEnd(item);
      const suffix = pattern.charCodeAt(end);
      if (suffix === star || suffix === plus) return this.#most(place, item, end, suffix === plus);
      if (suffix === minus) return this.#least(place, item, end);
      const isMatch = this.#matchesItem(place, item, end);
      if (suffix === question) {
        if (isMatch) {
          const found = this.#match(place + 1, end + 1);
          if (found >= 0) return found;
        }
        item = end + 1;
      } else {
        if (!isMatch) return -1;
        place += 1;
        item = end;
      }
    }
    return place;
  }

  #open(place: number, item: number): number {
    const number = this.#starts.length;
    if (number >= capturesMax) fail('too many captures');
    const isPlace = this.#pattern.charCodeAt(item) === closing;
    this.#starts.push(place);
    this.#lengths.push(isPlace ? isPosition : unclosed);
    const end = this.#match(place, isPlace ? item + 1 : item);
    if (end < 0) {
      this.#starts.length = number;
      this.#lengths.length = number;
    }
    return end;
  }

  #close(place: number, item: number): number {
    const number = this.#lengths.lastIndexOf(unclosed);
    if (number < 0) fail('invalid pattern capture');
    this.#lengths[number] = place - (this.#starts[number] ?? 0);
    const end = this.#match(place, item);
    if (end < 0) this.#lengths[number] = unclosed;
    return end;
  }

  /**
   * Matches `%b()`, `%f[set]` or a back-reference such as `%1`. Returns the next text position, or
   * -1.
   */
  #special(place: number, item: number, kind: number): number {
    if (kind === letterB) return this.#balanced(place, item + 1);
    if (kind === letterF) return this.#frontier(place, item + 1);
    const number = kind - 49;
    const length = this.#lengths[number];
    if (length === undefined || length === unclosed) return fail('invalid capture index');
    if (length === isPosition) return -1;
    const start = this.#starts[number] ?? 0;
    spendBytes(length);
    const captured = this.text.slice(start, start + length);
    return this.text.startsWith(captured, place) ? place + captured.length : -1;
  }

  #balanced(place: number, item: number): number {
    const { text } = this;
    if (item + 1 >= this.#pattern.length) fail('unbalanced pattern');
    const first = this.#pattern.charCodeAt(item);
    const last = this.#pattern.charCodeAt(item + 1);
    if (place >= text.length || text.charCodeAt(place) !== first) return -1;
    let depth = 1;
    for (let at = place + 1; at < text.length; at += 1) {
      const code = text.charCodeAt(at);
      if (code === last) depth -= 1;
      else if (code === first) depth += 1;
      if (depth === 0) {
        spend(at - place);
        return at + 1;
      }
    }
    spend(text.length - place);
    return -1;
  }

  #frontier(place: number, item: number): number {
    const { text } = this;
    if (this.#pattern.charCodeAt(item) !== bracket) fail("missing '[' after '%f' in pattern");
    const end = this.#itemEnd(item);
    const before = place === 0 ? 0 : text.charCodeAt(place - 1);
    const here = place < text.length ? text.charCodeAt(place) : 0;
    return !this.#inSet(before, item, end) && this.#inSet(here, item, end) ? place : -1;
  }

  /** Matches `*` and `+`: takes as many repetitions as possible, then backtracks. */
  #most(place: number, item: number, end: number, atLeastOne: boolean): number {
    let count = 0;
    for (; this.#matchesItem(place + count, item, end); step()) count += 1;
    for (; count >= (atLeastOne ? 1 : 0); count -= 1) {
      const found = this.#match(place + count, end + 1);
      if (found >= 0) return found;
    }
    return -1;
  }

  /** Matches `-`: takes as few repetitions as possible. */
  #least(place: number, item: number, end: number): number {
    for (let at = place; ; at += 1) {
      const found = this.#match(at, end + 1);
      if (found >= 0) return found;
      if (!this.#matchesItem(at, item, end)) return -1;
    }
  }

  /** Returns the pattern offset after the character, class or set at `item`. */
  #itemEnd(item: number): number {
    const pattern = this.#pattern;
    const code = pattern.charCodeAt(item);
    if (code === percent) {
      if (item + 1 >= pattern.length) fail("malformed pattern (ends with '%')");
      return item + 2;
    }
    if (code !== bracket) return item + 1;
    let at = pattern.charCodeAt(item + 1) === caret ? item + 2 : item + 1;
    do {
      if (at >= pattern.length) fail("malformed pattern (missing ']')");
      at += pattern.charCodeAt(at) === percent && at + 1 < pattern.length ? 2 : 1;
    } while (pattern.charCodeAt(at) !== bracketEnd);
    spend((at - item) / setCharsPerStep);
    return at + 1;
  }

  #matchesItem(place: number, item: number, end: number): boolean {
    if (place >= this.text.length) return false;
    const code = this.text.charCodeAt(place);
    const expected = this.#pattern.charCodeAt(item);
    if (expected === dot) return true;
    if (expected === percent) return isInClass(code, this.#pattern.charCodeAt(item + 1));
    return expected === bracket ? this.#inSet(code, item, end) : expected === code;
  }

  /** Tests membership in a set. `item` is the offset of `[`, and `end` is the offset after `]`. */
  #inSet(code: number, item: number, end: number): boolean {
    const pattern = this.#pattern;
    const isOpposite = pattern.charCodeAt(item + 1) === caret;
    const last = end - 1;
    spend((last - item) / setCharsPerStep);
    for (let at = isOpposite ? item + 2 : item + 1; at < last; at += 1) {
      const member = pattern.charCodeAt(at);
      if (member === percent) {
        at += 1;
        if (isInClass(code, pattern.charCodeAt(at))) return !isOpposite;
      } else if (pattern.charCodeAt(at + 1) === minus && at + 2 < last) {
        if (member <= code && code <= pattern.charCodeAt(at + 2)) return !isOpposite;
        at += 2;
      } else if (member === code) return !isOpposite;
    }
    return isOpposite;
  }
}

/** Converts a list of values to `Results`, unwrapping a single value. */
export function asResults(values: readonly Value[]): Results {
  return values.length === 1 ? values[0] : values;
}
type Test = (code: number) => boolean;

const isLower: Test = (code) => code >= 97 && code <= 122;
const isUpper: Test = (code) => code >= 65 && code <= 90;
const isLetter: Test = (code) => isLower(code | 32) && code < 128;
/** Character classes (`%a`, `%d`, ...) follow <ctype.h> in the C locale. */
const isDigit: Test = (code) => code >= 48 && code <= 57;

const classes: { readonly [letter: string]: Test } = {
  a: isLetter,
  c: (code) => code < 32 || code === 127,
  d: isDigit,
  l: isLower,
  p: (code) => code > 32 && code < 127 && !isLetter(code) && !isDigit(code),
  s: (code) => code === 32 || (code >= 9 && code <= 13),
  u: isUpper,
  w: (code) => isLetter(code) || isDigit(code),
  x: (code) => isDigit(code) || ((code | 32) >= 97 && (code | 32) <= 102 && code < 128),
  z: (code) => code === 0,
};

/** A 256-entry membership table for each class, indexed by the character code of its letter. */
const members: readonly (Uint8Array | undefined)[] = Array.from({ length: 256 }, (_, letter) => {
  const test = classes[String.fromCharCode(letter).toLowerCase()];
  if (test === undefined) return undefined;
  const isOpposite = isUpper(letter);
  return Uint8Array.from({ length: 256 }, (_, code) => (test(code) === isOpposite ? 0 : 1));
});

/** True if the byte belongs to the class `%letter`. Any other escaped character matches itself. */
function isInClass(code: number, letter: number): boolean {
  const known = members[letter];
  return known === undefined ? letter === code : known[code] === 1;
}
