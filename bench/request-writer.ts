/**
 * Requests as bytes, cheap enough that the servers get the machine: of a command only the digits of
 * the key change.
 */
import { encodeRequest } from '../spec/support/raw-client.ts';
import { type KeyChoice, type KeySpace, type Keys, keyChoices } from './key-choice.ts';

export type Request = readonly string[];

export interface Traffic extends KeySpace {
  /** The share of GET; the rest is `write`. */
  readonly reads: number;
  readonly keys: KeyChoice;
  readonly valueBytes: number;
  /** Requests that count as one command, all with the same `keyNumber`. Left out: a SET. */
  readonly write?: readonly Request[];
}

/** Stands for the number that is drawn. */
export const keyNumber = '#'.repeat(12);

/** `key:000000000000`, as redis-benchmark names it. */
const key = `key:${keyNumber}`;

export class RequestWriter {
  writesCount = 0;
  /** Of each command. */
  readonly repliesCount: number;
  readonly #reads: number;
  readonly #keys: Keys;
  readonly #chance: () => number;
  readonly #read = templateOf([['GET', key]]);
  readonly #write: Template;

  constructor(traffic: Traffic, chance: () => number) {
    const { write = [['SET', key, 'x'.repeat(traffic.valueBytes)]] } = traffic;
    this.repliesCount = write.length;
    this.#reads = traffic.reads;
    this.#keys = keyChoices[traffic.keys](traffic, chance);
    this.#chance = chance;
    this.#write = templateOf(write);
  }

  /** The next `count` commands in one piece. */
  next(count: number): Buffer {
    const longest = this.#reads === 1 ? this.#read : this.#write;
    const target = Buffer.allocUnsafe(count * longest.bytes.length);
    let end = 0;
    for (let index = 0; index < count; index += 1) end = this.#append(target, end);
    return target.subarray(0, end);
  }

  #append(target: Buffer, start: number): number {
    const isRead = this.#chance() < this.#reads;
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

function templateOf(requests: readonly Request[]): Template {
  const text = requests.map((request) => encodeRequest(...request).toString('latin1')).join('');
  const numbers = [...text.matchAll(new RegExp(keyNumber, 'g'))];
  return {
    bytes: Buffer.from(text.replaceAll(keyNumber, '0'.repeat(keyNumber.length)), 'latin1'),
    digitsEnds: numbers.map(({ index }) => index + keyNumber.length),
  };
}
