/**
 * Encodes coordinates as sorted set scores, using Redis' 52-bit geohash. The map is repeatedly
 * halved along each axis in turn, and each bit selects one half. All positions in a grid cell
 * therefore form a contiguous range of scores.
 */

export interface Position {
  readonly longitude: number;
  readonly latitude: number;
}

/** A cell of the grid that results from halving each axis `step` times. */
export interface Cell {
  readonly step: number;
  readonly column: number;
  readonly row: number;
}

export interface Area {
  readonly west: number;
  readonly south: number;
  readonly east: number;
  readonly north: number;
}

/** The bounds of the square Web Mercator map. */
export const limits: Area = {
  west: -180,
  south: -85.05112878,
  east: 180,
  north: 85.05112878,
};
export const stepMax = 26;

export function cellAt(position: Position, step: number, world: Area = limits): Cell {
  const { longitude, latitude } = position;
  const count = 2 ** step;
  const column = ((longitude - world.west) / (world.east - world.west)) * count;
  const row = ((latitude - world.south) / (world.north - world.south)) * count;
  return { step, column: Math.trunc(column), row: Math.trunc(row) };
}

export function areaOf({ step, column, row }: Cell): Area {
  const width = limits.east - limits.west;
  const height = limits.north - limits.south;
  const count = 2 ** step;
  return {
    west: limits.west + (column / count) * width,
    south: limits.south + (row / count) * height,
    east: limits.west + ((column + 1) / count) * width,
    north: limits.south + ((row + 1) / count) * height,
  };
}

/**
 * Returns the cell at the given offset, wrapping around the map. A position exactly on the east or
 * north edge falls into a column or row past the last one, and its neighbours along that edge stay
 * outside the grid too.
 */
export function beside({ step, column, row }: Cell, columns: number, rows: number): Cell {
  return { step, column: further(column, columns, 2 ** step), row: further(row, rows, 2 ** step) };
}

function further(place: number, places: number, count: number): number {
  return places === 0 ? place : (place + places + count) % count;
}

export function scoreOfPosition(position: Position): number {
  return bitsOf(cellAt(position, stepMax));
}

/**
 * Decodes a score to the centre of its cell. An invalid score is clamped to the edge of the map.
 */
export function positionOfScore(score: number): Position {
  const { west, south, east, north } = areaOf(cellOfBits(wholeOf(score)));
  return {
    longitude: within((west + east) / 2, limits.west, limits.east),
    latitude: within((south + north) / 2, limits.south, limits.north),
  };
}

/** Returns the half-open range of scores that a cell covers. */
export function scoresIn(cell: Cell): readonly [from: number, to: number] {
  const bits = bitsOf(cell);
  const size = 4 ** (stepMax - cell.step);
  return [bits * size, (bits + 1) * size];
}

/** Returns the standard base-32 geohash string, which covers latitudes from -90 to 90. */
export function standardText(position: Position): string {
  const bits = bitsOf(cellAt(position, stepMax, { ...limits, south: -90, north: 90 }));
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
function bitsOf({ column, row }: Cell): number {
  const low = spread(row & partMask) + 2 * spread(column & partMask);
  const high = spread(row >>> partBits) + 2 * spread(column >>> partBits);
  return high * 4 ** partBits + low;
}

/**
 * Truncates a score to an integer as a C cast does on x86-64, including for values beyond 64 bits.
 */
function wholeOf(score: number): number {
  return score >= 2 ** 64 ? 0 : Math.max(Math.trunc(score), -(2 ** 63));
}

/**
 * Relies on `>>>` and `&` using the low 32 bits of a number, in two's complement if it is negative.
 */
function cellOfBits(bits: number): Cell {
  const high = Math.floor(bits / 2 ** 32);
  return {
    step: stepMax,
    column: gathered(high >>> 1) * 2 ** 16 + gathered(bits >>> 1),
    row: gathered(high) * 2 ** 16 + gathered(bits),
  };
}

const partBits = 13;
const partMask = 2 ** partBits - 1;

/** Spreads the low 16 bits over the even bit positions. */
function spread(value: number): number {
  let bits = (value | (value << 8)) & 0x00ff00ff;
  bits = (bits | (bits << 4)) & 0x0f0f0f0f;
  bits = (bits | (bits << 2)) & 0x33333333;
  return (bits | (bits << 1)) & 0x55555555;
}

/** Packs the even bits of a 32-bit value into 16 bits; the inverse of `spreadBits`. */
function gathered(value: number): number {
  let bits = value & 0x55555555;
  bits = (bits | (bits >>> 1)) & 0x33333333;
  bits = (bits | (bits >>> 2)) & 0x0f0f0f0f;
  bits = (bits | (bits >>> 4)) & 0x00ff00ff;
  return (bits | (bits >>> 8)) & 0x0000ffff;
}

function within(value: number, least: number, most: number): number {
  return Math.min(Math.max(value, least), most);
}
