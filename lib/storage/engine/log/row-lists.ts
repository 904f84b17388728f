/**
 * The object buffer has no order, but some of its rows are read in theirs before they move. So it
 * keeps these in many short lists: records by their slot, and rows of an agenda by their time, in
 * spans of an eighth of a second. A range of either kind is a series of lists.
 */
import { emptyBytes, readU32 } from '../../../base/bytes.ts';
import { slotCount } from '../../../model/ring/slots.ts';
import { families, instantOfKey, numbered, slotOfKey, slotRange } from '../keys.ts';
import type { Range } from '../storage.ts';

const spanBits = 7;
const spanMs = 2 ** spanBits;
/** Lists of each agenda. After two minutes they are used again. */
const spanLists = 1024;
const agendas = 1 + families.deleted - families.expires;
/** Clients often read only a few records. */
const stretchRecords = 256;
const stretchDue = 1000;
export const listCount: number = slotCount + agendas * spanLists;

/** The list of the row whose key begins at `at`; -1: it is in none. */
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

/** The lists in which all rows of a range are, among others; each comes behind the one before. */
export interface Series {
  readonly first: number;
  readonly last: number;
  /** How many rows are copied at once. */
  readonly stretchRows: number;
  listOf(part: number): number;
  /** The lowest key that a row of this part can have. */
  startOf(part: number): Buffer;
}

/** 'long': the lists would be used more than once. undefined: the range is of neither kind. */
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
