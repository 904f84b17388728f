/**
 * The sparse HyperLogLog encoding, which run-length encodes the registers. Updates follow Redis'
 * algorithm so that the resulting bytes are identical. Lengths and ranks are stored minus one:
 *
 *   00llllll              up to 64 registers with rank 0
 *   01llllll llllllll     up to 16384 registers with rank 0
 *   1rrrrrll              up to 4 registers with a rank from 1 to 32
 */
export const registerCount = 16_384;

const maxShortZeros = 64;
const maxValueRunLength = 4;
export const maxSparseRank = 32;
/** Number of runs checked for merging after an update. */
const mergeScanRuns = 5;

interface Run {
  /** The encoded size of the run. */
  readonly bytes: number;
  readonly length: number;
  readonly rank: number;
}

function decodeRun(runs: Buffer, at: number): Run {
  const first = runs[at] ?? 0;
  if (first >= 0x80) return { bytes: 1, length: (first & 3) + 1, rank: ((first >> 2) & 31) + 1 };
  if (first < 0x40) return { bytes: 1, length: first + 1, rank: 0 };
  return { bytes: 2, length: (((first & 63) << 8) | (runs[at + 1] ?? 0)) + 1, rank: 0 };
}

function encodeRun(rank: number, length: number): readonly number[] {
  if (length === 0) return [];
  if (rank > 0) return [0x80 | ((rank - 1) << 2) | (length - 1)];
  const rest = length - 1;
  return length <= maxShortZeros ? [rest] : [0x40 | (rest >> 8), rest & 255];
}

/** The sparse encoding of an empty sketch, in which every register is 0. */
export const emptySparseRegisters: Buffer = Buffer.from(encodeRun(0, registerCount));

/**
 * Raises each entry of `registers` to at least its rank in `runs`. Returns false if the encoding is
 * corrupt.
 */
export function mergeRuns(runs: Buffer, registers: Uint8Array): boolean {
  let register = 0;
  for (let at = 0; at < runs.length;) {
    const { bytes, length, rank } = decodeRun(runs, at);
    if (register + length > registerCount) return false;
    for (let index = register; rank > 0 && index < register + length; index += 1) {
      registers[index] = Math.max(registers[index] ?? 0, rank);
    }
    register += length;
    at += bytes;
  }
  return register === registerCount;
}

/**
 * Returns new runs in which `register` is raised to `rank`, or `runs` itself if the register is
 * already that high. Returns 'long' if the result would exceed `maxBytes`, and undefined if the
 * encoding is corrupt. `rank` must be at most 32.
 */
export function raiseSparseRegister(
  runs: Buffer,
  register: number,
  rank: number,
  maxBytes: number,
): Buffer | 'long' | undefined {
  let first = 0;
  let at = 0;
  let before = 0;
  let found = decodeRun(runs, at);
  while (at < runs.length && first + found.length <= register) {
    first += found.length;
    before = at;
    at += found.bytes;
    found = decodeRun(runs, at);
  }
  if (at >= runs.length) return undefined;
  if (found.rank >= rank) return runs;
  const parts = [
    ...encodeRun(found.rank, register - first),
    ...encodeRun(rank, 1),
    ...encodeRun(found.rank, first + found.length - 1 - register),
  ];
  const growth = parts.length - found.bytes;
  if (growth > 0 && runs.length + growth > maxBytes) return 'long';
  const tail = runs.subarray(at + found.bytes);
  return coalesceRuns(Buffer.concat([runs.subarray(0, at), Buffer.from(parts), tail]), before);
}

/** Merges adjacent runs of equal rank, starting at byte offset `from`. */
function coalesceRuns(runs: Buffer, from: number): Buffer {
  let end = runs.length;
  let at = from;
  for (let steps = mergeScanRuns; steps > 0 && at < end; steps -= 1) {
    const current = decodeRun(runs, at);
    const next = current.rank > 0 && at + 1 < end ? decodeRun(runs, at + 1) : undefined;
    if (next?.rank === current.rank && current.length + next.length <= maxValueRunLength) {
      runs.copyWithin(at, at + 1, end);
      end -= 1;
      runs[at] = encodeRun(current.rank, current.length + next.length)[0] ?? 0;
    } else at += current.bytes;
  }
  return runs.subarray(0, end);
}
