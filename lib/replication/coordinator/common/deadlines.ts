/**
 * How long a request may take: `request-timeout-ms`, and more for large values, which take time to
 * send and to store.
 */
import { RedisError } from '../../../base/errors.ts';
import type { Later } from '../../../base/later.ts';
import type { System, Timer } from '../../../base/runtime/ports.ts';
import type { DelayLine } from './delay-line.ts';
import type { OperationSettings } from './parts.ts';

/** The speed that every link and every disk should reach. */
const bytesPerMs = 10_000;
/** Shorter extra times are not worth a timer. */
const negligibleMs = 10;

export function timeoutFor(
  { settings }: { readonly settings: () => OperationSettings },
  valueBytes: number,
): number {
  return settings().timeoutMs + Math.floor(valueBytes / bytesPerMs);
}

/**
 * Runs once the time for a value of this size is over, unless it is cancelled. `sinceMs`: when that
 * time began, by the monotonic clock.
 */
export function atDeadline(
  parts: {
    readonly deadline: DelayLine;
    readonly settings: () => OperationSettings;
    readonly system: System;
  },
  valueBytes: number,
  run: () => void,
  sinceMs: number = parts.system.clock.monotonicMs(),
): Timer {
  if (valueBytes < negligibleMs * bytesPerMs) return parts.deadline.add({ waited: run }, sinceMs);
  const passedMs = parts.system.clock.monotonicMs() - sinceMs;
  return parts.system.timers.after(Math.max(0, timeoutFor(parts, valueBytes) - passedMs), run);
}

export const tooLate = 'CLUSTERDOWN the request came too late';

/**
 * `run`, for a request of another node that may have to wait here. Its sender gives it up after
 * `forMs`: its client has been told so, and later writes may have come, so it must not begin then.
 */
export function whileAwaited<T>(
  { clock }: Pick<System, 'clock'>,
  forMs: number,
  run: () => Later<T>,
): () => Later<T> {
  const endAtMs = clock.monotonicMs() + forMs;
  return () => {
    if (clock.monotonicMs() > endAtMs) throw new RedisError(tooLate);
    return run();
  };
}
