/**
 * Lua pattern matching. It backtracks from left to right like the reference implementation and
 * raises the same errors at the same points. Positions are zero-based. Each step consumes fuel, and
 * recursion counts toward the stack limit.
 */
import { overflow } from '../values/call.ts';
import { raiseLuaError } from '../values/errors.ts';
import {
  machine,
  maxDepth,
  refuel,
  spendFuel,
  spendFuelForBytes,
  spendOneFuel,
} from '../values/machine.ts';
import type { LuaResults, LuaValue } from '../values/value.ts';

const [percent, opening, closing, caret, dollar, dot, bracket, bracketEnd] = codes('%()^$.[]');
const [star, plus, minus, question, letterB, letterF] = codes('*+-?bf');
const maxCaptures = 32;
const wordsPerLevel = 40;
const setCharsPerStep = 8;
/** Sentinel capture lengths for an unfinished capture and a position capture. */
const unclosed = -1;
const positionCapture = -2;

function codes(text: string): number[] {
  return Array.from(text, (char) => char.charCodeAt(0));
}

/** Truncates at the first NUL byte, as a C string would be. */
export function truncateAtNul(pattern: string): string {
  spendFuelForBytes(pattern.length);
  const zeroAt = pattern.indexOf('\0');
  return zeroAt < 0 ? pattern : pattern.slice(0, zeroAt);
}

export class LuaPatternMatcher {
  readonly text: string;
  readonly #pattern: string;
  /** Start offset and length of each capture. */
  #starts: number[] = [];
  #lengths: number[] = [];

  constructor(text: string, pattern: string) {
    this.text = text;
    this.#pattern = truncateAtNul(pattern);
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
  captures(start: number, end: number, whole: boolean): readonly LuaValue[] {
    const count = this.#starts.length === 0 && whole ? 1 : this.#starts.length;
    return Array.from({ length: count }, (_, captureIndex) =>
      this.capture(captureIndex, start, end),
    );
  }

  capture(captureIndex: number, start: number, end: number): string | number {
    const from = this.#starts[captureIndex];
    const length = this.#lengths[captureIndex];
    if (from === undefined || length === undefined) {
      return captureIndex === 0
        ? this.text.slice(start, end)
        : raiseLuaError('invalid capture index');
    }
    if (length === unclosed) return raiseLuaError('unfinished capture');
    return length === positionCapture ? from + 1 : this.text.slice(from, from + length);
  }

  /**
   * Matches the text at `from` against the pattern at `at`. Returns the end of the match, or -1.
   */
  #match(from: number, at: number): number {
    machine.depth += wordsPerLevel;
    if (machine.depth > maxDepth) overflow();
    const end = this.#matchLevel(from, at);
    machine.depth -= wordsPerLevel;
    return end;
  }

  #matchLevel(from: number, at: number): number {
    const pattern = this.#pattern;
    let pos = from;
    let item = at;
    while (item < pattern.length) {
      machine.fuel -= 1;
      if (machine.fuel < 0) refuel();
      const code = pattern.charCodeAt(item);
      if (code === opening) return this.#open(pos, item + 1);
      if (code === closing) return this.#close(pos, item + 1);
      if (code === dollar && item + 1 === pattern.length) {
        return pos === this.text.length ? pos : -1;
      }
      if (code === percent) {
        const next = pattern.charCodeAt(item + 1);
        const isSpecial = next === letterB || next === letterF || isDigit(next);
        if (isSpecial) {
          pos = this.#special(pos, item + 1, next);
          if (pos < 0) return -1;
          item =
            next === letterB ? item + 4 : next === letterF ? this.#itemEnd(item + 2) : item + 2;
          continue;
        }
      }
      const end = this.#itemEnd(item);
      const suffix = pattern.charCodeAt(end);
      if (suffix === star || suffix === plus)
        return this.#matchGreedy(pos, item, end, suffix === plus);
      if (suffix === minus) return this.#matchLazy(pos, item, end);
      const isMatch = this.#matchesItem(pos, item, end);
      if (suffix === question) {
        if (isMatch) {
          const found = this.#match(pos + 1, end + 1);
          if (found >= 0) return found;
        }
        item = end + 1;
      } else {
        if (!isMatch) return -1;
        pos += 1;
        item = end;
      }
    }
    return pos;
  }

  #open(pos: number, item: number): number {
    const captureIndex = this.#starts.length;
    if (captureIndex >= maxCaptures) raiseLuaError('too many captures');
    const isPositionCapture = this.#pattern.charCodeAt(item) === closing;
    this.#starts.push(pos);
    this.#lengths.push(isPositionCapture ? positionCapture : unclosed);
    const end = this.#match(pos, isPositionCapture ? item + 1 : item);
    if (end < 0) {
      this.#starts.length = captureIndex;
      this.#lengths.length = captureIndex;
    }
    return end;
  }

  #close(pos: number, item: number): number {
    const captureIndex = this.#lengths.lastIndexOf(unclosed);
    if (captureIndex < 0) raiseLuaError('invalid pattern capture');
    this.#lengths[captureIndex] = pos - (this.#starts[captureIndex] ?? 0);
    const end = this.#match(pos, item);
    if (end < 0) this.#lengths[captureIndex] = unclosed;
    return end;
  }

  /**
   * Matches `%b()`, `%f[set]` or a back-reference such as `%1`. Returns the next text position, or
   * -1.
   */
  #special(pos: number, item: number, kind: number): number {
    if (kind === letterB) return this.#balanced(pos, item + 1);
    if (kind === letterF) return this.#frontier(pos, item + 1);
    const captureIndex = kind - 49;
    const length = this.#lengths[captureIndex];
    if (length === undefined || length === unclosed) return raiseLuaError('invalid capture index');
    if (length === positionCapture) return -1;
    const start = this.#starts[captureIndex] ?? 0;
    spendFuelForBytes(length);
    const captured = this.text.slice(start, start + length);
    return this.text.startsWith(captured, pos) ? pos + captured.length : -1;
  }

  #balanced(pos: number, item: number): number {
    const { text } = this;
    if (item + 1 >= this.#pattern.length) raiseLuaError('unbalanced pattern');
    const first = this.#pattern.charCodeAt(item);
    const last = this.#pattern.charCodeAt(item + 1);
    if (pos >= text.length || text.charCodeAt(pos) !== first) return -1;
    let depth = 1;
    for (let at = pos + 1; at < text.length; at += 1) {
      const code = text.charCodeAt(at);
      if (code === last) depth -= 1;
      else if (code === first) depth += 1;
      if (depth === 0) {
        spendFuel(at - pos);
        return at + 1;
      }
    }
    spendFuel(text.length - pos);
    return -1;
  }

  #frontier(pos: number, item: number): number {
    const { text } = this;
    if (this.#pattern.charCodeAt(item) !== bracket)
      raiseLuaError("missing '[' after '%f' in pattern");
    const end = this.#itemEnd(item);
    const before = pos === 0 ? 0 : text.charCodeAt(pos - 1);
    const here = pos < text.length ? text.charCodeAt(pos) : 0;
    return !this.#inSet(before, item, end) && this.#inSet(here, item, end) ? pos : -1;
  }

  /** Matches `*` and `+`: takes as many repetitions as possible, then backtracks. */
  #matchGreedy(pos: number, item: number, end: number, atLeastOne: boolean): number {
    let count = 0;
    for (; this.#matchesItem(pos + count, item, end); spendOneFuel()) count += 1;
    for (; count >= (atLeastOne ? 1 : 0); count -= 1) {
      const found = this.#match(pos + count, end + 1);
      if (found >= 0) return found;
    }
    return -1;
  }

  /** Matches `-`: takes as few repetitions as possible. */
  #matchLazy(pos: number, item: number, end: number): number {
    for (let at = pos; ; at += 1) {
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
      if (item + 1 >= pattern.length) raiseLuaError("malformed pattern (ends with '%')");
      return item + 2;
    }
    if (code !== bracket) return item + 1;
    let at = pattern.charCodeAt(item + 1) === caret ? item + 2 : item + 1;
    do {
      if (at >= pattern.length) raiseLuaError("malformed pattern (missing ']')");
      at += pattern.charCodeAt(at) === percent && at + 1 < pattern.length ? 2 : 1;
    } while (pattern.charCodeAt(at) !== bracketEnd);
    spendFuel((at - item) / setCharsPerStep);
    return at + 1;
  }

  #matchesItem(pos: number, item: number, end: number): boolean {
    if (pos >= this.text.length) return false;
    const code = this.text.charCodeAt(pos);
    const expected = this.#pattern.charCodeAt(item);
    if (expected === dot) return true;
    if (expected === percent) return isInClass(code, this.#pattern.charCodeAt(item + 1));
    return expected === bracket ? this.#inSet(code, item, end) : expected === code;
  }

  /** Tests membership in a set. `item` is the offset of `[`, and `end` is the offset after `]`. */
  #inSet(code: number, item: number, end: number): boolean {
    const pattern = this.#pattern;
    const isNegated = pattern.charCodeAt(item + 1) === caret;
    const last = end - 1;
    spendFuel((last - item) / setCharsPerStep);
    for (let at = isNegated ? item + 2 : item + 1; at < last; at += 1) {
      const member = pattern.charCodeAt(at);
      if (member === percent) {
        at += 1;
        if (isInClass(code, pattern.charCodeAt(at))) return !isNegated;
      } else if (pattern.charCodeAt(at + 1) === minus && at + 2 < last) {
        if (member <= code && code <= pattern.charCodeAt(at + 2)) return !isNegated;
        at += 2;
      } else if (member === code) return !isNegated;
    }
    return isNegated;
  }
}

/** Converts a list of values to `LuaResults`, unwrapping a single value. */
export function asResults(values: readonly LuaValue[]): LuaResults {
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
  const isNegated = isUpper(letter);
  return Uint8Array.from({ length: 256 }, (_, code) => (test(code) === isNegated ? 0 : 1));
});

/** True if the byte belongs to the class `%letter`. Any other escaped character matches itself. */
function isInClass(code: number, letter: number): boolean {
  const known = members[letter];
  return known === undefined ? letter === code : known[code] === 1;
}
