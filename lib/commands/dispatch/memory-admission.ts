/** Decides, by the rules of Redis, which requests may start while a node is at `maxmemory`. */

import { RedisError, StoreError } from '../../base/errors.ts';
import { andThen, isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import type { CommandContext } from '../core/command.ts';
import type { CommandMetadata } from '../metadata/command-metadata.ts';
import { isRedis74 } from '../protocol/redis-version.ts';
import { flagsOfFunction } from '../scripting/functions.ts';
import { requiresRoom } from '../scripting/run-script.ts';
import { flagsOfScript } from '../scripting/scripts.ts';
import type { QueuedRequest, Session } from '../session/session.ts';

/**
 * A command that `requires` room is refused without it. A script without flags `prefers` room: it
 * waits for it, but then runs in any case, because it may only read or delete.
 */
type Need = 'requires' | 'prefers' | 'none';

const leavesMulti: ReadonlySet<string> = new Set(['exec', 'discard', 'quit', 'reset']);

/** False if `maxmemory` can neither delay nor refuse the request. */
export function mayNeedRoom(session: Session, entry: CommandMetadata): boolean {
  return entry.addsData || entry.isScript || session.queue !== undefined;
}

/** Returns false if the request must be refused. The arguments must outlive the result. */
export function admitAtLimit(call: CommandContext, request: QueuedRequest): MaybePromise<boolean> {
  const { session, deps } = call;
  const { fullName } = request.entry;
  if (session.queue === undefined) return awaitRoom(call, [request]);
  if (fullName === 'exec') return session.queueFailed || awaitRoom(call, session.queue);
  if (leavesMulti.has(fullName) || !deps.memory.isFull(keysOf(request))) return true;
  // Redis 7.0 queues nothing at the limit, because the queue itself takes memory.
  return isRedis74(deps) && andThen(needOf(call, request), (need) => need !== 'requires');
}

function awaitRoom(
  call: CommandContext,
  commands: readonly QueuedRequest[],
): MaybePromise<boolean> {
  const found = commands.map((command) => needOf(call, command));
  return andThen(found.some(isPromise) ? Promise.all(found) : (found as Need[]), (needs) => {
    const adding = commands.filter((_, at) => needs[at] !== 'none');
    if (adding.length === 0) return true;
    const hasRoom = call.deps.memory.hasRoom(adding.flatMap(keysOf));
    return needs.includes('requires') ? hasRoom : andThen(hasRoom, () => true);
  });
}

function keysOf({ entry, args }: QueuedRequest): readonly Buffer[] {
  return entry.keysOf(args);
}

function needOf(call: CommandContext, { entry, args }: QueuedRequest): MaybePromise<Need> {
  if (!entry.isScript) return entry.addsData ? 'requires' : 'none';
  // The command reports an invalid or unreadable script when it runs.
  const onError = (error: unknown): Need => {
    if (error instanceof RedisError || error instanceof StoreError) return 'none';
    throw error;
  };
  try {
    const flags = entry.fullName.startsWith('fcall')
      ? flagsOfFunction(call, args)
      : flagsOfScript(call, entry, args);
    const need = andThen(flags, (found): Need => {
      if (found === undefined) return entry.mayWrite ? 'prefers' : 'none';
      return requiresRoom(found) ? 'requires' : 'none';
    });
    return isPromise(need) ? need.then(undefined, onError) : need;
  } catch (error) {
    return onError(error);
  }
}
