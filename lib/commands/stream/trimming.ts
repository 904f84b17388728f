/** The MAXLEN and MINID options of XADD and XTRIM, which remove a stream's oldest entries. */
import { RedisError } from '../../base/errors.ts';
import { clampedInteger, type Options } from '../protocol/arguments.ts';
import type { Settings } from '../settings/settings.ts';
import type { Stream } from './stream.ts';
import { lowestId, readId, type StreamId } from './stream-id.ts';

/** Default LIMIT of approximate (`~`) trimming, in multiples of stream-node-max-entries. */
const usualSteps = 100;

export interface Trimming {
  /** Maximum number of entries to keep. */
  readonly maxLength: number;
  /** Entries with a lower ID are removed. */
  readonly minId: StreamId;
  readonly isApproximate: boolean;
  /** Maximum number of entries to remove. 0 means unlimited, and undefined selects the default. */
  readonly limit: number | undefined;
}

/** Parses the trimming options shared by XADD and XTRIM. */
export class TrimmingOptions {
  #strategy: Omit<Trimming, 'limit'> | undefined;
  #limit: number | undefined;

  /** Consumes the next option if it is MAXLEN, MINID or LIMIT. */
  take(options: Options): boolean {
    if (options.take('maxlen', 1)) {
      const isApproximate = this.#begin(options);
      const maxLength = clampedInteger(options.value());
      if (maxLength < 0) options.refuse('ERR The MAXLEN argument must be >= 0.');
      this.#strategy = { maxLength, minId: lowestId, isApproximate };
    } else if (options.take('minid', 1)) {
      const isApproximate = this.#begin(options);
      const minId = readId(options.value());
      this.#strategy = { maxLength: Number.POSITIVE_INFINITY, minId, isApproximate };
    } else if (options.take('limit', 1)) {
      this.#limit = clampedInteger(options.value());
      if (this.#limit < 0) options.refuse('ERR The LIMIT argument must be >= 0.');
    } else return false;
    return true;
  }

  /**
   * Validates the options. Without a trimming strategy, returns undefined, or throws if
   * `isRequired`.
   */
  done(isNeeded: boolean): Trimming | undefined {
    const strategy = this.#strategy;
    const limit = this.#limit;
    if (strategy === undefined && limit !== undefined && limit > 0) {
      throw new RedisError(
        'ERR syntax error, LIMIT cannot be used without specifying a trimming strategy',
      );
    }
    if (strategy === undefined && isNeeded) {
      throw new RedisError('ERR syntax error, XTRIM must be called with a trimming strategy');
    }
    if (limit !== undefined && strategy?.isApproximate !== true) {
      throw new RedisError('ERR syntax error, LIMIT cannot be used without the special ~ option');
    }
    return strategy && { ...strategy, limit };
  }

  /** Consumes an optional `~` or `=`, and returns true for `~`. */
  #begin(options: Options): boolean {
    if (this.#strategy !== undefined) {
      options.refuse(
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
 * radix tree nodes. To match it for small entries, trimming stops at a multiple of
 * `stream-node-max-entries` (100 by default), counted from the first entry ever added.
 */
export function trim(stream: Stream, trimming: Trimming, settings: Settings): number {
  const { maxLength, minId, isApproximate } = trimming;
  const { length } = stream;
  const step = isApproximate ? settings.number('stream-node-max-entries') || length : 1;
  const usual = isApproximate ? usualSteps * step : 0;
  const limit = (trimming.limit ?? usual) || Number.POSITIVE_INFINITY;
  const tooOld = minId === lowestId ? 0 : stream.countBefore(minId);
  const surplus = Math.min(Math.max(length - maxLength, tooOld), limit);
  const beyondStep = surplus < length ? (stream.facts.removed + surplus) % step : 0;
  const count = surplus - beyondStep;
  if (count <= 0) return 0;
  stream.remove(stream.first(count), false);
  return count;
}
