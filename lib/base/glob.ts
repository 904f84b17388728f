/**
 * Redis glob matching on bytes. `*` matches any sequence, `?` any byte, `[ab]`, `[a-z]` and `[^a]`
 * one byte of a set, and `\x` a literal x. An unclosed set extends to the end of the pattern, and a
 * trailing backslash matches itself. The empty string matches only the empty pattern, not even `*`.
 *
 * Matching takes O(|pattern| * |text|) because it backtracks only to the most recent `*`. Extending
 * an earlier `*` could only shift the remainder to the right, and the most recent one tries those
 * positions anyway. (Redis' matcher is recursive and needs a guard against `a*a*a*b`.)
 */
const star = 0x2a;
const question = 0x3f;
const open = 0x5b;
const close = 0x5d;
const backslash = 0x5c;
const caret = 0x5e;
const hyphen = 0x2d;

const mismatch = -1;

export function globMatches(pattern: Buffer, text: Buffer, ignoreCase = false): boolean {
  if (text.length === 0) return pattern.length === 0;
  let at = 0;
  let textAt = 0;
  let afterStar = mismatch;
  let starTextAt = 0;
  while (textAt < text.length) {
    if (pattern[at] === star) {
      at += 1;
      afterStar = at;
      starTextAt = textAt;
      continue;
    }
    const next = matchByte(pattern, at, text[textAt] ?? 0, ignoreCase);
    if (next !== mismatch) {
      at = next;
      textAt += 1;
    } else if (afterStar !== mismatch) {
      starTextAt += 1;
      at = afterStar;
      textAt = starTextAt;
    } else return false;
  }
  while (pattern[at] === star) at += 1;
  return at === pattern.length;
}

/** Matches like KEYS and SCAN, where a lone `*` also matches the empty name. */
export function matchesScanPattern(pattern: Buffer, name: Buffer): boolean {
  return (pattern.length === 1 && pattern[0] === star) || globMatches(pattern, name);
}

/** Returns the literal prefix of a pattern: the bytes before its first wildcard or backslash. */
export function literalPrefixOf(pattern: Buffer): Buffer {
  const end = pattern.findIndex((byte) => [star, question, open, backslash].includes(byte));
  return end < 0 ? pattern : pattern.subarray(0, end);
}

/**
 * Matches one byte against the token at `at`, which must not be `*`. Returns the offset of the next
 * token, or `mismatch`.
 */
function matchByte(pattern: Buffer, at: number, byte: number, ignoreCase: boolean): number {
  const first = pattern[at];
  if (first === undefined) return mismatch;
  if (first === question) return at + 1;
  if (first === open) return matchSet(pattern, at + 1, byte, ignoreCase);
  const escaped = first === backslash ? pattern[at + 1] : undefined;
  if (foldCase(escaped ?? first, ignoreCase) !== foldCase(byte, ignoreCase)) return mismatch;
  return escaped === undefined ? at + 1 : at + 2;
}

/**
 * `from` is the offset after the opening bracket. As in Redis, an escaped byte in a set is always
 * case-sensitive.
 */
function matchSet(pattern: Buffer, from: number, byte: number, ignoreCase: boolean): number {
  const negated = pattern[from] === caret;
  const folded = foldCase(byte, ignoreCase);
  let at = negated ? from + 1 : from;
  let found = false;
  while (at < pattern.length && pattern[at] !== close) {
    const low = pattern[at] ?? 0;
    const next = pattern[at + 1];
    const high = pattern[at + 2];
    if (low === backslash && next !== undefined) {
      found ||= next === byte;
      at += 2;
    } else if (next === hyphen && high !== undefined) {
      found ||= isBetween(foldCase(low, ignoreCase), foldCase(high, ignoreCase), folded);
      at += 3;
    } else {
      found ||= foldCase(low, ignoreCase) === folded;
      at += 1;
    }
  }
  if (found === negated) return mismatch;
  return Math.min(at + 1, pattern.length);
}

function isBetween(a: number, b: number, byte: number): boolean {
  return a < b ? a <= byte && byte <= b : b <= byte && byte <= a;
}

function foldCase(byte: number, ignoreCase: boolean): number {
  return ignoreCase && byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte;
}
