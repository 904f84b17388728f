/**
 * What a node remembers of its ring, in rows of its own storage:
 *
 *   node        u8 1 | node id (20): drawn before the node talks to others, so that a founder can
 *               name it; on the disk before it is said
 *   identity    see `identity.ts`; kept twice, and once more in a row of its own family while the
 *               node is its whole ring, which can be founded again with it
 *   ring-0, -1  u8 2 | varint generation | table (ring-table.ts)
 *   joining     addresses of nodes whose ring this empty node is to join, in the syntax of `seeds`
 *   incarnation varint: how often this node has started; kept twice
 *
 * The table is written to the two ring rows in turn, so the row that holds generation g is number
 * g mod 2, and damage to one leaves the other. A lost table is never replaced by a fresh ring.
 *
 * Identity and ring are written in one batch: then the node belongs to a ring. Rings of one of the
 * first version have nothing but `identity`; `node` and `identity` without a table is a lost ring.
 */
import { assert } from '../../base/assert.ts';
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { StoreError } from '../../base/errors.ts';
import { type Deferred, nothing } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Change } from '../../storage/engine/batch-row.ts';
import { aloneKey, metaKey } from '../../storage/engine/keys.ts';
import { sealFact, sealMeta } from '../../storage/engine/meta.ts';
import type { Store } from '../../storage/engine/store.ts';
import { flushMetaName, reclaimedMetaName } from '../../storage/records/flush-stamps.ts';
import {
  decodeIdentity,
  encodeIdentity,
  type Identity,
  IdentityError,
  nodeIdBytes,
} from './identity.ts';
import {
  damaged,
  damageOf,
  LostFact,
  readKept,
  readRow,
  removeKept,
  removeRow,
  sealKept,
  writeSynced,
} from './kept-rows.ts';
import { decodeRing, encodeRing, type RingTable } from './ring-table.ts';

const nodeFormat = 1;
const ringFormat = 2;
/** The rows that hold generations, in turn. */
export const ringNames = ['ring-0', 'ring-1'] as const;
/** The promises of this node about the next layout: see `ballots.ts`. */
export const ballotRow = 'ballot';
const names = {
  node: 'node',
  identity: 'identity',
  joining: 'joining',
  incarnation: 'incarnation',
} as const;

/** A node's membership in a ring: stored in several rows, offered in one message. */
export interface RingMembership {
  readonly identity: Identity;
  readonly ring: RingTable;
}

export interface Memory {
  readonly nodeId: Buffer | undefined;
  readonly identity: Identity | undefined;
  readonly ring: RingTable | undefined;
  readonly joining: string | undefined;
}

export interface Generation extends RingTable {
  /** A higher generation is newer. */
  readonly generation: number;
}

/** The newest generation of each store, known after the first read. */
const generations = new WeakMap<Store, number>();

/**
 * Call it before writing any row of the ring. Throws an IdentityError if a row cannot be read.
 * `spare`: what else is known of a node that was alone.
 */
export async function readMemory(store: Store, system: System, spare?: Identity): Promise<Memory> {
  const kept = await readRow(store, aloneKey, decodeIdentity);
  const alone = kept === damaged ? spare : (kept ?? spare);
  try {
    const memory = await readRows(store, system);
    if (memory.identity !== undefined || alone === undefined) return memory;
  } catch (error) {
    if (!(error instanceof LostFact) || alone === undefined) throw error;
  }
  system.log.warning('what this node knew of its ring is lost: it was alone, and goes on alone');
  generations.set(store, 0);
  return { nodeId: undefined, identity: alone, ring: undefined, joining: undefined };
}

async function readRows(store: Store, system: System): Promise<Memory> {
  const node = await readRow(store, metaKey(names.node), decodeNodeId);
  const joining = await readRow(store, metaKey(names.joining), (bytes) => bytes.toString());
  if (joining === damaged) throw damageOf('identity');
  const identity = await readKept(store, names.identity, decodeIdentity, system);
  const nodeId = node === damaged ? identity?.nodeId : node;
  if (node === damaged) {
    if (nodeId === undefined) throw damageOf('identity');
    // It is all that is left once this node forgets its ring to join another.
    await store.write([sealNode(nodeId, system)]).then(nothing, nothing);
  }
  const newest = await readGenerations(store, system);
  if (identity !== undefined && nodeId !== undefined && newest === undefined) {
    throw new LostFact('the layout of the ring is missing: restore the data directory');
  }
  return { nodeId, identity, ring: newest && tableOf(newest), joining };
}

/** A damaged row is written anew from the other one. */
async function readGenerations(store: Store, system: System): Promise<Generation | undefined> {
  let newest: Generation | undefined;
  let bad: string | undefined;
  for (const name of ringNames) {
    const found = await readRow(store, metaKey(name), decodeGeneration);
    if (found === damaged) bad = name;
    else if (found !== undefined && found.generation > (newest?.generation ?? 0)) newest = found;
  }
  generations.set(store, newest?.generation ?? 0);
  if (bad === undefined) return newest;
  if (newest === undefined) throw damageOf('ring');
  const fields = { row: bad, kept: newest.generation };
  system.log.warning('one of two tables of the ring is damaged', fields);
  await store.write(sealRing(store, tableOf(newest), system)).then(nothing, nothing);
  return newest;
}

/** Settles when the row is on the disk, as do the next three functions. */
export function rememberNode(store: Store, nodeId: Buffer, system: System): Deferred<void> {
  return writeSynced(store, [sealNode(nodeId, system)]);
}

export function rememberRing(
  store: Store,
  { identity, ring }: RingMembership,
  system: System,
): Deferred<void> {
  return writeSynced(store, [
    ...sealKept(names.identity, encodeIdentity(identity), system),
    ...sealRing(store, ring, system),
    sealAlone({ identity, ring }, system),
    removeRow(names.joining),
  ]);
}

/** Directories of the first version do not have this row. */
export function rememberWhetherAlone(
  store: Store,
  membership: RingMembership,
  system: System,
): Deferred<void> {
  return store.write([sealAlone(membership, system)]);
}

function sealAlone({ identity, ring }: RingMembership, { hashes }: System): Change {
  const isAlone = ring.layouts.every(({ members }) => members.length === 1);
  if (!isAlone) return { key: aloneKey, row: undefined, previous: undefined };
  return sealFact(aloneKey, encodeIdentity(identity), hashes.crc32);
}

/** Stores a ring of one. The node row makes sure that a loss of the table is noticed. */
export function rememberAlone(
  store: Store,
  membership: RingMembership,
  system: System,
): Deferred<void> {
  rememberNode(store, membership.identity.nodeId, system);
  return rememberRing(store, membership, system);
}

/**
 * Forgets the ring of this node, which will join the ring of this seed, and the flushes of the old
 * one: the new one would take them for its own, and lose what it holds.
 */
export function forgetRing(store: Store, seed: string, { hashes }: System): Deferred<void> {
  return writeSynced(store, [
    ...removeKept(names.identity),
    ...removeKept(ballotRow),
    ...removeKept(flushMetaName),
    ...[...ringNames, reclaimedMetaName].map(removeRow),
    { key: aloneKey, row: undefined, previous: undefined },
    sealMeta(names.joining, Buffer.from(seed), hashes.crc32),
  ]);
}

/** Stores addresses that this node must consult until it has a ring. Settles once durable. */
export function rememberSeeds(
  store: Store,
  seeds: readonly string[],
  { hashes }: System,
): Deferred<void> {
  return writeSynced(store, [sealMeta(names.joining, Buffer.from(seeds.join(',')), hashes.crc32)]);
}

/** Stores facts of members. Losing them does no harm, because the members repeat them. */
export function rememberMembers(store: Store, ring: RingTable, system: System): Deferred<void> {
  return store.write(sealRing(store, ring, system));
}

/**
 * Counts the starts of this node, this one included; settles when the number is on the disk. If
 * that is full, the next start uses the number again, until the members say that it is not new.
 */
export async function nextBootEpoch(store: Store, system: System): Promise<number> {
  const last = (await readKept(store, names.incarnation, decodeEpoch, system)) ?? 0;
  try {
    await rememberBootEpoch(store, last + 1, system);
  } catch (error) {
    if (!(error instanceof StoreError) || error.code !== 'full') throw error;
  }
  return last + 1;
}

export function rememberBootEpoch(store: Store, epoch: number, system: System): Deferred<void> {
  const row = new ByteWriter(8).varint(epoch).done();
  return writeSynced(store, sealKept(names.incarnation, row, system));
}

function sealNode(nodeId: Buffer, { hashes }: System): Change {
  return sealMeta(names.node, Buffer.concat([Buffer.of(nodeFormat), nodeId]), hashes.crc32);
}

/** Overwrites the older of the two rows, or the damaged one; the first time both. */
function sealRing(store: Store, ring: RingTable, { hashes }: System): readonly Change[] {
  const last = generations.get(store);
  assert(last !== undefined, 'the ring rows are read before they are written');
  const table = encodeRing(ring);
  const news = last === 0 ? [1, 2] : [last + 1];
  generations.set(store, news.at(-1) ?? last);
  return news.map((generation) => {
    const row = new ByteWriter(table.length + 8).byte(ringFormat).varint(generation).bytes(table);
    return sealMeta(ringNames[generation % 2 === 0 ? 0 : 1], row.done(), hashes.crc32);
  });
}

/**
 * Decodes the body of a row. Throws a CodecError, or an IdentityError if it has another version.
 */
export function decodeGeneration(bytes: Buffer): Generation {
  const reader = new ByteReader('the ring of this node', bytes);
  const format = reader.byte();
  if (format !== ringFormat) {
    throw new IdentityError(
      `the ring of this node has format ${format}, this version knows ${ringFormat}`,
    );
  }
  const generation = reader.varint();
  return { generation, ...decodeRing(reader.rest()) };
}

function decodeNodeId(bytes: Buffer): Buffer {
  const reader = new ByteReader('the node id', bytes);
  if (reader.byte() !== nodeFormat) throw reader.error('has a format that is not known');
  const nodeId = reader.bytes(nodeIdBytes);
  reader.finish();
  return nodeId;
}

function decodeEpoch(bytes: Buffer): number {
  const reader = new ByteReader('an incarnation', bytes);
  const epoch = reader.varint();
  reader.finish();
  return epoch;
}

function tableOf({ layouts, reading, pending, members }: Generation): RingTable {
  return { layouts, reading, pending, members };
}
