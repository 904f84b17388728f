/**
 * Union, intersection and difference of sorted sets. Plain sets are accepted as inputs, with a
 * score of 1 for each member.
 */

import { RedisError, syntaxError } from '../../base/errors.ts';
import { toHashableString } from '../../base/hashable.ts';
import { decodeScore, encodeScore } from '../../model/collections/scores.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { Bulk, DoubleReply, PairsReply, type Reply } from '../../redis/resp/reply.ts';
import { elementKinds } from '../../storage/engine/element-keys.ts';
import { elementsToRead, storeElements, together } from '../collections/elements.ts';
import {
  type Algebra,
  difference as differenceOfSets,
  gathered,
  type Members,
} from '../collections/gathering.ts';
import { type Made, storesGathered } from '../collections/key-by-key.ts';
import { mapPaced, sortedPaced } from '../collections/pacing.ts';
import type { Call, Handler } from '../core/command.ts';
import { isCollection } from '../keyspace/access.ts';
import { countedKeys } from '../metadata/command-metadata.ts';
import { sortedSetEvent } from '../notifications/notifier.ts';
import { argument, clampedInteger, double, integerWithin, Options } from '../protocol/arguments.ts';
import { type Member, membersReply } from './replies.ts';

interface Source {
  readonly members: Members;
  readonly weight: number;
}

type Aggregate = (a: number, b: number) => number;

/** Opposite infinities add up to 0. */
const sum: Aggregate = (a, b) => numberOr0(a + b);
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
  return numberOr0(product(value, weight));
}

/**
 * Multiplies a score by its weight. Members of plain sets have an empty value and count as 1.
 * Infinity times 0 is NaN, which counts as 0 in the first term. As in Redis, a NaN in a later term
 * of an intersection resets the sum to 0.
 */
function product(value: string, weight: number): number {
  return weight * (value === '' ? 1 : decodeScore(value));
}

function numberOr0(score: number): number {
  return Number.isNaN(score) ? 0 : score;
}

function keysToCombine(args: readonly Buffer[], countAt: number): readonly Buffer[] {
  const count = clampedInteger(argument(args, countAt));
  if (count < 1) {
    const name = argument(args, 0).toString().toLowerCase();
    throw new RedisError(`ERR at least 1 input key is needed for '${name}' command`);
  }
  if (count > args.length - countAt - 1) throw new RedisError(syntaxError);
  return countedKeys(args, countAt);
}

/** Reads the input keys. Throws WRONGTYPE unless each is a set or a sorted set. */
function sourcesOf(call: Call, args: readonly Buffer[], countAt: number): readonly Members[] {
  const keys = keysToCombine(args, countAt);
  return keys.map((key) => elementsToRead(call, key, kindOf(call, key)));
}

/** Fetches each input from its owners. Used when no single node owns all input keys. */
function fetched(
  call: Call,
  args: readonly Buffer[],
  countAt: number,
  name: Algebra,
): Promise<readonly Members[]> {
  return gathered(call, keysToCombine(args, countAt), name, 'sets or sorted sets');
}

function kindOf({ coordinator, session }: Call, key: Buffer): 'set' | 'sortedSet' {
  // Inside a transaction, reads return synchronously.
  const shown = coordinator.read(session.db, key, { borrows: true }) as VisibleValue | undefined;
  return isCollection(shown) && shown?.bytes[0] === elementKinds.set ? 'set' : 'sortedSet';
}

interface Result extends Member {
  /** The score as computed. Unlike a stored score, it can be -0. */
  readonly score: number;
}

interface Combination {
  readonly found: readonly Result[];
  readonly withScores: boolean;
}

/** `numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX] [WITHSCORES]` */
function combine(
  call: Call,
  sources: readonly Members[],
  args: readonly Buffer[],
  countAt: number,
  name: Algebra,
): Combination {
  const options = new Options(args, countAt + 1 + sources.length);
  let weights = sources.map(() => 1);
  let aggregate: Aggregate | undefined = sum;
  let withScores = false;
  const isStored = countAt > 1;
  while (!options.done) {
    if (name !== 'diff' && options.take('weights')) {
      const given = sources.map(() => options.value());
      weights = given.map((weight) => double(weight, 'ERR weight value is not a float'));
    } else if (name !== 'diff' && options.take('aggregate')) {
      aggregate = aggregates.get(options.value().toString('latin1').toLowerCase());
      if (aggregate === undefined) options.refuse();
    } else if (!isStored && options.take('withscores')) withScores = true;
    else options.refuse();
  }
  const weighed = sources.map((members, at) => ({ members, weight: weights[at] ?? 1 }));
  const operation: Operation = operations[name];
  const found = mapPaced(call, operation(weighed, aggregate as Aggregate), ([member, score]) => ({
    name: member,
    value: encodeScore(score),
    score,
  }));
  return { found, withScores };
}

function byScore(a: Member, b: Member): number {
  if (a.value !== b.value) return a.value < b.value ? -1 : 1;
  return a.name < b.name ? -1 : 1;
}

export function combined(name: Algebra): Handler {
  const answer = (call: Call, sources: readonly Members[], args: readonly Buffer[]): Reply => {
    const { found, withScores } = combine(call, sources, args, 1, name);
    const sorted = sortedPaced(call, found, byScore);
    if (!withScores) return membersReply(call, sorted, false);
    return new PairsReply(
      mapPaced(call, sorted, ({ name: member, score }) => [
        new Bulk(member),
        new DoubleReply(score),
      ]),
    );
  };
  return together(
    (args) => countedKeys(args, 1),
    (call, args) => answer(call, sourcesOf(call, args, 1), args),
    async (call, args) => answer(call, await fetched(call, args, 1, name), args),
  );
}

export function combinedStore(name: Algebra): Handler {
  const keysOf = (args: readonly Buffer[]): readonly Buffer[] => [
    argument(args, 1),
    ...countedKeys(args, 2),
  ];
  const make = (call: Call, sources: readonly Members[], args: readonly Buffer[]): Made => {
    const { found } = combine(call, sources, args, 2, name);
    const elements = mapPaced(call, found, (member) => [member.name, member.value] as const);
    return { kind: 'sortedSet', elements, event: sortedSetEvent(`z${name}store`) };
  };
  return together(
    keysOf,
    (call, args) => {
      const made = make(call, sourcesOf(call, args, 2), args);
      return storeElements(call, argument(args, 1), made.kind, made.elements, made.event);
    },
    storesGathered(keysOf, async (call, args) =>
      make(call, await fetched(call, args, 2, name), args),
    ),
  );
}

/** `ZINTERCARD numkeys key [key ...] [LIMIT limit]`. A limit of 0 means unlimited. */
export const zintercard: Handler = together(
  (args) => countedKeys(args, 1),
  (call, args) => countShared(sourcesOf(call, args, 1), args),
  async (call, args) => countShared(await fetched(call, args, 1, 'inter'), args),
);

function countShared(all: readonly Members[], args: readonly Buffer[]): number {
  const sources = all.map((members) => ({ members, weight: 1 }));
  const options = new Options(args, 2 + sources.length);
  let limit = 0;
  while (!options.done) {
    if (!options.take('limit')) options.refuse();
    const most = Number.MAX_SAFE_INTEGER;
    limit = integerWithin(options.value(), 0, most, "ERR LIMIT can't be negative");
  }
  let count = 0;
  for (const _ of intersection(sources, Math.max)) {
    count += 1;
    if (count === limit) break;
  }
  return count;
}
