/**
 * The commands of the Sentinel port. The port may have no password while the data port has one, so
 * nothing here may reach the keys, the configuration or the data port's clients and channels.
 */

import { assert } from '../../base/assert.ts';
import { RedisError } from '../../base/errors.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import type { CommandDeps, ConnectionsDeps } from '../core/deps.ts';
import { redisVersionOf } from '../protocol/redis-version.ts';
import { masterNames } from '../sentinel/sentinel-addresses.ts';
import {
  recordsOf,
  requireSentinelOperator,
  sentinelCommand,
} from '../sentinel/sentinel-command.ts';
import { createInfoHandler } from '../server/info.ts';
import type { Settings } from '../settings/settings.ts';
import { Dispatcher } from './dispatcher.ts';
import { commandTable } from './table.ts';

const clientSubcommands = ['id', 'getname', 'setname', 'setinfo', 'info', 'list', 'kill', 'help'];
/** Limits the memory of a connection. Redis Sentinel has fewer than 50 channels. */
const maxSubscriptions = 128;
const maxChannelBytes = 256;

const info = createInfoHandler({
  server: {
    title: 'Server',
    fields: ({ deps, session }) => [
      ['redis_version', redisVersionOf(deps).text],
      ['redis_mode', 'sentinel'],
      ['redynamo_version', deps.server.version],
      ['run_id', deps.server.runId],
      ['tcp_port', session.localAddress.replace(/.*:/, '')],
      ['uptime_in_seconds', Math.floor(deps.server.process().uptimeMs / 1000)],
    ],
  },
  clients: {
    title: 'Clients',
    fields: ({ deps }) => [['connected_clients', deps.connections.clients.count]],
  },
  sentinel: { title: 'Sentinel', fields: (call) => recordsOf(call).infoFields() },
});

/** `deps` are those of the data port. `settings` and `connections` are the Sentinel port's own. */
export function createSentinelDispatcher(
  deps: CommandDeps,
  settings: Settings,
  connections: ConnectionsDeps,
): Dispatcher {
  const sentinelDeps: CommandDeps = {
    ...deps,
    settings,
    connections,
    // Keeps CLIENT LIST and CLIENT KILL from reaching the data ports of other members.
    cluster: { ...deps.cluster, isMultiNode: false },
    // Answer Sentinel queries even while this node refuses data commands.
    health: { ...deps.health, outage: () => undefined, refusal: () => undefined },
    server: { ...deps.server, mode: 'sentinel' },
  };
  return new Dispatcher(deps.keyspace.coordinator, sentinelDeps, sentinelTable());
}

function sentinelTable(): readonly Command[] {
  const { subcommands = [], ...client } = dataCommand('client');
  const role = ({ deps }: CommandContext) => ['sentinel', masterNames(deps.settings)];
  return [
    sentinelCommand,
    ...['hello', 'auth', 'ping', 'quit', 'reset', 'command'].map(dataCommand),
    ...['subscribe', 'psubscribe'].map(dataCommand).map(withSubscriptionLimit),
    ...['unsubscribe', 'punsubscribe'].map(dataCommand),
    {
      ...client,
      subcommands: subcommands
        .filter(({ name }) => clientSubcommands.includes(name))
        .map(guardKill),
    },
    { ...dataCommand('info'), handler: info },
    { ...dataCommand('role'), handler: role },
  ];
}

function guardKill(row: Command): Command {
  const { name, handler } = row;
  if (name !== 'kill' || handler === undefined) return row;
  const guarded: Handler = (call, args) => {
    requireSentinelOperator(call, 'client|kill');
    return handler(call, args);
  };
  return { ...row, handler: guarded };
}

function dataCommand(name: string): Command {
  const row = commandTable.find((command) => command.name === name);
  assert(row !== undefined, `the command table must contain ${name}`);
  return row;
}

function withSubscriptionLimit({ handler, ...row }: Command): Command {
  assert(handler !== undefined, `${row.name} must have a handler`);
  return {
    ...row,
    handler: (call, args) => {
      const { subscriptions } = call.session;
      const held = subscriptions
        ? subscriptions.count('channel') + subscriptions.count('pattern')
        : 0;
      const areShort = args.every(({ length }) => length <= maxChannelBytes);
      if (areShort && held + args.length - 1 <= maxSubscriptions) return handler(call, args);
      throw new RedisError(
        `ERR a Sentinel client may have ${maxSubscriptions} subscriptions of up to ${maxChannelBytes} bytes`,
      );
    },
  };
}
