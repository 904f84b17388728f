/**
 * Handlers of the SUBSCRIBE and UNSUBSCRIBE families. Each name gets its own confirmation, which
 * includes the client's subscription count. Channels and patterns are counted together, and shard
 * channels separately.
 */
import { mapKey, ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen } from '../../base/maybe-promise.ts';
import type { ClientSubscriptions, SubscriptionKind } from '../../cluster/pubsub/channels.ts';
import { PushReply, type Reply, ReplySequence } from '../../redis/resp/reply.ts';
import type { Handler } from '../core/command.ts';
import type { Session } from '../session/session.ts';
import { ensureSubscriptions, unsubscribe } from './subscription-state.ts';

const verbs: { readonly [kind in SubscriptionKind]: readonly [on: string, off: string] } = {
  channel: ['subscribe', 'unsubscribe'],
  pattern: ['psubscribe', 'punsubscribe'],
  shard: ['ssubscribe', 'sunsubscribe'],
};

export function createSubscribeHandler(kind: SubscriptionKind): Handler {
  return (call, args) => {
    const { session, deps, batched } = call;
    if (kind === 'shard' && batched) {
      throw new RedisError("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client");
    }
    const names = args.slice(1).map(ownedCopy);
    const client = deps.connections.clients.byId(session.id);
    if (client === undefined) return new ReplySequence([]);
    const subscriptions = ensureSubscriptions(call, client);
    const unique = new Map(names.map((name) => [mapKey(name), name])).values();
    const newNames = [...unique].filter((name) => !subscriptions.has(kind, name));
    subscriptions.beginSubscribe();
    const propagated = deps.connections.pubsub.subscribe(
      kind,
      newNames,
      client,
      () => session.isDisconnected,
    );
    return andThen(propagated, () => {
      subscriptions.endSubscribe();
      return confirmSubscriptions(session, kind, names, subscriptions);
    });
  };
}

function confirmSubscriptions(
  session: Session,
  kind: SubscriptionKind,
  names: readonly Buffer[],
  subscriptions: ClientSubscriptions,
): Reply {
  if (session.isDisconnected) return new ReplySequence([]);
  return new ReplySequence(
    names.map((name) => {
      subscriptions.add(kind, name);
      return new PushReply([verbs[kind][0], name, subscriptionCount(subscriptions, kind)]);
    }),
  );
}

export function createUnsubscribeHandler(kind: SubscriptionKind): Handler {
  return (call, args) => {
    const subscriptions = call.session.subscriptions;
    const named = args.slice(1).map(ownedCopy);
    const names = named.length > 0 ? named : (subscriptions?.names(kind) ?? []);
    const verb = verbs[kind][1];
    if (names.length === 0)
      return new PushReply([verb, null, subscriptionCount(subscriptions, kind)]);
    return new ReplySequence(
      names.map((name) => {
        unsubscribe(call, kind, name);
        return new PushReply([verb, name, subscriptionCount(subscriptions, kind)]);
      }),
    );
  };
}

function subscriptionCount(
  subscriptions: ClientSubscriptions | undefined,
  kind: SubscriptionKind,
): number {
  if (subscriptions === undefined) return 0;
  return kind === 'shard'
    ? subscriptions.count('shard')
    : subscriptions.count('channel') + subscriptions.count('pattern');
}
