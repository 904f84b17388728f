/** Connections end when their user is deleted, or may no longer hear what they listen to. */
import { allowsChannel } from '../../redis/acl/decision.ts';
import type { Call } from '../command.ts';
import type { Client } from '../ports.ts';
import type { User } from '../users.ts';

export function endConnectionsOf(call: Call, user: User): void {
  for (const client of clientsOf(call, user)) {
    client.session.authenticated = false;
    end(call, client);
  }
}

export function endForbiddenSubscribers(call: Call, user: User): void {
  if (user.limits === undefined) return;
  const { selectors } = user.limits;
  const mayHear = (channel: Buffer, isPattern: boolean): boolean =>
    selectors.some((selector) => allowsChannel(selector, { channel, isPattern }));
  for (const client of clientsOf(call, user)) {
    const held = client.session.subscriptions;
    const isForbidden = (['channel', 'pattern', 'shard'] as const).some((kind) =>
      held?.names(kind).some((name) => !mayHear(name, kind === 'pattern')),
    );
    if (isForbidden) end(call, client);
  }
}

function clientsOf({ ports }: Call, user: User): readonly Client[] {
  return ports.clients.all().filter(({ session }) => session.user === user);
}

/** One's own connection has its answer first. */
function end({ session }: Call, client: Client): void {
  if (client.session === session) session.closing = true;
  else client.kill('now');
}
