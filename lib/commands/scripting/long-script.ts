/**
 * Lets a script finish after it has passed `busy-reply-threshold`.
 *
 * A transaction runs within one tick, so the node can answer other clients only by undoing the run. The
 * script then starts again as a resumable run, which is suspended every `sliceMs`. Each slice belongs to
 * a new attempt of the transaction, and its changes are undone too. The result of that run is therefore
 * valid only if no earlier slice has used data. Otherwise the run merely shows that the script ends, and
 * how soon, and the script is run once more without interruption. If that takes too long as well, the
 * next run may take four times as long.
 */

import { notLoaded } from '../../base/errors.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import type { ScriptKind } from '../../cluster/scripts/script-exchange.ts';
import type { ResumableRun, ScriptFlag, ScriptReply, ScriptRun } from '../../redis/lua/host.ts';
import { ScriptMemoryMonitor } from '../../redis/lua/memory-monitor.ts';
import type { CommandContext } from '../core/command.ts';
import type { BusyScript } from '../session/busy-scripts.ts';
import type { Session } from '../session/session.ts';
import { currentTransaction } from '../transactions/atomic-handler.ts';

const sliceMs = 50;
const slicePauseMs = 5;
/** A script overruns its time slice while it is inside `pcall`, a coroutine or a slow command. */
const maxOverrunMs = 1000;
const limitGrowth = 4;
const minLimitMs = 1000;
/** Gives a client that has just received BUSY the time to send SCRIPT KILL. */
const runPauseMs = 200;
/** How long the next attempt may take to lock and load its keys. */
const attemptMs = 1000;

/** Ends a run whose time is up, or a resumable run that would read what it has written and lost. */
export class Interruption extends Error {}

/** One run or slice of a script, and what it has done. */
export interface ObservedRun extends ScriptRun {
  readonly hasWritten: boolean;
  /** True if it has run any command except TIME, or has logged anything. */
  readonly hasEffects: boolean;
  readonly elapsedMs: number;
}

export interface RunLimits {
  readonly limitMs: number;
  /**
   * The length of a slice. `limitMs` then counts from the first check after the slice has ended, so that
   * a pause of the process is not mistaken for a script that cannot be suspended.
   */
  readonly sliceMs?: number;
  readonly mayUseData: boolean;
  /** Shared by the slices of one run. */
  readonly memory?: ScriptMemoryMonitor;
}

/** An EVAL script or a library function. */
export interface Runnable {
  readonly kind: ScriptKind;
  readonly flags: ReadonlySet<ScriptFlag> | undefined;
  run(run: ScriptRun): ScriptReply;
  startResumable(): ResumableRun;
}

/** The state of one script across the attempts of its transaction. */
export class LongScript implements BusyScript {
  readonly kind: ScriptKind;
  readonly session: Session;
  hasWritten = false;
  isKilled = false;
  readonly #name: string;
  readonly #memory: ScriptMemoryMonitor;
  #pauses = 0;
  /** The time limit of the next uninterrupted run. */
  #limitMs: number;
  /** Undefined once the script has to run without interruption. */
  #resumable: ResumableRun | undefined;
  #sliced = { ms: 0, hasWritten: false, hasEffects: false };

  /** `name` is unique within the transaction. */
  constructor(
    { deps, session }: CommandContext,
    runnable: Runnable,
    name: string,
    thresholdMs: number,
  ) {
    this.kind = runnable.kind;
    this.session = session;
    this.#name = name;
    this.#memory = new ScriptMemoryMonitor(() => deps.server.process().usedMemoryBytes);
    this.#limitMs = Math.max(minLimitMs, limitGrowth * thresholdMs);
    this.#resumable = runnable.startResumable();
  }

  /** Returns the script's result, or else aborts the attempt. */
  continue(
    call: CommandContext,
    runnable: Runnable,
    createRun: (limits: RunLimits) => ObservedRun,
  ): ScriptReply {
    call.busyScripts.remove(this);
    if (this.isKilled)
      return { kind: 'error', text: 'ERR Script killed by user with SCRIPT KILL...' };
    const resumable = this.#resumable;
    if (resumable !== undefined) {
      const mayUseData = !this.#sliced.hasWritten;
      const limits = { limitMs: maxOverrunMs, sliceMs, mayUseData, memory: this.#memory };
      return this.#runSlice(call, resumable, createRun(limits));
    }
    const run = createRun({ limitMs: this.#limitMs, mayUseData: true });
    try {
      return runnable.run(run);
    } catch (error) {
      if (!(error instanceof Interruption)) return this.#rethrow(call, error);
      this.#limitMs *= limitGrowth;
      return this.pauseAfter(call, run, runPauseMs);
    }
  }

  #runSlice(call: CommandContext, resumable: ResumableRun, run: ObservedRun): ScriptReply {
    const earlier = this.#sliced;
    this.#resumable = undefined;
    try {
      const result = resumable.resume(run, () => run.elapsedMs >= sliceMs);
      // The run has gone on with guessed values.
      if (currentTransaction(call).isSpeculative) throw notLoaded;
      if (result === undefined) this.#resumable = resumable;
      else if (!earlier.hasEffects && !resumable.isDisturbed) return result;
    } catch (error) {
      if (!(error instanceof Interruption)) return this.#rethrow(call, error);
    }
    this.#sliced = {
      ms: earlier.ms + run.elapsedMs,
      hasWritten: earlier.hasWritten || run.hasWritten,
      hasEffects: earlier.hasEffects || run.hasEffects,
    };
    this.#limitMs = Math.max(this.#limitMs, 2 * this.#sliced.ms);
    return this.pauseAfter(call, run, slicePauseMs);
  }

  /** A script that lacks a key stays busy while the key is loaded. */
  #rethrow({ busyScripts }: CommandContext, error: unknown): never {
    if (error === notLoaded) busyScripts.expect(this, attemptMs);
    throw error;
  }

  /** Aborts the attempt. The transaction runs again after `pauseMs`. */
  pauseAfter(call: CommandContext, run: ObservedRun, pauseMs: number = slicePauseMs): never {
    const { busyScripts, deps } = call;
    this.hasWritten ||= run.hasWritten;
    this.#pauses += 1;
    busyScripts.expect(this, pauseMs + attemptMs);
    deps.health.announceBusy(pauseMs + attemptMs);
    currentTransaction(call).memoize(`pause ${this.#pauses} of ${this.#name}`, () =>
      sleepFor(deps.system.timers, pauseMs),
    );
    throw notLoaded;
  }
}
