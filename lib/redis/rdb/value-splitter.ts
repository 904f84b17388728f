/**
 * Splits a large collection in an RDB file into a series of small ones, so that it can be loaded
 * without being in memory as a whole. The last piece of a stream has its groups and counters.
 */

import { decodeDump, encodeDump, finishDump, maxSharedType } from './dump.ts';
import { type FieldReader, isExpiringTable, openExpiringTable } from './expiring-hashes.ts';
import type { RdbReader } from './rdb-reader.ts';
import { RdbWriter } from './rdb-writer.ts';
import {
  readStreamPack,
  readStreamTrailer,
  type StreamEncodingVersion,
  type StreamExtent,
} from './streams.ts';
import type { RdbField } from './value.ts';
import { lowestEntryId, type RdbStream } from './value.ts';

const pieceBytes = 256 * 1024;
const maxPieceItems = 5000;

/** Skips one item of each type whose encoding is a count followed by that many items. */
const itemSkippers: { readonly [code: number]: (reader: RdbReader) => unknown } = {
  1: (reader) => reader.string(),
  2: (reader) => reader.string(),
  3: (reader) => [reader.string(), reader.textDouble()],
  4: (reader) => [reader.string(), reader.string()],
  5: (reader) => [reader.string(), reader.double()],
  14: (reader) => reader.string(),
  18: (reader) => [reader.length(), reader.string()],
};
/** The items of these types are nodes with many elements each, which may be compressed. */
const quicklistCodes = [14, 18];
const nodesPerPiece = 16;

const streamEncodings: { readonly [code: number]: StreamEncodingVersion } = {
  15: 1,
  19: 2,
  21: 3,
  26: 4,
  27: 5,
};

export function canSplit(code: number, isValkey: boolean): boolean {
  if (isExpiringTable(code, isValkey)) return true;
  if (isValkey && code > maxSharedType) return false;
  return code in itemSkippers || code in streamEncodings;
}

export function startsWithCount(code: number): boolean {
  return code in itemSkippers;
}

export interface ValuePiece {
  /** A DUMP payload. */
  readonly piece: Buffer;
  readonly isFirst: boolean;
  readonly isLast: boolean;
}

export class ValueSplitter {
  readonly #code: number;
  readonly #readField: FieldReader | undefined;
  #itemsLeft: number;
  #isFirst = true;
  #extent: StreamExtent = { length: 0, firstId: undefined, topId: lowestEntryId };

  /** `reader` must be at the start of a value for which `canSplit` is true. */
  constructor(reader: RdbReader, code: number, isValkey: boolean) {
    this.#code = code;
    if (isExpiringTable(code, isValkey))
      this.#readField = openExpiringTable(reader, code, isValkey);
    this.#itemsLeft = reader.length();
  }

  /** Reads the next piece. If the reader throws, the call can be repeated with more input. */
  next(reader: RdbReader): ValuePiece {
    const encoding = streamEncodings[this.#code];
    const isLast = encoding !== undefined && this.#itemsLeft === 0;
    const piece =
      encoding === undefined ? this.#readItems(reader) : this.#readStream(reader, encoding);
    const isFirst = this.#isFirst;
    this.#isFirst = false;
    return { piece, isFirst, isLast: encoding === undefined ? this.#itemsLeft === 0 : isLast };
  }

  #readItems(reader: RdbReader): Buffer {
    if (this.#readField !== undefined) return this.#readFields(reader, this.#readField);
    const code = this.#code;
    const start = reader.at;
    const maxItems = Math.min(
      this.#itemsLeft,
      quicklistCodes.includes(code) ? nodesPerPiece : maxPieceItems,
    );
    let count = 0;
    for (; count < maxItems && reader.at - start < pieceBytes; count += 1)
      itemSkippers[code]?.(reader);
    const piece = finishDump(
      new RdbWriter().byte(code).writeLength(count).bytes(reader.since(start)),
    );
    // A file is validated before anything is loaded.
    decodeDump(piece);
    this.#itemsLeft -= count;
    return piece;
  }

  #readFields(reader: RdbReader, readField: FieldReader): Buffer {
    const fields: RdbField[] = [];
    const start = reader.at;
    const maxFields = Math.min(this.#itemsLeft, maxPieceItems);
    while (fields.length < maxFields && reader.at - start < pieceBytes)
      fields.push(readField(reader));
    this.#itemsLeft -= fields.length;
    return encodeDump({ type: 'hash', fields });
  }

  #readStream(reader: RdbReader, encoding: StreamEncodingVersion): Buffer {
    if (this.#itemsLeft === 0)
      return encodeDump({
        type: 'stream',
        entries: [],
        ...readStreamTrailer(reader, encoding, this.#extent),
      });
    const entries: RdbStream['entries'][number][] = [];
    const start = reader.at;
    const maxPacks = Math.min(this.#itemsLeft, 2 * nodesPerPiece);
    let packs = 0;
    for (; packs < maxPacks && reader.at - start < pieceBytes; packs += 1)
      for (const entry of readStreamPack(reader)) entries.push(entry);
    const { firstId = entries[0]?.id, length } = this.#extent;
    const lastId = entries.at(-1)?.id ?? this.#extent.topId;
    this.#extent = { length: length + entries.length, firstId, topId: lastId };
    this.#itemsLeft -= packs;
    const counters = { lastId, maxDeletedId: lowestEntryId, entriesAdded: entries.length };
    return encodeDump({ type: 'stream', entries, groups: [], ...counters });
  }
}
