/**
 * Union, intersection and difference of sorted sets. Plain sets are accepted as inputs, with a
 * score of 1 for each member.
 */

import { RedisError, syntaxError } from '../../base/errors.ts';
import { toHashableString } from '../../base/hashable.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import { decodeScore, encodeScore } from '../../model/collections/scores.ts';
import { Bulk, DoubleReply, PairsReply, type Reply } from '../../redis/resp/reply.ts';
import { crossShardStoreHandler } from '../collections/cross-shard.ts';
import { atomicOnKeys } from '../collections/elements.ts';
import { mapWithHeartbeats, sortWithHeartbeats } from '../collections/heartbeat-loops.ts';
import {
  costOf,
  countIntersection,
  setDifference as differenceOfSets,
  fetchSetSources,
  readSetSources,
  type SetOperation,
  type SetView,
  setIntersection,
} from '../collections/set-sources.ts';
import { type ComputedResult, storeResult } from '../collections/stored-results.ts';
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

/** Collects result members. A union can add a member repeatedly, so `add` must aggregate its scores. */
interface Scores {
  add(name: string, score: number): void;
}

/** Adds the result to `scores`, and yields for each member that it visits. */
type Operation = (
  scores: Scores,
  sources: readonly Source[],
  aggregate: Aggregate,
) => Iterable<void>;

const operations: { readonly [name in SetOperation]: Operation } = {
  union,
  inter: intersection,
  diff: difference,
};

function* union(scores: Scores, sources: readonly Source[]): Iterable<void> {
  for (const { members, weight } of smallestFirst(sources))
    for (const { name, value } of members) yield scores.add(name, weighted(value, weight));
}

function* intersection(
  scores: Scores,
  sources: readonly Source[],
  aggregate: Aggregate,
): Iterable<void> {
  const [smallest, ...others] = smallestFirst(sources);
  const scoreOf = ({ name, value }: Element): number =>
    others.reduce(
      (total, { members, weight }) => aggregate(total, product(members.get(name) ?? '', weight)),
      weighted(value, smallest?.weight ?? 1),
    );
  for (const member of setIntersection(sources.map(({ members }) => members)))
    yield member && scores.add(member.name, scoreOf(member));
}

function* difference(scores: Scores, sources: readonly Source[]): Iterable<void> {
  for (const member of differenceOfSets(sources.map(({ members }) => members)))
    yield member && scores.add(member.name, weighted(member.value, 1));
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
  run(scores: Scores): Iterable<void>;
  readonly aggregate: Aggregate;
  readonly withScores: boolean;
}

/** `numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX] [WITHSCORES]` */
function parseCombination(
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
  const run = (scores: Scores) => operations[name](scores, weightedSources, aggregate as Aggregate);
  return { run, aggregate: aggregate as Aggregate, withScores };
}

function collectResults(call: CommandContext, { aggregate, run }: Combination): readonly Result[] {
  const results = new Map<string, Result>();
  const scores: Scores = {
    add(name, added) {
      const id = toHashableString(name);
      const before = results.get(id);
      const score = before === undefined ? added : aggregate(before.score, added);
      results.set(id, { name, value: encodeScore(score), score });
    },
  };
  for (const _ of run(scores)) call.deps.health.heartbeat();
  return [...results.values()];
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
    const combination = parseCombination(sources, args, 1, name);
    const sorted = sortWithHeartbeats(call, collectResults(call, combination), byScore);
    if (!combination.withScores) return membersReply(call, sorted, false);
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
  const resultOf = (sources: readonly SetView[], args: readonly Buffer[]): ComputedResult => {
    const { aggregate, run } = parseCombination(sources, args, 2, name);
    const combine = (earlier: string, later: string): string =>
      encodeScore(aggregate(decodeScore(earlier), decodeScore(later)));
    return {
      kind: 'sortedSet',
      event: sortedSetEvent(`z${name}store`),
      sources,
      cost: costOf(name, sources),
      combine: name === 'union' ? combine : undefined,
      compute: (into) => run({ add: (member, score) => into.add(member, encodeScore(score)) }),
    };
  };
  return atomicOnKeys(
    keysOf,
    (call, args) =>
      storeResult(call, argument(args, 1), resultOf(readSources(call, args, 2, name), args)),
    crossShardStoreHandler(keysOf, async (call, args) =>
      resultOf(await fetchSources(call, args, 2, name), args),
    ),
  );
}

/** `ZINTERCARD numkeys key [key ...] [LIMIT limit]`. A limit of 0 means unlimited. */
export const zintercard: Handler = atomicOnKeys(
  (args) => keysAfterNumkeys(args, 1),
  (call, args) => countCommonMembers(readSources(call, args, 1, 'inter'), args),
  async (call, args) => countCommonMembers(await fetchSources(call, args, 1, 'inter'), args),
);

function countCommonMembers(sources: readonly SetView[], args: readonly Buffer[]): number {
  const options = new OptionReader(args, 2 + sources.length);
  let limit = 0;
  while (!options.done) {
    if (!options.take('limit')) options.reject();
    const max = Number.MAX_SAFE_INTEGER;
    limit = parseIntegerInRange(options.value(), 0, max, "ERR LIMIT can't be negative");
  }
  return countIntersection(sources, limit);
}
