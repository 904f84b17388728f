/**
 * Converts sorted set ranges (by rank, score or lexicographic order) to ranks. A range is parsed
 * once from its two arguments and can then be resolved against any sorted set with two searches.
 */

import { mapKey } from '../../base/bytes.ts';
import { parseDouble } from '../../base/double-text.ts';
import { RedisError } from '../../base/errors.ts';
import type { Element, RankIndex } from '../../model/collections/pages/ordering.ts';
import { encodeScore } from '../../model/collections/scores.ts';
import type { RankSpan } from '../../model/collections/selection.ts';
import { parseClampedInteger } from '../protocol/arguments.ts';

export type RangeResolver = (ranked: RankIndex) => RankSpan;

export type RangeKind = 'rank' | 'score' | 'lex';

/** The lower bound is always passed first. With `isReverse`, ranks count from the highest score. */
export const rangeParsers: {
  readonly [kind in RangeKind]: (min: Buffer, max: Buffer, isReverse?: boolean) => RangeResolver;
} = { rank: rankRange, score: scoreRange, lex: lexRange };

function rankRange(first: Buffer, last: Buffer, isReverse = false): RangeResolver {
  const start = parseClampedInteger(first);
  const stop = parseClampedInteger(last);
  return ({ size }) => {
    const from = Math.max(start < 0 ? start + size : start, 0);
    const to = Math.min(stop < 0 ? stop + size : stop, size - 1) + 1;
    return isReverse ? [size - to, size - from] : [from, to];
  };
}

function scoreRange(min: Buffer, max: Buffer): RangeResolver {
  const from = parseScoreBound(min, 'behind');
  const to = parseScoreBound(max, 'before');
  return (ranked) => [ranked.rankOf(from), ranked.rankOf(to)];
}

/** Sorts after every member name, because names contain only characters up to 0xff. */
const afterAllNames = '\u0100';

/**
 * Returns a search key just before or after all members with this score, depending on whether the
 * bound is exclusive (`(`).
 */
function parseScoreBound(bound: Buffer, exclusiveSide: 'before' | 'behind'): Element {
  const isExclusive = bound[0] === openBracket;
  const score = parseScore(mapKey(isExclusive ? bound.subarray(1) : bound));
  const isAfter = isExclusive === (exclusiveSide === 'behind');
  return { name: isAfter ? afterAllNames : '', value: encodeScore(score) };
}

const openBracket = 0x28;

/**
 * Parses like strtod: leading whitespace is skipped, an empty string is 0, and overflow gives
 * infinity.
 */
function parseScore(text: string): number {
  const score = text === '' ? 0 : parseDouble(text.replace(/^[ \t-\r]+/, ''));
  if (score === undefined || Number.isNaN(score)) {
    throw new RedisError('ERR min or max is not a float');
  }
  return score;
}

/** Redis stores up to this many members in a listpack, which it scans linearly. */
const maxListpackEntries = 128;

/**
 * Parses a lexicographic range, which assumes that all members have the same score. With mixed
 * scores the result is unspecified, but small sets are scanned linearly to match Redis.
 */
function lexRange(min: Buffer, max: Buffer, isReverse = false): RangeResolver {
  const from = parseLexBound(mapKey(min), '(');
  const to = parseLexBound(mapKey(max), '[');
  return (ranked) => {
    const { size } = ranked;
    const isOrdered = ranked.at(0)?.value === ranked.at(size - 1)?.value;
    return isOrdered || size > maxListpackEntries
      ? [lexRank(ranked, from), lexRank(ranked, to)]
      : scanLexRange(ranked, from, to, isReverse);
  };
}

/**
 * Returns the first contiguous run of names within the bounds. The range is empty if the last name
 * is below the minimum or the first is above the maximum.
 */
function scanLexRange(
  ranked: RankIndex,
  from: LexBound,
  to: LexBound,
  isReverse: boolean,
): RankSpan {
  const names = Array.from(ranked.range(), ({ name }) => name);
  const isAbove = (name = ''): boolean => isAfter(name, from);
  const isBelow = (name = ''): boolean => !isAfter(name, to);
  if (!isAbove(names.at(-1)) || !isBelow(names[0])) return [0, 0];
  if (isReverse) {
    const end = names.findLastIndex(isBelow) + 1;
    return [names.slice(0, end).findLastIndex((name) => !isAbove(name)) + 1, end];
  }
  const start = names.findIndex(isAbove);
  const length = names.slice(start).findIndex((name) => !isBelow(name));
  return [start, length < 0 ? names.length : start + length];
}

type LexBound = { readonly name: string } | '-' | '+';

function isAfter(name: string, edge: LexBound): boolean {
  return typeof edge === 'string' ? edge === '-' : name >= edge.name;
}

/**
 * Parses a lexicographic bound into the smallest name after the boundary. If the bound starts with
 * `afterSign`, the boundary lies just after the given name.
 */
function parseLexBound(bound: string, afterSign: '(' | '['): LexBound {
  if (bound === '-' || bound === '+') return bound;
  const sign = bound[0];
  if (sign !== '(' && sign !== '[') {
    throw new RedisError('ERR min or max not valid string range item');
  }
  const name = bound.slice(1);
  return { name: sign === afterSign ? `${name}\0` : name };
}

function lexRank(ranked: RankIndex, edge: LexBound): number {
  if (edge === '-') return 0;
  if (edge === '+') return ranked.size;
  return ranked.rankOf({ name: edge.name, value: ranked.at(0)?.value ?? '' });
}
