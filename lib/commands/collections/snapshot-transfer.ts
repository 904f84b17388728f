/** Reads a range of a large collection in pieces, as it was at one instant. */
import { CodecError } from '../../base/byte-reader.ts';
import { notLoaded, RedisError, StoreError } from '../../base/errors.ts';
import { yieldToEventLoop } from '../../base/runtime/time-slicing.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { IndexSnapshot, SnapshotRange } from '../../storage/replica/indexes/index-snapshot.ts';
import type { CommandContext } from '../core/command.ts';
import { expiredCursorMessage } from '../core/value-transfers.ts';
import { currentTransaction } from '../transactions/atomic-handler.ts';

export const pieceBytes: number = 512 * 1024;
/** Approximate memory that serializing an element takes, besides its name and value. */
const elementBytes = 64;

/** Estimates the memory needed to serialize `count` elements. Returns 0 for a small collection. */
export function estimatedBytes(elements: KeyElements, count: number): number {
  return elements.isPaged ? count * (elements.textBytes / elements.size + elementBytes) : 0;
}

/** False if the transaction itself has changed the collection. */
export function canTakeSnapshot(call: CommandContext, elements: KeyElements): boolean {
  const txn = currentTransaction(call);
  if (txn.isSpeculative) throw notLoaded;
  // Earlier commands of an ordered batch have committed by the next run.
  if (elements.hasUnwrittenChanges)
    txn.memoize('commit', () => yieldToEventLoop(call.deps.system.timers));
  return !elements.hasUnwrittenChanges;
}

export interface Piece {
  readonly bytes: Buffer;
  /** The position of the next piece, if there is any. */
  readonly next: number | undefined;
}

/** A value that DYN.DUMP is returning in pieces. The first one has position 0. */
export abstract class PieceTransfer {
  readonly expireAtMs: number;

  constructor(expireAtMs: number) {
    this.expireAtMs = expireAtMs;
  }

  abstract read(position: number): Promise<Piece>;
  abstract close(): void;
}

/** A fixed view of a range. A collection that is not paged is small, and is copied. */
export class RangeReader {
  readonly size: number;
  readonly #view: IndexSnapshot | Element[];

  /** A collection that is not paged is read in the order of its names. */
  constructor(elements: KeyElements, range: SnapshotRange) {
    this.size = range.to - range.from;
    this.#view = elements.isPaged
      ? elements.snapshot(range)
      : // A write changes the element objects in place.
        Array.from(elements.ranked('name').range(range.from, range.to), ({ name, value }) => ({
          name,
          value,
        }));
  }

  /** Returns the elements of about one piece: a multiple of `multiple`, except at the end. */
  async read(offset: number, multiple = 1): Promise<readonly Element[]> {
    if (Array.isArray(this.#view)) return this.#view.slice(offset);
    const elements = await this.#view.read(offset, pieceBytes, multiple).catch(toReadError);
    if (elements === undefined) throw new RedisError(expiredCursorMessage);
    return elements;
  }

  close(): void {
    if (!Array.isArray(this.#view)) this.#view.close();
  }
}

function toReadError(error: unknown): never {
  if (!(error instanceof StoreError || error instanceof CodecError)) throw error;
  throw new RedisError(`ERR the value could not be read; try again: ${error.message}`);
}

type PieceEncoder = (elements: readonly Element[], isLast: boolean) => Buffer;

/** Its positions are offsets in the range. */
export class SnapshotTransfer extends PieceTransfer {
  readonly #elements: RangeReader;
  readonly #encode: PieceEncoder;
  readonly #multiple: number;

  /** Every piece but the last has a multiple of `multiple` elements. */
  constructor(elements: KeyElements, range: SnapshotRange, encode: PieceEncoder, multiple = 1) {
    super(elements.expireAtMs);
    this.#elements = new RangeReader(elements, range);
    this.#encode = encode;
    this.#multiple = multiple;
  }

  async read(offset: number): Promise<Piece> {
    const elements = await this.#elements.read(offset, this.#multiple);
    const next = offset + elements.length;
    const isLast = next >= this.#elements.size;
    return { bytes: this.#encode(elements, isLast), next: isLast ? undefined : next };
  }

  close(): void {
    this.#elements.close();
  }
}
