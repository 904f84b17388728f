/**
 * Decides in which slot a key is stored. That is its Redis Cluster slot (slots.ts), unless it has no
 * hash tag and starts with one of the ring's colocated prefixes. The prefix then acts as its tag.
 *
 * In a pattern, `*` matches as few bytes as possible. Braces restrict the tag to a part of the
 * prefix, so that `{queue}:` and `{queue}s` place their keys together.
 */

import { encodeLossless } from '../../base/lossless-utf8.ts';
import { hasHashTag, slotOf, slotOfRange } from './slots.ts';

const maxPatterns = 100;
const maxPatternBytes = 255;

/** A step of a match: skip to the next occurrence of `text`, or require it at the current position. */
interface Segment {
  readonly text: Buffer;
  readonly followsWildcard: boolean;
  /** The brace that follows the text, if any. */
  readonly brace: string;
}

export class KeyPlacement {
  readonly #patterns: readonly (readonly Segment[])[];
  /** Rules out most keys by their first byte. */
  readonly #mayStartWith = new Uint8Array(256);

  /** `patterns` are separated by spaces, and must be valid. */
  constructor(patterns: string) {
    this.#patterns = patterns === '' ? [] : patterns.split(' ').map(parsePattern);
    for (const segments of this.#patterns) {
      const first = segments.find(
        ({ followsWildcard, text }) => followsWildcard || text.length > 0,
      );
      if (first?.followsWildcard === false) this.#mayStartWith[first.text[0] as number] = 1;
      else this.#mayStartWith.fill(1);
    }
  }

  get hasPatterns(): boolean {
    return this.#patterns.length > 0;
  }

  slotOf(key: Buffer): number {
    if (key.length === 0 || this.#mayStartWith[key[0] as number] === 0) return slotOf(key);
    for (const segments of this.#patterns) {
      const slot = slotOfMatch(segments, key);
      if (slot >= 0) return hasHashTag(key) ? slotOf(key) : slot;
    }
    return slotOf(key);
  }
}

/** Places keys exactly as Redis Cluster does. */
export const clusterPlacement: KeyPlacement = new KeyPlacement('');

/** Returns the reason why the patterns are invalid, if they are. */
export function findPatternProblem(patterns: readonly string[]): string | undefined {
  if (patterns.length > maxPatterns) return `there may be at most ${maxPatterns} patterns`;
  for (const pattern of patterns) {
    if (encodeLossless(pattern).length > maxPatternBytes)
      return `a pattern may have at most ${maxPatternBytes} bytes`;
    if (/[?[\]\\]/.test(pattern)) return 'the only wildcard in a pattern is *';
    if (/[{}]/.test(pattern) && !/^[^{}]*\{[^{}]+\}[^{}]*$/.test(pattern))
      return 'a pattern may have one pair of braces, which must not be empty';
    if (/\*[{}]|^\*+$/.test(pattern)) return 'a * must be followed by the text at which it ends';
  }
  return undefined;
}

function parsePattern(pattern: string): readonly Segment[] {
  return [...pattern.matchAll(/(\**)([^*{}]*)([{}]?)/g)]
    .filter(([, , text, brace]) => text !== '' || brace !== '')
    .map(([, stars, text = '', brace = '']) => ({
      text: encodeLossless(text),
      followsWildcard: stars !== '',
      brace,
    }));
}

/** Returns -1 if the key does not start with the pattern. */
function slotOfMatch(segments: readonly Segment[], key: Buffer): number {
  let at = 0;
  let tagStart = 0;
  let tagEnd = -1;
  for (const { brace, followsWildcard, text } of segments) {
    if (followsWildcard) at = find(key, text, at);
    if (at < 0 || !hasTextAt(key, text, at)) return -1;
    at += text.length;
    if (brace === '{') tagStart = at;
    else if (brace === '}') tagEnd = at;
  }
  return slotOfRange(key, tagStart, tagEnd < 0 ? at : tagEnd);
}

function find(key: Buffer, text: Buffer, from: number): number {
  return text.length === 1 ? key.indexOf(text[0] as number, from) : key.indexOf(text, from);
}

function hasTextAt(key: Buffer, text: Buffer, start: number): boolean {
  for (let at = 0; at < text.length; at += 1) if (key[start + at] !== text[at]) return false;
  return true;
}
