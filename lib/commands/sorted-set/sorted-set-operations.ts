/**
 * Union, intersection and difference of sorted sets. Plain sets are accepted as inputs, with a
 * score of 1 for each member.
 */

import { RedisError, syntaxError } from '../../base/errors.ts';
import { toHashableString } from '../../base/hashable.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { decodeScore, encodeScore } from '../../model/collections/scores.ts';
import { Bulk, DoubleReply, PairsReply, type Reply } from '../../redis/resp/reply.ts';
import { crossShardStoreHandler, type SetOperationResult } from '../collections/cross-shard.ts';
import { atomicOnKeys, storeElements } from '../collections/elements.ts';
import { mapWithHeartbeats, sortWithHeartbeats } from '../collections/heartbeat-loops.ts';
import {
  setDifference as differenceOfSets,
  fetchSetSources,
  readSetSources,
  type SetOperation,
  type SetView,
} from '../collections/set-sources.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { keysAfterNumkeys } from '../metadata/command-metadata.ts';
import { sortedSetEvent } from '../notifications/notifier.ts';
import {
  argument,
  OptionReader,
  parseClampedInteger,
  parseDoubleArgument,
  parseIntegerInRange,
} from '../protocol/arguments.ts';
import { membersReply, type SortedSetMember } from './replies.ts';

interface Source {
  readonly members: SetView;
  readonly weight: number;
}

type Aggregate = (a: number, b: number) => number;

/** Opposite infinities add up to 0. */
const sum: Aggregate = (a, b) => nanToZero(a + b);
const aggregates: ReadonlyMap<string, Aggregate> = new Map([
  ['sum', sum],
  ['min', (a, b) => (b < a ? b : a)],
  ['max', (a, b) => (b > a ? b : a)],
]);

type Operation = (sources: readonly Source[], aggregate: Aggregate) => Iterable<Scored>;
type Scored = readonly [name: string, score: number];

const operations = { union, inter: intersection, diff: difference } as const;

function union(sources: readonly Source[], aggregate: Aggregate): Iterable<Scored> {
  const scores = new Map<string, Scored>();
  for (const { members, weight } of smallestFirst(sources)) {
    for (const { name, value } of members) {
      const score = weighted(value, weight);
      const id = toHashableString(name);
      const before = scores.get(id)?.[1];
      scores.set(id, [name, before === undefined ? score : aggregate(before, score)]);
    }
  }
  return scores.values();
}

/** Iterates over the smallest input and yields the members that all other inputs contain. */
function* intersection(sources: readonly Source[], aggregate: Aggregate): Iterable<Scored> {
  const [smallest, ...others] = smallestFirst(sources);
  if (smallest === undefined) return;
  for (const { name, value } of smallest.members) {
    if (!others.every(({ members }) => members.has(name))) continue;
    const score = others.reduce(
      (total, { members, weight }) => aggregate(total, product(members.get(name) ?? '', weight)),
      weighted(value, smallest.weight),
    );
    yield [name, score];
  }
}

/** Yields the members of the first input that no other input contains. */
function* difference(sources: readonly Source[]): Iterable<Scored> {
  const left = differenceOfSets(sources.map(({ members }) => members));
  for (const { name, value } of left) yield [name, weighted(value, 1)];
}

/**
 * Sorts the inputs by size. The order matters because floating-point addition is not associative.
 */
function smallestFirst(sources: readonly Source[]): readonly Source[] {
  return sources.toSorted((a, b) => a.members.size - b.members.size);
}

function weighted(value: string, weight: number): number {
  return nanToZero(product(value, weight));
}

/**
 * Multiplies a score by its weight. Members of plain sets have an empty value and count as 1.
 * Infinity times 0 is NaN, which counts as 0 in the first term. As in Redis, a NaN in a later term
 * of an intersection resets the sum to 0.
 */
function product(value: string, weight: number): number {
  return weight * (value === '' ? 1 : decodeScore(value));
}

function nanToZero(score: number): number {
  return Number.isNaN(score) ? 0 : score;
}

function keysToCombine(args: readonly Buffer[], countAt: number): readonly Buffer[] {
  const count = parseClampedInteger(argument(args, countAt));
  if (count < 1) {
    const name = argument(args, 0).toString().toLowerCase();
    throw new RedisError(`ERR at least 1 input key is needed for '${name}' command`);
  }
  if (count > args.length - countAt - 1) throw new RedisError(syntaxError);
  return keysAfterNumkeys(args, countAt);
}

/** Reads the input keys. Throws WRONGTYPE unless each is a set or a sorted set. */
function readSources(
  call: CommandContext,
  args: readonly Buffer[],
  countAt: number,
  name: SetOperation,
): readonly SetView[] {
  return readSetSources(call, keysToCombine(args, countAt), name, 'sets or sorted sets');
}

/** Fetches each input from its owners. Used when no node can run a transaction. */
function fetchSources(
  call: CommandContext,
  args: readonly Buffer[],
  countAt: number,
  name: SetOperation,
): MaybePromise<readonly SetView[]> {
  return fetchSetSources(call, keysToCombine(args, countAt), name, 'sets or sorted sets');
}

interface Result extends SortedSetMember {
  /** The score as computed. Unlike a stored score, it can be -0. */
  readonly score: number;
}

interface Combination {
  readonly found: readonly Result[];
  readonly withScores: boolean;
}

/** `numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX] [WITHSCORES]` */
function combine(
  call: CommandContext,
  sources: readonly SetView[],
  args: readonly Buffer[],
  countAt: number,
  name: SetOperation,
): Combination {
  const options = new OptionReader(args, countAt + 1 + sources.length);
  let weights = sources.map(() => 1);
  let aggregate: Aggregate | undefined = sum;
  let withScores = false;
  const isStored = countAt > 1;
  while (!options.done) {
    if (name !== 'diff' && options.take('weights')) {
      const given = sources.map(() => options.value());
      weights = given.map((weight) =>
        parseDoubleArgument(weight, 'ERR weight value is not a float'),
      );
    } else if (name !== 'diff' && options.take('aggregate')) {
      aggregate = aggregates.get(options.value().toString('latin1').toLowerCase());
      if (aggregate === undefined) options.reject();
    } else if (!isStored && options.take('withscores')) withScores = true;
    else options.reject();
  }
  const weightedSources = sources.map((members, at) => ({ members, weight: weights[at] ?? 1 }));
  const operation: Operation = operations[name];
  const found = mapWithHeartbeats(
    call,
    operation(weightedSources, aggregate as Aggregate),
    ([member, score]) => ({
      name: member,
      value: encodeScore(score),
      score,
    }),
  );
  return { found, withScores };
}

function byScore(a: SortedSetMember, b: SortedSetMember): number {
  if (a.value !== b.value) return a.value < b.value ? -1 : 1;
  return a.name < b.name ? -1 : 1;
}

export function createZsetOperationHandler(name: SetOperation): Handler {
  const toReply = (
    call: CommandContext,
    sources: readonly SetView[],
    args: readonly Buffer[],
  ): Reply => {
    const { found, withScores } = combine(call, sources, args, 1, name);
    const sorted = sortWithHeartbeats(call, found, byScore);
    if (!withScores) return membersReply(call, sorted, false);
    return new PairsReply(
      mapWithHeartbeats(call, sorted, ({ name: member, score }) => [
        new Bulk(member),
        new DoubleReply(score),
      ]),
    );
  };
  return atomicOnKeys(
    (args) => keysAfterNumkeys(args, 1),
    (call, args) => toReply(call, readSources(call, args, 1, name), args),
    async (call, args) => toReply(call, await fetchSources(call, args, 1, name), args),
  );
}

export function createZsetStoreHandler(name: SetOperation): Handler {
  const keysOf = (args: readonly Buffer[]): readonly Buffer[] => [
    argument(args, 1),
    ...keysAfterNumkeys(args, 2),
  ];
  const compute = (
    call: CommandContext,
    sources: readonly SetView[],
    args: readonly Buffer[],
  ): SetOperationResult => {
    const { found } = combine(call, sources, args, 2, name);
    const elements = mapWithHeartbeats(
      call,
      found,
      (member) => [member.name, member.value] as const,
    );
    return { kind: 'sortedSet', elements, event: sortedSetEvent(`z${name}store`) };
  };
  return atomicOnKeys(
    keysOf,
    (call, args) => {
      const result = compute(call, readSources(call, args, 2, name), args);
      return storeElements(call, argument(args, 1), result.kind, result.elements, result.event);
    },
    crossShardStoreHandler(keysOf, async (call, args) =>
      compute(call, await fetchSources(call, args, 2, name), args),
    ),
  );
}

/** `ZINTERCARD numkeys key [key ...] [LIMIT limit]`. A limit of 0 means unlimited. */
export const zintercard: Handler = atomicOnKeys(
  (args) => keysAfterNumkeys(args, 1),
  (call, args) => countIntersection(readSources(call, args, 1, 'inter'), args),
  async (call, args) => countIntersection(await fetchSources(call, args, 1, 'inter'), args),
);

function countIntersection(all: readonly SetView[], args: readonly Buffer[]): number {
  const sources = all.map((members) => ({ members, weight: 1 }));
  const options = new OptionReader(args, 2 + sources.length);
  let limit = 0;
  while (!options.done) {
    if (!options.take('limit')) options.reject();
    const max = Number.MAX_SAFE_INTEGER;
    limit = parseIntegerInRange(options.value(), 0, max, "ERR LIMIT can't be negative");
  }
  let count = 0;
  for (const _ of intersection(sources, Math.max)) {
    count += 1;
    if (count === limit) break;
  }
  return count;
}
