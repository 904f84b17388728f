/** Sends a request to all members that are up, including this node. */
import { RedisError } from '../../base/errors.ts';
import { Deferred, type MaybePromise } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';

interface QueryOptions<T> {
  /** Computes this node's own response. */
  readonly runLocally: () => MaybePromise<T>;
  readonly decode: (body: Buffer) => T;
  /** Overrides the request timeout, for operations that divide it among several rounds. */
  readonly timeoutMs?: number;
}

interface MemberResponse<T> {
  readonly member: number;
  readonly response: T;
}

/** Returns the responses of all active members that are up. Members that fail are omitted. */
export async function queryAllMembers<T>(
  deps: PeerCallDeps,
  kind: number,
  body: Buffer,
  options: QueryOptions<T>,
): Promise<readonly MemberResponse<T>[]> {
  const { ring, transport, settings } = deps;
  const { timeoutMs = settings().timeoutMs } = options;
  const requests = ring.active.map(async (member): Promise<MemberResponse<T> | undefined> => {
    if (ring.isDown(member)) return undefined;
    const response =
      member === ring.self
        ? withDiskTimeout(deps, timeoutMs, options.runLocally)
        : transport.call(ring.idOf(member), kind, body, timeoutMs).then(options.decode);
    return response.then(
      (value): MemberResponse<T> | undefined => ({ member, response: value }),
      () => undefined,
    );
  });
  return (await Promise.all(requests)).filter((result) => result !== undefined);
}

/** Runs local work with a timeout, so that a slow local disk is treated like a slow peer. */
export function withDiskTimeout<T>(
  { system }: { readonly system: System },
  timeoutMs: number,
  work: () => MaybePromise<T>,
): Deferred<T> {
  const response = new Deferred<T>();
  const timer = system.timers.after(timeoutMs, () =>
    response.reject(new RedisError('CLUSTERDOWN timed out waiting for the local disk')),
  );
  response.resolveWith(work);
  const cancelTimer = (): void => timer.cancel();
  response.listen(cancelTimer, cancelTimer);
  return response;
}
