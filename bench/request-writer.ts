/**
 * Encodes benchmark requests from templates, patching only the digits of the key, so that the load
 * generator leaves most of the CPU to the servers.
 */
import { encodeRequest } from '../spec/support/raw-client.ts';
import {
  type KeyChooser,
  type KeyDistribution,
  type KeySpace,
  keyDistributions,
} from './key-distributions.ts';

export type Request = readonly string[];

export interface Traffic extends KeySpace {
  /** The fraction of commands that are GETs. The rest use `write`. */
  readonly reads: number;
  readonly keys: KeyDistribution;
  readonly valueBytes: number;
  /**
   * The requests that make up one write, all with the same `keyNumber`. Defaults to a single SET.
   */
  readonly write?: readonly Request[];
}

/** Placeholder that is replaced by the chosen key number. */
export const keyNumber = '#'.repeat(12);
/** Placeholder for a random number, so that a server cannot skip a write as unchanged. */
export const randomNumber = '?'.repeat(9);
const randomLimit = 10 ** randomNumber.length;

/** Keys have redis-benchmark's format, `key:000000000000`. */
const key = `key:${keyNumber}`;

export class RequestWriter {
  writesCount = 0;
  /** Number of replies to expect for each command. */
  readonly repliesCount: number;
  readonly #reads: number;
  readonly #keys: KeyChooser;
  readonly #random: () => number;
  readonly #read = buildTemplate([['GET', key]]);
  readonly #write: Template;

  constructor(traffic: Traffic, random: () => number) {
    const { write = [['SET', key, 'x'.repeat(traffic.valueBytes)]] } = traffic;
    this.repliesCount = write.length;
    this.#reads = traffic.reads;
    this.#keys = keyDistributions[traffic.keys](traffic, random);
    this.#random = random;
    this.#write = buildTemplate(write);
  }

  /** Encodes the next `count` commands into one buffer. */
  next(count: number): Buffer {
    const longest = this.#reads === 1 ? this.#read : this.#write;
    const target = Buffer.allocUnsafe(count * longest.bytes.length);
    let end = 0;
    for (let index = 0; index < count; index += 1) end = this.#append(target, end);
    return target.subarray(0, end);
  }

  #append(target: Buffer, start: number): number {
    const isRead = this.#random() < this.#reads;
    if (!isRead) this.writesCount += 1;
    const { bytes, keyEnds, randomEnds } = isRead ? this.#read : this.#write;
    target.set(bytes, start);
    const number = isRead ? this.#keys.toRead() : this.#keys.toWrite();
    for (const end of keyEnds) writeDigits(target, start + end, number);
    for (const end of randomEnds) {
      writeDigits(target, start + end, Math.floor(this.#random() * randomLimit));
    }
    return start + bytes.length;
  }
}

function writeDigits(target: Buffer, end: number, number: number): void {
  for (let at = end - 1, rest = number; rest > 0; at -= 1) {
    target[at] = 48 + (rest % 10);
    rest = Math.floor(rest / 10);
  }
}

interface Template {
  readonly bytes: Buffer;
  readonly keyEnds: readonly number[];
  readonly randomEnds: readonly number[];
}

function buildTemplate(requests: readonly Request[]): Template {
  let text = requests.map((request) => encodeRequest(...request).toString('latin1')).join('');
  const zeroOut = (placeholder: string): readonly number[] => {
    const ends: number[] = [];
    text = text.replaceAll(placeholder, (_, at: number) => {
      ends.push(at + placeholder.length);
      return '0'.repeat(placeholder.length);
    });
    return ends;
  };
  const keyEnds = zeroOut(keyNumber);
  const randomEnds = zeroOut(randomNumber);
  return { bytes: Buffer.from(text, 'latin1'), keyEnds, randomEnds };
}
