/** Uniform random sampling of a collection's elements (HRANDFIELD, SRANDMEMBER, SPOP, ...). */
import { RedisError, syntaxError } from '../../base/errors.ts';
import type { Element } from '../../model/collections/ordering.ts';
import { int64Max, int64Min } from '../../model/strings/integers.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { databaseKeyId } from '../../replication/transactions/unit.ts';
import { type Call, drawn } from '../core/command.ts';
import { argument, clampedInteger, integer64, isWord } from '../protocol/arguments.ts';
import { listPaced } from './pacing.ts';

/**
 * Maximum number of elements sampled with replacement. With scores, a reply this large takes about
 * 400 MB.
 */
const picksMax = 2_000_000;

const notWithin = `ERR value is out of range, value must between -${int64Max} and ${int64Max}`;

/**
 * Validates `key [count [word]]` as Redis does. With `word` (WITHVALUES or WITHSCORES) each element
 * takes two reply items, so the maximum count is halved.
 */
export function checkPick(args: readonly Buffer[], word?: string): void {
  if (args.length === 2) return;
  const count = integer64(argument(args, 2));
  if (count === int64Min) throw new RedisError(notWithin);
  if (args.length === 3) return;
  if (args.length > 4 || word === undefined || !isWord(args[3], word)) {
    throw new RedisError(syntaxError);
  }
  if (count > int64Max / 2n || count < -int64Max / 2n) {
    throw new RedisError('ERR value is out of range');
  }
}

/** A request to sample elements from the command's first key. */
interface Picking {
  readonly call: Call;
  readonly args: readonly Buffer[];
  readonly elements: KeyElements;
}

/**
 * Samples as many elements as the command's count argument specifies. A negative count allows
 * duplicates.
 */
export function pick(picking: Picking): readonly Element[] {
  const count = clampedInteger(argument(picking.args, 2));
  return count < 0 ? pickRepeating(picking, -count) : pickDistinct(picking, count);
}

/** Returns `count` random elements, possibly with duplicates. */
export function pickRepeating(picking: Picking, count: number): readonly Element[] {
  const { call, elements } = picking;
  const { random } = call.ports.system;
  if (elements.size === 0) return [];
  if (count > picksMax) {
    throw new RedisError(
      `ERR value is out of range, at most ${picksMax} elements can be returned at once`,
    );
  }
  return picked(picking, count, () => {
    if (count <= elements.size) {
      return Array.from({ length: count }, () => elements.sample(1, random)[0] as Element);
    }
    // Sampling may copy an element. Read each one once, so that repeated picks share its memory.
    const all = listPaced(call, elements);
    return Array.from({ length: count }, () => all[random.below(all.length)] as Element);
  });
}

/** Returns `count` distinct random elements, or the whole collection if it has fewer. */
export function pickDistinct(picking: Picking, count: number): readonly Element[] {
  const { call, elements } = picking;
  if (count >= elements.size) return [...elements];
  return picked(picking, count, () => elements.sample(count, call.ports.system.random));
}

function picked(
  { call, args, elements }: Picking,
  count: number,
  draw: () => readonly Element[],
): readonly Element[] {
  const kind = `${count} of ${databaseKeyId(call.session.db, argument(args, 1))}`;
  const areThere = (kept: readonly Element[]): boolean =>
    kept.every(({ name, value }) => elements.get(name) === value);
  return drawn(call, kind, draw, areThere);
}
