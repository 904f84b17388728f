/**
 * Argument parsing for GEORADIUS, GEOSEARCH and their variants. Options may appear in any order.
 * Each command has a table that maps its option keywords to functions that update the request.
 */
import { mapKey } from '../../base/bytes.ts';
import { formatFixed } from '../../base/double-text.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { decodeScore } from '../../model/collections/scores.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { clampedInteger, double, isWord, Options } from '../protocol/arguments.ts';
import { limits, type Position, positionOfScore } from './cells.ts';
import type { Shape } from './shapes.ts';

export interface Request {
  /** Undefined if the search is centred on a member but the key does not exist. */
  readonly centre?: Position | undefined;
  readonly centreBy?: 'member' | 'position';
  readonly extent?: Omit<Shape, 'centre'>;
  /** The requested distance unit, in metres. */
  readonly unit: number;
  readonly order?: 'asc' | 'desc';
  /** Maximum number of results, or 0 for no limit. */
  readonly count: number;
  readonly isAny: boolean;
  readonly showsDistance: boolean;
  readonly showsHash: boolean;
  readonly showsPosition: boolean;
  readonly target?: Buffer;
  readonly storesDistances: boolean;
}

export const emptyRequest: Request = {
  unit: 1,
  count: 0,
  isAny: false,
  showsDistance: false,
  showsHash: false,
  showsPosition: false,
  storesDistances: false,
};

/**
 * Parses one option and returns the request fields that it sets. `next` consumes the option's
 * arguments.
 */
type Read = (next: () => Buffer, before: Request, members: KeyElements) => Partial<Request>;
type Words = ReadonlyMap<string, Read>;

/** Options accepted by all geospatial searches. */
export const showing: Words = new Map<string, Read>([
  ['withdist', () => ({ showsDistance: true })],
  ['withhash', () => ({ showsHash: true })],
  ['withcoord', () => ({ showsPosition: true })],
  ['any', () => ({ isAny: true })],
  ['asc', () => ({ order: 'asc' })],
  ['desc', () => ({ order: 'desc' })],
  ['count', (next) => ({ count: countFrom(next()) })],
]);

/** Options of GEORADIUS and GEORADIUSBYMEMBER. */
export const storing: Words = new Map<string, Read>([
  ...showing,
  ['store', (next) => ({ target: next(), storesDistances: false })],
  ['storedist', (next) => ({ target: next(), storesDistances: true })],
]);

export const searching: Words = new Map<string, Read>([
  ...showing,
  [
    'frommember',
    (next, { centreBy }, members) => {
      const member = next();
      refuseIf(centreBy === 'position');
      // If the key is missing the result is empty, so an unknown member is not an error.
      const centre = members.size > 0 ? centreAt(members, member) : undefined;
      return { centreBy: 'member', centre };
    },
  ],
  [
    'fromlonlat',
    (next, { centreBy }) => {
      const [longitude, latitude] = [next(), next()];
      refuseIf(centreBy === 'member');
      return { centreBy: 'position', centre: readPosition(longitude, latitude) };
    },
  ],
  [
    'byradius',
    (next, { extent }) => {
      const [radius, unit] = [next(), next()];
      refuseIf(extent?.isCircle === false);
      return circle(radius, unit);
    },
  ],
  [
    'bybox',
    (next, { extent }) => {
      const [width, height, unit] = [next(), next(), next()];
      refuseIf(extent?.isCircle === true);
      return box(width, height, unit);
    },
  ],
]);

export const searchStoring: Words = new Map<string, Read>([
  ...searching,
  ['storedist', () => ({ storesDistances: true })],
]);

/** Parses the options starting at index `from` and returns the updated request. */
export function readOptions(
  request: Request,
  args: readonly Buffer[],
  from: number,
  words: Words,
  members: KeyElements,
): Request {
  const options = new Options(args, from);
  const next = (): Buffer => options.value();
  let read = request;
  while (!options.done) {
    const change = words.get(next().toString('latin1').toLowerCase());
    if (change === undefined) return options.refuse();
    read = { ...read, ...change(next, read, members) };
  }
  return read;
}

export function centreAt(members: KeyElements, member: Buffer): Position {
  const value = members.get(mapKey(member));
  if (value === undefined) throw new RedisError('ERR could not decode requested zset member');
  return positionOfScore(decodeScore(value));
}

export function circle(
  givenRadius: Buffer,
  givenUnit: Buffer,
): Required<Pick<Request, 'extent' | 'unit'>> {
  const radius = double(givenRadius, 'ERR need numeric radius');
  if (radius < 0) throw new RedisError('ERR radius cannot be negative');
  const unit = readUnit(givenUnit);
  return { extent: { width: radius * unit, height: radius * unit, isCircle: true }, unit };
}

function box(givenWidth: Buffer, givenHeight: Buffer, givenUnit: Buffer): Partial<Request> {
  const width = double(givenWidth, 'ERR need numeric width');
  const height = double(givenHeight, 'ERR need numeric height');
  if (width < 0 || height < 0) throw new RedisError('ERR height or width cannot be negative');
  const unit = readUnit(givenUnit);
  const extent = { width: (width * unit) / 2, height: (height * unit) / 2, isCircle: false };
  return { extent, unit };
}

function countFrom(given: Buffer): number {
  const count = clampedInteger(given);
  if (count <= 0) throw new RedisError('ERR COUNT must be > 0');
  return count;
}

function refuseIf(isWrong: boolean): void {
  if (isWrong) throw new RedisError(syntaxError);
}

// Parsing of coordinates and distance units.

/** The length of each unit in metres. */
const units = { m: 1, km: 1000, ft: 0.3048, mi: 1609.34 } as const;

export function readUnit(given: Buffer): number {
  for (const [name, metres] of Object.entries(units)) if (isWord(given, name)) return metres;
  throw new RedisError('ERR unsupported unit provided. please use M, KM, FT, MI');
}

export function readPosition(givenLongitude: Buffer, givenLatitude: Buffer): Position {
  const longitude = double(givenLongitude);
  const latitude = double(givenLatitude);
  const isOnMap =
    longitude >= limits.west &&
    longitude <= limits.east &&
    latitude >= limits.south &&
    latitude <= limits.north;
  if (isOnMap) return { longitude, latitude };
  const pair = `${formatFixed(longitude, 6)},${formatFixed(latitude, 6)}`;
  throw new RedisError(`ERR invalid longitude,latitude pair ${pair}`);
}
