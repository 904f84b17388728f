/**
 * Fetches the source keys of SINTER, ZDIFF and similar commands from their owners when no single
 * node owns them all. An intersection is a subset of its smallest source, and a difference is a
 * subset of its first. Much larger sources are therefore probed for those candidates instead of
 * being transferred in full.
 */
import { assert } from '../../base/assert.ts';
import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { hasCode } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/later.ts';
import { forEachConcurrently } from '../../base/runtime/side-by-side.ts';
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
import type { Call } from '../core/command.ts';
import { onlyAsUnit } from '../transactions/together.ts';

/** A read-only view of a set or sorted set, either local or fetched from another node. */
export type Members = Pick<KeyElements, 'get' | 'has' | 'size' | typeof Symbol.iterator>;

export type Algebra = 'union' | 'inter' | 'diff';

/** The types allowed for source keys. Sorted sets are fetched with their scores. */
export type Sources = 'sets' | 'sets or sorted sets';

/**
 * A source more than this many times larger than the candidate set is probed instead of fetched.
 */
const largerBy = 4;
/** Maximum number of members probed in one request. */
const pageMax = 1000;
/** With more concurrent fetches, requests would time out while queued at the owners. */
const sourcesAtOnce = 100;

interface Source {
  readonly key: Buffer;
  readonly size: number;
  /** The command that looks up specific members in this source. */
  readonly asks: 'smismember' | 'zmscore';
}

export async function gathered(
  call: Call,
  keys: readonly Buffer[],
  algebra: Algebra,
  kinds: Sources,
): Promise<readonly Members[]> {
  if (algebra === 'union') return ofEach(keys, (key) => whole(call, key, kinds));
  const sources = await ofEach(keys, (key) => measured(call, key, kinds));
  const [leader] = algebra === 'diff' ? sources : sources.toSorted((a, b) => a.size - b.size);
  assert(leader !== undefined, 'at least one source key is required');
  const fetch = ({ key, size }: Source) => (size === 0 ? new Elements() : whole(call, key, kinds));
  const leading = await fetch(leader);
  return ofEach(sources, (source) => {
    if (source === leader) return leading;
    const isLarge = source.size > largerBy * leading.size;
    return isLarge ? among(call, source, leading) : fetch(source);
  });
}

async function ofEach<T, A>(
  all: readonly T[],
  get: (one: T) => MaybePromise<A>,
): Promise<readonly A[]> {
  const found = new Array<A>(all.length);
  await forEachConcurrently([...all.entries()], sourcesAtOnce, async ([at, one]) => {
    found[at] = await get(one);
  });
  return found;
}

async function measured(call: Call, key: Buffer, kinds: Sources): Promise<Source> {
  if (kinds !== 'sets') {
    try {
      return { key, size: Number(await ask(call, 'zcard', key)), asks: 'zmscore' };
    } catch (error) {
      if (!hasCode(error, 'wrong-type')) throw error;
    }
  }
  return { key, size: Number(await ask(call, 'scard', key)), asks: 'smismember' };
}

async function whole(call: Call, key: Buffer, kinds: Sources): Promise<Members> {
  const members = new Elements();
  if (kinds === 'sets') {
    const { items } = (await ask(call, 'sunion', key)) as SetReply;
    for (const name of items) members.set(textOf(name), '');
  } else {
    const words = [Buffer.from('1'), key, Buffer.from('WITHSCORES')];
    const { entries } = (await ask(call, 'zunion', key, words)) as PairsReply;
    for (const [name, score] of entries) members.set(textOf(name), valueIn(score) ?? '');
  }
  return members;
}

/**
 * Returns the candidates that are members of the source. The result reports the source's full size,
 * because scores are summed in order of source size.
 */
async function among(call: Call, { key, size, asks }: Source, leading: Members): Promise<Members> {
  const found = new Elements();
  const names = Array.from(leading, ({ name }) => name);
  for (let from = 0; from < names.length; from += pageMax) {
    const page = names.slice(from, from + pageMax);
    const words = [key, ...page.map(fromMapKey)];
    const answers = (await ask(call, asks, key, words)) as readonly Reply[];
    for (const [at, name] of page.entries()) {
      const value = valueIn(answers[at]);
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
async function ask(call: Call, name: string, key: Buffer, words = [key]): Promise<Reply> {
  const handler = call.ownNames.named(name)?.row.handler;
  assert(handler !== undefined, `the command table must contain ${name}`);
  return await onlyAsUnit(handler, () => [key])(call, [Buffer.from(name), ...words]);
}

/**
 * Extracts a member name from a reply, which is a `Bulk` if local and a `Buffer` if it came from a
 * peer.
 */
function textOf(name: Reply): string {
  return name instanceof Bulk ? name.text : mapKey(name as Buffer);
}

/**
 * Converts one item of a ZMSCORE or SMISMEMBER reply to an element value. Returns undefined for a
 * non-member.
 */
function valueIn(answer: Reply | undefined): string | undefined {
  if (answer instanceof DoubleReply) return encodeScore(answer.value);
  return answer === 1 ? '' : undefined;
}

// Set difference, for SDIFF and ZDIFF.

/**
 * If a set is this many times smaller than the first set, iterating over it is faster than probing
 * it for each member.
 */
const smallerBy = 4;

/** Yields the members of the first set that are in none of the others. */
export function* difference([first, ...others]: readonly Members[]): Iterable<Element> {
  if (first === undefined) return;
  // Merge the small sets, so that they do not each cost one lookup per member of the first set.
  const larger = others.filter(({ size }) => size * smallerBy >= first.size);
  const ofSmaller = new Elements();
  for (const set of others) {
    if (set.size * smallerBy < first.size) for (const { name } of set) ofSmaller.set(name, '');
  }
  for (const member of first) {
    const { name } = member;
    if (!ofSmaller.has(name) && !larger.some((set) => set.has(name))) yield member;
  }
}
