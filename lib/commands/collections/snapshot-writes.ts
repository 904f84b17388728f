/**
 * Writes a whole collection of any size as a base snapshot. The chunks (storage/records/base-snapshots.ts)
 * are stored first, without blocking other clients. One small write then replaces the key's
 * previous value with the snapshot.
 */

import { noop } from '../../base/maybe-promise.ts';
import { runTimeSliced } from '../../base/runtime/time-slicing.ts';
import type { Dot } from '../../model/causal/version-vector.ts';
import type { Elements } from '../../model/collections/elements.ts';
import type { CopyDestination } from '../../model/collections/elements-copy.ts';
import { buildChunkedCollection } from '../../model/collections/elements-copy.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { DatabaseKey, Transaction } from '../../replication/transactions/transaction.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import type { CommandContext } from '../core/command.ts';

/** Number of chunks sent to the key's owners in one message. */
const chunksPerMessage = 4;

/** True if `count` elements are enough for a chunked snapshot. */
export function shouldUseSnapshot({ deps }: CommandContext, count: number): boolean {
  return count > deps.bulkLimits.maxUnchunkedElements;
}

/** Up to this many elements, a synchronous copy is faster than a second snapshot attempt. */
const maxSyncCopyElements = 10_000;
/**
 * Limits the snapshot attempts when the source changes so fast that each copy is stale before it
 * completes.
 */
const maxAttempts = 3;

/**
 * A source that the transaction itself created gets fewer attempts. It is usually recreated on
 * every retry, which invalidates the snapshot.
 */
export function snapshotAttemptsFor({ size, isNewGeneration }: KeyElements): number {
  if (size <= maxSyncCopyElements) return isNewGeneration ? 0 : 1;
  return isNewGeneration ? 1 : maxAttempts;
}

/** Synchronously writes the elements as a snapshot into `target`, which must be empty. */
export function writeSnapshotSync(
  txn: Transaction,
  { db, key }: DatabaseKey,
  target: KeyElements,
  elements: Iterable<readonly [name: string, value: string]>,
  chunkBytes: number,
): void {
  const destination = target.newDestination(chunkBytes);
  for (const _ of buildChunkedCollection(elements, { ...destination, attach: noop }))
    txn.heartbeat();
  const snapshot = target.newSnapshotId();
  txn.storeChunks(db, key, { snapshot, first: 0, chunks: destination.chunks.take() });
  if (target.fill(snapshot, destination.into)) return;
  // A node with a fast clock has flushed the database, which hides the snapshot. Fall back to
  // individual records, although the flush hides them too.
  for (const [name, value] of elements) target.set(name, value);
}

/** A snapshot whose chunks are stored but not yet attached to the key. */
export interface PreparedSnapshot {
  readonly kind: ElementKind;
  readonly dot: Dot;
  readonly elements: Elements;
}

/**
 * Stores the elements as snapshot chunks for a key, yielding to other clients between time slices.
 */
export async function prepareSnapshot(
  call: CommandContext,
  to: DatabaseKey,
  target: KeyElements,
  elements: Iterable<readonly [name: string, value: string]>,
): Promise<PreparedSnapshot> {
  const dot = target.newSnapshotId();
  const destination = target.newDestination(call.deps.bulkLimits.chunkBytes);
  await storeSnapshotChunks(
    call,
    to,
    dot,
    destination,
    buildChunkedCollection(elements, destination),
  );
  return { kind: target.kind, dot, elements: destination.into };
}

/** Runs `steps` to completion in time slices and stores the chunks that they add to `destination`. */
export async function storeSnapshotChunks(
  { deps, session }: CommandContext,
  { db, key }: DatabaseKey,
  snapshot: Dot,
  { chunks: writer, whenReadable, whenWritten }: CopyDestination,
  steps: Iterator<void>,
): Promise<void> {
  const { transactions } = deps.keyspace;
  const { system } = deps;
  const { w } = session;
  let first = 0;
  let isDone = false;
  let pause: PromiseLike<void> | undefined;
  function* untilFull(): Generator<void> {
    while (!isDone && writer.readyCount < chunksPerMessage) {
      pause = whenReadable();
      if (pause !== undefined) return;
      isDone = steps.next().done === true;
      pause = whenWritten();
      if (pause !== undefined) return;
      yield;
    }
  }
  while (!isDone) {
    await runTimeSliced(untilFull(), system);
    if (pause !== undefined) await pause;
    const chunks = writer.take();
    if (chunks.length === 0) continue;
    await transactions.run({ keys: [], w }, (txn) =>
      txn.storeChunks(db, key, { snapshot, first, chunks }),
    );
    first += chunks.length;
  }
}
