/**
 * Many elements as the bytes of one record. What is made as a whole (a copy, the result of a
 * command, a dump) is stored in crates, which costs a fraction of a record for each element. An
 * element that is changed afterwards gets a record of its own.
 *
 *   crate = kind u8 | (name length varint | value length varint | name | value) each
 */
import { textIn } from '../../base/bytes.ts';
import type { Element } from './ordering.ts';

/** Opening one of this size takes a few milliseconds. */
const usualBytes = 64 * 1024;

export class CrateWriter {
  readonly #kind: number;
  #crates: Buffer[] = [];
  #text = '';

  /** `kind`: the code of what they are. */
  constructor(kind: number) {
    this.#kind = kind;
  }

  /** How many crates there are to take. */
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

  /** The last one need not be full. */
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

/** The elements of a crate, each without its hash. */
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
    const name = textIn(crate, at, middle);
    at = middle + valueBytes;
    yield { name, value: textIn(crate, middle, at) };
  }
}

/** One character for each byte. */
function varintText(value: number): string {
  if (value < 128) return String.fromCharCode(value);
  return String.fromCharCode((value % 128) + 128) + varintText(Math.floor(value / 128));
}
