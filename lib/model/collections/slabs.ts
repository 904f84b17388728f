/**
 * Elements as bytes, one behind the other in slabs of memory:
 *
 *   entry = number u32 | hash u32 | name length u32 | value length u32 | name | value
 *
 * Entries begin at multiples of 8 bytes; a place is such a multiple, counted over all slabs. Where
 * less than half of a slab is still in use, that moves to the newest one, and the memory is given
 * back. So no step takes long, however many elements there are.
 */
import { textIn } from '../../base/bytes.ts';
import type { Element } from './ordering.ts';

const headerBytes = 16;
/** log2 of the number of places in a slab. */
const slabShift = 15;
const slabBytes = 8 * 2 ** slabShift;
const placeMask = 2 ** slabShift - 1;
/** A longer entry has a slab of its own. */
const sharedBytesMax = slabBytes / 8;
/** Up to this length a loop is faster than a method of Buffer. */
const loopBytesMax = 24;

interface Slab {
  readonly bytes: Buffer;
  readonly words: Uint32Array;
  /** How many bytes have been given out, from the beginning on. */
  fill: number;
  /** How many of those hold an element that is there. */
  used: number;
}

/** What keeps the place of each element (slab-store.ts). */
export interface ElementPlaces {
  /** Whether the element with this number is still at this place. */
  isAt(number: number, place: number): boolean;
  moved(number: number, hash: number, from: number, to: number): void;
}

export class Slabs {
  readonly #places: ElementPlaces;
  readonly #slabs: (Slab | undefined)[] = [];
  /** Where others can be put in `#slabs`. */
  readonly #gaps: number[] = [];
  /** Slabs that may have to be emptied. */
  readonly #sparse: number[] = [];
  #newest = -1;
  #bytes = 0;

  constructor(places: ElementPlaces) {
    this.#places = places;
  }

  get bytes(): number {
    return this.#bytes;
  }

  numberAt(place: number): number {
    return this.#slabOf(place).words[wordOf(place)] as number;
  }

  hashAt(place: number): number {
    return this.#slabOf(place).words[wordOf(place) + 1] as number;
  }

  valueAt(place: number): string {
    const { bytes, words } = this.#slabOf(place);
    const word = wordOf(place);
    const start = word * 4 + headerBytes + (words[word + 2] as number);
    return textIn(bytes, start, start + (words[word + 3] as number));
  }

  read(place: number): Element {
    const { bytes, words } = this.#slabOf(place);
    const word = wordOf(place);
    const start = word * 4 + headerBytes;
    const middle = start + (words[word + 2] as number);
    return {
      name: textIn(bytes, start, middle),
      value: textIn(bytes, middle, middle + (words[word + 3] as number)),
      hash: words[word + 1] as number,
    };
  }

  /** What `look` makes of the bytes of a name or value. */
  look<T>(
    place: number,
    part: 'name' | 'value',
    look: (bytes: Buffer, start: number, end: number) => T,
  ): T {
    const { bytes, words } = this.#slabOf(place);
    const word = wordOf(place);
    const start = word * 4 + headerBytes;
    const middle = start + (words[word + 2] as number);
    return part === 'name'
      ? look(bytes, start, middle)
      : look(bytes, middle, middle + (words[word + 3] as number));
  }

  isNamed(place: number, name: string): boolean {
    const { bytes, words } = this.#slabOf(place);
    const word = wordOf(place);
    return words[word + 2] === name.length && isTextAt(bytes, word * 4 + headerBytes, name);
  }

  hasValue(place: number, value: string): boolean {
    const { bytes, words } = this.#slabOf(place);
    const word = wordOf(place);
    const start = word * 4 + headerBytes + (words[word + 2] as number);
    return words[word + 3] === value.length && isTextAt(bytes, start, value);
  }

  /** As with text: below 0 if the name or value comes before this one. */
  compare(place: number, part: 'name' | 'value', text: string): number {
    return this.look(place, part, (bytes, start, end) => {
      const length = Math.min(end - start, text.length);
      for (let at = 0; at < length; at += 1) {
        const difference = (bytes[start + at] as number) - text.charCodeAt(at);
        if (difference !== 0) return difference;
      }
      return end - start - text.length;
    });
  }

  put(number: number, { name, value, hash }: Element): number {
    const place = this.#reserve(headerBytes + name.length + value.length);
    const { bytes, words } = this.#slabOf(place);
    const word = wordOf(place);
    words[word] = number;
    words[word + 1] = hash;
    words[word + 2] = name.length;
    words[word + 3] = value.length;
    const start = word * 4 + headerBytes;
    writeText(bytes, start, name);
    writeText(bytes, start + name.length, value);
    return place;
  }

  /** False: the value before had another length. */
  replaceValue(place: number, value: string): boolean {
    const { bytes, words } = this.#slabOf(place);
    const word = wordOf(place);
    if (words[word + 3] !== value.length) return false;
    writeText(bytes, word * 4 + headerBytes + (words[word + 2] as number), value);
    return true;
  }

  /** Nothing is there any more. */
  free(place: number): void {
    const slab = this.#slabOf(place);
    slab.used -= entryBytes(slab, wordOf(place));
    this.#sparse.push(place >>> slabShift);
  }

  /** Call it after each change. Places from before are invalid. */
  tidy(): void {
    for (let at = this.#sparse.pop(); at !== undefined; at = this.#sparse.pop()) {
      const slab = this.#slabs[at];
      if (slab !== undefined && at !== this.#newest && slab.used * 2 < slab.fill) {
        this.#empty(at, slab);
      }
    }
  }

  #empty(at: number, slab: Slab): void {
    const { words } = slab;
    for (let word = 0; word * 4 < slab.fill; ) {
      const length = entryBytes(slab, word);
      const number = words[word] as number;
      const from = (at << slabShift) + word / 2;
      if (this.#places.isAt(number, from >>> 0)) {
        const to = this.#reserve(length);
        this.#slabOf(to).words.set(words.subarray(word, word + length / 4), wordOf(to));
        this.#places.moved(number, words[word + 1] as number, from >>> 0, to);
      }
      word += length / 4;
    }
    this.#slabs[at] = undefined;
    this.#gaps.push(at);
    this.#bytes -= slab.bytes.length;
  }

  #slabOf(place: number): Slab {
    return this.#slabs[place >>> slabShift] as Slab;
  }

  #reserve(length: number): number {
    const bytes = padded(length);
    if (bytes > sharedBytesMax) return this.#begin(bytes, bytes);
    let newest = this.#slabs[this.#newest];
    if (newest === undefined || newest.fill + bytes > slabBytes) {
      if (newest !== undefined) this.#sparse.push(this.#newest);
      this.#newest = this.#begin(slabBytes, 0) >>> slabShift;
      newest = this.#slabs[this.#newest] as Slab;
    }
    const place = (this.#newest << slabShift) + newest.fill / 8;
    newest.fill += bytes;
    newest.used += bytes;
    return place >>> 0;
  }

  /** A new slab; returns its first place. */
  #begin(length: number, used: number): number {
    const bytes = Buffer.allocUnsafeSlow(length);
    const words = new Uint32Array(bytes.buffer);
    const at = this.#gaps.pop() ?? this.#slabs.length;
    this.#slabs[at] = { bytes, words, fill: used, used };
    this.#bytes += length;
    return (at << slabShift) >>> 0;
  }
}

function wordOf(place: number): number {
  return (place & placeMask) * 2;
}

function entryBytes({ words }: Slab, word: number): number {
  return padded(headerBytes + (words[word + 2] as number) + (words[word + 3] as number));
}

function padded(length: number): number {
  return (length + 7) & ~7;
}

function isTextAt(bytes: Buffer, start: number, text: string): boolean {
  for (let at = 0; at < text.length; at += 1) {
    if (bytes[start + at] !== text.charCodeAt(at)) return false;
  }
  return true;
}

function writeText(bytes: Buffer, start: number, text: string): void {
  if (text.length > loopBytesMax) bytes.write(text, start, 'latin1');
  else for (let at = 0; at < text.length; at += 1) bytes[start + at] = text.charCodeAt(at);
}
