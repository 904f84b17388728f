/** The time that a unit of work over a ring has. */
import { RedisError } from '../base/errors.ts';
import { type Later, outcomeOf } from '../base/later.ts';
import { atDeadline } from '../coordinator/common/deadlines.ts';
import type { Parts } from '../coordinator/common/parts.ts';
import type { Timer } from '../runtime/ports.ts';

/** How long a record may take to be had or stored, where a unit turns out to need many. */
const recordMs = 1;
/** A timer of its own is not worth it for fewer. */
const manyRecords = 100;

/**
 * For how many times `request-timeout-ms` units may have their turn before one that waits for the
 * same keys. The node that has sent it waits for four.
 */
const queueRounds = 2;
/** The same for a key whose elements are being read from the disk: millions take seconds. */
const loadRounds = 2.5;

/** The deadline of a unit. */
export interface Deadline extends Timer {
  /** Begins anew once these answers are here: they take their own time, and so do many keys. */
  awaits(answers: Later<void>, keyCount: number): void;
  /** Begins anew: a decision on thousands of records may have taken all the time there was. */
  renew(recordCount: number): void;
  /** Begins anew because others have had their turn, unless it has waited for long. */
  advance(): void;
}

/** `isLoading`: whether the unit waits for elements that are being read. */
export function deadlineOf(
  parts: Pick<Parts, 'deadline' | 'settings' | 'system'>,
  isLoading: () => boolean,
  end: () => void,
): Deadline {
  const { system, settings } = parts;
  const { clock } = system;
  const sinceMs = clock.monotonicMs();
  const isWithin = (rounds: number): boolean =>
    clock.monotonicMs() - sinceMs < rounds * settings().timeoutMs;
  const expire = (): void => {
    if (isWithin(loadRounds) && isLoading()) renew(0);
    else end();
  };
  let timer: Timer = atDeadline(parts, 0, expire);
  const renew = (recordCount: number): void => {
    timer.cancel();
    timer =
      recordCount < manyRecords
        ? atDeadline(parts, 0, expire)
        : system.timers.after(settings().timeoutMs + recordCount * recordMs, expire);
  };
  return {
    cancel: () => timer.cancel(),
    renew,
    advance: () => {
      if (isWithin(queueRounds)) renew(0);
    },
    awaits: (answers, keyCount) => {
      timer.cancel();
      const goOn = (): void => renew(keyCount);
      outcomeOf(() => answers, goOn, goOn);
    },
  };
}

/** It has not happened. */
export function late(): RedisError {
  return new RedisError('CLUSTERDOWN the keys could not be had together in time');
}
