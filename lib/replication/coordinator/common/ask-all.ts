/** Sends a request to all members that are up, including this node. */
import { RedisError } from '../../../base/errors.ts';
import { Deferred, type MaybePromise } from '../../../base/later.ts';
import type { System } from '../../../base/runtime/ports.ts';
import type { AskingParts } from './parts.ts';

interface Ways<T> {
  /** Computes this node's own response. */
  readonly here: () => MaybePromise<T>;
  readonly decode: (body: Buffer) => T;
  /** Overrides the request timeout, for operations that divide it among several rounds. */
  readonly timeoutMs?: number;
}

interface Answered<T> {
  readonly member: number;
  readonly answer: T;
}

/** Returns the responses of all active members that are up. Members that fail are omitted. */
export async function askAll<T>(
  parts: AskingParts,
  kind: number,
  body: Buffer,
  ways: Ways<T>,
): Promise<readonly Answered<T>[]> {
  const { ring, transport, settings } = parts;
  const { timeoutMs = settings().timeoutMs } = ways;
  const asked = ring.active.map(async (member): Promise<Answered<T> | undefined> => {
    if (ring.isDown(member)) return undefined;
    const answer =
      member === ring.self
        ? inTime(parts, timeoutMs, ways.here)
        : transport.call(ring.idOf(member), kind, body, timeoutMs).then(ways.decode);
    return answer.then(
      (value): Answered<T> | undefined => ({ member, answer: value }),
      () => undefined,
    );
  });
  return (await Promise.all(asked)).filter((one) => one !== undefined);
}

/** Runs local work with a timeout, so that a slow local disk is treated like a slow peer. */
export function inTime<T>(
  { system }: { readonly system: System },
  timeoutMs: number,
  work: () => MaybePromise<T>,
): Deferred<T> {
  const answer = new Deferred<T>();
  const timer = system.timers.after(timeoutMs, () =>
    answer.reject(new RedisError('CLUSTERDOWN timed out waiting for the local disk')),
  );
  answer.resolveWith(work);
  const over = (): void => timer.cancel();
  answer.listen(over, over);
  return answer;
}
