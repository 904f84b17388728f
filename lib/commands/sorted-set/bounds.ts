/**
 * Converts sorted set ranges (by rank, score or lexicographic order) to ranks. A range is parsed
 * once from its two arguments and can then be resolved against any sorted set with two searches.
 */
import { mapKey } from '../../base/bytes.ts';
import { parseDouble } from '../../base/double-text.ts';
import { RedisError } from '../../base/errors.ts';
import type { Element } from '../../model/collections/ordering.ts';
import type { RankIndex } from '../../model/collections/ranked.ts';
import { encodeScore } from '../../model/collections/scores.ts';
import { clampedInteger } from '../protocol/arguments.ts';

/** The half-open range of ranks [from, to). It is empty if `to` <= `from`. */
export type Span = readonly [from: number, to: number];
export type Range = (ranked: RankIndex) => Span;

export type RangeKind = 'rank' | 'score' | 'lex';

/** The lower bound is always passed first. With `isReverse`, ranks count from the highest score. */
export const rangeKinds: {
  readonly [kind in RangeKind]: (least: Buffer, most: Buffer, isReverse?: boolean) => Range;
} = { rank: rankRange, score: scoreRange, lex: lexRange };

function rankRange(first: Buffer, last: Buffer, isReverse = false): Range {
  const start = clampedInteger(first);
  const stop = clampedInteger(last);
  return ({ size }) => {
    const from = Math.max(start < 0 ? start + size : start, 0);
    const to = Math.min(stop < 0 ? stop + size : stop, size - 1) + 1;
    return isReverse ? [size - to, size - from] : [from, to];
  };
}

function scoreRange(least: Buffer, most: Buffer): Range {
  const from = scoreEdge(least, 'behind');
  const to = scoreEdge(most, 'before');
  return (ranked) => [ranked.rankOf(from), ranked.rankOf(to)];
}

/** Sorts after every member name, because names contain only characters up to 0xff. */
const behindNames = '\u0100';

/**
 * Returns a search key just before or after all members with this score, depending on whether the
 * bound is exclusive (`(`).
 */
function scoreEdge(bound: Buffer, exclusiveSide: 'before' | 'behind'): Element {
  const isExclusive = bound[0] === openBracket;
  const score = boundScore(mapKey(isExclusive ? bound.subarray(1) : bound));
  const isBehind = isExclusive === (exclusiveSide === 'behind');
  return { name: isBehind ? behindNames : '', value: encodeScore(score), hash: 0 };
}

const openBracket = 0x28;

/**
 * Parses like strtod: leading whitespace is skipped, an empty string is 0, and overflow gives
 * infinity.
 */
function boundScore(text: string): number {
  const score = text === '' ? 0 : parseDouble(text.replace(/^[ \t-\r]+/, ''));
  if (score === undefined || Number.isNaN(score)) {
    throw new RedisError('ERR min or max is not a float');
  }
  return score;
}

/** Redis stores up to this many members in a listpack, which it scans linearly. */
const walkedMax = 128;

/**
 * Parses a lexicographic range, which assumes that all members have the same score. With mixed
 * scores the result is unspecified, but small sets are scanned linearly to match Redis.
 */
function lexRange(least: Buffer, most: Buffer, isReverse = false): Range {
  const from = lexEdge(mapKey(least), '(');
  const to = lexEdge(mapKey(most), '[');
  return (ranked) => {
    const { size } = ranked;
    const isOrdered = ranked.at(0)?.value === ranked.at(size - 1)?.value;
    return isOrdered || size > walkedMax
      ? [lexRank(ranked, from), lexRank(ranked, to)]
      : walkedRange(ranked, from, to, isReverse);
  };
}

/**
 * Returns the first contiguous run of names within the bounds. The range is empty if the last name
 * is below the minimum or the first is above the maximum.
 */
function walkedRange(ranked: RankIndex, from: LexEdge, to: LexEdge, isReverse: boolean): Span {
  const names = Array.from(ranked.range(), ({ name }) => name);
  const isAbove = (name = ''): boolean => isBehind(name, from);
  const isBelow = (name = ''): boolean => !isBehind(name, to);
  if (!isAbove(names.at(-1)) || !isBelow(names[0])) return [0, 0];
  if (isReverse) {
    const end = names.findLastIndex(isBelow) + 1;
    return [names.slice(0, end).findLastIndex((name) => !isAbove(name)) + 1, end];
  }
  const start = names.findIndex(isAbove);
  const length = names.slice(start).findIndex((name) => !isBelow(name));
  return [start, length < 0 ? names.length : start + length];
}

type LexEdge = { readonly name: string } | '-' | '+';

function isBehind(name: string, edge: LexEdge): boolean {
  return typeof edge === 'string' ? edge === '-' : name >= edge.name;
}

/**
 * Parses a lexicographic bound into the smallest name after the boundary. If the bound starts with
 * `afterSign`, the boundary lies just after the given name.
 */
function lexEdge(bound: string, signBehind: '(' | '['): LexEdge {
  if (bound === '-' || bound === '+') return bound;
  const sign = bound[0];
  if (sign !== '(' && sign !== '[') {
    throw new RedisError('ERR min or max not valid string range item');
  }
  const name = bound.slice(1);
  return { name: sign === signBehind ? `${name}\0` : name };
}

function lexRank(ranked: RankIndex, edge: LexEdge): number {
  if (edge === '-') return 0;
  if (edge === '+') return ranked.size;
  return ranked.rankOf({ name: edge.name, value: ranked.at(0)?.value ?? '', hash: 0 });
}
