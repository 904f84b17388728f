/**
 * The messages by which the owners of dead records agree to forget them (reaper.ts).
 *
 *   entries    varint version | varint n | n times (u8 deed | hash | varint length | storage key
 *              | of `leave`, `trim` and `end` a version vector)
 *   confirm    entries -> n times u8: 1 = held just so, or for `leave` what has replaced it, on the
 *              disk; and it may go
 *   forget     entries -> nothing
 *   stillness  varint version -> a bitmap of slots about which something may still be on its way
 *   confirmLeaves
 *              varint version | varint n | n times (varint leaf | hash) -> n times u8: 1 = the leaf
 *              holds records of just that hash, and they are on the disk
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { addVersionVector, readVersionVector } from '../../model/causal/message-codec.ts';
import { nothingSeen, type VersionVector } from '../../model/causal/version-vector.ts';
import { type Place, readPlace } from '../../storage/records/place.ts';
import { leafCount } from './leaves.ts';
import { addHash, readHash } from './sync-messages.ts';

/**
 * What to do with a record. Part of the wire format: append only.
 *
 *   reap   it is dead, and all its owners forget it
 *   prune  they forget all actors of its past, unless it changes; asked for by the first release
 *   leave  a node that no longer owns it drops its copy
 *   trim   they forget these actors of its past, whatever is written meanwhile
 *   end    the time of a collection is over: its key comes to cover these writes to its elements
 */
export const deeds = ['reap', 'prune', 'leave', 'trim', 'end'] as const;
export type Deed = (typeof deeds)[number];

const deedsWithVector: readonly Deed[] = ['leave', 'trim', 'end'];
/** Each owner has to find the record dead by its own clock. */
export const deedsOfDead: readonly Deed[] = ['reap', 'end'];

/** The state of a record. An owner that holds another state under that key keeps it. */
export interface Condemned extends Hash64 {
  readonly deed: Deed;
  readonly place: Place;
  /**
   * For `leave` the version vector of the copy to be dropped, for `trim` the actors to forget, for
   * `end` what has been seen of the elements.
   */
  readonly seen: VersionVector | undefined;
}

/** The hash of the records in a leaf (hash-trees.ts). */
export interface LeafHash extends Hash64 {
  readonly leaf: number;
}

/** The entries that the owners are asked about, and the version of the layout. */
export interface Entries<T> {
  readonly version: number;
  readonly entries: readonly T[];
}

const entryBytes = 48;
const leafBytes = 12;
/** The most entries in one message. An owner looks at them in one slice, of some 5 ms. */
export const entriesMax = 1000;

export function encodeCondemned(version: number, entries: readonly Condemned[]): Buffer {
  const writer = new ByteWriter(16 + entries.length * entryBytes).varint(version);
  writer.varint(entries.length);
  for (const entry of entries) {
    writer.byte(deeds.indexOf(entry.deed));
    addHash(writer, entry).text(entry.place.storageKey);
    if (deedsWithVector.includes(entry.deed)) addVersionVector(writer, entry.seen ?? nothingSeen);
  }
  return writer.done();
}

export function decodeCondemned(body: Buffer): Entries<Condemned> {
  return decodeEntries('a list of records to forget', body, (reader) => {
    const deed = deeds[reader.byte()];
    if (deed === undefined) throw reader.error('asks for something unknown');
    const { low, high } = readHash(reader);
    const place = readPlace(reader);
    const seen = deedsWithVector.includes(deed) ? readVersionVector(reader) : undefined;
    return { low, high, deed, place, seen };
  });
}

export function encodeLeafHashes(version: number, leaves: readonly LeafHash[]): Buffer {
  const writer = new ByteWriter(16 + leaves.length * leafBytes).varint(version);
  writer.varint(leaves.length);
  for (const hash of leaves) addHash(writer.varint(hash.leaf), hash);
  return writer.done();
}

export function decodeLeafHashes(body: Buffer): Entries<LeafHash> {
  return decodeEntries('a list of leaves to give up', body, (reader) => {
    const leaf = reader.varint();
    if (leaf >= leafCount) throw reader.error('names no leaf');
    return { leaf, ...readHash(reader) };
  });
}

function decodeEntries<T>(what: string, body: Buffer, read: (reader: ByteReader) => T): Entries<T> {
  const reader = new ByteReader(what, body);
  const version = reader.varint();
  const count = reader.varint();
  if (count > entriesMax) throw reader.error('is too long');
  const entries = Array.from({ length: count }, () => read(reader));
  reader.finish();
  return { version, entries };
}
