/**
 * A pack holds the elements with which a small collection was created, inside its metadata record
 * (packed-elements.ts). All of them have the pack's dot.
 *
 *   section   u48 0 | u32 length of the packs | pack*
 *   pack      dot | kind u8 | varint length | (name length varint | value length varint | name | value)*
 *
 * The section follows the kind in the record's value. No actor is 0, which distinguishes it from the
 * dot of a snapshot. Records with a section have format 3 (model/causal/record-codec.ts).
 */

import { ByteReader, CodecError } from '../../base/byte-reader.ts';
import {
  readLatin1,
  readU32,
  varintBytes,
  writeLatin1,
  writeU32,
  writeU48,
  writeVarint,
} from '../../base/bytes.ts';
import { startsWithPacks } from '../../model/causal/record.ts';
import { dotBytes, writeDots } from '../../model/causal/record-codec.ts';
import { type Dot, isDot } from '../../model/causal/version-vector.ts';
import { entryText } from '../../model/collections/chunks.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';

export const maxPackedElements = 128;
/** Of names and values. Every change of the key's expiry writes them again. */
export const maxPackedBytes = 4096;

export interface Pack {
  readonly dot: Dot;
  /** The stored code of the collection type. */
  readonly kind: number;
  /** The encoded elements as a latin1 string, whose slices can serve as their names and values. */
  readonly text: string;
}

export const noPacks: readonly Pack[] = [];

const lengthAt = 7;
const firstPackAt = lengthAt + 4;

export function createPack(dot: Dot, kind: number, elements: Iterable<Element>): Pack {
  let text = '';
  for (const { name, value } of elements) text += entryText(name, value);
  return { dot, kind, text };
}

/** Returns the offset in a metadata value at which its packs end, even if it has none. */
export function packsEnd(value: Buffer): number {
  if (!startsWithPacks(value)) return 1;
  return value.length < firstPackAt ? value.length : firstPackAt + readU32(value, lengthAt);
}

export function packsBytes(packs: readonly Pack[]): number {
  let bytes = packs.length === 0 ? 0 : firstPackAt - 1;
  for (const { text } of packs) bytes += dotBytes + 1 + varintBytes(text.length) + text.length;
  return bytes;
}

/** Writes the section into a metadata value, and returns its end. */
export function writePacks(value: Buffer, packs: readonly Pack[]): number {
  if (packs.length === 0) return 1;
  let at = firstPackAt;
  for (const { dot, kind, text } of packs) {
    at = writeDots(value, [dot], at);
    value[at] = kind;
    at = writeLatin1(value, writeVarint(value, text.length, at + 1), text);
  }
  writeU32(value, at - firstPackAt, writeU48(value, 0, 1));
  return at;
}

/** Throws a `CodecError` if the section is malformed. */
export function readPacks(value: Buffer): readonly Pack[] {
  const end = packsEnd(value);
  if (end === 1) return noPacks;
  if (end > value.length || end <= firstPackAt) throw new CodecError('a pack is truncated');
  const packs: Pack[] = [];
  for (const reader = new ByteReader('a pack', value, firstPackAt, end); !reader.isAtEnd;) {
    const dot = { actor: reader.u48(), timestamp: reader.timestamp() };
    if (!isDot(dot)) throw reader.error('has an invalid dot');
    const kind = reader.byte();
    const start = reader.skip(reader.varint());
    packs.push({ dot, kind, text: readLatin1(value, start, reader.at) });
  }
  return packs;
}

/** Steps through the elements of a pack, in the order in which they were added. */
export class PackCursor {
  readonly #text: string;
  #at = 0;
  #nameAt = 0;
  #valueAt = 0;

  constructor({ text }: Pack) {
    this.#text = text;
  }

  get name(): string {
    return this.#text.slice(this.#nameAt, this.#valueAt);
  }

  get value(): string {
    return this.#text.slice(this.#valueAt, this.#at);
  }

  /** Returns false at the end. Throws a `CodecError` if the element is malformed. */
  next(): boolean {
    if (this.#at === this.#text.length) return false;
    const nameBytes = this.#readLength();
    const valueBytes = this.#readLength();
    this.#nameAt = this.#at;
    this.#valueAt = this.#at + nameBytes;
    this.#at = this.#valueAt + valueBytes;
    // Also true for NaN, which a length past the end yields.
    if (!(this.#at <= this.#text.length)) throw new CodecError('a packed element is truncated');
    return true;
  }

  /** Advances to the element with this name, and returns false if there is none. */
  seek(name: string): boolean {
    while (this.next()) {
      const isSameLength = this.#valueAt - this.#nameAt === name.length;
      if (isSameLength && this.#text.startsWith(name, this.#nameAt)) return true;
    }
    return false;
  }

  #readLength(): number {
    let length = 0;
    for (let scale = 1; ; scale *= 128) {
      const byte = this.#text.charCodeAt(this.#at);
      this.#at += 1;
      length += (byte % 128) * scale;
      if (!(byte >= 128)) return length;
    }
  }
}
