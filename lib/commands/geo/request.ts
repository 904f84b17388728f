/**
 * Argument parsing for GEORADIUS, GEOSEARCH and their variants. Options may appear in any order.
 * Each command has a table that maps its option keywords to functions that update the request.
 */
import { mapKey } from '../../base/bytes.ts';
import { formatFixed } from '../../base/double-text.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { decodeScore } from '../../model/collections/scores.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import {
  isKeyword,
  OptionReader,
  parseClampedInteger,
  parseDoubleArgument,
} from '../protocol/arguments.ts';
import { type GeoPosition, mercatorBounds, positionOfScore } from './geohash.ts';
import type { SearchShape } from './shapes.ts';

export interface GeoSearchRequest {
  /** Undefined if the search is centred on a member but the key does not exist. */
  readonly centre?: GeoPosition | undefined;
  readonly centreBy?: 'member' | 'position';
  readonly extent?: Omit<SearchShape, 'centre'>;
  /** The requested distance unit, in metres. */
  readonly unit: number;
  readonly order?: 'asc' | 'desc';
  /** Maximum number of results, or 0 for no limit. */
  readonly count: number;
  readonly isAny: boolean;
  readonly withDist: boolean;
  readonly withHash: boolean;
  readonly withCoord: boolean;
  readonly target?: Buffer;
  readonly storesDistances: boolean;
}

export const defaultGeoSearch: GeoSearchRequest = {
  unit: 1,
  count: 0,
  isAny: false,
  withDist: false,
  withHash: false,
  withCoord: false,
  storesDistances: false,
};

/**
 * Parses one option and returns the request fields that it sets. `next` consumes the option's
 * arguments.
 */
type OptionParser = (
  next: () => Buffer,
  before: GeoSearchRequest,
  members: KeyElements,
) => Partial<GeoSearchRequest>;
type OptionTable = ReadonlyMap<string, OptionParser>;

/** Options accepted by all geospatial searches. */
export const commonGeoOptions: OptionTable = new Map<string, OptionParser>([
  ['withdist', () => ({ withDist: true })],
  ['withhash', () => ({ withHash: true })],
  ['withcoord', () => ({ withCoord: true })],
  ['any', () => ({ isAny: true })],
  ['asc', () => ({ order: 'asc' })],
  ['desc', () => ({ order: 'desc' })],
  ['count', (next) => ({ count: parseCount(next()) })],
]);

/** Options of GEORADIUS and GEORADIUSBYMEMBER. */
export const geoRadiusOptions: OptionTable = new Map<string, OptionParser>([
  ...commonGeoOptions,
  ['store', (next) => ({ target: next(), storesDistances: false })],
  ['storedist', (next) => ({ target: next(), storesDistances: true })],
]);

export const geoSearchOptions: OptionTable = new Map<string, OptionParser>([
  ...commonGeoOptions,
  [
    'frommember',
    (next, { centreBy }, members) => {
      const member = next();
      syntaxErrorIf(centreBy === 'position');
      // If the key is missing the result is empty, so an unknown member is not an error.
      const centre = members.size > 0 ? requireMemberPosition(members, member) : undefined;
      return { centreBy: 'member', centre };
    },
  ],
  [
    'fromlonlat',
    (next, { centreBy }) => {
      const [longitude, latitude] = [next(), next()];
      syntaxErrorIf(centreBy === 'member');
      return { centreBy: 'position', centre: parseGeoPosition(longitude, latitude) };
    },
  ],
  [
    'byradius',
    (next, { extent }) => {
      const [radius, unit] = [next(), next()];
      syntaxErrorIf(extent?.isCircle === false);
      return parseCircle(radius, unit);
    },
  ],
  [
    'bybox',
    (next, { extent }) => {
      const [width, height, unit] = [next(), next(), next()];
      syntaxErrorIf(extent?.isCircle === true);
      return parseBox(width, height, unit);
    },
  ],
]);

export const geoSearchStoreOptions: OptionTable = new Map<string, OptionParser>([
  ...geoSearchOptions,
  ['storedist', () => ({ storesDistances: true })],
]);

/** Parses the options starting at index `from` and returns the updated request. */
export function parseGeoOptions(
  request: GeoSearchRequest,
  args: readonly Buffer[],
  from: number,
  words: OptionTable,
  members: KeyElements,
): GeoSearchRequest {
  const options = new OptionReader(args, from);
  const next = (): Buffer => options.value();
  let parsed = request;
  while (!options.done) {
    const change = words.get(next().toString('latin1').toLowerCase());
    if (change === undefined) return options.reject();
    parsed = { ...parsed, ...change(next, parsed, members) };
  }
  return parsed;
}

export function requireMemberPosition(members: KeyElements, member: Buffer): GeoPosition {
  const value = members.get(mapKey(member));
  if (value === undefined) throw new RedisError('ERR could not decode requested zset member');
  return positionOfScore(decodeScore(value));
}

export function parseCircle(
  radiusArg: Buffer,
  unitArg: Buffer,
): Required<Pick<GeoSearchRequest, 'extent' | 'unit'>> {
  const radius = parseDoubleArgument(radiusArg, 'ERR need numeric radius');
  if (radius < 0) throw new RedisError('ERR radius cannot be negative');
  const unit = parseDistanceUnit(unitArg);
  return { extent: { width: radius * unit, height: radius * unit, isCircle: true }, unit };
}

function parseBox(widthArg: Buffer, heightArg: Buffer, unitArg: Buffer): Partial<GeoSearchRequest> {
  const width = parseDoubleArgument(widthArg, 'ERR need numeric width');
  const height = parseDoubleArgument(heightArg, 'ERR need numeric height');
  if (width < 0 || height < 0) throw new RedisError('ERR height or width cannot be negative');
  const unit = parseDistanceUnit(unitArg);
  const extent = { width: (width * unit) / 2, height: (height * unit) / 2, isCircle: false };
  return { extent, unit };
}

function parseCount(arg: Buffer): number {
  const count = parseClampedInteger(arg);
  if (count <= 0) throw new RedisError('ERR COUNT must be > 0');
  return count;
}

function syntaxErrorIf(isWrong: boolean): void {
  if (isWrong) throw new RedisError(syntaxError);
}

// Parsing of coordinates and distance units.

/** The length of each unit in metres. */
const units = { m: 1, km: 1000, ft: 0.3048, mi: 1609.34 } as const;

export function parseDistanceUnit(arg: Buffer): number {
  for (const [name, metres] of Object.entries(units)) if (isKeyword(arg, name)) return metres;
  throw new RedisError('ERR unsupported unit provided. please use M, KM, FT, MI');
}

export function parseGeoPosition(longitudeArg: Buffer, latitudeArg: Buffer): GeoPosition {
  const longitude = parseDoubleArgument(longitudeArg);
  const latitude = parseDoubleArgument(latitudeArg);
  const isOnMap =
    longitude >= mercatorBounds.west &&
    longitude <= mercatorBounds.east &&
    latitude >= mercatorBounds.south &&
    latitude <= mercatorBounds.north;
  if (isOnMap) return { longitude, latitude };
  const pair = `${formatFixed(longitude, 6)},${formatFixed(latitude, 6)}`;
  throw new RedisError(`ERR invalid longitude,latitude pair ${pair}`);
}
