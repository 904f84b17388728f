import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { OperationSettings } from '../quorum/deps.ts';
import type { TimeoutQueue } from './timeout-queue.ts';

/** The minimum throughput assumed of every link and disk. */
const bytesPerMs = 10_000;
/** Shorter extensions are ignored, to avoid a dedicated timer. */
const negligibleMs = 10;

export function timeoutForSize(
  { settings }: { readonly settings: () => OperationSettings },
  valueBytes: number,
): number {
  return settings().timeoutMs + transferMs(valueBytes);
}

export function transferMs(bytes: number): number {
  return Math.floor(bytes / bytesPerMs);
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
