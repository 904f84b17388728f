/**
 * The write pipeline. Every write, and every read that needs a transaction, follows `#drive`, on a
 * single node and in a ring. Each stage has a folder of the same name.
 *
 * A request has one commit mode per attempt (modes/), which supplies the rules of each stage. A stage
 * that has to wait calls the driver again when it has finished, so a request needs no promise other
 * than its result.
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Execution } from './execute/execution.ts';
import type { BatchLoad } from './load/batch-load.ts';
import { WriteGate } from './lock/write-gate.ts';
import type { CommitMode, Driver } from './modes/commit-mode.ts';
import type { CommitModes, CommitModesDeps } from './modes/commit-modes.ts';
import { chooseMode, createModes } from './modes/commit-modes.ts';
import type { Batch } from './requests/batch.ts';
import type { RequestListener, Submitter, WriteRequest } from './requests/write-request.ts';

/** The points at which the driver starts or resumes. From `claim` on, it moves a whole batch. */
type Stage = 'admit' | 'route' | 'lock' | 'claim' | 'load' | 'execute' | 'finish';

export class WritePipeline implements Driver, RequestListener, Submitter {
  readonly gate = new WriteGate();
  readonly #deps: CommitModesDeps;
  readonly #modes: CommitModes;

  constructor(deps: CommitModesDeps) {
    this.#deps = deps;
    this.#modes = createModes(deps, this);
  }

  submit<T>(request: WriteRequest<T>): MaybePromise<T> {
    request.enter(this);
    if (request.isRouted) this.#deps.counts.countRequest(request.isReadOnly);
    chooseMode(this.#deps, this.#modes, request).begin(request);
    this.#drive('admit', request);
    if (request.isPending && this.#modes[request.mode].mayExecuteLater(request))
      request.retainBuffers();
    return request.result.unwrapped;
  }

  /** Runs the stages from `from` on, until one of them has to wait. */
  #drive(from: Stage, request: WriteRequest, batch?: Batch, loaded?: BatchLoad): void {
    const mode = this.#modes[batch === undefined ? request.mode : batch.mode];
    let stage = from;
    let load = loaded;

    // Wait for capacity, and start the timeout.
    if (stage === 'admit') {
      if (!mode.admit(request)) return;
      stage = 'route';
    }

    // Choose the executor. If that is another node, the request continues in its pipeline.
    if (stage === 'route') {
      if (!mode.route(request)) return;
      stage = 'lock';
    }

    // Get exclusive access to the keys. Requests that wait for the same lock form a batch. Nothing
    // can interleave with a request that executes at once, so it needs no lock.
    if (batch === undefined) {
      const plainWrite = this.gate.isClosed ? undefined : mode.executeUnlocked(request);
      if (plainWrite !== undefined && this.#commit(mode, plainWrite)) return;
      load = mode.loadUnlocked(request);
      if (load === undefined) {
        mode.lock(request);
        return;
      }
      stage = 'execute';
    } else if (load === undefined) {
      // Fence the earlier coordinators of the batch's slots.
      if (stage === 'claim' && !mode.claim(batch)) return;

      // Bring the records into memory, at least as current as on a read quorum.
      const plainWrite = mode.executeUnloaded(batch);
      if (plainWrite === undefined) mode.createLoad(batch).start();
      else if (this.#commit(mode, plainWrite)) mode.finish(batch);
      return;
    }

    // Run the requests in order, each on the result of the previous one, and commit each. Their
    // replies follow when the commits end. If a run has found further keys, lock and load those too.
    if (stage === 'execute') {
      mode.executor.execute(load.records, (execution) => this.#commit(mode, execution));
      if (mode.extend(load) || !load.close()) return;
    }

    // Release the locks, and queue the requests that must run again.
    mode.finish(load.batch);
  }

  /** Returns false if the request has not ended, and must execute again under locks. */
  #commit(mode: CommitMode, execution: Execution): boolean {
    try {
      mode.commit(execution);
      return true;
    } catch (error) {
      return mode.executor.refuse(execution, error);
    }
  }

  reply<T>(request: WriteRequest<T>, value: T): void {
    request.finish();
    this.#modes[request.mode].release(request, true);
    if (request.result.isExpected) request.result.confirm();
    else request.result.resolve(value);
  }

  /** Ends a failed attempt. The request gets another if its mode's rules allow that. */
  replyWithError(request: WriteRequest, error: unknown): void {
    const mode = this.#modes[request.mode];
    if (mode.retry(request, error)) return;
    const failure = mode.errorToReport(request, error);
    const fallback = mode.fallbackFor(request, failure);
    request.finish();
    mode.release(request, false);
    if (fallback === undefined) {
      mode.countFailure(request, failure);
      request.result.reject(failure);
    } else {
      // The fallback submits requests of its own, which are counted instead.
      if (request.isRouted) this.#deps.counts.countRequest(request.isReadOnly, -1);
      request.result.resolveWith(fallback);
    }
  }

  onAdmitted(request: WriteRequest): void {
    this.#drive('route', request);
  }

  onRoutedHere(request: WriteRequest): void {
    this.#drive('lock', request);
  }

  relock(request: WriteRequest): void {
    this.#drive('lock', request);
  }

  onLocked(batch: Batch): void {
    if (!this.gate.holds(batch, this)) this.#drive('claim', batch.first, batch);
  }

  onClaimed(batch: Batch): void {
    this.#drive('load', batch.first, batch);
  }

  onLoaded(load: BatchLoad): void {
    this.#drive('execute', load.batch.first, load.batch, load);
  }

  onLoadClosed(load: BatchLoad): void {
    this.#drive('finish', load.batch.first, load.batch, load);
  }
}
