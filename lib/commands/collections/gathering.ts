/**
 * Fetches the sources of SINTER, ZDIFF and their like from their owners, where no node owns them
 * all. An intersection has only members of its smallest source, and a difference only those of its
 * first: a much larger source is asked for these, and is not sent whole.
 */
import { assert } from '../../base/assert.ts';
import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { hasCode } from '../../base/errors.ts';
import type { Later } from '../../base/later.ts';
import { sideBySide } from '../../base/runtime/side-by-side.ts';
import { Elements } from '../../model/collections/elements.ts';
import type { Element } from '../../model/collections/ordering.ts';
import { valueOfScore } from '../../model/collections/scores.ts';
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

/** What is asked of a set or a sorted set that is only read, wherever its members come from. */
export type Members = Pick<KeyElements, 'get' | 'has' | 'size' | typeof Symbol.iterator>;

export type Algebra = 'union' | 'inter' | 'diff';

/** What the sources may be; a sorted set is fetched with its scores. */
export type Sources = 'sets' | 'sets or sorted sets';

/** From this ratio of sizes on a source is asked, not fetched. */
const largerBy = 4;
/** Members that are asked for at a time. */
const pageMax = 1000;
/** More would wait at their owners for longer than a request may. */
const sourcesAtOnce = 100;

interface Source {
  readonly key: Buffer;
  readonly size: number;
  /** The command that tells of some of its members. */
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
  assert(leader !== undefined, 'there is a source');
  const fetch = ({ key, size }: Source) => (size === 0 ? new Elements() : whole(call, key, kinds));
  const leading = await fetch(leader);
  return ofEach(sources, (source) => {
    if (source === leader) return leading;
    const isLarge = source.size > largerBy * leading.size;
    return isLarge ? among(call, source, leading) : fetch(source);
  });
}

async function ofEach<T, A>(all: readonly T[], get: (one: T) => Later<A>): Promise<readonly A[]> {
  const found = new Array<A>(all.length);
  await sideBySide([...all.entries()], sourcesAtOnce, async ([at, one]) => {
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

/** The members of a source that are among these. It keeps its size: sums go by that order. */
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

/** Runs a command on one key at an owner of it, and is refused if there is none. */
async function ask(call: Call, name: string, key: Buffer, words = [key]): Promise<Reply> {
  const handler = call.ownNames.named(name)?.row.handler;
  assert(handler !== undefined, `the table has ${name}`);
  return await onlyAsUnit(handler, () => [key])(call, [Buffer.from(name), ...words]);
}

/** A member in an answer, which may come from another node. */
function textOf(name: Reply): string {
  return name instanceof Bulk ? name.text : mapKey(name as Buffer);
}

/** The value of a member by its score, or by the answer of SISMEMBER; undefined: it is none. */
function valueIn(answer: Reply | undefined): string | undefined {
  if (answer instanceof DoubleReply) return valueOfScore(answer.value);
  return answer === 1 ? '' : undefined;
}

// The difference of sets, for SDIFF and ZDIFF.

/** From this ratio of sizes on it is quicker to list a set than to ask it for each member. */
const smallerBy = 4;

/** The members of the first set that are in no other. */
export function* difference([first, ...others]: readonly Members[]): Iterable<Element> {
  if (first === undefined) return;
  // Much smaller ones are asked as one: many of them must not cost the size of the first each.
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
