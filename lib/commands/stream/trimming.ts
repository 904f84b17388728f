/** MAXLEN and MINID of XADD and XTRIM: what is taken from the beginning of a stream. */
import { RedisError } from '../../base/errors.ts';
import { clampedInteger, type Options } from '../protocol/arguments.ts';
import type { Settings } from '../settings/settings.ts';
import type { Stream } from './stream.ts';
import { lowestId, readId, type StreamId } from './stream-id.ts';

/** How many steps `~` goes at once, unless LIMIT says otherwise. */
const usualSteps = 100;

export interface Trimming {
  /** How many entries may stay. */
  readonly maxLength: number;
  /** Entries before it go. */
  readonly minId: StreamId;
  readonly isApproximate: boolean;
  /** How many go at most; 0: any number, undefined: as many as is usual. */
  readonly limit: number | undefined;
}

/** Reads the options that XADD and XTRIM have in common. */
export class TrimmingOptions {
  #strategy: Omit<Trimming, 'limit'> | undefined;
  #limit: number | undefined;

  /** Steps over the next option if it is one of these. */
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

  /** undefined: nothing is to be trimmed, which is refused if it is needed. */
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

  /** Whether `~` follows. */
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
 * Returns how many entries are gone. With `~` the end of what goes is one of the steps that Redis
 * would take: there an entry belongs to a node with the others of its hundred
 * (`stream-node-max-entries`) since the stream began, if they are short, and whole nodes go.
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
