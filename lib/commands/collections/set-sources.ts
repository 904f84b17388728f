/**
 * Fetches the source keys of SINTER, ZDIFF and similar commands from their owners when this node
 * does not own them all. An intersection is a subset of its smallest source, and a difference is a
 * subset of its first. Much larger sources are therefore probed for those candidates instead of
 * being transferred in full.
 */

import { assert } from '../../base/assert.ts';
import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { andThen } from '../../base/maybe-promise.ts';
import { forEachConcurrently } from '../../base/runtime/for-each-concurrently.ts';
import { Elements } from '../../model/collections/elements.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import { encodeScore } from '../../model/collections/scores.ts';
import { Bulk, DoubleReply, PairsReply, type Reply, SetReply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { CommandContext } from '../core/command.ts';
import { collectionKindOf, peekKey } from '../keyspace/access.ts';
import { atomicOnlyHandler, currentTransaction } from '../transactions/atomic-handler.ts';
import { anyKeyIsRemote, runSubcommand } from '../transactions/key-operations.ts';
import { elementsToRead } from './elements.ts';

/** A read-only view of a set or sorted set, either local or fetched from another node. */
export type SetView = Pick<KeyElements, 'get' | 'has' | 'size' | typeof Symbol.iterator>;

export type SetOperation = 'union' | 'inter' | 'diff';

/** The types allowed for source keys. Sorted sets are fetched with their scores. */
export type SetSourceTypes = 'sets' | 'sets or sorted sets';

/**
 * A source more than this many times larger than the candidate set is probed instead of fetched.
 */
const probeRatio = 4;
/** Maximum number of members probed in one request. */
const maxProbeBatch = 1000;
/** With more concurrent fetches, requests would time out while queued at the owners. */
const maxConcurrentSources = 100;

interface Source {
  readonly key: Buffer;
  readonly size: number;
  /** The command that looks up specific members in this source. */
  readonly probeCommand: 'smismember' | 'zmscore';
}

/** Inside a transaction, the result is synchronous. */
export function fetchSetSources(
  call: CommandContext,
  keys: readonly Buffer[],
  operation: SetOperation,
  kinds: SetSourceTypes,
): MaybePromise<readonly SetView[]> {
  if (operation === 'union') return mapSources(call, keys, (key) => fetchAll(call, key, kinds));
  const fetch = ({ key, size }: Source): MaybePromise<SetView> =>
    size === 0 ? new Elements() : fetchAll(call, key, kinds);
  const measured = mapSources(call, keys, (key) => measureSource(call, key, kinds));
  return andThen(measured, (sources) => {
    const [candidateSource] =
      operation === 'diff' ? sources : sources.toSorted((a, b) => a.size - b.size);
    assert(candidateSource !== undefined, 'at least one source key is required');
    return andThen(fetch(candidateSource), (candidates) =>
      mapSources(call, sources, (source) => {
        if (source === candidateSource) return candidates;
        const isLarge = source.size > probeRatio * candidates.size;
        return isLarge ? probe(call, source, candidates) : fetch(source);
      }),
    );
  });
}

function mapSources<T, A>(
  { txn }: CommandContext,
  items: readonly T[],
  get: (item: T) => MaybePromise<A>,
  concurrency = maxConcurrentSources,
): MaybePromise<readonly A[]> {
  if (txn !== undefined) return items.map((item) => txn.once(() => get(item)));
  const found = new Array<A>(items.length);
  return forEachConcurrently([...items.entries()], concurrency, async ([at, item]) => {
    found[at] = await get(item);
  }).then(() => found);
}

function measureSource(
  call: CommandContext,
  key: Buffer,
  kinds: SetSourceTypes,
): MaybePromise<Source> {
  const measure = (isSet: boolean): MaybePromise<Source> =>
    andThen(runOnOwner(call, isSet ? 'scard' : 'zcard', key), (size) => ({
      key,
      size: Number(size),
      probeCommand: isSet ? 'smismember' : 'zmscore',
    }));
  if (kinds === 'sets') return measure(true);
  return andThen(peekKey(call, key, true), (value) => measure(collectionKindOf(value) === 'set'));
}

function fetchAll(call: CommandContext, key: Buffer, kinds: SetSourceTypes): MaybePromise<SetView> {
  if (call.txn?.isRemote(key) === false) return localSource(call, key, kinds);
  const fetched =
    kinds === 'sets'
      ? runOnOwner(call, 'sunion', key)
      : runOnOwner(call, 'zunion', key, [Buffer.from('1'), key, Buffer.from('WITHSCORES')]);
  return andThen(fetched, (reply) => {
    const members = new Elements();
    const add = (name: Reply, value = ''): void => {
      call.txn?.heartbeat();
      members.set(memberNameOf(name), value);
    };
    if (reply instanceof SetReply) for (const name of reply.items) add(name);
    else if (reply instanceof PairsReply)
      for (const [name, score] of reply.entries) add(name, elementValueOf(score));
    else throw new RedisError('ERR a source key is too large to be sent to another node');
    return members;
  });
}

/** Throws WRONGTYPE unless the key is missing or has one of the allowed types. */
function localSource(call: CommandContext, key: Buffer, kinds: SetSourceTypes): SetView {
  if (kinds === 'sets') return elementsToRead(call, key, 'set');
  const value = currentTransaction(call).once(() => peekKey(call, key, true));
  return elementsToRead(call, key, collectionKindOf(value) === 'set' ? 'set' : 'sortedSet');
}

/** Reads the source keys inside a transaction. */
export function readSetSources(
  call: CommandContext,
  keys: readonly Buffer[],
  operation: SetOperation,
  kinds: SetSourceTypes,
): readonly SetView[] {
  return anyKeyIsRemote(call, keys)
    ? currentTransaction(call).once(() => fetchSetSources(call, keys, operation, kinds))
    : keys.map((key) => localSource(call, key, kinds));
}

/**
 * Returns the candidates that are members of the source. The result reports the source's full size,
 * because scores are summed in order of source size.
 */
function probe(
  call: CommandContext,
  { key, size, probeCommand }: Source,
  candidates: SetView,
): MaybePromise<SetView> {
  const found = new Elements();
  const names = Array.from(candidates, ({ name }) => name);
  const pages = Array.from({ length: Math.ceil(names.length / maxProbeBatch) }, (_, at) =>
    names.slice(at * maxProbeBatch, (at + 1) * maxProbeBatch),
  );
  const probePage = (page: readonly string[]): MaybePromise<void> =>
    andThen(runOnOwner(call, probeCommand, key, [key, ...page.map(fromMapKey)]), (replies) => {
      for (const [at, name] of page.entries()) {
        const value = elementValueOf((replies as readonly Reply[])[at]);
        if (value !== undefined) found.set(name, value);
      }
    });
  return andThen(mapSources(call, pages, probePage, 1), () => ({
    size,
    get: (name) => found.get(name),
    has: (name) => found.has(name),
    [Symbol.iterator]: () => found[Symbol.iterator](),
  }));
}

/** Runs a single-key command on one of the key's owners. Fails if no owner is reachable. */
function runOnOwner(
  call: CommandContext,
  name: string,
  key: Buffer,
  words = [key],
): MaybePromise<Reply> {
  const args = [Buffer.from(name), ...words];
  if (call.txn !== undefined) return runSubcommand(call, args);
  const handler = call.canonicalCommands.findByFullName(name)?.row.handler;
  assert(handler !== undefined, `the command table must contain ${name}`);
  return atomicOnlyHandler(handler, () => [key])(call, args);
}

/**
 * Extracts a member name from a reply, which is a `Bulk` if local and a `Buffer` if it came from a
 * peer.
 */
function memberNameOf(name: Reply): string {
  return name instanceof Bulk ? name.text : mapKey(name as Buffer);
}

/**
 * Converts one item of a ZMSCORE or SMISMEMBER reply to an element value. Returns undefined for a
 * non-member.
 */
function elementValueOf(reply: Reply | undefined): string | undefined {
  if (reply instanceof DoubleReply) return encodeScore(reply.value);
  return reply === 1 ? '' : undefined;
}

// The operations that sets and sorted sets share. They yield for every member that they visit, so
// that a caller can pause them.

/**
 * If a set is this many times smaller than the first set, iterating over it is faster than probing
 * it for each member.
 */
const mergeRatio = 4;
/** A larger set would take too much memory. */
const maxMergedSize = 100_000;

/** Visits the members of the first set, and yields those that no other set has, or else undefined. */
export function* setDifference([first, ...others]: readonly SetView[]): Iterable<
  Element | undefined
> {
  if (first === undefined) return;
  // Merge the small sets, so that they do not each cost one lookup per member of the first set.
  const isMerged = ({ size }: SetView): boolean =>
    size * mergeRatio < first.size && size <= maxMergedSize;
  const larger = others.filter((set) => !isMerged(set));
  const smallUnion = new Elements();
  for (const set of others.filter(isMerged))
    for (const { name } of set) yield void smallUnion.put(name, '');
  for (const member of first) {
    const { name } = member;
    yield smallUnion.has(name) || larger.some((set) => set.has(name)) ? undefined : member;
  }
}

/** Visits the smallest set, and yields the members that all sets have, or else undefined. */
export function* setIntersection(sets: readonly SetView[]): Iterable<Element | undefined> {
  const [smallest, ...others] = sets.toSorted((a, b) => a.size - b.size);
  for (const member of smallest ?? [])
    yield others.every((set) => set.has(member.name)) ? member : undefined;
}

/** Returns the size of the intersection, up to `limit` unless that is 0. */
export function countIntersection(sets: readonly SetView[], limit: number): number {
  let count = 0;
  for (const member of setIntersection(sets)) {
    if (member !== undefined) count += 1;
    if (count === limit && limit > 0) break;
  }
  return count;
}

/** Returns how many members an operation visits. */
export function costOf(operation: SetOperation, sets: readonly SetView[]): number {
  const sizes = sets.map(({ size }) => size);
  if (operation === 'diff') return sizes[0] ?? 0;
  return sizes.reduce((a, b) => (operation === 'union' ? a + b : Math.min(a, b)));
}
