/** Closes a connection when its user is deleted or loses access to a subscribed channel. */

import { allowsChannel } from '../../redis/acl/access-check.ts';
import type { Client, Clients } from '../session/clients.ts';
import type { Session } from '../session/session.ts';
import type { User } from '../session/users.ts';

export function disconnectUser(clients: Clients, user: User, caller: Session | undefined): void {
  for (const client of clientsOf(clients, user)) {
    client.session.authenticated = false;
    disconnect(client, caller);
  }
}

export function disconnectForbiddenSubscribers(
  clients: Clients,
  user: User,
  caller: Session | undefined,
): void {
  if (user.restrictions === undefined) return;
  const { selectors } = user.restrictions;
  const maySubscribe = (channel: Buffer, isPattern: boolean): boolean =>
    selectors.some((selector) => allowsChannel(selector, { channel, isPattern }));
  for (const client of clientsOf(clients, user)) {
    const subscriptions = client.session.subscriptions;
    const isForbidden = (['channel', 'pattern', 'shard'] as const).some((kind) =>
      subscriptions?.names(kind).some((name) => !maySubscribe(name, kind === 'pattern')),
    );
    if (isForbidden) disconnect(client, caller);
  }
}

function clientsOf(clients: Clients, user: User): readonly Client[] {
  return clients.all().filter(({ session }) => session.user === user);
}

/** The caller's own connection is closed only after its reply has been sent. */
function disconnect(client: Client, caller: Session | undefined): void {
  if (client.session === caller) caller.closing = true;
  else client.kill('now');
}
