/**
 * Encodes coordinates as sorted set scores, using Redis' 52-bit geohash. The map is repeatedly
 * halved along each axis in turn, and each bit selects one half. All positions in a grid cell
 * therefore form a contiguous range of scores.
 */

export interface GeoPosition {
  readonly longitude: number;
  readonly latitude: number;
}

/** A cell of the grid that results from halving each axis `step` times. */
export interface GeohashCell {
  readonly step: number;
  readonly column: number;
  readonly row: number;
}

export interface BoundingBox {
  readonly west: number;
  readonly south: number;
  readonly east: number;
  readonly north: number;
}

/** The bounds of the square Web Mercator map. */
export const mercatorBounds: BoundingBox = {
  west: -180,
  south: -85.05112878,
  east: 180,
  north: 85.05112878,
};
export const maxGeohashStep = 26;

export function cellAt(
  position: GeoPosition,
  step: number,
  world: BoundingBox = mercatorBounds,
): GeohashCell {
  const { longitude, latitude } = position;
  const count = 2 ** step;
  const column = ((longitude - world.west) / (world.east - world.west)) * count;
  const row = ((latitude - world.south) / (world.north - world.south)) * count;
  return { step, column: Math.trunc(column), row: Math.trunc(row) };
}

export function cellBounds({ step, column, row }: GeohashCell): BoundingBox {
  const width = mercatorBounds.east - mercatorBounds.west;
  const height = mercatorBounds.north - mercatorBounds.south;
  const count = 2 ** step;
  return {
    west: mercatorBounds.west + (column / count) * width,
    south: mercatorBounds.south + (row / count) * height,
    east: mercatorBounds.west + ((column + 1) / count) * width,
    north: mercatorBounds.south + ((row + 1) / count) * height,
  };
}

/**
 * Returns the cell at the given offset, wrapping around the map. A position exactly on the east or
 * north edge falls into a column or row past the last one, and its neighbours along that edge stay
 * outside the grid too.
 */
export function neighbourCell(
  { step, column, row }: GeohashCell,
  columns: number,
  rows: number,
): GeohashCell {
  return {
    step,
    column: wrapIndex(column, columns, 2 ** step),
    row: wrapIndex(row, rows, 2 ** step),
  };
}

function wrapIndex(index: number, offset: number, count: number): number {
  return offset === 0 ? index : (index + offset + count) % count;
}

export function scoreOfPosition(position: GeoPosition): number {
  return interleave(cellAt(position, maxGeohashStep));
}

/**
 * Decodes a score to the centre of its cell. An invalid score is clamped to the edge of the map.
 */
export function positionOfScore(score: number): GeoPosition {
  const { west, south, east, north } = cellBounds(deinterleave(truncateScore(score)));
  return {
    longitude: clamp((west + east) / 2, mercatorBounds.west, mercatorBounds.east),
    latitude: clamp((south + north) / 2, mercatorBounds.south, mercatorBounds.north),
  };
}

/** Returns the half-open range of scores that a cell covers. */
export function scoreRangeOfCell(cell: GeohashCell): readonly [from: number, to: number] {
  const bits = interleave(cell);
  const size = 4 ** (maxGeohashStep - cell.step);
  return [bits * size, (bits + 1) * size];
}

/** Returns the standard base-32 geohash string, which covers latitudes from -90 to 90. */
export function toGeohashString(position: GeoPosition): string {
  const bits = interleave(
    cellAt(position, maxGeohashStep, { ...mercatorBounds, south: -90, north: 90 }),
  );
  let text = '';
  for (let size = 2 ** 47; size >= 4; size /= 32) text += alphabet[Math.floor(bits / size) % 32];
  // 52 bits fill only ten characters, so the eleventh is always 0.
  return `${text}0`;
}

const alphabet = '0123456789bcdefghjkmnpqrstuvwxyz';

/**
 * Interleaves the row (even bits) and column (odd bits). Works in two halves because JavaScript's
 * bitwise operators are limited to 32 bits.
 */
function interleave({ column, row }: GeohashCell): number {
  const low = spreadBits(row & partMask) + 2 * spreadBits(column & partMask);
  const high = spreadBits(row >>> partBits) + 2 * spreadBits(column >>> partBits);
  return high * 4 ** partBits + low;
}

/**
 * Truncates a score to an integer as a C cast does on x86-64, including for values beyond 64 bits.
 */
function truncateScore(score: number): number {
  return score >= 2 ** 64 ? 0 : Math.max(Math.trunc(score), -(2 ** 63));
}

/**
 * Relies on `>>>` and `&` using the low 32 bits of a number, in two's complement if it is negative.
 */
function deinterleave(bits: number): GeohashCell {
  const high = Math.floor(bits / 2 ** 32);
  return {
    step: maxGeohashStep,
    column: compactBits(high >>> 1) * 2 ** 16 + compactBits(bits >>> 1),
    row: compactBits(high) * 2 ** 16 + compactBits(bits),
  };
}

const partBits = 13;
const partMask = 2 ** partBits - 1;

/** Spreads the low 16 bits over the even bit positions. */
function spreadBits(value: number): number {
  let bits = (value | (value << 8)) & 0x00ff00ff;
  bits = (bits | (bits << 4)) & 0x0f0f0f0f;
  bits = (bits | (bits << 2)) & 0x33333333;
  return (bits | (bits << 1)) & 0x55555555;
}

/** Packs the even bits of a 32-bit value into 16 bits; the inverse of `spreadBits`. */
function compactBits(value: number): number {
  let bits = value & 0x55555555;
  bits = (bits | (bits >>> 1)) & 0x33333333;
  bits = (bits | (bits >>> 2)) & 0x0f0f0f0f;
  bits = (bits | (bits >>> 4)) & 0x00ff00ff;
  return (bits | (bits >>> 8)) & 0x0000ffff;
}

function clamp(value: number, min: number, max: number): number {
  return Math.min(Math.max(value, min), max);
}
