/**
 * Supports range reads of the unordered object buffer by grouping rows into many short lists:
 * records by slot, and cleanup index entries by time, in 128 ms spans. A key range of either kind
 * maps to a sequence of lists.
 */
import { emptyBytes, readU32 } from '../../../base/bytes.ts';
import { slotCount } from '../../../model/ring/slots.ts';
import { families, instantOfKey, numbered, slotOfKey, slotRange } from '../keys.ts';
import type { Range } from '../storage.ts';

const spanBits = 7;
const spanMs = 2 ** spanBits;
/** Number of lists per cleanup index. They wrap around after about two minutes. */
const spanLists = 1024;
const agendas = 1 + families.deleted - families.expires;
/** Cursor windows over records are small because clients often read only a few. */
const stretchRecords = 256;
const stretchDue = 1000;
export const listCount: number = slotCount + agendas * spanLists;

/**
 * Returns the list for the row whose key starts at offset `at`, or -1 if its key family has no
 * lists.
 */
export function listOf(bytes: Buffer, at: number): number {
  const family = bytes[at] as number;
  if (family === families.data) return slotOfKey(bytes, at);
  if (!isAgenda(family)) return -1;
  return listOfSpan(family, readU32(bytes, at + 3) >>> spanBits);
}

function isAgenda(family: number): boolean {
  return family >= families.expires && family <= families.deleted;
}

function listOfSpan(family: number, span: number): number {
  return slotCount + (family - families.expires) * spanLists + (span % spanLists);
}

/** The lists that cover a key range, in key order. They may also contain rows outside the range. */
export interface Series {
  readonly first: number;
  readonly last: number;
  /** Target number of rows to copy per cursor window. */
  readonly stretchRows: number;
  listOf(part: number): number;
  /** Returns the lowest possible key in the given slot or time span. */
  startOf(part: number): Buffer;
}

/**
 * Maps a key range to lists. Returns 'long' if a time range would wrap around the lists, or
 * undefined if the range covers neither records nor a cleanup index.
 */
export function seriesOf({ from, to }: Range): Series | 'long' | undefined {
  const family = from[0] as number;
  const isWhole = to.length === 1 && to[0] === family + 1;
  if (to[0] !== family && !isWhole) return undefined;
  if (family === families.data) {
    const last = isWhole ? slotCount - 1 : Math.min(slotOfKey(to), slotCount - 1);
    const startOf = (slot: number): Buffer => slotRange(slot, slotCount).from;
    return {
      ...{ first: slotOfKey(from), last, stretchRows: stretchRecords, startOf },
      listOf: (slot) => slot,
    };
  }
  if (!isAgenda(family)) return undefined;
  if (isWhole) return 'long';
  const first = Math.floor(instantOfKey(from) / spanMs);
  const last = Math.floor(instantOfKey(to) / spanMs);
  if (last - first >= spanLists) return 'long';
  return {
    ...{ first, last, stretchRows: stretchDue },
    listOf: (span) => listOfSpan(family, span),
    startOf: (span) => numbered(family, span * spanMs, emptyBytes),
  };
}
