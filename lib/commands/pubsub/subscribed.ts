/**
 * Creates and cleans up a client's subscription state. A subscribed RESP2 client may run only a few
 * commands.
 */
import { Deferred, type MaybePromise } from '../../base/later.ts';
import {
  ClientSubscriptions,
  type SubscriptionKind,
  subscriptionKinds,
} from '../../cluster/pubsub/channels.ts';
import type { Subscriber } from '../../cluster/pubsub/topics.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { Call } from '../core/command.ts';

/**
 * Returns the session's subscriptions, creating the set on first use. They are removed on
 * disconnect.
 */
export function subscriptionsOf(
  { session, ports }: Call,
  subscriber: Subscriber,
): ClientSubscriptions {
  if (session.subscriptions !== undefined) return session.subscriptions;
  const held = new ClientSubscriptions();
  session.subscriptions = held;
  session.onLeave(() => {
    for (const kind of subscriptionKinds)
      ports.connections.pubsub.unsubscribe(kind, held.names(kind), subscriber);
  });
  return held;
}

/**
 * Runs a transaction that may subscribe, and holds back incoming messages until after its reply.
 */
export function beforeMessages(call: Call, run: () => MaybePromise<Reply>): MaybePromise<Reply> {
  const client = call.ports.connections.clients.byId(call.session.id);
  if (client === undefined) return run();
  const held = subscriptionsOf(call, client);
  const reply = new Deferred<Reply>();
  const opened = (): void => held.endSubscribe();
  held.beginSubscribe();
  reply.listen(opened, opened);
  reply.resolveWith(run);
  return reply;
}

export function unsubscribe({ session, ports }: Call, kind: SubscriptionKind, name: Buffer): void {
  const client = ports.connections.clients.byId(session.id);
  if (client === undefined || session.subscriptions?.remove(kind, name) !== true) return;
  ports.connections.pubsub.unsubscribe(kind, [name], client);
}

/** Removes all subscriptions without sending confirmations, as RESET requires. */
export function unsubscribeFromAll(call: Call): void {
  for (const kind of subscriptionKinds) {
    for (const name of call.session.subscriptions?.names(kind) ?? []) unsubscribe(call, kind, name);
  }
}
