/** The time that a unit of work over a ring has. */
import { RedisError } from '../../base/errors.ts';
import { type Later, outcomeOf } from '../../base/later.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import type { DelayLine, Waiting } from '../coordinator/common/delay-line.ts';
import type { OperationSettings } from '../coordinator/common/parts.ts';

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

/** A unit, as its deadline sees it. */
export interface Timed {
  /** When it came, by the monotonic clock. */
  readonly sinceMs: number;
  /** Whether it waits for elements that are being read. */
  isLoading(): boolean;
  timeOut(): void;
}

export class UnitDeadline implements Timer, Waiting {
  readonly #parts: {
    readonly deadline: DelayLine;
    readonly settings: () => OperationSettings;
    readonly system: System;
  };
  readonly #unit: Timed;
  #timer: Timer;

  constructor(
    parts: {
      readonly deadline: DelayLine;
      readonly settings: () => OperationSettings;
      readonly system: System;
    },
    unit: Timed,
  ) {
    this.#parts = parts;
    this.#unit = unit;
    this.#timer = parts.deadline.add(this, unit.sinceMs);
  }

  cancel(): void {
    this.#timer.cancel();
  }

  /** Begins anew: a decision on thousands of records may have taken all the time there was. */
  renew(recordCount: number): void {
    const { deadline, settings, system } = this.#parts;
    this.cancel();
    this.#timer =
      recordCount < manyRecords
        ? deadline.add(this)
        : system.timers.after(settings().timeoutMs + recordCount * recordMs, () => this.waited());
  }

  /** Begins anew because others have had their turn, unless it has waited for long. */
  advance(): void {
    if (this.#isWithin(queueRounds)) this.renew(0);
  }

  /** Begins anew once these answers are here: they take their own time, and so do many keys. */
  awaits(answers: Later<void>, keyCount: number): void {
    this.cancel();
    const goOn = (): void => this.renew(keyCount);
    outcomeOf(() => answers, goOn, goOn);
  }

  waited(): void {
    if (this.#isWithin(loadRounds) && this.#unit.isLoading()) this.renew(0);
    else this.#unit.timeOut();
  }

  #isWithin(rounds: number): boolean {
    const { settings, system } = this.#parts;
    return system.clock.monotonicMs() - this.#unit.sinceMs < rounds * settings().timeoutMs;
  }
}

/** It has not happened. */
export function late(): RedisError {
  return new RedisError('CLUSTERDOWN the keys could not be had together in time');
}
