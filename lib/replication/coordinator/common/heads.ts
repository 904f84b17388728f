/**
 * The heads of messages about a key: the version of the sender's layout, so that none is handled by
 * a retired layout (rule: layout change); the sender's flush stamp for the database, so that a
 * receiver that missed a flush learns of it first (rule: flush by stamp); and the storage key, so
 * that the place of the record need not be computed again.
 *
 *   head = varint layout | flush stamp (7) | varint length | storage key
 */
import type { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { RedisError } from '../../../base/errors.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import { isRefusedWith } from '../../../cluster/transport/transport.ts';
import type { Stamp } from '../../../model/causal/stamp-clock.ts';
import { type Place, readPlace } from '../../../storage/records/place.ts';
import type { Replica } from '../../../storage/replica/replica.ts';

/** Without the storage key. */
export const headBytesMax = 64;

export interface Head {
  readonly place: Place;
  /**
   * For writes the newest layout that the sender writes to, for reads the one that it reads from.
   */
  readonly layout: number;
  readonly flushStamp: Stamp;
}

/** A message with this head, and room for the rest. */
export function messageWith(head: Head, restBytes: number): ByteWriter {
  return addHead(new ByteWriter(headBytesMax + head.place.storageKey.length + restBytes), head);
}

export function addHead(writer: ByteWriter, { place, layout, flushStamp }: Head): ByteWriter {
  return writer.varint(layout).stamp(flushStamp).text(place.storageKey);
}

/** The place owns its bytes. */
export function decodeHead(reader: ByteReader): Head {
  const layout = reader.varint();
  const flushStamp = reader.stamp();
  return { layout, flushStamp, place: readPlace(reader) };
}

/** For copies of a write: the newest layout, so that no owner is left out. */
export function writeHead(
  parts: { readonly replica: Replica; readonly ring: RingView },
  place: Place,
): Head {
  return headOf(parts, place, parts.ring.version);
}

/** For reads: the layout that is read from. */
export function readHead(
  parts: { readonly replica: Replica; readonly ring: RingView },
  place: Place,
): Head {
  return headOf(parts, place, parts.ring.reading.version);
}

/** For writes to be coordinated: the oldest active layout, which determines the coordinator. */
export function routeHead(
  parts: { readonly replica: Replica; readonly ring: RingView },
  place: Place,
): Head {
  return headOf(parts, place, parts.ring.oldest);
}

function headOf({ replica }: { readonly replica: Replica }, place: Place, layout: number): Head {
  return { place, layout, flushStamp: replica.flushed.of(place.db) };
}

/** Refuses a message with a layout older than `version`. */
export function refuseStale({ layout }: Head, version: number): void {
  if (layout >= version) return;
  throw new RedisError(`STALE this node goes by layout ${version}, the request by ${layout}`);
}

/** Whether a peer has refused a request because the peer uses a newer layout. */
export function isStale(error: unknown): boolean {
  return isRefusedWith(error, 'stale-layout');
}
