/** What one client is subscribed to, and its end. In RESP2 such a client may say little else. */
import { Deferred, type Later } from '../../base/later.ts';
import {
  type ClientKind,
  ClientSubscriptions,
  clientKinds,
} from '../../cluster/pubsub/channels.ts';
import type { Subscriber } from '../../cluster/pubsub/topics.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { Call } from '../core/command.ts';

/** Ends with the connection. */
export function subscriptionsOf(
  { session, ports }: Call,
  subscriber: Subscriber,
): ClientSubscriptions {
  if (session.subscriptions !== undefined) return session.subscriptions;
  const held = new ClientSubscriptions();
  session.subscriptions = held;
  session.onLeave(() => {
    for (const kind of clientKinds)
      ports.connections.pubsub.unsubscribe(kind, held.names(kind), subscriber);
  });
  return held;
}

/** Runs a transaction that may subscribe. Messages that come meanwhile go behind its reply. */
export function beforeMessages(call: Call, run: () => Later<Reply>): Later<Reply> {
  const client = call.ports.connections.clients.byId(call.session.id);
  if (client === undefined) return run();
  const held = subscriptionsOf(call, client);
  const reply = new Deferred<Reply>();
  const opened = (): void => held.opened();
  held.opens();
  reply.listen(opened, opened);
  reply.follow(run);
  return reply;
}

export function unsubscribe({ session, ports }: Call, kind: ClientKind, name: Buffer): void {
  const client = ports.connections.clients.byId(session.id);
  if (client === undefined || session.subscriptions?.remove(kind, name) !== true) return;
  ports.connections.pubsub.unsubscribe(kind, [name], client);
}

/** Without a word to the client (RESET). */
export function unsubscribeFromAll(call: Call): void {
  for (const kind of clientKinds) {
    for (const name of call.session.subscriptions?.names(kind) ?? []) unsubscribe(call, kind, name);
  }
}
