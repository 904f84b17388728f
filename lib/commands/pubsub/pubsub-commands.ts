/**
 * PUBLISH, the SUBSCRIBE family and PUBSUB. PUBSUB normally reports on the whole ring. In cluster
 * mode it reports on this node only, because cluster clients query every node and sum the results.
 */
import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { globMatches } from '../../base/glob.ts';
import type { SubscriptionKind } from '../../cluster/pubsub/channels.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { Command, Handler } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { argument } from '../protocol/arguments.ts';
import { wrongSubcommand } from '../protocol/errors.ts';
import { isCluster } from '../settings/settings.ts';
import { subscribeTo, unsubscribeFrom } from './subscribing.ts';

/**
 * Inside a transaction, the message is published only once the transaction's writes are visible.
 */
function publishTo(kind: Exclude<SubscriptionKind, 'pattern'>): Handler {
  return ({ ports, unit }, args) => {
    const [channel, message] = [argument(args, 1), argument(args, 2)];
    if (unit === undefined) return ports.connections.pubsub.publish(kind, channel, message);
    const [ownChannel, ownMessage] = [ownedCopy(channel), ownedCopy(message)];
    unit.onCommit(() => ports.connections.pubsub.publish(kind, ownChannel, ownMessage));
    return ports.connections.pubsub.receivers(kind, channel);
  };
}

function channelsOf(kind: Exclude<SubscriptionKind, 'pattern'>): Handler {
  return ({ ports }, args) => {
    if (args.length > 3) throw new RedisError(wrongSubcommand('pubsub', args[1]));
    const pattern = args[2];
    const names = ports.connections.pubsub.names(kind, isCluster(ports));
    return pattern === undefined ? names : names.filter((name) => globMatches(pattern, name));
  };
}

function subscribersOf(kind: Exclude<SubscriptionKind, 'pattern'>): Handler {
  return ({ ports }, args) =>
    args
      .slice(2)
      .flatMap((name): readonly Reply[] => [
        name,
        ports.connections.pubsub.subscribersOf(kind, name, isCluster(ports)),
      ]);
}

const common = { group: 'pubsub' } as const;
const subscribing = ['pubsub', 'noscript', 'loading', 'stale'] as const;
const publishing = ['pubsub', 'loading', 'stale', 'fast'] as const;
const looking = ['pubsub', 'loading', 'stale'] as const;
const allNames = { first: 1, last: -1, step: 1 } as const;

function subscribeRow(name: string, kind: SubscriptionKind, what: string): Command {
  return {
    ...common,
    name,
    arity: -2,
    flags: subscribing,
    ...(kind === 'shard' && { channels: allNames }),
    since: kind === 'shard' ? '7.0.0' : '2.0.0',
    summary: `Listen for messages published to the given ${what}s`,
    syntax: `${what} [${what} ...]`,
    handler: subscribeTo(kind),
  };
}

function unsubscribeRow(name: string, kind: SubscriptionKind, what: string): Command {
  return {
    ...common,
    name,
    arity: -1,
    flags: subscribing,
    ...(kind === 'shard' && { channels: allNames }),
    since: kind === 'shard' ? '7.0.0' : '2.0.0',
    summary: `Stop listening for messages posted to the given ${what}s`,
    syntax: `[${what} [${what} ...]]`,
    handler: unsubscribeFrom(kind),
  };
}

const subcommands: readonly Command[] = [
  {
    ...common,
    name: 'channels',
    arity: -2,
    flags: looking,
    since: '2.8.0',
    summary: 'List active channels',
    syntax: '[pattern]',
    handler: channelsOf('channel'),
  },
  {
    ...common,
    name: 'numsub',
    arity: -2,
    flags: looking,
    since: '2.8.0',
    summary: 'Get the count of subscribers for channels',
    syntax: '[channel [channel ...]]',
    handler: subscribersOf('channel'),
  },
  {
    ...common,
    name: 'numpat',
    arity: 2,
    flags: looking,
    since: '2.8.0',
    summary: 'Get the number of unique pattern subscriptions',
    syntax: '',
    handler: ({ ports }) => ports.connections.pubsub.names('pattern', isCluster(ports)).length,
  },
  {
    ...common,
    name: 'shardchannels',
    arity: -2,
    flags: looking,
    since: '7.0.0',
    summary: 'List active shard channels',
    syntax: '[pattern]',
    handler: channelsOf('shard'),
  },
  {
    ...common,
    name: 'shardnumsub',
    arity: -2,
    flags: looking,
    since: '7.0.0',
    summary: 'Get the count of subscribers for shard channels',
    syntax: '[shardchannel [shardchannel ...]]',
    handler: subscribersOf('shard'),
  },
  helpSubcommand('pubsub', '6.2.0'),
];

export const pubsubCommands: readonly Command[] = [
  subscribeRow('subscribe', 'channel', 'channel'),
  subscribeRow('psubscribe', 'pattern', 'pattern'),
  subscribeRow('ssubscribe', 'shard', 'shardchannel'),
  unsubscribeRow('unsubscribe', 'channel', 'channel'),
  unsubscribeRow('punsubscribe', 'pattern', 'pattern'),
  unsubscribeRow('sunsubscribe', 'shard', 'shardchannel'),
  {
    ...common,
    name: 'publish',
    arity: 3,
    flags: publishing,
    since: '2.0.0',
    summary: 'Post a message to a channel',
    syntax: 'channel message',
    takesEffectOnCommit: true,
    mayReplicate: true,
    handler: publishTo('channel'),
  },
  {
    ...common,
    name: 'spublish',
    arity: 3,
    flags: publishing,
    channels: { first: 1, last: 1, step: 1 },
    since: '7.0.0',
    summary: 'Post a message to a shard channel',
    syntax: 'shardchannel message',
    takesEffectOnCommit: true,
    mayReplicate: true,
    handler: publishTo('shard'),
  },
  {
    ...common,
    name: 'pubsub',
    arity: -2,
    flags: [],
    since: '2.8.0',
    summary: 'A container for Pub/Sub commands',
    syntax: '',
    subcommands,
  },
];
