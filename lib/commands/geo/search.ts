/**
 * GEORADIUS, GEOSEARCH and their variants. A search scans the score ranges of the geohash cells
 * that cover the circle or box, and keeps the members that lie inside it.
 */

import { fromMapKey } from '../../base/bytes.ts';
import { formatFixed } from '../../base/double-text.ts';
import { RedisError } from '../../base/errors.ts';
import { heartbeatMinItems } from '../../base/heartbeat-thresholds.ts';
import { decodeScore, encodeScore } from '../../model/collections/scores.ts';
import { DecimalReply, type Reply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { Pairs } from '../collections/elements.ts';
import {
  atomicOnFirstKey,
  atomicOnKeys,
  elementsToRead,
  storeElements,
} from '../collections/elements.ts';
import { mapWithHeartbeats, sortWithHeartbeats } from '../collections/heartbeat-loops.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import type { KeywordSpec } from '../metadata/command-metadata.ts';
import { targetKeys } from '../metadata/command-metadata.ts';
import { sortedSetEvent } from '../notifications/notifier.ts';
import { argument, firstTwoKeys } from '../protocol/arguments.ts';
import { keyOperation } from '../transactions/key-operations.ts';
import { type GeoPosition, positionOfScore, scoreRangeOfCell } from './geohash.ts';
import {
  commonGeoOptions,
  defaultGeoSearch,
  type GeoSearchRequest,
  geoRadiusOptions,
  geoSearchOptions,
  geoSearchStoreOptions,
  parseCircle,
  parseGeoOptions,
  parseGeoPosition,
  requireMemberPosition,
} from './request.ts';
import { coveringCells, distanceWithin, type SearchShape } from './shapes.ts';

interface Match {
  readonly name: string;
  readonly score: number;
  readonly distance: number;
}

/** Stops after `limit` matches, or finds all of them if `limit` is 0. */
function membersWithin(
  { deps }: CommandContext,
  members: KeyElements,
  shape: SearchShape,
  limit: number,
): Match[] {
  const ranked = members.ranked('value');
  const rankOf = (score: number): number => ranked.rankOf({ name: '', value: encodeScore(score) });
  const found: Match[] = [];
  const searched = new Set<number>();
  for (const cell of coveringCells(shape)) {
    const [from, to] = scoreRangeOfCell(cell);
    // In a very large search the grid wraps around, so the same cell can appear twice as a
    // neighbour.
    if (searched.has(from)) continue;
    searched.add(from);
    for (const { name, value } of ranked.range(rankOf(from), rankOf(to))) {
      if (members.size >= heartbeatMinItems) deps.health.heartbeat();
      const score = decodeScore(value);
      const distance = distanceWithin(shape, positionOfScore(score));
      if (distance === undefined) continue;
      found.push({ name, score, distance });
      if (found.length === limit) return found;
    }
  }
  return found;
}

/** Returns the matches in the requested order. COUNT without ANY defaults to nearest first. */
function resultsOf(
  call: CommandContext,
  members: KeyElements,
  shape: SearchShape,
  request: GeoSearchRequest,
): readonly Match[] {
  const { count, isAny, order = count > 0 && !isAny ? 'asc' : undefined } = request;
  const found = membersWithin(call, members, shape, isAny ? count : 0);
  const sign = order === 'asc' ? 1 : -1;
  const sorted = order
    ? sortWithHeartbeats(call, found, (a, b) => sign * (a.distance - b.distance))
    : found;
  return count > 0 ? sorted.slice(0, count) : sorted;
}

export function positionReply({ longitude, latitude }: GeoPosition): Reply {
  return [new DecimalReply(longitude), new DecimalReply(latitude)];
}

/** Formats a distance with four decimals (`%.4f`), as Redis does. */
export function distanceReply(distance: number): Reply {
  return formatFixed(distance, 4);
}

function memberReply({ name, score, distance }: Match, request: GeoSearchRequest): Reply {
  const { withDist, withHash, withCoord, unit } = request;
  const extras: Reply[] = [];
  if (withDist) extras.push(distanceReply(distance / unit));
  if (withHash) extras.push(score);
  if (withCoord) extras.push(positionReply(positionOfScore(score)));
  return extras.length === 0 ? fromMapKey(name) : [fromMapKey(name), ...extras];
}

/** A validated request together with the sorted set to search. */
type Search = readonly [members: KeyElements, request: GeoSearchRequest];

function findMatches(call: CommandContext, [members, request]: Search): readonly Match[] {
  const { centre, extent } = request;
  if (request.isAny && request.count === 0) {
    throw new RedisError('ERR the ANY argument requires COUNT argument');
  }
  const canSearch = members.size > 0 && centre !== undefined && extent !== undefined;
  return canSearch ? resultsOf(call, members, { centre, ...extent }, request) : [];
}

function replyWithMatches(call: CommandContext, search: Search): Reply {
  return mapWithHeartbeats(call, findMatches(call, search), (match) =>
    memberReply(match, search[1]),
  );
}

function matchesToStore(call: CommandContext, search: Search): Pairs {
  const { storesDistances, unit } = search[1];
  return mapWithHeartbeats(call, findMatches(call, search), ({ name, score, distance }) => {
    return [name, encodeScore(storesDistances ? distance / unit : score)] as const;
  });
}

function rejectWithOptions(request: GeoSearchRequest, command: string): void {
  const { withDist, withHash, withCoord } = request;
  if (!(withDist || withHash || withCoord)) return;
  throw new RedisError(
    `ERR ${command} is not compatible with WITHDIST, WITHHASH and WITHCOORD options`,
  );
}

type CentreKind = 'position' | 'member';

/** `key <longitude latitude | member> radius unit [option ...]` */
function parseRadiusSearch(
  call: CommandContext,
  args: readonly Buffer[],
  centreBy: CentreKind,
  mayStore: boolean,
): Search {
  const optionsAt = centreBy === 'position' ? 6 : 5;
  const members = elementsToRead(call, argument(args, 1), 'sortedSet');
  const parseShape = (): Partial<GeoSearchRequest> => {
    // If the key is missing, Redis does not validate the member or the radius.
    if (centreBy === 'member' && members.size === 0) return {};
    const centre =
      centreBy === 'position'
        ? parseGeoPosition(argument(args, 2), argument(args, 3))
        : requireMemberPosition(members, argument(args, 2));
    return { centre, ...parseCircle(argument(args, optionsAt - 2), argument(args, optionsAt - 1)) };
  };
  const words = mayStore ? geoRadiusOptions : commonGeoOptions;
  const request = parseGeoOptions(
    { ...defaultGeoSearch, ...parseShape() },
    args,
    optionsAt,
    words,
    members,
  );
  if (request.target !== undefined) rejectWithOptions(request, 'STORE option in GEORADIUS');
  return [members, request];
}

const radiusMatchesToStore = keyOperation(
  'georadius-store',
  (call, _key, args: readonly Buffer[], centreBy: CentreKind) => {
    const search = parseRadiusSearch(call, args, centreBy, true);
    return [search[1].target ?? null, matchesToStore(call, search)] as const;
  },
);

export function georadius(
  centreBy: CentreKind,
  targetsBehind: readonly KeywordSpec[] = [],
): Handler {
  return atomicOnKeys(
    (args) => [argument(args, 1), ...targetKeys(args, targetsBehind)],
    (call, args) => {
      const stores = targetKeys(args, targetsBehind).length > 0;
      const [target, matches] = stores
        ? radiusMatchesToStore(call, argument(args, 1), args, centreBy)
        : [null, []];
      return target === null
        ? replyWithMatches(call, parseRadiusSearch(call, args, centreBy, targetsBehind.length > 0))
        : storeElements(call, target, 'sortedSet', matches, sortedSetEvent('georadiusstore'));
    },
  );
}

/** `source <FROMMEMBER ... | FROMLONLAT ...> <BYRADIUS ... | BYBOX ...> [option ...]` */
function parseSearch(call: CommandContext, args: readonly Buffer[], stores: boolean): Search {
  const sourceAt = stores ? 2 : 1;
  const members = elementsToRead(call, argument(args, sourceAt), 'sortedSet');
  const words = stores ? geoSearchStoreOptions : geoSearchOptions;
  const request = parseGeoOptions(defaultGeoSearch, args, sourceAt + 1, words, members);
  if (stores) rejectWithOptions(request, 'GEOSEARCHSTORE');
  checkShape(request, argument(args, 0));
  return [members, request];
}

function checkShape({ centreBy, extent }: GeoSearchRequest, command: Buffer): void {
  if (centreBy === undefined) {
    throw new RedisError(
      `ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ${command}`,
    );
  }
  if (extent === undefined) {
    throw new RedisError(`ERR exactly one of BYRADIUS and BYBOX can be specified for ${command}`);
  }
}

export const geosearch: Handler = atomicOnFirstKey((call, args) =>
  replyWithMatches(call, parseSearch(call, args, false)),
);

const searchMatchesToStore = keyOperation('geosearchstore', (call, _key, args: readonly Buffer[]) =>
  matchesToStore(call, parseSearch(call, args, true)),
);

export const geosearchstore: Handler = atomicOnKeys(firstTwoKeys, (call, args) => {
  const matches = searchMatchesToStore(call, argument(args, 2), args);
  return storeElements(
    call,
    argument(args, 1),
    'sortedSet',
    matches,
    sortedSetEvent('geosearchstore'),
  );
});
