/**
 * A large string that is edited in place is stored as a collection of segments, so that an edit costs
 * what it touches (docs/internals/collections.md).
 *
 *   anchor    name = generation                value = u8 version (1) | u8 log2 of the segment size
 *   segment   name = generation | index u32    value = up to one segment size of bytes
 *
 * A generation is the timestamp and actor of the write that split the string. Only the highest one that
 * has its anchor is visible (rule: string generations). Missing segments, and the missing ends of short
 * ones, read as zeros. The last segment ends where the string does.
 */

import { ByteWriter } from '../../base/byte-writer.ts';
import { fromMapKeyPooled, mapKey, readLatin1, readU32, writeLatin1 } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import type { RankIndex } from '../collections/pages/ordering.ts';

export interface SegmentLimits {
  /** A string is split once an edit would rewrite more than this many bytes that it does not change. */
  readonly maxRewrittenBytes: number;
  readonly segmentBytesLog2: number;
}

export const defaultSegmentLimits: SegmentLimits = {
  maxRewrittenBytes: 64 * 1024,
  segmentBytesLog2: 12,
};

const version = 1;
const generationBytes = 13;

/** Read access to a string in any stored form. */
export interface StringView {
  readonly length: number;
  /** Returns the bytes in [from, to), which must lie within the string. They may be borrowed. */
  read(from: number, to: number): Buffer;
}

export function viewOfBytes(bytes: Buffer): StringView {
  return { length: bytes.length, read: (from, to) => bytes.subarray(from, to) };
}

export interface SegmentSource {
  readonly size: number;
  get(name: string): string | undefined;
  ranked(order: 'name'): Pick<RankIndex, 'nameAt' | 'rankOf'>;
}

export interface SegmentStore extends SegmentSource {
  set(name: string, value: string): unknown;
  /** Like `set`, for a name that is known to be unused. */
  add(name: string, value: string): void;
}

interface Generation {
  readonly name: string;
  readonly segmentBytes: number;
  /** The index of the last segment, or -1 if there is none. */
  readonly lastIndex: number;
}

/** Returns the set of segments that forms the current value, or undefined if only obsolete ones remain. */
export function findGeneration(source: SegmentSource): Generation | undefined {
  const ranked = source.ranked('name');
  for (let end = source.size; end > 0;) {
    const last = ranked.nameAt(end - 1) as string;
    const name = last.slice(0, generationBytes);
    const anchor = source.get(name);
    if (anchor !== undefined) {
      const lastIndex = last === name ? -1 : segmentIndexOf(last);
      return { name, segmentBytes: decodeAnchor(anchor), lastIndex };
    }
    end = ranked.rankOf({ name, value: '' });
  }
  return undefined;
}

export function segmentIndexOf(name: string): number {
  return readU32(fromMapKeyPooled(name), generationBytes);
}

function decodeAnchor(anchor: string): number {
  const found = anchor.charCodeAt(0);
  if (found !== version)
    throw new StoreError('format', `a segmented string has the unknown version ${found}`);
  return 2 ** anchor.charCodeAt(1);
}

export class SegmentReader implements StringView {
  readonly segmentBytes: number;
  protected lastIndex: number;
  readonly #source: SegmentSource;
  readonly #generation: string;
  readonly #onStep: () => void;

  /** `onStep` is called for each segment that is read. */
  constructor(source: SegmentSource, generation: Generation, onStep: () => void) {
    this.#source = source;
    this.#generation = generation.name;
    this.segmentBytes = generation.segmentBytes;
    this.lastIndex = generation.lastIndex;
    this.#onStep = onStep;
  }

  get length(): number {
    const { lastIndex } = this;
    return lastIndex < 0 ? 0 : lastIndex * this.segmentBytes + this.segmentAt(lastIndex).length;
  }

  /** The ranks [from, to) of the segments among the source's names. The string must not be empty. */
  get ranks(): { readonly from: number; readonly to: number } {
    const ranked = this.#source.ranked('name');
    const rankAfter = (name: string): number => ranked.rankOf({ name, value: '' }) + 1;
    return { from: rankAfter(this.#generation), to: rankAfter(this.nameOf(this.lastIndex)) };
  }

  /** Returns a buffer of its own. */
  read(from: number, to: number): Buffer {
    const { segmentBytes } = this;
    const bytes = Buffer.alloc(to - from);
    for (let at = from; at < to;) {
      const index = Math.floor(at / segmentBytes);
      const start = index * segmentBytes;
      writeLatin1(bytes, at - from, this.segmentAt(index).slice(at - start, to - start));
      at = start + segmentBytes;
    }
    return bytes;
  }

  protected segmentAt(index: number): string {
    this.#onStep();
    return this.#source.get(this.nameOf(index)) ?? '';
  }

  protected nameOf(index: number): string {
    const suffix = String.fromCharCode(
      index >>> 24,
      (index >>> 16) & 255,
      (index >>> 8) & 255,
      index & 255,
    );
    return this.#generation + suffix;
  }
}

export class SegmentedString extends SegmentReader {
  readonly #store: SegmentStore;

  constructor(store: SegmentStore, generation: Generation, onStep: () => void) {
    super(store, generation, onStep);
    this.#store = store;
  }

  /** Starts an empty generation, which `dot` identifies. */
  static create(
    store: SegmentStore,
    dot: { readonly actor: number; readonly timestamp: number },
    { segmentBytesLog2 }: SegmentLimits,
    onStep: () => void,
  ): SegmentedString {
    const writer = new ByteWriter(generationBytes).timestamp(dot.timestamp).u48(dot.actor);
    const name = mapKey(writer.finish());
    // The anchor comes first, so that a version vector that covers any segment covers it too.
    store.add(name, String.fromCharCode(version, segmentBytesLog2));
    const generation = { name, segmentBytes: 2 ** segmentBytesLog2, lastIndex: -1 };
    return new SegmentedString(store, generation, onStep);
  }

  /** Overwrites the bytes from `offset` on, and pads the string with zeros if it is too short. */
  write(offset: number, bytes: Buffer): void {
    const { segmentBytes } = this;
    const end = offset + bytes.length;
    for (let at = offset; at < end;) {
      const index = Math.floor(at / segmentBytes);
      const start = index * segmentBytes;
      const next = Math.min(end, start + segmentBytes);
      this.#patch(index, at - start, readLatin1(bytes, at - offset, next - offset));
      at = next;
    }
  }

  #patch(index: number, offset: number, part: string): void {
    const old =
      index > this.lastIndex || part.length === this.segmentBytes ? '' : this.segmentAt(index);
    const head = old.slice(0, offset).padEnd(offset, '\0');
    this.#store.set(this.nameOf(index), head + part + old.slice(offset + part.length));
    this.lastIndex = Math.max(this.lastIndex, index);
  }
}
