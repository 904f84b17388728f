/**
 * GEORADIUS, GEOSEARCH and their variants. A search scans the score ranges of the geohash cells
 * that cover the circle or box, and keeps the members that lie inside it.
 */
import { fromMapKey } from '../../base/bytes.ts';
import { formatFixed } from '../../base/double-text.ts';
import { RedisError } from '../../base/errors.ts';
import { heartbeatMinItems } from '../../base/long-turns.ts';
import { decodeScore, encodeScore } from '../../model/collections/scores.ts';
import { DecimalReply, type Reply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { elementsToRead, onFirstKey, storeElements, together } from '../collections/elements.ts';
import { mapPaced, sortedPaced } from '../collections/pacing.ts';
import type { Call, Handler } from '../core/command.ts';
import type { KeyWord } from '../metadata/command-metadata.ts';
import { targetKeys } from '../metadata/command-metadata.ts';
import { sortedSetEvent } from '../notifications/notifier.ts';
import { argument, firstTwoKeys } from '../protocol/arguments.ts';
import { type Position, positionOfScore, scoresIn } from './cells.ts';
import {
  centreAt,
  circle,
  emptyRequest,
  type Request,
  readOptions,
  readPosition,
  searching,
  searchStoring,
  showing,
  storing,
} from './request.ts';
import { cellsOver, distanceWithin, type Shape } from './shapes.ts';

interface Found {
  readonly name: string;
  readonly score: number;
  readonly distance: number;
}

/** Stops after `limit` matches, or finds all of them if `limit` is 0. */
function membersWithin(
  { ports }: Call,
  members: KeyElements,
  shape: Shape,
  enough: number,
): Found[] {
  const ranked = members.ranked('value');
  const rankOf = (score: number): number =>
    ranked.rankOf({ name: '', value: encodeScore(score), hash: 0 });
  const found: Found[] = [];
  const searched = new Set<number>();
  for (const cell of cellsOver(shape)) {
    const [from, to] = scoresIn(cell);
    // In a very large search the grid wraps around, so the same cell can appear twice as a
    // neighbour.
    if (searched.has(from)) continue;
    searched.add(from);
    for (const { name, value } of ranked.range(rankOf(from), rankOf(to))) {
      if (members.size >= heartbeatMinItems) ports.health.goesOn();
      const score = decodeScore(value);
      const distance = distanceWithin(shape, positionOfScore(score));
      if (distance === undefined) continue;
      found.push({ name, score, distance });
      if (found.length === enough) return found;
    }
  }
  return found;
}

/** Returns the matches in the requested order. COUNT without ANY defaults to nearest first. */
function resultsOf(
  call: Call,
  members: KeyElements,
  shape: Shape,
  request: Request,
): readonly Found[] {
  const { count, isAny, order = count > 0 && !isAny ? 'asc' : undefined } = request;
  const found = membersWithin(call, members, shape, isAny ? count : 0);
  const sign = order === 'asc' ? 1 : -1;
  const sorted = order
    ? sortedPaced(call, found, (a, b) => sign * (a.distance - b.distance))
    : found;
  return count > 0 ? sorted.slice(0, count) : sorted;
}

export function positionReply({ longitude, latitude }: Position): Reply {
  return [new DecimalReply(longitude), new DecimalReply(latitude)];
}

/** Formats a distance with four decimals (`%.4f`), as Redis does. */
export function distanceReply(distance: number): Reply {
  return formatFixed(distance, 4);
}

function memberReply({ name, score, distance }: Found, request: Request): Reply {
  const { showsDistance, showsHash, showsPosition, unit } = request;
  const shown: Reply[] = [];
  if (showsDistance) shown.push(distanceReply(distance / unit));
  if (showsHash) shown.push(score);
  if (showsPosition) shown.push(positionReply(positionOfScore(score)));
  return shown.length === 0 ? fromMapKey(name) : [fromMapKey(name), ...shown];
}

/** Runs the search, then returns the results or stores them in the target key. */
function finish(
  call: Call,
  members: KeyElements,
  request: Request,
  event: string,
): ReturnType<Handler> {
  const { centre, extent, target, storesDistances, unit } = request;
  if (request.isAny && request.count === 0) {
    throw new RedisError('ERR the ANY argument requires COUNT argument');
  }
  const isThere = members.size > 0 && centre !== undefined && extent !== undefined;
  const found = isThere ? resultsOf(call, members, { centre, ...extent }, request) : [];
  if (target === undefined) return mapPaced(call, found, (member) => memberReply(member, request));
  const elements = mapPaced(call, found, ({ name, score, distance }) => {
    return [name, encodeScore(storesDistances ? distance / unit : score)] as const;
  });
  return storeElements(call, target, 'sortedSet', elements, sortedSetEvent(event));
}

function refuseShown(request: Request, command: string): void {
  const { showsDistance, showsHash, showsPosition } = request;
  if (!(showsDistance || showsHash || showsPosition)) return;
  throw new RedisError(
    `ERR ${command} is not compatible with WITHDIST, WITHHASH and WITHCOORD options`,
  );
}

/** `key <longitude latitude | member> radius unit [option ...]` */
export function georadius(
  centreBy: 'position' | 'member',
  targetsBehind: readonly KeyWord[] = [],
): Handler {
  const optionsAt = centreBy === 'position' ? 6 : 5;
  const words = targetsBehind.length > 0 ? storing : showing;
  const shapeFrom = (args: readonly Buffer[], members: KeyElements): Partial<Request> => {
    // If the key is missing, Redis does not validate the member or the radius.
    if (centreBy === 'member' && members.size === 0) return {};
    const centre =
      centreBy === 'position'
        ? readPosition(argument(args, 2), argument(args, 3))
        : centreAt(members, argument(args, 2));
    return { centre, ...circle(argument(args, optionsAt - 2), argument(args, optionsAt - 1)) };
  };
  return together(
    (args) => [argument(args, 1), ...targetKeys(args, targetsBehind)],
    (call, args) => {
      const members = elementsToRead(call, argument(args, 1), 'sortedSet');
      const shape = { ...emptyRequest, ...shapeFrom(args, members) };
      const request = readOptions(shape, args, optionsAt, words, members);
      if (request.target !== undefined) refuseShown(request, 'STORE option in GEORADIUS');
      return finish(call, members, request, 'georadiusstore');
    },
  );
}

/** `source <FROMMEMBER ... | FROMLONLAT ...> <BYRADIUS ... | BYBOX ...> [option ...]` */
function search(
  call: Call,
  args: readonly Buffer[],
  sourceAt: number,
  target?: Buffer,
): ReturnType<Handler> {
  const members = elementsToRead(call, argument(args, sourceAt), 'sortedSet');
  const words = target === undefined ? searching : searchStoring;
  const request = readOptions(emptyRequest, args, sourceAt + 1, words, members);
  if (target !== undefined) refuseShown(request, 'GEOSEARCHSTORE');
  checkShape(request, argument(args, 0));
  return finish(call, members, target ? { ...request, target } : request, 'geosearchstore');
}

function checkShape({ centreBy, extent }: Request, command: Buffer): void {
  if (centreBy === undefined) {
    throw new RedisError(
      `ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ${command}`,
    );
  }
  if (extent === undefined) {
    throw new RedisError(`ERR exactly one of BYRADIUS and BYBOX can be specified for ${command}`);
  }
}

export const geosearch: Handler = onFirstKey((call, args) => search(call, args, 1));

export const geosearchstore: Handler = together(firstTwoKeys, (call, args) =>
  search(call, args, 2, argument(args, 1)),
);
