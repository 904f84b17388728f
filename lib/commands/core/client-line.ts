/**
 * A client as CLIENT LIST shows it. The line keeps every name of Redis 7 in its order, because
 * clients read it with one long pattern. What this server does not measure is 0 there.
 */
import type { Client } from '../session/clients.ts';
import { isSubscribed } from '../session/session.ts';
import { defaultName } from '../session/users.ts';
import type { ConnectionsPort, Ports } from './ports.ts';

type Around = Pick<Ports, 'connections' | 'system'>;

export function clientLine(ports: Around, client: Client): string {
  const { session } = client;
  const use = client.use();
  const nowMs = ports.system.clock.monotonicMs();
  const events = use.outputBytes > 0 ? 'rw' : 'r';
  const fields: readonly (readonly [string, string | number])[] = [
    ['id', session.id],
    ['addr', session.address],
    ['laddr', session.localAddress],
    ['fd', use.fd],
    ['name', session.name],
    ['age', Math.floor((nowMs - session.createdAtMs) / 1000)],
    ['idle', Math.floor(use.idleMs / 1000)],
    ['flags', flagsOf(ports.connections, client)],
    ['db', session.db],
    ['sub', session.subscriptions?.count('channel') ?? 0],
    ['psub', session.subscriptions?.count('pattern') ?? 0],
    ['ssub', session.subscriptions?.count('shard') ?? 0],
    ['multi', session.queue?.length ?? -1],
    ['qbuf', use.queryBytes],
    ['qbuf-free', 0],
    ['argv-mem', 0],
    ['multi-mem', session.queuedBytes],
    ['rbs', 0],
    ['rbp', 0],
    ['obl', 0],
    ['oll', use.pendingReplies],
    ['omem', use.outputBytes],
    ['tot-mem', use.queryBytes + use.outputBytes + session.queuedBytes],
    ['events', events],
    ['cmd', session.lastCommand === '' ? 'NULL' : session.lastCommand],
    ['user', Buffer.from(session.user?.name ?? defaultName, 'latin1').toString()],
    ['redir', session.caching?.redirect ?? -1],
    ['resp', session.protocol],
    ['lib-name', session.libraryName],
    ['lib-ver', session.libraryVersion],
  ];
  return fields.map(([name, value]) => `${name}=${value}`).join(' ');
}

/**
 * Redis' letters: O in MONITOR, P subscribed, x in MULTI, b waiting in a command, t keeps what it
 * reads, R for a client that is gone, B by prefix, c to be closed, e not evicted, T not touching.
 */
function flagsOf({ clients }: ConnectionsPort, client: Client): string {
  const { session } = client;
  const listener = session.caching?.redirect ?? 0;
  const letters = [
    session.isMonitor ? 'O' : '',
    isSubscribed(session) ? 'P' : '',
    session.queue !== undefined ? 'x' : '',
    session.isBlocked || session.isPaused ? 'b' : '',
    session.caching === undefined ? '' : 't',
    listener !== 0 && clients.byId(listener) === undefined ? 'R' : '',
    session.caching?.mode === 'bcast' ? 'B' : '',
    session.closing ? 'c' : '',
    session.noEvict ? 'e' : '',
    session.noTouch ? 'T' : '',
  ].join('');
  return letters === '' ? 'N' : letters;
}
