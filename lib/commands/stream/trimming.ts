/** The MAXLEN and MINID options of XADD and XTRIM, which remove a stream's oldest entries. */

import { RedisError } from '../../base/errors.ts';
import type { CommandContext } from '../core/command.ts';
import { type OptionReader, parseClampedInteger } from '../protocol/arguments.ts';
import { EntryReferences, type ReferencePolicy, takeReferencePolicy } from './references.ts';
import type { Stream } from './stream.ts';
import { entryPrefix, stripPrefix } from './stream-format.ts';
import { minStreamId, parseStreamId, type StreamId } from './stream-id.ts';

/** Default LIMIT of approximate (`~`) trimming, in multiples of stream-node-max-entries. */
const defaultLimitNodes = 100;
/** An entry's ID and header are about this much longer than in Redis. */
const entryOverheadBytes = 16;

export interface TrimOptions {
  /** Maximum number of entries to keep. */
  readonly maxLength: number;
  /** Entries with a lower ID are removed. */
  readonly minId: StreamId;
  readonly isApproximate: boolean;
  /** Maximum number of entries to remove. 0 means unlimited, and undefined selects the default. */
  readonly limit: number | undefined;
  readonly policy: ReferencePolicy;
}

/** Parses the trimming options shared by XADD and XTRIM. */
export class TrimOptionsParser {
  #strategy: Omit<TrimOptions, 'limit' | 'policy'> | undefined;
  #policy: ReferencePolicy | undefined;
  #limit: number | undefined;

  /** Consumes the next option if it is MAXLEN, MINID, LIMIT or a reference policy. */
  take(options: OptionReader): boolean {
    if (options.take('maxlen', 1)) {
      const isApproximate = this.#parseModifier(options);
      const maxLength = parseClampedInteger(options.value());
      if (maxLength < 0) options.reject('ERR The MAXLEN argument must be >= 0.');
      this.#strategy = { maxLength, minId: minStreamId, isApproximate };
    } else if (options.take('minid', 1)) {
      const isApproximate = this.#parseModifier(options);
      const minId = parseStreamId(options.value());
      this.#strategy = { maxLength: Number.POSITIVE_INFINITY, minId, isApproximate };
    } else if (options.take('limit', 1)) {
      this.#limit = parseClampedInteger(options.value());
      if (this.#limit < 0) options.reject('ERR The LIMIT argument must be >= 0.');
    } else if (this.#policy === undefined) {
      this.#policy = takeReferencePolicy(options);
      return this.#policy !== undefined;
    } else return false;
    return true;
  }

  /**
   * Validates the options. Without a trimming strategy, returns undefined, or throws if
   * `isRequired`.
   */
  finish(isRequired: boolean): TrimOptions | undefined {
    const strategy = this.#strategy;
    const limit = this.#limit;
    if (strategy === undefined && limit !== undefined && limit > 0) {
      throw new RedisError(
        'ERR syntax error, LIMIT cannot be used without specifying a trimming strategy',
      );
    }
    if (strategy === undefined && isRequired) {
      throw new RedisError('ERR syntax error, XTRIM must be called with a trimming strategy');
    }
    if (limit !== undefined && strategy?.isApproximate !== true) {
      throw new RedisError('ERR syntax error, LIMIT cannot be used without the special ~ option');
    }
    return strategy && { ...strategy, limit, policy: this.#policy ?? 'keepref' };
  }

  /** Consumes an optional `~` or `=`, and returns true for `~`. */
  #parseModifier(options: OptionReader): boolean {
    if (this.#strategy !== undefined) {
      options.reject(
        'ERR syntax error, MAXLEN and MINID options at the same time are not compatible',
      );
    }
    const isApproximate = options.take('~', 1);
    if (!isApproximate) options.take('=', 1);
    return isApproximate;
  }
}

/**
 * Trims the stream and returns the number of entries removed. With `~`, Redis removes only whole
 * radix tree nodes. To match it, trimming stops at a multiple of the entries per node, counted from
 * the first entry ever added. Under the other reference policies, only LIMIT counts in whole nodes.
 */
export function trimStream(
  call: CommandContext,
  key: Buffer,
  stream: Stream,
  trimming: TrimOptions,
): number {
  const { settings } = call.deps;
  const { maxLength, minId, isApproximate, policy } = trimming;
  const { length } = stream;
  const maxNodeEntries = isApproximate ? settings.number('stream-node-max-entries') || length : 1;
  const defaultLimit = isApproximate ? defaultLimitNodes * maxNodeEntries : 0;
  const limit = (trimming.limit ?? defaultLimit) || Number.POSITIVE_INFINITY;
  const tooOld = minId === minStreamId ? 0 : stream.countBefore(minId);
  const wanted = Math.max(length - maxLength, tooOld);
  if (wanted <= 0) return 0;
  const maxNodeBytes = settings.number('stream-node-max-bytes');
  const step = Math.min(maxNodeEntries, countEntriesIn(stream, maxNodeBytes));
  const surplus = Math.min(wanted, limit);
  const remainder = surplus < length ? (stream.metadata.removed + surplus) % step : 0;
  const isExact = policy !== 'keepref' && Math.min(length, surplus - remainder + step) <= limit;
  const count = isExact ? surplus : surplus - remainder;
  if (count <= 0) return 0;
  if (policy === 'acked') return trimAcknowledged(stream, count, minId);
  if (policy === 'delref') new EntryReferences(stream).releaseOldest(count);
  stream.trim(call, key, count);
  return count;
}

/** Estimates how many entries Redis would store in `bytes`, where 0 means no limit. */
function countEntriesIn({ elements }: Stream, bytes: number): number {
  if (bytes === 0) return Number.POSITIVE_INFINITY;
  const entryBytes = elements.textBytes / elements.size - entryOverheadBytes;
  return Math.max(1, Math.floor(bytes / Math.max(1, entryBytes)));
}

/** Removes up to `count` of the oldest entries that no group refers to. */
function trimAcknowledged(stream: Stream, count: number, minId: StreamId): number {
  const references = new EntryReferences(stream);
  const ids: StreamId[] = [];
  for (const { name } of stream.entryPreviews({
    from: minStreamId,
    to: references.deliveredUpTo,
  })) {
    const id = stripPrefix(name, entryPrefix);
    if (ids.length === count || (minId !== minStreamId && id >= minId)) break;
    if (!references.has(id)) ids.push(id);
  }
  stream.remove(ids, false);
  return ids.length;
}
