/**
 * A chunk packs many elements into one record. Collections created in bulk (a copy, a stored
 * command result, a restored dump) are stored in chunks, which is much cheaper than one record per
 * element. An element gets its own record when it is later modified.
 *
 *   chunk = kind u8 | (name length varint | value length varint | name | value) each
 */
import { readLatin1 } from '../../base/bytes.ts';
import type { Element } from './pages/ordering.ts';

/** A chunk of this size takes a few milliseconds to decode. */
export const defaultChunkBytes: number = 64 * 1024;

export class ChunkWriter {
  readonly #kind: number;
  readonly #chunkBytes: number;
  #chunks: Buffer[] = [];
  #text = '';

  /** `kind` is the stored code of the collection type. */
  constructor(kind: number, chunkBytes: number = defaultChunkBytes) {
    this.#kind = kind;
    this.#chunkBytes = chunkBytes;
  }

  /** Number of completed chunks that `take` would return. */
  get readyCount(): number {
    return this.#chunks.length;
  }

  take(): readonly Buffer[] {
    const chunks = this.#chunks;
    this.#chunks = [];
    return chunks;
  }

  add(name: string, value: string): void {
    this.#text += entryText(name, value);
    if (this.#text.length >= this.#chunkBytes) this.#close();
  }

  /** Completes the final, possibly partial, chunk. */
  end(): void {
    if (this.#text.length > 0) this.#close();
  }

  #close(): void {
    const chunk = Buffer.allocUnsafeSlow(1 + this.#text.length);
    chunk[0] = this.#kind;
    chunk.write(this.#text, 1, 'latin1');
    this.#chunks.push(chunk);
    this.#text = '';
  }
}

export function chunkKind(chunk: Buffer): number {
  return chunk[0] as number;
}

/** Yields the name and value of each element in a chunk. */
export function* decodeChunk(chunk: Buffer): Generator<Pick<Element, 'name' | 'value'>> {
  let at = 1;
  const length = (): number => {
    let value = 0;
    for (let scale = 1; ; scale *= 128) {
      const byte = chunk[at] as number;
      at += 1;
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
  };
  while (at < chunk.length) {
    const nameBytes = length();
    const valueBytes = length();
    const valueStart = at + nameBytes;
    const name = readLatin1(chunk, at, valueStart);
    at = valueStart + valueBytes;
    yield { name, value: readLatin1(chunk, valueStart, at) };
  }
}

/** Encodes an element as a latin1 string. */
export function entryText(name: string, value: string): string {
  return varintText(name.length) + varintText(value.length) + name + value;
}

/** Encodes a varint as a latin1 string. */
function varintText(value: number): string {
  if (value < 128) return String.fromCharCode(value);
  return String.fromCharCode((value % 128) + 128) + varintText(Math.floor(value / 128));
}
