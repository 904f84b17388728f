/**
 * Runs CLIENT LIST, KILL and UNBLOCK on all members, because clients see the ring as a single Redis
 * server. In cluster mode these commands are local, since cluster clients query each node
 * themselves. They are also local inside a transaction, so members query each other by forwarding a
 * one-command transaction.
 */

import { CodecError } from '../../base/byte-reader.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { decodeReply } from '../../redis/resp/reply-codec.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import type { CommandDeps } from '../core/deps.ts';
import { encodeBatch } from '../forwarding/forwarded-batch.ts';
import { isClusterEnabled } from '../settings/settings.ts';

/**
 * Wraps a CLIENT handler to run on every live member. `combine` merges the replies, with this
 * node's reply first.
 */
export function runOnAllMembers(
  handler: (call: CommandContext, args: readonly Buffer[]) => Reply,
  combine: (replies: readonly Reply[]) => Reply,
): Handler {
  return (call, args) => {
    const { deps, batched } = call;
    const localReply = handler(call, args);
    if (batched || !deps.cluster.isMultiNode || isClusterEnabled(deps)) return localReply;
    const asked = queryOtherMembers(deps, [Buffer.from('client'), ...args.slice(1)]);
    return asked.then((replies) => combine([localReply, ...replies.flat()]));
  };
}

/** Runs a command on the other members that are not down. See `queryPeer` for each result. */
export function queryOtherMembers(
  deps: CommandDeps,
  command: readonly Buffer[],
): Promise<readonly (readonly Reply[])[]> {
  const quorums = { r: undefined, w: undefined };
  const body = encodeBatch({
    db: 0,
    ...quorums,
    watched: [],
    commands: [command],
    isCounted: true,
  });
  const { members, selfId } = deps.cluster.ring();
  const others = members.filter(({ id, state }) => id !== selfId && state !== 'down');
  return Promise.all(others.map(({ id }) => queryPeer(deps, id, body)));
}

/**
 * Returns the member's reply in an array, which is empty if the member is down or does not support
 * the command.
 */
async function queryPeer(
  ports: CommandDeps,
  peer: string,
  body: Buffer,
): Promise<readonly Reply[]> {
  try {
    const reply: MaybePromise<Reply> = andThen(ports.cluster.forward(peer, body), decodeReply);
    const replies = await reply;
    return Array.isArray(replies) ? replies : [];
  } catch (error) {
    if (error instanceof RedisError || error instanceof CodecError) return [];
    throw error;
  }
}

export function sumIntegerReplies(replies: readonly Reply[]): number {
  return replies.reduce<number>(
    (total, reply) => total + (typeof reply === 'number' ? reply : 0),
    0,
  );
}
