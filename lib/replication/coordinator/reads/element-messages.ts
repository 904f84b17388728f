/**
 * What owners tell each other of the elements of a key.
 *
 *   elements   known u48 | storage key of the key | the element to go on behind
 *              | how many the sender has in memory varint
 *              | the hash of its slot 2 varints, or nothing
 *   (answer)   number u48; 0: nothing is new to you. Else
 *              u8 1 if there are more | (element, record) each
 *
 * What stands behind the element is left out for members that do not know it.
 *
 * Keys, elements (the code of their kind, then their name) and records have their length before
 * them.
 */
import { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import type { Hash64 } from '../../../base/keyed-hash.ts';
import { type Place, readPlace } from '../../../storage/records/place.ts';

const usualBytes = 128;

export interface ElementsRequest {
  /** From the last answer that was complete; 0: none. */
  readonly known: number;
  readonly head: Place;
  readonly behind: Buffer;
  /** How many elements the sender has in memory: it is worth having them ready elsewhere too. */
  readonly ready?: number | undefined;
  /** What the sender holds in the slot of the key: a member that holds the same has nothing new. */
  readonly slotHash?: Hash64 | undefined;
}

export interface ElementsPage {
  readonly number: number;
  readonly hasMore: boolean;
  readonly elements: readonly { readonly element: Buffer; readonly record: Buffer }[];
}

/** Where to begin. */
export const fromTheFirst: Buffer = emptyBytes;

export const nothingNew: ElementsPage = { number: 0, hasMore: false, elements: [] };

export function encodeElementsRequest(request: ElementsRequest): Buffer {
  const { known, head, behind, ready, slotHash } = request;
  const writer = new ByteWriter(usualBytes).u48(known).text(head.storageKey).text(behind);
  if (ready !== undefined) writer.varint(ready);
  if (slotHash !== undefined) writer.varint(slotHash.low >>> 0).varint(slotHash.high >>> 0);
  return writer.done();
}

/** What it holds is the caller's. */
export function decodeElementsRequest(body: Buffer): ElementsRequest {
  const reader = new ByteReader('a request for elements', body);
  const known = reader.u48();
  const head = readPlace(reader);
  const behind = reader.copy(reader.varint());
  const ready = reader.isAtEnd ? 0 : reader.varint();
  const slotHash = reader.isAtEnd
    ? undefined
    : { low: reader.varint() | 0, high: reader.varint() | 0 };
  reader.finish();
  return { known, head, behind, ready, slotHash };
}

export function encodeElementsPage({ number, hasMore, elements }: ElementsPage): Buffer {
  const writer = new ByteWriter(usualBytes).u48(number);
  if (number === 0) return writer.done();
  writer.byte(hasMore ? 1 : 0);
  for (const { element, record } of elements) writer.text(element).text(record);
  return writer.done();
}

/** Elements and records are views of `body`. */
export function decodeElementsPage(body: Buffer): ElementsPage {
  const reader = new ByteReader('the elements of a key', body);
  const number = reader.u48();
  if (number === 0) return nothingNew;
  const hasMore = reader.byte() === 1;
  const elements: { element: Buffer; record: Buffer }[] = [];
  while (!reader.isAtEnd) {
    const element = reader.bytes(reader.varint());
    elements.push({ element, record: reader.bytes(reader.varint()) });
  }
  return { number, hasMore, elements };
}
