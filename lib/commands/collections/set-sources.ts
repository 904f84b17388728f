/**
 * Fetches the source keys of SINTER, ZDIFF and similar commands from their owners when no single
 * node owns them all. An intersection is a subset of its smallest source, and a difference is a
 * subset of its first. Much larger sources are therefore probed for those candidates instead of
 * being transferred in full.
 */
import { assert } from '../../base/assert.ts';
import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { hasCode } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { forEachConcurrently } from '../../base/runtime/for-each-concurrently.ts';
import { Elements } from '../../model/collections/elements.ts';
import type { Element } from '../../model/collections/ordering.ts';
import { encodeScore } from '../../model/collections/scores.ts';
import {
  Bulk,
  DoubleReply,
  type PairsReply,
  type Reply,
  type SetReply,
} from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { CommandContext } from '../core/command.ts';
import { atomicOnlyHandler } from '../transactions/atomic-handler.ts';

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

export async function fetchSetSources(
  call: CommandContext,
  keys: readonly Buffer[],
  operation: SetOperation,
  kinds: SetSourceTypes,
): Promise<readonly SetView[]> {
  if (operation === 'union') return mapSources(keys, (key) => fetchAll(call, key, kinds));
  const sources = await mapSources(keys, (key) => measureSource(call, key, kinds));
  const [candidateSource] =
    operation === 'diff' ? sources : sources.toSorted((a, b) => a.size - b.size);
  assert(candidateSource !== undefined, 'at least one source key is required');
  const fetch = ({ key, size }: Source) =>
    size === 0 ? new Elements() : fetchAll(call, key, kinds);
  const candidates = await fetch(candidateSource);
  return mapSources(sources, (source) => {
    if (source === candidateSource) return candidates;
    const isLarge = source.size > probeRatio * candidates.size;
    return isLarge ? probe(call, source, candidates) : fetch(source);
  });
}

async function mapSources<T, A>(
  items: readonly T[],
  get: (item: T) => MaybePromise<A>,
): Promise<readonly A[]> {
  const found = new Array<A>(items.length);
  await forEachConcurrently([...items.entries()], maxConcurrentSources, async ([at, item]) => {
    found[at] = await get(item);
  });
  return found;
}

async function measureSource(
  call: CommandContext,
  key: Buffer,
  kinds: SetSourceTypes,
): Promise<Source> {
  if (kinds !== 'sets') {
    try {
      return { key, size: Number(await runOnOwner(call, 'zcard', key)), probeCommand: 'zmscore' };
    } catch (error) {
      if (!hasCode(error, 'wrong-type')) throw error;
    }
  }
  return { key, size: Number(await runOnOwner(call, 'scard', key)), probeCommand: 'smismember' };
}

async function fetchAll(
  call: CommandContext,
  key: Buffer,
  kinds: SetSourceTypes,
): Promise<SetView> {
  const members = new Elements();
  if (kinds === 'sets') {
    const { items } = (await runOnOwner(call, 'sunion', key)) as SetReply;
    for (const name of items) members.set(memberNameOf(name), '');
  } else {
    const words = [Buffer.from('1'), key, Buffer.from('WITHSCORES')];
    const { entries } = (await runOnOwner(call, 'zunion', key, words)) as PairsReply;
    for (const [name, score] of entries)
      members.set(memberNameOf(name), elementValueOf(score) ?? '');
  }
  return members;
}

/**
 * Returns the candidates that are members of the source. The result reports the source's full size,
 * because scores are summed in order of source size.
 */
async function probe(
  call: CommandContext,
  { key, size, probeCommand }: Source,
  candidates: SetView,
): Promise<SetView> {
  const found = new Elements();
  const names = Array.from(candidates, ({ name }) => name);
  for (let from = 0; from < names.length; from += maxProbeBatch) {
    const page = names.slice(from, from + maxProbeBatch);
    const words = [key, ...page.map(fromMapKey)];
    const replies = (await runOnOwner(call, probeCommand, key, words)) as readonly Reply[];
    for (const [at, name] of page.entries()) {
      const value = elementValueOf(replies[at]);
      if (value !== undefined) found.set(name, value);
    }
  }
  return {
    size,
    get: (name) => found.get(name),
    has: (name) => found.has(name),
    [Symbol.iterator]: () => found[Symbol.iterator](),
  };
}

/** Runs a single-key command on one of the key's owners. Fails if no owner is reachable. */
async function runOnOwner(
  call: CommandContext,
  name: string,
  key: Buffer,
  words = [key],
): Promise<Reply> {
  const handler = call.canonicalCommands.findByFullName(name)?.row.handler;
  assert(handler !== undefined, `the command table must contain ${name}`);
  return await atomicOnlyHandler(handler, () => [key])(call, [Buffer.from(name), ...words]);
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

// Set difference, for SDIFF and ZDIFF.

/**
 * If a set is this many times smaller than the first set, iterating over it is faster than probing
 * it for each member.
 */
const mergeRatio = 4;

/** Yields the members of the first set that are in none of the others. */
export function* setDifference([first, ...others]: readonly SetView[]): Iterable<Element> {
  if (first === undefined) return;
  // Merge the small sets, so that they do not each cost one lookup per member of the first set.
  const larger = others.filter(({ size }) => size * mergeRatio >= first.size);
  const smallUnion = new Elements();
  for (const set of others) {
    if (set.size * mergeRatio < first.size) for (const { name } of set) smallUnion.set(name, '');
  }
  for (const member of first) {
    const { name } = member;
    if (!smallUnion.has(name) && !larger.some((set) => set.has(name))) yield member;
  }
}
