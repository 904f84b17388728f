/** Implements string.find, match, gmatch and gsub. */
import { invoke } from '../values/call.ts';
import { fail, failArgument, failMemory } from '../values/failure.ts';
import { spendBytes, step, stringBytesMax } from '../values/machine.ts';
import { isText, textOf } from '../values/numbers.ts';
import { index, made } from '../values/operators.ts';
import {
  first,
  isTrue,
  type LuaFunction,
  none,
  type Results,
  Table,
  typeName,
  type Value,
} from '../values/value.ts';
import { intArgument, integerArgument, stringArgument } from './arguments.ts';
import { asResults, Matcher, untilZero } from './patterns.ts';

const magic = /[\^$*+?.([%-]/;

/**
 * Converts a Lua position (1-based, or negative from the end) to a zero-based offset clamped to the
 * text.
 */
function startOf(text: string, position: Value): number {
  if (position === undefined) return 0;
  const place = integerArgument(position, 3);
  const start = place < 0 ? text.length + place : place - 1;
  return Math.min(Math.max(start, 0), text.length);
}

/** For longer needles, V8's string search can take O(n * m) time. */
const soughtBytesMax = 250;

function indexOf(text: string, sought: string, start: number): number {
  if (sought.length > soughtBytesMax) return indexOfLong(text, sought, start);
  const at = text.indexOf(sought, start);
  spendBytes((at < 0 ? text.length : at + sought.length) - start);
  return at;
}

/** Knuth-Morris-Pratt search, which takes linear time. */
function indexOfLong(text: string, sought: string, start: number): number {
  if (sought.length > text.length - start) return -1;
  // The failure function: for each prefix of `needle`, the length of its longest proper prefix that
  // is also a suffix.
  const borders = new Int32Array(sought.length + 1);
  const lengthWith = (matched: number, code: number): number => {
    let length = matched;
    for (; length > 0 && sought.charCodeAt(length) !== code; step()) length = borders[length] ?? 0;
    step();
    return sought.charCodeAt(length) === code ? length + 1 : 0;
  };
  for (let at = 1; at < sought.length; at += 1) {
    borders[at + 1] = lengthWith(borders[at] ?? 0, sought.charCodeAt(at));
  }
  for (let at = start, matched = 0; at < text.length; at += 1) {
    matched = lengthWith(matched, text.charCodeAt(at));
    if (matched === sought.length) return at + 1 - matched;
  }
  return -1;
}

const find: LuaFunction = (subject, search, position, isPlain) => {
  const text = stringArgument(subject, 1);
  const pattern = stringArgument(search, 2);
  const start = startOf(text, position);
  if (isTrue(isPlain) || !magic.test(untilZero(pattern))) {
    const at = indexOf(text, pattern, start);
    return at < 0 ? undefined : [at + 1, at + pattern.length];
  }
  return searched(new Matcher(text, pattern), start, (matcher, from, end) => [
    from + 1,
    end,
    ...matcher.captures(from, end, false),
  ]);
};

const match: LuaFunction = (subject, search, position) => {
  const text = stringArgument(subject, 1);
  const matcher = new Matcher(text, stringArgument(search, 2));
  return searched(matcher, startOf(text, position), (found, from, end) =>
    asResults(found.captures(from, end, true)),
  );
};

function searched(
  matcher: Matcher,
  start: number,
  answer: (matcher: Matcher, from: number, end: number) => Results,
): Results {
  const { isAnchored } = matcher;
  const last = isAnchored ? start : matcher.text.length;
  for (let from = start; from <= last; from += 1) {
    const end = matcher.matchAt(from, isAnchored);
    if (end >= 0) return answer(matcher, from, end);
  }
  return undefined;
}

const gmatch: LuaFunction = (subject, search) => {
  const matcher = new Matcher(stringArgument(subject, 1), stringArgument(search, 2));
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
type Replacer = (matcher: Matcher, from: number, end: number) => string;

function replacerOf(replacement: Value): Replacer {
  if (isText(replacement)) {
    const text = textOf(replacement);
    spendBytes(text.length);
    return text.includes('%') ? (...match) => filledIn(text, ...match) : () => text;
  }
  if (typeof replacement !== 'function' && !(replacement instanceof Table)) {
    return failArgument(3, 'string/function/table expected');
  }
  return (matcher, from, end) => {
    const value =
      replacement instanceof Table
        ? index(replacement, matcher.capture(0, from, end))
        : first(invoke(replacement, ...matcher.captures(from, end, true)));
    if (!isTrue(value)) return matcher.text.slice(from, end);
    if (isText(value)) return textOf(value);
    return fail(`invalid replacement value (a ${typeName(value)})`);
  };
}

/**
 * Expands `%0` to `%9` in a replacement string. `%` escapes any other character, and a trailing `%`
 * produces a NUL byte.
 */
function filledIn(text: string, matcher: Matcher, from: number, end: number): string {
  let result = '';
  let copied = 0;
  for (let at = text.indexOf('%'); at >= 0; at = text.indexOf('%', copied)) {
    step();
    const sign = text[at + 1] ?? '\0';
    result += text.slice(copied, at);
    if (sign === '0') result += matcher.text.slice(from, end);
    else if (sign > '0' && sign <= '9')
      result += textOf(matcher.capture(Number(sign) - 1, from, end));
    else result += sign;
    if (result.length > stringBytesMax) failMemory();
    copied = at + 2;
  }
  return result + text.slice(copied);
}

const gsub: LuaFunction = (subject, search, replacement, limit) => {
  const text = stringArgument(subject, 1);
  const matcher = new Matcher(text, stringArgument(search, 2));
  const replace = replacerOf(replacement);
  const most = limit === undefined ? text.length + 1 : intArgument(limit, 4);
  const { isAnchored } = matcher;
  let result = '';
  let copied = 0;
  let count = 0;
  for (let at = 0; count < most; ) {
    const end = matcher.matchAt(at, isAnchored);
    if (end >= 0) {
      count += 1;
      const part = replace(matcher, at, end);
      spendBytes(part.length + 16);
      result += text.slice(copied, at) + part;
      if (result.length > stringBytesMax) failMemory();
      copied = end;
    }
    if (end > at) at = end;
    else if (at < text.length) at += 1;
    else break;
    if (isAnchored) break;
  }
  return [made(result + text.slice(copied)), count];
};

export const searches = { find, match, gmatch, gfind: gmatch, gsub };
