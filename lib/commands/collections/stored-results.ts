/**
 * Stores the result of SUNIONSTORE and similar commands. With large sources, the result is computed
 * in time slices into pages on disk, and the transaction runs again to install it if the sources are
 * unchanged. Otherwise it is computed in memory, which blocks other clients.
 */
import { notLoaded } from '../../base/errors.ts';
import { BulkInsert, type CombineValues } from '../../model/collections/bulk-insert.ts';
import { Elements } from '../../model/collections/elements.ts';
import { encodeChunks } from '../../model/collections/elements-copy.ts';
import { KeyElements } from '../../replication/transactions/key-elements.ts';
import { databaseKeyId } from '../../replication/transactions/transaction.ts';
import type { CommandContext } from '../core/command.ts';
import type { KeyEvent } from '../notifications/notifier.ts';
import { currentTransaction } from '../transactions/atomic-handler.ts';
import {
  checkCopyLimit,
  elementsAt,
  maxChunkedElements,
  type Pairs,
  replaceWithSnapshot,
  storeElements,
} from './elements.ts';
import { mapWithHeartbeats } from './heartbeat-loops.ts';
import type { SetView } from './set-sources.ts';
import {
  type PreparedSnapshot,
  shouldUseSnapshot,
  storeSnapshotChunks,
} from './snapshot-writes.ts';

export type ResultSink = Pick<BulkInsert, 'add'>;

export interface ComputedResult {
  readonly kind: 'set' | 'sortedSet';
  readonly event: KeyEvent;
  readonly sources: readonly SetView[];
  /** The number of source elements that `compute` visits. */
  readonly cost: number;
  /** Needed if `compute` can add a name again with another value. */
  readonly combine?: CombineValues | undefined;
  /** Adds the result to `into`, and yields for each source element. */
  compute(into: ResultSink): Iterable<void>;
}

const maxAttempts = 3;
const elementsPerStep = 100;

export function storeResult(call: CommandContext, key: Buffer, result: ComputedResult): number {
  const isLarge = result.cost > call.deps.bulkLimits.maxSyncStoreCost;
  const prepared = isLarge ? prepareInSlices(call, key, result) : undefined;
  if (prepared === undefined || !shouldUseSnapshot(call, prepared.elements.size)) {
    const pairs = prepared ? toPairs(call, prepared.elements) : computeInMemory(call, result);
    return storeElements(call, key, result.kind, pairs, result.event);
  }
  return replaceWithSnapshot(call, key, prepared, result.event);
}

/** Throws as soon as the result exceeds the limit. */
export function computeInMemory(
  call: CommandContext,
  { combine, compute }: Pick<ComputedResult, 'combine' | 'compute'>,
): Pairs {
  const into = new Elements();
  const add = (name: string, value: string): void => {
    const earlier = combine && into.get(name);
    into.put(name, combine && earlier !== undefined ? combine(earlier, value) : value);
  };
  for (const _ of compute({ add })) {
    call.deps.health.heartbeat();
    checkCopyLimit(into.size, maxChunkedElements);
  }
  return toPairs(call, into);
}

function toPairs(call: CommandContext, elements: Elements): Pairs {
  return mapWithHeartbeats(call, elements, ({ name, value }) => [name, value] as const);
}

function prepareInSlices(
  call: CommandContext,
  key: Buffer,
  result: ComputedResult,
): PreparedSnapshot | undefined {
  const txn = currentTransaction(call);
  const sources = result.sources.filter((source) => source instanceof KeyElements);
  const isLocal = sources.length === result.sources.length && !txn.isRemote(key);
  // Storing chunks ahead needs the key's lock, which another node's transaction would hold.
  if (!isLocal || call.session.keyEffects !== undefined) return undefined;
  if (txn.isSpeculative) throw notLoaded;
  // The transaction's own changes are undone between its runs.
  if (sources.some((source) => source.hasUnwrittenChanges)) return undefined;
  for (let left = maxAttempts; left > 0; left -= 1) {
    const attempt = txn.memoize(`result for ${databaseKeyId(call.session.db, key)}`, () =>
      startAttempt(call, Buffer.from(key), sources, result),
    );
    const isCurrent = sources.every((source, at) => source.version === attempt?.versions[at]);
    if (isCurrent && attempt?.snapshot.elements.paged?.pager.isClosed !== true)
      return attempt?.snapshot;
  }
  return undefined;
}

interface Attempt {
  readonly snapshot: PreparedSnapshot;
  readonly versions: readonly string[];
}

/** Resolves with undefined if a source changes. */
function startAttempt(
  call: CommandContext,
  key: Buffer,
  sources: readonly KeyElements[],
  { combine, compute, kind }: ComputedResult,
): Promise<Attempt | undefined> {
  const txn = currentTransaction(call);
  const { db } = call.session;
  const versions = sources.map(({ version }) => version);
  const mark = txn.mark();
  // The destination may hold another type.
  void txn.coordinator.update(db, key, { kind: 'delete' });
  const target = elementsAt(call, key, kind);
  const dot = target.newSnapshotId();
  const destination = target.newDestination(call.deps.bulkLimits.chunkBytes);
  txn.revert(mark);
  const changed = new Set<string>();
  const watches = sources.map((source) => source.watch(changed));
  let isComplete = false;
  function* steps(): Generator<void> {
    const bulk = new BulkInsert(destination.into, combine);
    const computing = compute(bulk)[Symbol.iterator]();
    while (changed.size === 0 && !isComplete) {
      for (let count = 0; count < elementsPerStep && !isComplete; count += 1)
        isComplete = computing.next().done === true;
      destination.attach();
      yield;
      if (isComplete || bulk.isFull) yield* bulk.flush();
    }
    if (isComplete && shouldUseSnapshot(call, destination.into.size))
      yield* encodeChunks(destination);
  }
  const snapshot = { kind, dot, elements: destination.into };
  return storeSnapshotChunks(call, { db, key }, dot, destination, steps())
    .then(() => (isComplete ? { snapshot, versions } : undefined))
    .finally(() => {
      for (const unwatch of watches) unwatch();
    });
}
