/** Implements string.find, match, gmatch and gsub. */
import { invoke } from '../values/call.ts';
import { failArgument, failMemory, raiseLuaError } from '../values/errors.ts';
import { maxLuaStringBytes, spendFuelForBytes, spendOneFuel } from '../values/machine.ts';
import { isStringLike, toLuaString } from '../values/numbers.ts';
import { chargeString, index } from '../values/operators.ts';
import {
  first,
  isTruthy,
  type LuaFunction,
  type LuaResults,
  type LuaValue,
  none,
  Table,
  typeName,
} from '../values/value.ts';
import { intArgument, integerArgument, stringArgument } from './arguments.ts';
import { asResults, LuaPatternMatcher, truncateAtNul } from './patterns.ts';

const magic = /[\^$*+?.([%-]/;

/**
 * Converts a Lua position (1-based, or negative from the end) to a zero-based offset clamped to the
 * text.
 */
function startOf(text: string, position: LuaValue): number {
  if (position === undefined) return 0;
  const pos = integerArgument(position, 3);
  const start = pos < 0 ? text.length + pos : pos - 1;
  return Math.min(Math.max(start, 0), text.length);
}

/** For longer needles, V8's string search can take O(n * m) time. */
const maxNativeNeedleBytes = 250;

function indexOf(text: string, needle: string, start: number): number {
  if (needle.length > maxNativeNeedleBytes) return indexOfLong(text, needle, start);
  const at = text.indexOf(needle, start);
  spendFuelForBytes((at < 0 ? text.length : at + needle.length) - start);
  return at;
}

/** Knuth-Morris-Pratt search, which takes linear time. */
function indexOfLong(text: string, needle: string, start: number): number {
  if (needle.length > text.length - start) return -1;
  // The failure function: for each prefix of `needle`, the length of its longest proper prefix that
  // is also a suffix.
  const borders = new Int32Array(needle.length + 1);
  const lengthWith = (matched: number, code: number): number => {
    let length = matched;
    for (; length > 0 && needle.charCodeAt(length) !== code; spendOneFuel())
      length = borders[length] ?? 0;
    spendOneFuel();
    return needle.charCodeAt(length) === code ? length + 1 : 0;
  };
  for (let at = 1; at < needle.length; at += 1) {
    borders[at + 1] = lengthWith(borders[at] ?? 0, needle.charCodeAt(at));
  }
  for (let at = start, matched = 0; at < text.length; at += 1) {
    matched = lengthWith(matched, text.charCodeAt(at));
    if (matched === needle.length) return at + 1 - matched;
  }
  return -1;
}

const find: LuaFunction = (subject, search, position, isPlain) => {
  const text = stringArgument(subject, 1);
  const pattern = stringArgument(search, 2);
  const start = startOf(text, position);
  if (isTruthy(isPlain) || !magic.test(truncateAtNul(pattern))) {
    const at = indexOf(text, pattern, start);
    return at < 0 ? undefined : [at + 1, at + pattern.length];
  }
  return findFirst(new LuaPatternMatcher(text, pattern), start, (matcher, from, end) => [
    from + 1,
    end,
    ...matcher.captures(from, end, false),
  ]);
};

const match: LuaFunction = (subject, search, position) => {
  const text = stringArgument(subject, 1);
  const matcher = new LuaPatternMatcher(text, stringArgument(search, 2));
  return findFirst(matcher, startOf(text, position), (found, from, end) =>
    asResults(found.captures(from, end, true)),
  );
};

function findFirst(
  matcher: LuaPatternMatcher,
  start: number,
  toResults: (matcher: LuaPatternMatcher, from: number, end: number) => LuaResults,
): LuaResults {
  const { isAnchored } = matcher;
  const last = isAnchored ? start : matcher.text.length;
  for (let from = start; from <= last; from += 1) {
    const end = matcher.matchAt(from, isAnchored);
    if (end >= 0) return toResults(matcher, from, end);
  }
  return undefined;
}

const gmatch: LuaFunction = (subject, search) => {
  const matcher = new LuaPatternMatcher(stringArgument(subject, 1), stringArgument(search, 2));
  let at = 0;
  return () => {
    for (; at <= matcher.text.length; at += 1) {
      const end = matcher.matchAt(at, false);
      if (end < 0) continue;
      const found = matcher.captures(at, end, true);
      at = end === at ? end + 1 : end;
      return asResults(found);
    }
    return none;
  };
};

/** Returns the replacement text for a match. */
type Replacer = (matcher: LuaPatternMatcher, from: number, end: number) => string;

function createReplacer(replacement: LuaValue): Replacer {
  if (isStringLike(replacement)) {
    const text = toLuaString(replacement);
    spendFuelForBytes(text.length);
    return text.includes('%') ? (...match) => expandCaptures(text, ...match) : () => text;
  }
  if (typeof replacement !== 'function' && !(replacement instanceof Table)) {
    return failArgument(3, 'string/function/table expected');
  }
  return (matcher, from, end) => {
    const value =
      replacement instanceof Table
        ? index(replacement, matcher.capture(0, from, end))
        : first(invoke(replacement, ...matcher.captures(from, end, true)));
    if (!isTruthy(value)) return matcher.text.slice(from, end);
    if (isStringLike(value)) return toLuaString(value);
    return raiseLuaError(`invalid replacement value (a ${typeName(value)})`);
  };
}

/**
 * Expands `%0` to `%9` in a replacement string. `%` escapes any other character, and a trailing `%`
 * produces a NUL byte.
 */
function expandCaptures(
  text: string,
  matcher: LuaPatternMatcher,
  from: number,
  end: number,
): string {
  let result = '';
  let copied = 0;
  for (let at = text.indexOf('%'); at >= 0; at = text.indexOf('%', copied)) {
    spendOneFuel();
    const sign = text[at + 1] ?? '\0';
    result += text.slice(copied, at);
    if (sign === '0') result += matcher.text.slice(from, end);
    else if (sign > '0' && sign <= '9')
      result += toLuaString(matcher.capture(Number(sign) - 1, from, end));
    else result += sign;
    if (result.length > maxLuaStringBytes) failMemory();
    copied = at + 2;
  }
  return result + text.slice(copied);
}

const gsub: LuaFunction = (subject, search, replacement, limit) => {
  const text = stringArgument(subject, 1);
  const matcher = new LuaPatternMatcher(text, stringArgument(search, 2));
  const replace = createReplacer(replacement);
  const maxCount = limit === undefined ? text.length + 1 : intArgument(limit, 4);
  const { isAnchored } = matcher;
  let result = '';
  let copied = 0;
  let count = 0;
  for (let at = 0; count < maxCount;) {
    const end = matcher.matchAt(at, isAnchored);
    if (end >= 0) {
      count += 1;
      const part = replace(matcher, at, end);
      spendFuelForBytes(part.length + 16);
      result += text.slice(copied, at) + part;
      if (result.length > maxLuaStringBytes) failMemory();
      copied = end;
    }
    if (end > at) at = end;
    else if (at < text.length) at += 1;
    else break;
    if (isAnchored) break;
  }
  return [chargeString(result + text.slice(copied)), count];
};

export const stringSearchFunctions = { find, match, gmatch, gfind: gmatch, gsub };
