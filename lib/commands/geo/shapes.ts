/**
 * Great-circle distances and the geometry of search circles and boxes. All lengths are in metres.
 */
import {
  type BoundingBox,
  cellAt,
  cellBounds,
  type GeohashCell,
  type GeoPosition,
  maxGeohashStep,
  neighbourCell,
} from './geohash.ts';

const earthRadius = 6372797.560856;
/** Half the length of the equator in the Mercator projection. */
const mapRadius = 20037726.37;

export interface SearchShape {
  readonly centre: GeoPosition;
  /**
   * `width` and `height` are measured from the centre to the edge. For a circle, both equal the
   * radius.
   */
  readonly width: number;
  readonly height: number;
  readonly isCircle: boolean;
}

export function haversineDistance(a: GeoPosition, b: GeoPosition): number {
  const latitudes = Math.sin((radians(b.latitude) - radians(a.latitude)) / 2);
  const longitudes = Math.sin((radians(b.longitude) - radians(a.longitude)) / 2);
  if (longitudes === 0) return latitudeDistance(a, b);
  const parallels = Math.cos(radians(a.latitude)) * Math.cos(radians(b.latitude));
  const half = latitudes * latitudes + parallels * longitudes * longitudes;
  return 2 * earthRadius * Math.asin(Math.sqrt(half));
}

function latitudeDistance(a: GeoPosition, b: GeoPosition): number {
  return earthRadius * Math.abs(radians(b.latitude) - radians(a.latitude));
}

/**
 * Returns the position's distance from the shape's centre, or undefined if it is outside the shape.
 */
export function distanceWithin(shape: SearchShape, position: GeoPosition): number | undefined {
  const { centre, width, height, isCircle } = shape;
  if (!isCircle) {
    if (latitudeDistance(position, centre) > height) return undefined;
    const besideCentre = { longitude: centre.longitude, latitude: position.latitude };
    if (haversineDistance(position, besideCentre) > width) return undefined;
  }
  const found = haversineDistance(centre, position);
  return isCircle && found > width ? undefined : found;
}

/**
 * Returns the cell that contains the shape's centre, followed by the neighbours that may overlap
 * the shape.
 */
export function coveringCells(shape: SearchShape): readonly GeohashCell[] {
  const bounds = boundsOf(shape);
  let cell = cellAt(shape.centre, stepFor(shape));
  if (cell.step > 1 && !neighboursCover(cell, bounds)) cell = cellAt(shape.centre, cell.step - 1);
  const area = cellBounds(cell);
  const isNeeded = ([columns, rows]: readonly [number, number]): boolean =>
    cell.step < 2 ||
    ((rows >= 0 || area.south >= bounds.south) &&
      (rows <= 0 || area.north <= bounds.north) &&
      (columns >= 0 || area.west >= bounds.west) &&
      (columns <= 0 || area.east <= bounds.east));
  return [
    cell,
    ...neighbourOffsets
      .filter(isNeeded)
      .map(([columns, rows]) => neighbourCell(cell, columns, rows)),
  ];
}

/** The order of these neighbours determines the order of unsorted search results. */
const neighbourOffsets: readonly (readonly [columns: number, rows: number])[] = [
  [0, 1],
  [0, -1],
  [1, 0],
  [-1, 0],
  [1, 1],
  [-1, 1],
  [1, -1],
  [-1, -1],
];

/** Returns the geohash precision at which a cell is about as large as the shape. */
function stepFor({ centre, width, height, isCircle }: SearchShape): number {
  const radius = isCircle ? width : Math.sqrt(width * width + height * height);
  if (radius === 0) return maxGeohashStep;
  let step = -1;
  for (let reach = radius; reach < mapRadius; reach *= 2) step += 1;
  // Near the poles the same distance spans more longitude, so use larger cells.
  const latitude = Math.abs(centre.latitude);
  if (latitude > 66) step -= 1;
  if (latitude > 80) step -= 1;
  return Math.min(Math.max(step, 1), maxGeohashStep);
}

/** True if the cell and its neighbours cover the bounding box. */
function neighboursCover(cell: GeohashCell, { west, south, east, north }: BoundingBox): boolean {
  return (
    cellBounds(neighbourCell(cell, 0, 1)).north >= north &&
    cellBounds(neighbourCell(cell, 0, -1)).south <= south &&
    cellBounds(neighbourCell(cell, 1, 0)).east >= east &&
    cellBounds(neighbourCell(cell, -1, 0)).west <= west
  );
}

function boundsOf({ centre, width, height }: SearchShape): BoundingBox {
  const { longitude, latitude } = centre;
  const rows = degrees(height / earthRadius);
  // Use the edge nearest the pole, where the width spans the most longitude.
  const nearPole = latitude < 0 ? latitude - rows : latitude + rows;
  const columns = degrees(width / earthRadius / Math.cos(radians(nearPole)));
  return {
    west: longitude - columns,
    south: latitude - rows,
    east: longitude + columns,
    north: latitude + rows,
  };
}

function radians(angle: number): number {
  return angle * (Math.PI / 180);
}

function degrees(angle: number): number {
  return angle / (Math.PI / 180);
}
