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

type PieceEncoder = (elements: readonly Element[], isLast: boolean) => Buffer;

export class SnapshotTransfer {
  readonly expireAtMs: number;
  readonly #snapshot: IndexSnapshot;
  readonly #encode: PieceEncoder;
  readonly #multiple: number;

  /** Every piece but the last has a multiple of `multiple` elements. */
  constructor(elements: KeyElements, range: SnapshotRange, encode: PieceEncoder, multiple = 1) {
    this.expireAtMs = elements.expireAtMs;
    this.#snapshot = elements.snapshot(range);
    this.#encode = encode;
    this.#multiple = multiple;
  }

  /** Returns the piece at an offset in the range, and the offset of the next one, if there is any. */
  async read(offset: number): Promise<{ bytes: Buffer; next: number | undefined }> {
    const elements = await this.#readElements(offset);
    if (elements === undefined) throw new RedisError(expiredCursorMessage);
    const next = offset + elements.length;
    const isLast = next >= this.#snapshot.size;
    return { bytes: this.#encode(elements, isLast), next: isLast ? undefined : next };
  }

  async #readElements(offset: number): Promise<readonly Element[] | undefined> {
    try {
      return await this.#snapshot.read(offset, pieceBytes, this.#multiple);
    } catch (error) {
      if (!(error instanceof StoreError || error instanceof CodecError)) throw error;
      throw new RedisError(`ERR the value could not be read; try again: ${error.message}`);
    }
  }

  close(): void {
    this.#snapshot.close();
  }
}
