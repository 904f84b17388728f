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
    const { bytes, digitsEnds } = isRead ? this.#read : this.#write;
    target.set(bytes, start);
    const number = isRead ? this.#keys.toRead() : this.#keys.toWrite();
    for (const end of digitsEnds) {
      for (let at = start + end - 1, rest = number; rest > 0; at -= 1) {
        target[at] = 48 + (rest % 10);
        rest = Math.floor(rest / 10);
      }
    }
    return start + bytes.length;
  }
}

interface Template {
  readonly bytes: Buffer;
  readonly digitsEnds: readonly number[];
}

function buildTemplate(requests: readonly Request[]): Template {
  const text = requests.map((request) => encodeRequest(...request).toString('latin1')).join('');
  const numbers = [...text.matchAll(new RegExp(keyNumber, 'g'))];
  return {
    bytes: Buffer.from(text.replaceAll(keyNumber, '0'.repeat(keyNumber.length)), 'latin1'),
    digitsEnds: numbers.map(({ index }) => index + keyNumber.length),
  };
}
