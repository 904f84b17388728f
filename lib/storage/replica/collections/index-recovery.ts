/** Opens a collection from its stored index, and replays the journal of later writes. */
import { CodecError } from '../../../base/byte-reader.ts';
import { fromMapKey } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { toHashableString } from '../../../base/hashable.ts';
import { isPromise } from '../../../base/maybe-promise.ts';
import { compareVersions, type VersionVector } from '../../../model/causal/version-vector.ts';
import { decodeChunk } from '../../../model/collections/chunks.ts';
import { chunkRange, isChunkKey } from '../../engine/element-keys.ts';
import type { Store } from '../../engine/store.ts';
import { isChunkReferenced } from '../../records/base-snapshots.ts';
import { type Pack, PackCursor } from '../../records/packs.ts';
import type { RecordKey } from '../../records/record-key.ts';
import { readRecord } from '../../records/stored-record.ts';
import type { IndexEntry, StoredIndex } from '../indexes/index-directory.ts';
import type { IndexManager } from '../indexes/index-manager.ts';
import { readRowPages } from '../rows/row-pages.ts';
import type { Collection } from './collection.ts';

export interface IndexRecoveryDeps {
  readonly store: Store;
  readonly indexes: IndexManager;
  /** Lets other work run, and waits if too many pages are unwritten. */
  pause(): Promise<void>;
}

const elementsPerStep = 500;
const chunksPerStep = 4;

/**
 * `empty` has the key's current metadata. Returns undefined if the key has no usable index, and
 * rejects with `notLoaded` if a page could not be read.
 */
export async function recoverIndex(
  deps: IndexRecoveryDeps,
  meta: RecordKey,
  empty: Collection,
): Promise<Collection | undefined> {
  const { indexes } = deps;
  const entry = indexes.directory.get(meta);
  if (entry === undefined) return undefined;
  let collection: Collection | undefined;
  try {
    const stored = await indexes.directory.read(entry);
    if (
      stored?.header.flushTimestamp === empty.flushTimestamp &&
      indexes.directory.get(meta) === entry
    )
      collection = await replay(deps, entry, stored, empty);
  } catch (error) {
    const isDamage =
      error instanceof CodecError || (error instanceof StoreError && error.code === 'corrupt');
    if (!isDamage) throw error;
    indexes.discardDamaged(meta, entry.file, error);
  }
  if (indexes.directory.get(meta) !== entry) return undefined;
  if (collection === undefined || collection.size === 0) indexes.directory.discard(meta);
  return collection;
}

async function replay(
  deps: IndexRecoveryDeps,
  { file, meta }: IndexEntry,
  { changed, header }: StoredIndex,
  empty: Collection,
): Promise<Collection | undefined> {
  const { indexes, pause, store } = deps;
  if (compareVersions(header.snapshots, empty.snapshots) !== 'equal') return undefined;
  // Only a full load can merge the two, which takes a conflict between concurrent creations.
  if (empty.snapshots.length > 0 && empty.packs.length > 0) return undefined;
  const collection = empty.fromIndex(header);
  const { kind } = header;
  indexes.attach({ meta, kind, elements: collection.of(kind), owner: collection }, file);
  const metaKeyBytes = meta.storageKey.length;
  const replayed = new Set<string>();
  /** Indexed elements that have no row. Each was either removed and purged, or is in a chunk. */
  const withoutRow = new Map<string, Buffer>();
  // The index does not record which packs it has seen, so their elements are always replayed.
  for (const element of [...changed, ...packedElements(empty.packs)]) {
    const { size } = replayed;
    if (replayed.add(toHashableString(element)).size === size) continue;
    if (replayed.size % elementsPerStep === 0) await untilReadable(store, pause());
    const key = Buffer.concat([meta.storageKey, fromMapKey(element)]);
    if (isChunkKey(key, metaKeyBytes)) {
      if (isChunkReferenced(header.snapshots, key, metaKeyBytes)) return undefined;
      continue;
    }
    const read = store.get(key);
    const row = isPromise(read) ? await untilReadable(store, read) : read;
    const name = element.slice(1);
    if (row !== undefined || header.snapshots.length === 0)
      collection.applyRow(key, metaKeyBytes, row);
    else if (key[metaKeyBytes] === kind && collection.of(kind).has(name))
      withoutRow.set(toHashableString(name), key);
  }
  if (withoutRow.size > 0 && (await mayBeInChunks(deps, meta, header.snapshots, withoutRow)))
    return undefined;
  for (const [at, key] of [...withoutRow.values()].entries()) {
    if (at % elementsPerStep === elementsPerStep - 1) await untilReadable(store, pause());
    collection.applyRow(key, metaKeyBytes, undefined);
  }
  return !collection.isStale && collection.applyVersionVector(empty.cleared)
    ? collection
    : undefined;
}

/**
 * The engine may be reopened during any wait. A page that cannot be read then would void the replay,
 * and a long one might never finish.
 */
async function untilReadable<T>(store: Store, wait: PromiseLike<T>): Promise<T> {
  const result = await wait;
  while (!store.isAvailable) await store.available();
  return result;
}

/** Yields the kind and name of each element, as the journal has them. */
function* packedElements(packs: readonly Pack[]): Generator<string> {
  for (const pack of packs)
    for (const cursor = new PackCursor(pack); cursor.next();)
      yield String.fromCharCode(pack.kind) + cursor.name;
}

/** False if no chunk has any of the names. This takes a fraction of the time of a rebuild. */
async function mayBeInChunks(
  { store }: IndexRecoveryDeps,
  meta: RecordKey,
  snapshots: VersionVector,
  names: ReadonlyMap<string, unknown>,
): Promise<boolean> {
  for (const snapshot of snapshots) {
    const range = chunkRange(meta.storageKey, snapshot);
    for await (const { rows } of readRowPages(store, range, chunksPerStep)) {
      if (!rows.every(({ key, value }) => store.verify(key, value))) return true;
      for (const { bytes } of rows.flatMap(({ value }) => readRecord(value).siblings))
        for (const { name } of decodeChunk(bytes))
          if (names.has(toHashableString(name))) return true;
    }
  }
  return false;
}
