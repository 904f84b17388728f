/**
 * Wire format of the messages with which owners synchronize the elements of a collection.
 *
 *   request    u48 last sync id | storage key of the collection | element to resume after
 *              | varint number of elements that the sender has in memory
 *              | optional: the sender's slot hash, as 2 varints
 *   response   u48 sync id, or 0 if nothing has changed. Unless 0, it is followed by
 *              u8 1 if there are more pages | (element, record) pairs
 *
 * The request fields after the element are omitted for members that do not support them.
 *
 * Keys, elements (type code, then name) and records are length-prefixed.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes } from '../../base/bytes.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { type RecordKey, readRecordKey } from '../../storage/records/record-key.ts';

const initialBufferBytes = 128;

export interface ElementsRequest {
  /** The sync id of the last complete response, or 0 if there was none. */
  readonly lastSyncId: number;
  readonly meta: RecordKey;
  readonly resumeAfter: Buffer;
  /**
   * Number of elements that the sender has in memory, so that the receiver can preload a large
   * collection.
   */
  readonly cachedCount?: number | undefined;
  /**
   * The sender's Merkle hash of the key's slot. A member with the same hash has nothing to send.
   */
  readonly slotHash?: Hash64 | undefined;
}

export interface ElementsPage {
  readonly syncId: number;
  readonly hasMore: boolean;
  readonly elements: readonly { readonly element: Buffer; readonly record: Buffer }[];
}

/** The cursor that requests the first page of elements. */
export const firstElementCursor: Buffer = emptyBytes;

export const unchangedElementsPage: ElementsPage = { syncId: 0, hasMore: false, elements: [] };

export function encodeElementsRequest(request: ElementsRequest): Buffer {
  const { lastSyncId, meta, resumeAfter, cachedCount, slotHash } = request;
  const writer = new ByteWriter(initialBufferBytes)
    .u48(lastSyncId)
    .lengthPrefixed(meta.storageKey)
    .lengthPrefixed(resumeAfter);
  if (cachedCount !== undefined) writer.varint(cachedCount);
  if (slotHash !== undefined) writer.varint(slotHash.low >>> 0).varint(slotHash.high >>> 0);
  return writer.finish();
}

/** The result does not reference `body`. */
export function decodeElementsRequest(body: Buffer): ElementsRequest {
  const reader = new ByteReader('an elements request', body);
  const lastSyncId = reader.u48();
  const meta = readRecordKey(reader);
  const resumeAfter = reader.copy(reader.varint());
  const cachedCount = reader.isAtEnd ? 0 : reader.varint();
  const slotHash = reader.isAtEnd
    ? undefined
    : { low: reader.varint() | 0, high: reader.varint() | 0 };
  reader.expectEnd();
  return { lastSyncId, meta, resumeAfter, cachedCount, slotHash };
}

export function encodeElementsPage({ syncId, hasMore, elements }: ElementsPage): Buffer {
  const writer = new ByteWriter(initialBufferBytes).u48(syncId);
  if (syncId === 0) return writer.finish();
  writer.byte(hasMore ? 1 : 0);
  for (const { element, record } of elements) writer.lengthPrefixed(element).lengthPrefixed(record);
  return writer.finish();
}

/** Elements and records are views of `body`. */
export function decodeElementsPage(body: Buffer): ElementsPage {
  const reader = new ByteReader('an elements response', body);
  const syncId = reader.u48();
  if (syncId === 0) return unchangedElementsPage;
  const hasMore = reader.byte() === 1;
  const elements: { element: Buffer; record: Buffer }[] = [];
  while (!reader.isAtEnd) {
    const element = reader.bytes(reader.varint());
    elements.push({ element, record: reader.bytes(reader.varint()) });
  }
  return { syncId, hasMore, elements };
}
