/**
 * Request deadlines: `request-timeout-ms`, extended for large values, which take longer to send and
 * store.
 */
import { RedisError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { System, Timer } from '../../../base/runtime/interfaces.ts';
import type { OperationSettings } from './deps.ts';
import type { TimeoutQueue } from './timeout-queue.ts';

/** The minimum throughput assumed of every link and disk. */
const bytesPerMs = 10_000;
/** Shorter extensions are ignored, to avoid a dedicated timer. */
const negligibleMs = 10;

export function timeoutForSize(
  { settings }: { readonly settings: () => OperationSettings },
  valueBytes: number,
): number {
  return settings().timeoutMs + Math.floor(valueBytes / bytesPerMs);
}

/**
 * Calls `run` at the deadline of a request with a value of this size, unless cancelled. `sinceMs`
 * is the request's start time on the monotonic clock.
 */
export function atDeadline(
  deps: {
    readonly deadline: TimeoutQueue;
    readonly settings: () => OperationSettings;
    readonly system: System;
  },
  valueBytes: number,
  run: () => void,
  sinceMs: number = deps.system.clock.monotonicMs(),
): Timer {
  if (valueBytes < negligibleMs * bytesPerMs) return deps.deadline.add({ onTimeout: run }, sinceMs);
  const elapsedMs = deps.system.clock.monotonicMs() - sinceMs;
  return deps.system.timers.after(Math.max(0, timeoutForSize(deps, valueBytes) - elapsedMs), run);
}

export const requestExpiredMessage = 'CLUSTERDOWN the request timed out before it could start';

/**
 * Wraps `run` so that it throws if called more than `timeoutMs` from now. Used for queued peer
 * requests: by then the sender has reported a timeout to its client, and later writes may have been
 * applied.
 */
export function withStartDeadline<T>(
  { clock }: Pick<System, 'clock'>,
  timeoutMs: number,
  run: () => MaybePromise<T>,
): () => MaybePromise<T> {
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  return () => {
    if (clock.monotonicMs() > deadlineMs) throw new RedisError(requestExpiredMessage);
    return run();
  };
}
