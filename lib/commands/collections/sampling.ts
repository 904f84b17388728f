/** Uniform random sampling of a collection's elements (HRANDFIELD, SRANDMEMBER, SPOP, ...). */

import { RedisError, syntaxError } from '../../base/errors.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import { int64Max, int64Min } from '../../model/strings/integers.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { databaseKeyId } from '../../replication/transactions/transaction.ts';
import { type CommandContext, stableAcrossRetries } from '../core/command.ts';
import {
  argument,
  isKeyword,
  parseClampedInteger,
  parseInt64Argument,
} from '../protocol/arguments.ts';
import { isBulkRemoval } from './bulk-removal.ts';
import { collectWithHeartbeats } from './heartbeat-loops.ts';

/**
 * Maximum number of elements sampled with replacement. With scores, a reply this large takes about
 * 400 MB.
 */
const maxSampleSize = 2_000_000;

const countOutOfRange = `ERR value is out of range, value must between -${int64Max} and ${int64Max}`;

/**
 * Validates `key [count [word]]` as Redis does. With `word` (WITHVALUES or WITHSCORES) each element
 * takes two reply items, so the maximum count is halved.
 */
export function checkSampleArgs(args: readonly Buffer[], word?: string): void {
  if (args.length === 2) return;
  const count = parseInt64Argument(argument(args, 2));
  if (count === int64Min) throw new RedisError(countOutOfRange);
  if (args.length === 3) return;
  if (args.length > 4 || word === undefined || !isKeyword(args[3], word)) {
    throw new RedisError(syntaxError);
  }
  if (count > int64Max / 2n || count < -int64Max / 2n) {
    throw new RedisError('ERR value is out of range');
  }
}

/** A request to sample elements from the command's first key. */
interface SampleRequest {
  readonly call: CommandContext;
  readonly args: readonly Buffer[];
  readonly elements: Pick<KeyElements, 'size' | 'get' | 'sample' | typeof Symbol.iterator>;
}

/**
 * Samples as many elements as the command's count argument specifies. A negative count allows
 * duplicates.
 */
export function sampleElements(request: SampleRequest): readonly Element[] {
  const count = parseClampedInteger(argument(request.args, 2));
  return count < 0 ? sampleWithReplacement(request, -count) : sampleDistinct(request, count);
}

/** Returns `count` random elements, possibly with duplicates. */
export function sampleWithReplacement(request: SampleRequest, count: number): readonly Element[] {
  const { call, elements } = request;
  const { random } = call.deps.system;
  if (elements.size === 0) return [];
  if (count > maxSampleSize) {
    throw new RedisError(
      `ERR value is out of range, at most ${maxSampleSize} elements can be returned at once`,
    );
  }
  return stableSample(request, count, () => {
    if (count <= elements.size) {
      return Array.from({ length: count }, () => elements.sample(1, random)[0] as Element);
    }
    // Sampling may copy an element. Read each one once, so that repeated picks share its memory.
    const all = collectWithHeartbeats(call, elements);
    return Array.from({ length: count }, () => all[random.below(all.length)] as Element);
  });
}

/** Returns `count` distinct random elements, or the whole collection if it has fewer. */
export function sampleDistinct(request: SampleRequest, count: number): readonly Element[] {
  const { call, elements } = request;
  if (count >= elements.size) return [...elements];
  return stableSample(request, count, () => elements.sample(count, call.deps.system.random));
}

function stableSample(
  { call, args, elements }: SampleRequest,
  count: number,
  draw: () => readonly Element[],
): readonly Element[] {
  const kind = `${count} of ${databaseKeyId(call.session.db, argument(args, 1))}`;
  const stillExist = (cached: readonly Element[]): boolean =>
    cached.every(({ name, value }) => {
      call.deps.health.heartbeat();
      return elements.get(name) === value;
    });
  // A bulk removal runs its transaction again, and must then remove the same elements.
  if (isBulkRemoval(call, count) && call.txn) return call.txn.memoize(kind, draw, stillExist);
  return stableAcrossRetries(call, kind, draw, stillExist);
}
