/**
 * Supports range reads of the unordered object buffer by grouping rows into many short lists:
 * records and key list entries by slot, and cleanup index entries by time, in 128 ms spans. A key
 * range of any of these maps to a sequence of lists.
 */
import { emptyBytes, readU32 } from '../../../base/bytes.ts';
import { slotCount } from '../../../model/ring/slots.ts';
import { cleanupIndexTime, keyFamilies, numberedKey, slotOfKey, slotRange } from '../keys.ts';
import type { KeyRange } from '../storage.ts';

const spanBits = 7;
const spanMs = 2 ** spanBits;
/** Number of lists per cleanup index. They wrap around after about two minutes. */
const spanLists = 1024;
const cleanupFamilies: readonly number[] = [
  keyFamilies.expires,
  keyFamilies.expired,
  keyFamilies.deleted,
  keyFamilies.fields,
];
/** Cursor windows over records are small because clients often read only a few. */
const recordWindowRows = 256;
const cleanupWindowRows = 1000;
const firstKeyList = slotCount + cleanupFamilies.length * spanLists;
export const rowListCount: number = firstKeyList + slotCount;

/**
 * Returns the list for the row whose key starts at offset `at`, or -1 if its key family has no
 * lists.
 */
export function rowListOf(bytes: Buffer, at: number): number {
  const family = bytes[at] as number;
  if (family === keyFamilies.data) return slotOfKey(bytes, at);
  if (family === keyFamilies.keyList) return firstKeyList + (slotOfKey(bytes, at + 1) % slotCount);
  if (!isCleanupIndex(family)) return -1;
  return listOfSpan(family, readU32(bytes, at + 3) >>> spanBits);
}

function isCleanupIndex(family: number): boolean {
  return cleanupFamilies.includes(family);
}

function listOfSpan(family: number, span: number): number {
  return slotCount + cleanupFamilies.indexOf(family) * spanLists + (span % spanLists);
}

/** The lists that cover a key range, in key order. They may also contain rows outside the range. */
export interface RowListRange {
  readonly first: number;
  readonly last: number;
  /** Target number of rows to copy per cursor window. */
  readonly windowRows: number;
  rowListOf(part: number): number;
  /** Returns the lowest possible key in the given slot or time span. */
  startOf(part: number): Buffer;
}

/**
 * Maps a key range to lists. Returns 'long' if a time range would wrap around the lists, or
 * undefined if the range has no lists.
 */
export function rowListsForRange({ from, to }: KeyRange): RowListRange | 'long' | undefined {
  const family = from[0] as number;
  const reachesFamilyEnd = to.length === 1 && to[0] === family + 1;
  if (to[0] !== family && !reachesFamilyEnd) return undefined;
  if (family === keyFamilies.data) {
    const last = reachesFamilyEnd ? slotCount - 1 : Math.min(slotOfKey(to), slotCount - 1);
    const startOf = (slot: number): Buffer => slotRange(slot, slotCount).from;
    return {
      first: slotOfKey(from),
      last,
      windowRows: recordWindowRows,
      startOf,
      rowListOf: (slot) => slot,
    };
  }
  if (family === keyFamilies.keyList && from.length > 3 && from[1] === to[1] && !reachesFamilyEnd) {
    const last = to.length > 3 ? Math.min(slotOfKey(to, 1), slotCount - 1) : slotCount - 1;
    const startOf = (slot: number): Buffer =>
      Buffer.of(family, from[1] as number, slot >>> 8, slot);
    return {
      first: slotOfKey(from, 1),
      last,
      windowRows: recordWindowRows,
      startOf,
      rowListOf: (slot) => firstKeyList + slot,
    };
  }
  if (!isCleanupIndex(family)) return undefined;
  if (reachesFamilyEnd) return 'long';
  const first = Math.floor(cleanupIndexTime(from) / spanMs);
  const last = Math.floor(cleanupIndexTime(to) / spanMs);
  if (last - first >= spanLists) return 'long';
  return {
    first,
    last,
    windowRows: cleanupWindowRows,
    rowListOf: (span) => listOfSpan(family, span),
    startOf: (span) => numberedKey(family, span * spanMs, emptyBytes),
  };
}
