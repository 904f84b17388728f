/** The admit stage in a ring. A client's request waits for a permit, and its timeout starts then. */

import { RedisError } from '../../../base/errors.ts';
import type { WaitTracker } from '../../../base/runtime/wait-tracker.ts';
import { estimateWorkMs } from '../../../cluster/transport/busy-periods.ts';
import type { Transport } from '../../../cluster/transport/transport.ts';
import { distinctSlots } from '../../../storage/records/record-key.ts';
import type { DeadlineDeps, WriteRequest } from '../requests/write-request.ts';
import { queueTimeouts } from '../requests/write-request.ts';
import type { Throttle } from './throttle.ts';

export interface AdmissionDeps extends DeadlineDeps {
  readonly longWaits: WaitTracker;
  readonly throttle: Throttle;
  readonly transport: Transport;
}

export interface AdmissionListener {
  /** Called when a request that had to wait has its permit. */
  onAdmitted(request: WriteRequest): void;
}

const overloadedMessage = 'CLUSTERDOWN this node is overloaded; nothing was written';

export class Admission {
  readonly #deps: AdmissionDeps;
  readonly #listener: AdmissionListener;

  constructor(deps: AdmissionDeps, listener: AdmissionListener) {
    this.#deps = deps;
    this.#listener = listener;
  }

  /** Returns false if the request must wait. */
  admit(request: WriteRequest): boolean {
    const { system, throttle } = this.#deps;
    request.slots = distinctSlots(request.recordKeys);
    request.arrivedAtMs = system.clock.monotonicMs();
    const isAdmitted = request.origin !== 'client' || throttle.tryAcquire();
    if (isAdmitted) this.#startTimeout(request, request.arrivedAtMs);
    else this.#awaitPermit(request);
    return isAdmitted;
  }

  release({ origin, sinceMs, slots }: WriteRequest): void {
    const { longWaits, system, throttle } = this.#deps;
    const nowMs = system.clock.monotonicMs();
    for (const slot of slots) longWaits.record('quorum', slot, sinceMs, nowMs);
    if (origin === 'client') throttle.release(nowMs - sinceMs);
  }

  #awaitPermit(request: WriteRequest): void {
    const { settings, system, throttle, transport } = this.#deps;
    request.sinceMs = request.arrivedAtMs;
    throttle.enqueue(request.slots[0] ?? 0, () => {
      const nowMs = system.clock.monotonicMs();
      // The client may have given up by now, and made later writes through another node.
      if (
        transport.busy.cutoffMs(nowMs) - request.arrivedAtMs >
        queueTimeouts * settings().timeoutMs
      ) {
        request.fail(new RedisError(overloadedMessage));
        return;
      }
      this.#startTimeout(request, nowMs);
      this.#listener.onAdmitted(request);
    });
  }

  #startTimeout(request: WriteRequest, nowMs: number): void {
    this.#deps.transport.announceBusy(
      estimateWorkMs(request.recordKeys.length, request.valueBytes),
    );
    request.startDeadline(this.#deps, nowMs);
  }
}
