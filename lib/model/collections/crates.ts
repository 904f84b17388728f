/**
 * A chunk packs many elements into one record. Collections created in bulk (a copy, a stored
 * command result, a restored dump) are stored in chunks, which is much cheaper than one record per
 * element. An element gets its own record when it is later modified.
 *
 *   chunk = kind u8 | (name length varint | value length varint | name | value) each
 */
import { readLatin1 } from '../../base/bytes.ts';
import type { Element } from './ordering.ts';

/** A chunk of this size takes a few milliseconds to decode. */
const usualBytes = 64 * 1024;

export class CrateWriter {
  readonly #kind: number;
  #crates: Buffer[] = [];
  #text = '';

  /** `kind` is the stored code of the collection type. */
  constructor(kind: number) {
    this.#kind = kind;
  }

  /** Number of completed chunks that `take` would return. */
  get ready(): number {
    return this.#crates.length;
  }

  take(): readonly Buffer[] {
    const crates = this.#crates;
    this.#crates = [];
    return crates;
  }

  add(name: string, value: string): void {
    this.#text += varintText(name.length) + varintText(value.length) + name + value;
    if (this.#text.length >= usualBytes) this.#close();
  }

  /** Completes the final, possibly partial, chunk. */
  end(): void {
    if (this.#text.length > 0) this.#close();
  }

  #close(): void {
    const crate = Buffer.allocUnsafeSlow(1 + this.#text.length);
    crate[0] = this.#kind;
    crate.write(this.#text, 1, 'latin1');
    this.#crates.push(crate);
    this.#text = '';
  }
}

export function kindOf(crate: Buffer): number {
  return crate[0] as number;
}

/** Yields the name and value of each element in a chunk. */
export function* elementsIn(crate: Buffer): Generator<Pick<Element, 'name' | 'value'>> {
  let at = 1;
  const length = (): number => {
    let value = 0;
    for (let scale = 1; ; scale *= 128) {
      const byte = crate[at] as number;
      at += 1;
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
  };
  while (at < crate.length) {
    const nameBytes = length();
    const valueBytes = length();
    const middle = at + nameBytes;
    const name = readLatin1(crate, at, middle);
    at = middle + valueBytes;
    yield { name, value: readLatin1(crate, middle, at) };
  }
}

/** Encodes a varint as a latin1 string. */
function varintText(value: number): string {
  if (value < 128) return String.fromCharCode(value);
  return String.fromCharCode((value % 128) + 128) + varintText(Math.floor(value / 128));
}
