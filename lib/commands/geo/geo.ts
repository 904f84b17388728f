/**
 * Geospatial commands. A geospatial index is a sorted set whose scores are geohashes (`geohash.ts`).
 */

import { mapKey } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { decodeScore, encodeScore } from '../../model/collections/scores.ts';
import { nullArray, type Reply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import {
  atomicOnFirstKey,
  collectionReader,
  type ElementsHandler,
  elementNamesFrom,
  elementsToChange,
  elementsToRead,
  notifyCollectionChanged,
} from '../collections/elements.ts';
import type { Command, Handler } from '../core/command.ts';
import type { KeywordSpec } from '../metadata/command-metadata.ts';
import { firstArgumentKey, firstTwoArgumentKeys } from '../metadata/command-metadata.ts';
import { sortedSetEvent } from '../notifications/notifier.ts';
import { argument, parseLeadingFlags } from '../protocol/arguments.ts';
import { sloppyEffectOfZadd } from '../sorted-set/zadd.ts';
import { type GeoPosition, positionOfScore, scoreOfPosition, toGeohashString } from './geohash.ts';
import { parseDistanceUnit, parseGeoPosition } from './request.ts';
import { distanceReply, georadius, geosearch, geosearchstore, positionReply } from './search.ts';
import { haversineDistance } from './shapes.ts';

const flagNames = ['nx', 'xx', 'ch'] as const;

interface Placement {
  readonly name: string;
  readonly value: string;
}

/** `key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]` */
function parseGeoAdd(args: readonly Buffer[]) {
  const [flags, first] = parseLeadingFlags(args, 2, flagNames);
  const count = args.length - first;
  if (count === 0 || count % 3 !== 0 || (flags.has('nx') && flags.has('xx'))) {
    throw new RedisError(syntaxError);
  }
  const placements: Placement[] = [];
  for (let at = first; at < args.length; at += 3) {
    const position = parseGeoPosition(argument(args, at), argument(args, at + 1));
    const value = encodeScore(scoreOfPosition(position));
    placements.push({ name: mapKey(argument(args, at + 2)), value });
  }
  return { flags, placements };
}

const geoadd: Handler = atomicOnFirstKey((call, args) => {
  const { flags, placements } = parseGeoAdd(args);
  const key = argument(args, 1);
  const members = elementsToChange(call, key, 'sortedSet');
  let added = 0;
  let moved = 0;
  for (const { name, value } of placements) {
    const before = members.get(name);
    if (before === value || flags.has(before === undefined ? 'xx' : 'nx')) continue;
    members.set(name, value);
    if (before === undefined) added += 1;
    else moved += 1;
  }
  if (added + moved > 0) notifyCollectionChanged(call, key, sortedSetEvent('zadd'), members);
  return flags.has('ch') ? added + moved : added;
});

function positionOf(members: KeyElements, name: string): GeoPosition | undefined {
  const value = members.get(name);
  return value === undefined ? undefined : positionOfScore(decodeScore(value));
}

/**
 * Creates a handler that replies with one item per requested member, using `missing` for unknown
 * members.
 */
function perMemberHandler(
  reply: (position: GeoPosition) => Reply,
  missing: Reply,
): ElementsHandler {
  return (members, _, args) =>
    elementNamesFrom(args, 2).map((name) => {
      const position = positionOf(members, name);
      return position === undefined ? missing : reply(position);
    });
}

const geodist: Handler = atomicOnFirstKey((call, args) => {
  if (args.length > 5) throw new RedisError(syntaxError);
  const [, , , , unitArg] = args;
  const unit = unitArg === undefined ? 1 : parseDistanceUnit(unitArg);
  const members = elementsToRead(call, argument(args, 1), 'sortedSet');
  const [from, to] = elementNamesFrom(args, 2).map((name) => positionOf(members, name));
  return from === undefined || to === undefined
    ? null
    : distanceReply(haversineDistance(from, to) / unit);
});

const onKey = {
  group: 'geo',
  keys: firstArgumentKey,
  overlaps: true,
  path: 'transaction',
} as const;
const read = { ...onKey, flags: ['readonly'] } as const;
const storing = { ...onKey, flags: ['write', 'denyoom', 'movablekeys'], overlaps: false } as const;

const options = '[WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]';
const unit = '<M | KM | FT | MI>';
const target = '[STORE key | STOREDIST key]';
const shape =
  '<FROMMEMBER member | FROMLONLAT longitude latitude> ' +
  `<BYRADIUS radius ${unit} | BYBOX width height ${unit}>`;

function targetsFrom(from: number): readonly KeywordSpec[] {
  return ['store', 'storedist'].map((word) => ({ word, from }));
}

const searchCommands: readonly Command[] = [
  {
    ...read,
    name: 'geosearch',
    arity: -7,
    since: '6.2.0',
    summary: 'Find the members of a geospatial index inside a box or a circle',
    syntax: `key ${shape} [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]`,
    handler: geosearch,
  },
  {
    group: 'geo',
    name: 'geosearchstore',
    arity: -8,
    keys: firstTwoArgumentKeys,
    flags: ['write', 'denyoom'],
    since: '6.2.0',
    summary: 'Find the members of a geospatial index inside a box or a circle, and store them',
    syntax: `destination source ${shape} [ASC | DESC] [COUNT count [ANY]] [STOREDIST]`,
    handler: geosearchstore,
  },
  {
    ...storing,
    name: 'georadius',
    arity: -6,
    targetsAfter: targetsFrom(6),
    since: '3.2.0',
    summary: 'Find the members of a geospatial index within a distance from a point',
    syntax: `key longitude latitude radius ${unit} ${options} ${target}`,
    handler: georadius('position', targetsFrom(6)),
  },
  {
    ...storing,
    name: 'georadiusbymember',
    arity: -5,
    targetsAfter: targetsFrom(5),
    since: '3.2.0',
    summary: 'Find the members of a geospatial index within a distance from a member',
    syntax: `key member radius ${unit} ${options} ${target}`,
    handler: georadius('member', targetsFrom(5)),
  },
  {
    ...read,
    name: 'georadius_ro',
    arity: -6,
    since: '3.2.10',
    summary: 'A read-only variant for GEORADIUS',
    syntax: `key longitude latitude radius ${unit} ${options}`,
    handler: georadius('position'),
  },
  {
    ...read,
    name: 'georadiusbymember_ro',
    arity: -5,
    since: '3.2.10',
    summary: 'A read-only variant for GEORADIUSBYMEMBER',
    syntax: `key member radius ${unit} ${options}`,
    handler: georadius('member'),
  },
];

export const geoCommands: readonly Command[] = [
  {
    ...onKey,
    name: 'geoadd',
    arity: -5,
    sloppy: sloppyEffectOfZadd,
    flags: ['write', 'denyoom'],
    since: '3.2.0',
    summary: 'Add one or more members with their positions to a geospatial index',
    syntax: 'key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]',
    handler: geoadd,
  },
  {
    ...read,
    name: 'geopos',
    arity: -2,
    since: '3.2.0',
    summary: 'Get the longitudes and latitudes of members of a geospatial index',
    syntax: 'key [member [member ...]]',
    handler: collectionReader('sortedSet', perMemberHandler(positionReply, nullArray)),
  },
  {
    ...read,
    name: 'geodist',
    arity: -4,
    since: '3.2.0',
    summary: 'Get the distance between two members of a geospatial index',
    syntax: 'key member1 member2 [M | KM | FT | MI]',
    handler: geodist,
  },
  {
    ...read,
    name: 'geohash',
    arity: -2,
    since: '3.2.0',
    summary: 'Get members of a geospatial index as standard geohash strings',
    syntax: 'key [member [member ...]]',
    handler: collectionReader('sortedSet', perMemberHandler(toGeohashString, null)),
  },
  ...searchCommands,
];
