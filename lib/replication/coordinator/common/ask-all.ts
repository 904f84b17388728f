/** One question to all members that are there, this node among them. */
import { RedisError } from '../../../base/errors.ts';
import { Deferred, type Later } from '../../../base/later.ts';
import type { System } from '../../../base/runtime/ports.ts';
import type { AskingParts } from './parts.ts';

interface Ways<T> {
  /** The answer of this node itself. */
  readonly here: () => Later<T>;
  readonly decode: (body: Buffer) => T;
  /** The time of this round, if it shares the time of the request with others. */
  readonly timeoutMs?: number;
}

interface Answered<T> {
  readonly member: number;
  readonly answer: T;
}

/** The answers of all members that are up and active, without those that fail. */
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

/** This node's own disk has as much time as a peer has. */
export function inTime<T>(
  { system }: { readonly system: System },
  timeoutMs: number,
  work: () => Later<T>,
): Deferred<T> {
  const answer = new Deferred<T>();
  const timer = system.timers.after(timeoutMs, () =>
    answer.fail(new RedisError('CLUSTERDOWN the disk here is slow')),
  );
  answer.follow(work);
  const over = (): void => timer.cancel();
  answer.listen(over, over);
  return answer;
}
