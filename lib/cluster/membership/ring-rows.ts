/**
 * Persists a node's ring membership in metadata rows:
 *
 *   node        u8 1 | node id (20); synced before the node contacts any peer, so that the
 *               ring's creator can list it
 *   identity    see `identity.ts`; stored twice. A single-node ring keeps a third copy in a
 *               separate key family, from which the ring can be recreated
 *   ring-0, -1  u8 2 | varint generation | table (ring-table.ts)
 *   joining     addresses of the ring that this empty node is to join, in `seeds` syntax
 *   incarnation varint: number of times this node has started; stored twice
 *
 * The table alternates between the two ring rows (generation g is in row g mod 2), so one survives
 * if the other is corrupted. A lost table is never replaced with a new ring.
 *
 * A node belongs to a ring once the identity and the table are written, which happens in one batch.
 * Single-node rings in the oldest format have only `identity`. If `node` and `identity` exist
 * without a table, the table has been lost.
 */
import { assert } from '../../base/assert.ts';
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { StoreError } from '../../base/errors.ts';
import { type Deferred, noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { StoreChange } from '../../storage/engine/batch-row.ts';
import { backupIdentityKey, nodeMetadataKey } from '../../storage/engine/keys.ts';
import { encodeMetadataRow, encodeNodeMetadata } from '../../storage/engine/node-metadata.ts';
import type { Store } from '../../storage/engine/store.ts';
import { flushMetaName, reclaimedMetaName } from '../../storage/records/flush-timestamps.ts';
import {
  decodeIdentity,
  encodeIdentity,
  type Identity,
  IdentityError,
  nodeIdBytes,
} from './identity.ts';
import {
  corruptRow,
  MetadataLostError,
  metadataLostError,
  readMetadataRow,
  readMirrored,
  removeMetadataRow,
  removeMirrored,
  sealMirrored,
  writeSynced,
} from './mirrored-rows.ts';
import { decodeRingTable, encodeRingTable, type RingTable } from './ring-table.ts';

const nodeFormat = 1;
const ringFormat = 2;
/** The two rows that store alternate generations of the ring table. */
export const ringRowNames = ['ring-0', 'ring-1'] as const;
/** The row that stores this node's Paxos acceptor state (see `layout-consensus.ts`). */
export const ballotRow = 'ballot';
const names = {
  node: 'node',
  identity: 'identity',
  joining: 'joining',
  incarnation: 'incarnation',
} as const;

/**
 * A node's identity and ring table. They are stored in separate rows but offered in one message.
 */
export interface RingMembership {
  readonly identity: Identity;
  readonly ring: RingTable;
}

export interface StoredMembership {
  readonly nodeId: Buffer | undefined;
  readonly identity: Identity | undefined;
  readonly ring: RingTable | undefined;
  readonly joining: string | undefined;
}

export interface StoredRingTable extends RingTable {
  /** Incremented each time the table is written. */
  readonly generation: number;
}

/** The latest ring table generation in each store, set by the first read. */
const generations = new WeakMap<Store, number>();

/**
 * Loads the stored membership, and must be called before any ring row is written. Throws an
 * `IdentityError` if a row is unreadable. `backup` is a fallback identity for a single-node ring.
 */
export async function loadMembership(
  store: Store,
  system: System,
  backup?: Identity,
): Promise<StoredMembership> {
  const copy = await readMetadataRow(store, backupIdentityKey, decodeIdentity);
  const singleNodeIdentity = copy === corruptRow ? backup : (copy ?? backup);
  try {
    const stored = await readRows(store, system);
    if (stored.identity !== undefined || singleNodeIdentity === undefined) return stored;
  } catch (error) {
    if (!(error instanceof MetadataLostError) || singleNodeIdentity === undefined) throw error;
  }
  system.log.warning(
    'the ring metadata is lost; recreating this single-node ring from its saved identity',
  );
  generations.set(store, 0);
  return { nodeId: undefined, identity: singleNodeIdentity, ring: undefined, joining: undefined };
}

async function readRows(store: Store, system: System): Promise<StoredMembership> {
  const node = await readMetadataRow(store, nodeMetadataKey(names.node), decodeNodeId);
  const joining = await readMetadataRow(store, nodeMetadataKey(names.joining), (bytes) =>
    bytes.toString(),
  );
  if (joining === corruptRow) throw metadataLostError('identity');
  const identity = await readMirrored(store, names.identity, decodeIdentity, system);
  const nodeId = node === corruptRow ? identity?.nodeId : node;
  if (node === corruptRow) {
    if (nodeId === undefined) throw metadataLostError('identity');
    // Repair this row, because it is the only copy of the node ID if the node later switches rings.
    await store.write([sealNode(nodeId, system)]).then(noop, noop);
  }
  const newest = await readGenerations(store, system);
  if (identity !== undefined && nodeId !== undefined && newest === undefined) {
    throw new MetadataLostError('the layout of the ring is missing: restore the data directory');
  }
  return { nodeId, identity, ring: newest && tableOf(newest), joining };
}

/** Returns the newest ring table, and repairs a corrupt row from the other one. */
async function readGenerations(store: Store, system: System): Promise<StoredRingTable | undefined> {
  let newest: StoredRingTable | undefined;
  let bad: string | undefined;
  for (const name of ringRowNames) {
    const found = await readMetadataRow(store, nodeMetadataKey(name), decodeStoredRingTable);
    if (found === corruptRow) bad = name;
    else if (found !== undefined && found.generation > (newest?.generation ?? 0)) newest = found;
  }
  generations.set(store, newest?.generation ?? 0);
  if (bad === undefined) return newest;
  if (newest === undefined) throw metadataLostError('ring');
  const fields = { row: bad, kept: newest.generation };
  system.log.warning('one of the two copies of the ring table is damaged', fields);
  await store.write(sealRing(store, tableOf(newest), system)).then(noop, noop);
  return newest;
}

/** Stores the node ID. Resolves once it is durable. */
export function saveNodeId(store: Store, nodeId: Buffer, system: System): Deferred<void> {
  return writeSynced(store, [sealNode(nodeId, system)]);
}

export function saveRing(
  store: Store,
  { identity, ring }: RingMembership,
  system: System,
): Deferred<void> {
  return writeSynced(store, [
    ...sealMirrored(names.identity, encodeIdentity(identity), system),
    ...sealRing(store, ring, system),
    sealSingleNodeIdentity({ identity, ring }, system),
    removeMetadataRow(names.joining),
  ]);
}

/**
 * Writes or removes the extra identity copy of a single-node ring, which the oldest directory
 * format lacks.
 */
export function saveSingleNodeIdentity(
  store: Store,
  membership: RingMembership,
  system: System,
): Deferred<void> {
  return store.write([sealSingleNodeIdentity(membership, system)]);
}

function sealSingleNodeIdentity(
  { identity, ring }: RingMembership,
  { hashes }: System,
): StoreChange {
  const isSingleNode = ring.layouts.every(({ members }) => members.length === 1);
  if (!isSingleNode) return { key: backupIdentityKey, row: undefined, previous: undefined };
  return encodeMetadataRow(backupIdentityKey, encodeIdentity(identity), hashes.crc32);
}

/** Stores a single-node ring. The node row ensures that a lost table is detected. */
export function saveSingleNodeRing(
  store: Store,
  membership: RingMembership,
  system: System,
): Deferred<void> {
  saveNodeId(store, membership.identity.nodeId, system);
  return saveRing(store, membership, system);
}

/**
 * Deletes this node's ring so that it can join the seed's. Flush timestamps are deleted too,
 * because the new ring would adopt them and lose its data.
 */
export function deleteStoredRing(store: Store, seed: string, { hashes }: System): Deferred<void> {
  return writeSynced(store, [
    ...removeMirrored(names.identity),
    ...removeMirrored(ballotRow),
    ...removeMirrored(flushMetaName),
    ...[...ringRowNames, reclaimedMetaName].map(removeMetadataRow),
    { key: backupIdentityKey, row: undefined, previous: undefined },
    encodeNodeMetadata(names.joining, Buffer.from(seed), hashes.crc32),
  ]);
}

/**
 * Stores addresses that this node must consult until it has a ring. Resolves once they are durable.
 */
export function saveSeeds(
  store: Store,
  seeds: readonly string[],
  { hashes }: System,
): Deferred<void> {
  return writeSynced(store, [
    encodeNodeMetadata(names.joining, Buffer.from(seeds.join(',')), hashes.crc32),
  ]);
}

/**
 * Stores updated member info without syncing. Losing it is harmless, because members announce it
 * again.
 */
export function saveMembers(store: Store, ring: RingTable, system: System): Deferred<void> {
  return store.write(sealRing(store, ring, system));
}

/**
 * Increments the boot counter and resolves with it once it is durable. If the disk is full, the
 * next start reuses the number until gossip shows that it is outdated.
 */
export async function nextBootEpoch(store: Store, system: System): Promise<number> {
  const last = (await readMirrored(store, names.incarnation, decodeEpoch, system)) ?? 0;
  try {
    await saveBootEpoch(store, last + 1, system);
  } catch (error) {
    if (!(error instanceof StoreError) || error.code !== 'full') throw error;
  }
  return last + 1;
}

export function saveBootEpoch(store: Store, epoch: number, system: System): Deferred<void> {
  const row = new ByteWriter(8).varint(epoch).finish();
  return writeSynced(store, sealMirrored(names.incarnation, row, system));
}

function sealNode(nodeId: Buffer, { hashes }: System): StoreChange {
  return encodeNodeMetadata(
    names.node,
    Buffer.concat([Buffer.of(nodeFormat), nodeId]),
    hashes.crc32,
  );
}

/** Returns the change that overwrites the older or corrupt ring row. The first write fills both. */
function sealRing(store: Store, ring: RingTable, { hashes }: System): readonly StoreChange[] {
  const last = generations.get(store);
  assert(last !== undefined, 'the ring rows must be read before they are written');
  const table = encodeRingTable(ring);
  const newGenerations = last === 0 ? [1, 2] : [last + 1];
  generations.set(store, newGenerations.at(-1) ?? last);
  return newGenerations.map((generation) => {
    const row = new ByteWriter(table.length + 8).byte(ringFormat).varint(generation).bytes(table);
    return encodeNodeMetadata(
      ringRowNames[generation % 2 === 0 ? 0 : 1],
      row.finish(),
      hashes.crc32,
    );
  });
}

/**
 * Decodes a ring row. Throws a `CodecError` if it is malformed, or an `IdentityError` if its format
 * is unsupported.
 */
export function decodeStoredRingTable(bytes: Buffer): StoredRingTable {
  const reader = new ByteReader('the stored ring table', bytes);
  const format = reader.byte();
  if (format !== ringFormat) {
    throw new IdentityError(
      `the stored ring table has format ${format}, but this version supports only ${ringFormat}`,
    );
  }
  const generation = reader.varint();
  return { generation, ...decodeRingTable(reader.rest()) };
}

function decodeNodeId(bytes: Buffer): Buffer {
  const reader = new ByteReader('the node id', bytes);
  if (reader.byte() !== nodeFormat) throw reader.error('has an unknown format');
  const nodeId = reader.bytes(nodeIdBytes);
  reader.expectEnd();
  return nodeId;
}

function decodeEpoch(bytes: Buffer): number {
  const reader = new ByteReader('an incarnation', bytes);
  const epoch = reader.varint();
  reader.expectEnd();
  return epoch;
}

function tableOf({ layouts, reading, pending, members }: StoredRingTable): RingTable {
  return { layouts, reading, pending, members };
}
