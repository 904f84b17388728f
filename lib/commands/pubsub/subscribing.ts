/**
 * Handlers of the SUBSCRIBE and UNSUBSCRIBE families. Each name gets its own confirmation, which
 * includes the client's subscription count. Channels and patterns are counted together, and shard
 * channels separately.
 */
import { mapKey, ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen } from '../../base/later.ts';
import type { ClientSubscriptions, SubscriptionKind } from '../../cluster/pubsub/channels.ts';
import { PushReply, type Reply, ReplySequence } from '../../redis/resp/reply.ts';
import type { Handler } from '../core/command.ts';
import type { Session } from '../session/session.ts';
import { subscriptionsOf, unsubscribe } from './subscribed.ts';

const verbs: { readonly [kind in SubscriptionKind]: readonly [on: string, off: string] } = {
  channel: ['subscribe', 'unsubscribe'],
  pattern: ['psubscribe', 'punsubscribe'],
  shard: ['ssubscribe', 'sunsubscribe'],
};

export function subscribeTo(kind: SubscriptionKind): Handler {
  return (call, args) => {
    const { session, ports, batched } = call;
    if (kind === 'shard' && batched) {
      throw new RedisError("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client");
    }
    const names = args.slice(1).map(ownedCopy);
    const client = ports.connections.clients.byId(session.id);
    if (client === undefined) return new ReplySequence([]);
    const held = subscriptionsOf(call, client);
    const unique = new Map(names.map((name) => [mapKey(name), name])).values();
    const fresh = [...unique].filter((name) => !held.has(kind, name));
    held.beginSubscribe();
    const heard = ports.connections.pubsub.subscribe(kind, fresh, client, () => session.isGone);
    return andThen(heard, () => {
      held.endSubscribe();
      return confirmed(session, kind, names, held);
    });
  };
}

function confirmed(
  session: Session,
  kind: SubscriptionKind,
  names: readonly Buffer[],
  held: ClientSubscriptions,
): Reply {
  if (session.isGone) return new ReplySequence([]);
  return new ReplySequence(
    names.map((name) => {
      held.add(kind, name);
      return new PushReply([verbs[kind][0], name, countOf(held, kind)]);
    }),
  );
}

export function unsubscribeFrom(kind: SubscriptionKind): Handler {
  return (call, args) => {
    const held = call.session.subscriptions;
    const named = args.slice(1).map(ownedCopy);
    const names = named.length > 0 ? named : (held?.names(kind) ?? []);
    const verb = verbs[kind][1];
    if (names.length === 0) return new PushReply([verb, null, countOf(held, kind)]);
    return new ReplySequence(
      names.map((name) => {
        unsubscribe(call, kind, name);
        return new PushReply([verb, name, countOf(held, kind)]);
      }),
    );
  };
}

function countOf(held: ClientSubscriptions | undefined, kind: SubscriptionKind): number {
  if (held === undefined) return 0;
  return kind === 'shard' ? held.count('shard') : held.count('channel') + held.count('pattern');
}
