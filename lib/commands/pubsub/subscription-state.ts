/**
 * Creates and cleans up a client's subscription state. A subscribed RESP2 client may run only a few
 * commands.
 */
import { Deferred, type MaybePromise } from '../../base/maybe-promise.ts';
import {
  ClientSubscriptions,
  type SubscriptionKind,
  subscriptionKinds,
} from '../../cluster/pubsub/channels.ts';
import type { Subscriber } from '../../cluster/pubsub/topics.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { CommandContext } from '../core/command.ts';

/**
 * Returns the session's subscriptions, creating the set on first use. They are removed on
 * disconnect.
 */
export function ensureSubscriptions(
  { session, deps }: CommandContext,
  subscriber: Subscriber,
): ClientSubscriptions {
  if (session.subscriptions !== undefined) return session.subscriptions;
  const subscriptions = new ClientSubscriptions();
  session.subscriptions = subscriptions;
  session.onDisconnect(() => {
    for (const kind of subscriptionKinds)
      deps.connections.pubsub.unsubscribe(kind, subscriptions.names(kind), subscriber);
  });
  return subscriptions;
}

/**
 * Runs a transaction that may subscribe, and holds back incoming messages until after its reply.
 */
export function withMessagesDeferred(
  call: CommandContext,
  run: () => MaybePromise<Reply>,
): MaybePromise<Reply> {
  const client = call.deps.connections.clients.byId(call.session.id);
  if (client === undefined) return run();
  const subscriptions = ensureSubscriptions(call, client);
  const reply = new Deferred<Reply>();
  const resumeMessages = (): void => subscriptions.endSubscribe();
  subscriptions.beginSubscribe();
  reply.listen(resumeMessages, resumeMessages);
  reply.resolveWith(run);
  return reply;
}

export function unsubscribe(
  { session, deps }: CommandContext,
  kind: SubscriptionKind,
  name: Buffer,
): void {
  const client = deps.connections.clients.byId(session.id);
  if (client === undefined || session.subscriptions?.remove(kind, name) !== true) return;
  deps.connections.pubsub.unsubscribe(kind, [name], client);
}

/** Removes all subscriptions without sending confirmations, as RESET requires. */
export function unsubscribeFromAll(call: CommandContext): void {
  for (const kind of subscriptionKinds) {
    for (const name of call.session.subscriptions?.names(kind) ?? []) unsubscribe(call, kind, name);
  }
}
