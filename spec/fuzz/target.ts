/**
 * Defines a fuzz target: a decoder of client, peer or disk bytes, a corpus of valid inputs, and the
 * errors that it may throw. The targets are listed in `targets.ts`.
 */
import { CodecError } from '../../lib/base/byte-reader.ts';

type ErrorClass = abstract new (...args: never[]) => Error;

/** The items decoded from a stream, and the error that ended it, if any. */
export interface DecodedStream {
  readonly items: readonly unknown[];
  readonly error?: string | undefined;
}

export interface FuzzTarget {
  readonly name: string;
  /** Valid inputs, produced by the real encoders. */
  readonly corpus: readonly Buffer[];
  /** The error classes that `read` is allowed to throw. */
  readonly errors: readonly ErrorClass[];
  read(bytes: Buffer): unknown;
  /** Decodes a stream from chunks. The result must equal that of `read`. */
  readChunks?(chunks: readonly Buffer[]): DecodedStream;
  /** Encodes a value so that `read` returns an equal value. */
  write?(value: unknown): Buffer;
  /** True if `read` must accept only the exact encoding that `write` produces. */
  readonly canonical?: boolean;
  /** Returns a valid input with `count` items, used to check that decoding time is linear. */
  sized?(count: number): Buffer;
}

export interface Codec<T> {
  readonly values: readonly T[];
  write(value: T): Buffer;
  read(bytes: Buffer): T;
  /** Returns a value with `count` items. */
  sized?(count: number): T;
  readonly canonical?: boolean;
  readonly errors?: readonly ErrorClass[];
}

/** Creates a fuzz target from an encoder and its decoder. */
export function codecTarget<T>(name: string, row: Codec<T>): FuzzTarget {
  const { values, write, read, sized, canonical = false, errors = [CodecError] } = row;
  return {
    name,
    corpus: values.map(write),
    errors,
    read,
    // The cast is safe because `write` only receives values returned by the matching `read`.
    write: (value) => write(value as T),
    canonical,
    ...(sized && { sized: (count: number) => write(sized(count)) }),
  };
}

/** Creates a fuzz target for a streaming decoder. */
export function streamTarget(
  name: string,
  corpus: readonly Buffer[],
  readChunks: (chunks: readonly Buffer[]) => DecodedStream,
  sized: (count: number) => Buffer,
): FuzzTarget {
  return { name, corpus, errors: [], read: (bytes) => readChunks([bytes]), readChunks, sized };
}

/**
 * Creates a fuzz target for data protected by a MAC or checksum. For any input outside the corpus,
 * `open` must throw or return `undefined`.
 */
export function tamperProofTarget(
  name: string,
  corpus: readonly Buffer[],
  open: (bytes: Buffer) => unknown,
  errors: readonly ErrorClass[] = [],
): FuzzTarget {
  const genuine = new Set(corpus.map((bytes) => bytes.toString('latin1')));
  const read = (bytes: Buffer): unknown => {
    const opened = open(bytes);
    if (opened !== undefined && !genuine.has(bytes.toString('latin1'))) {
      throw new Error('accepted a forged input');
    }
    return opened;
  };
  return { name, corpus, errors, read };
}
