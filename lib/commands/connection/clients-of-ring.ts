/**
 * Runs CLIENT LIST, KILL and UNBLOCK on all members, because clients see the ring as a single Redis
 * server. In cluster mode these commands are local, since cluster clients query each node
 * themselves. They are also local inside a transaction, so members query each other by forwarding a
 * one-command transaction.
 */
import { CodecError } from '../../base/byte-reader.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/later.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { decodeReply } from '../../redis/resp/reply-codec.ts';
import type { Call, Handler } from '../core/command.ts';
import type { Ports } from '../core/ports.ts';
import { encodeBatch } from '../forwarding/delegated.ts';
import { isCluster } from '../settings/settings.ts';

/**
 * Wraps a CLIENT handler to run on every live member. `combine` merges the replies, with this
 * node's reply first.
 */
export function atAllMembers(
  handler: (call: Call, args: readonly Buffer[]) => Reply,
  whole: (replies: readonly Reply[]) => Reply,
): Handler {
  return (call, args) => {
    const { ports, batched } = call;
    const own = handler(call, args);
    if (batched || !ports.cluster.severalMembers || isCluster(ports)) return own;
    const commands = [[Buffer.from('client'), ...args.slice(1)]];
    const isCounted = ports.cluster.members.allSupport('script-lines');
    const body = encodeBatch({
      db: 0,
      r: undefined,
      w: undefined,
      watched: [],
      commands,
      isCounted,
    });
    const { members, selfId } = ports.cluster.ring();
    const others = members.filter(({ id, state }) => id !== selfId && state !== 'down');
    const answers = others.map(({ id }) => answerOf(ports, id, body));
    return Promise.all(answers).then((replies) => whole([own, ...replies.flat()]));
  };
}

/**
 * Returns the member's reply in an array, which is empty if the member is down or does not support
 * the command.
 */
async function answerOf(ports: Ports, peer: string, body: Buffer): Promise<readonly Reply[]> {
  try {
    const reply: MaybePromise<Reply> = andThen(ports.cluster.delegate(peer, body), decodeReply);
    const replies = await reply;
    return Array.isArray(replies) ? replies : [];
  } catch (error) {
    if (error instanceof RedisError || error instanceof CodecError) return [];
    throw error;
  }
}

export function sum(replies: readonly Reply[]): number {
  return replies.reduce<number>((all, one) => all + (typeof one === 'number' ? one : 0), 0);
}
