/**
 * Formats one line of CLIENT LIST. The line has every Redis 7 field in the same order, because some
 * clients parse it with a single regular expression. Fields that this server does not measure are
 * 0.
 */
import { isRedis74 } from '../protocol/redis-version.ts';
import type { Client } from '../session/clients.ts';
import { isSubscribed } from '../session/session.ts';
import { defaultUserName } from '../session/users.ts';
import type { CommandDeps, ConnectionsDeps } from './deps.ts';

type ClientLineDeps = Pick<CommandDeps, 'connections' | 'system' | 'settings'>;

export function formatClientInfo(ports: ClientLineDeps, client: Client): string {
  const { session } = client;
  const usage = client.use();
  const nowMs = ports.system.clock.monotonicMs();
  const events = usage.outputBytes > 0 ? 'rw' : 'r';
  const fields: readonly (readonly [string, string | number])[] = [
    ['id', session.id],
    ['addr', session.address],
    ['laddr', session.localAddress],
    ['fd', usage.fd],
    ['name', session.name],
    ['age', Math.floor((nowMs - session.createdAtMs) / 1000)],
    ['idle', Math.floor(usage.idleMs / 1000)],
    ['flags', flagsOf(ports.connections, client)],
    ['db', session.db],
    ['sub', session.subscriptions?.count('channel') ?? 0],
    ['psub', session.subscriptions?.count('pattern') ?? 0],
    ['ssub', session.subscriptions?.count('shard') ?? 0],
    ['multi', session.queue?.length ?? -1],
    ...(isRedis74(ports) ? [['watch', session.watched?.size ?? 0] as const] : []),
    ['qbuf', usage.queryBytes],
    ['qbuf-free', 0],
    ['argv-mem', 0],
    ['multi-mem', session.queuedBytes],
    ['rbs', 0],
    ['rbp', 0],
    ['obl', 0],
    ['oll', usage.pendingReplies],
    ['omem', usage.outputBytes],
    ['tot-mem', usage.queryBytes + usage.outputBytes + session.queuedBytes],
    ['events', events],
    ['cmd', session.lastCommand === '' ? 'NULL' : session.lastCommand],
    ['user', Buffer.from(session.user?.name ?? defaultUserName, 'latin1').toString()],
    ['redir', session.caching?.redirect ?? -1],
    ['resp', session.protocol],
    ['lib-name', session.libraryName],
    ['lib-ver', session.libraryVersion],
  ];
  return fields.map(([name, value]) => `${name}=${value}`).join(' ');
}

/**
 * Returns Redis' client flags: O monitor, P subscriber, x in MULTI, b blocked, t tracking enabled,
 * R tracking redirect target is gone, B broadcast tracking, c closing, e no-evict, T no-touch.
 */
function flagsOf({ clients }: ConnectionsDeps, client: Client): string {
  const { session } = client;
  const redirectId = session.caching?.redirect ?? 0;
  const letters = [
    session.isMonitor ? 'O' : '',
    isSubscribed(session) ? 'P' : '',
    session.queue !== undefined ? 'x' : '',
    session.isBlocked || session.isPaused ? 'b' : '',
    session.caching === undefined ? '' : 't',
    redirectId !== 0 && clients.byId(redirectId) === undefined ? 'R' : '',
    session.caching?.mode === 'bcast' ? 'B' : '',
    session.closing ? 'c' : '',
    session.noEvict ? 'e' : '',
    session.noTouch ? 'T' : '',
  ].join('');
  return letters === '' ? 'N' : letters;
}
