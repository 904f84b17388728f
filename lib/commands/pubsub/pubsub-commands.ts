/**
 * PUBLISH, the SUBSCRIBE family and PUBSUB. PUBSUB normally reports on the whole ring. In cluster
 * mode it reports on this node only, because cluster clients query every node and sum the results.
 */

import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { globMatches } from '../../base/glob.ts';
import type { SubscriptionKind } from '../../cluster/pubsub/channels.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { RegionMessage } from '../../replication/regions/region-channels.ts';
import type { Command, Handler } from '../core/command.ts';
import type { CommandDeps } from '../core/deps.ts';
import { helpSubcommand } from '../core/help.ts';
import { argument } from '../protocol/arguments.ts';
import { wrongSubcommand } from '../protocol/errors.ts';
import { isClusterEnabled } from '../settings/settings.ts';
import { createSubscribeHandler, createUnsubscribeHandler } from './subscribe-handlers.ts';

/** Returns the number of receivers in this region. */
function publish({ cluster, connections }: CommandDeps, published: RegionMessage): number {
  cluster.regions?.publish(published);
  return connections.pubsub.publish(published.kind, published.channel, published.message);
}

/**
 * Inside a transaction, the message is published only once the transaction's writes are visible.
 */
function publishHandler(kind: Exclude<SubscriptionKind, 'pattern'>): Handler {
  return ({ deps, txn }, args) => {
    const [channel, message] = [argument(args, 1), argument(args, 2)];
    if (txn === undefined) return publish(deps, { kind, channel, message });
    const owned = { kind, channel: ownedCopy(channel), message: ownedCopy(message) };
    txn.onCommit(() => publish(deps, owned));
    return deps.connections.pubsub.receivers(kind, channel);
  };
}

function channelsHandler(kind: Exclude<SubscriptionKind, 'pattern'>): Handler {
  return ({ deps }, args) => {
    if (args.length > 3) throw new RedisError(wrongSubcommand('pubsub', args[1]));
    const pattern = args[2];
    const names = deps.connections.pubsub.names(kind, isClusterEnabled(deps));
    return pattern === undefined ? names : names.filter((name) => globMatches(pattern, name));
  };
}

function numsubHandler(kind: Exclude<SubscriptionKind, 'pattern'>): Handler {
  return ({ deps }, args) =>
    args
      .slice(2)
      .flatMap((name): readonly Reply[] => [
        name,
        deps.connections.pubsub.subscribersOf(kind, name, isClusterEnabled(deps)),
      ]);
}

const common = { group: 'pubsub' } as const;
const subscribeFlags = ['pubsub', 'noscript', 'loading', 'stale'] as const;
const publishFlags = ['pubsub', 'loading', 'stale', 'fast'] as const;
const introspectionFlags = ['pubsub', 'loading', 'stale'] as const;
const allNames = { first: 1, last: -1, step: 1 } as const;

function subscribeRow(name: string, kind: SubscriptionKind, argumentName: string): Command {
  return {
    ...common,
    name,
    arity: -2,
    flags: subscribeFlags,
    ...(kind === 'shard' && { channels: allNames }),
    since: kind === 'shard' ? '7.0.0' : '2.0.0',
    summary: `Listen for messages published to the given ${argumentName}s`,
    syntax: `${argumentName} [${argumentName} ...]`,
    handler: createSubscribeHandler(kind),
  };
}

function unsubscribeRow(name: string, kind: SubscriptionKind, argumentName: string): Command {
  return {
    ...common,
    name,
    arity: -1,
    flags: subscribeFlags,
    ...(kind === 'shard' && { channels: allNames }),
    since: kind === 'shard' ? '7.0.0' : '2.0.0',
    summary: `Stop listening for messages posted to the given ${argumentName}s`,
    syntax: `[${argumentName} [${argumentName} ...]]`,
    handler: createUnsubscribeHandler(kind),
  };
}

const subcommands: readonly Command[] = [
  {
    ...common,
    name: 'channels',
    arity: -2,
    flags: introspectionFlags,
    since: '2.8.0',
    summary: 'List active channels',
    syntax: '[pattern]',
    handler: channelsHandler('channel'),
  },
  {
    ...common,
    name: 'numsub',
    arity: -2,
    flags: introspectionFlags,
    since: '2.8.0',
    summary: 'Get the count of subscribers for channels',
    syntax: '[channel [channel ...]]',
    handler: numsubHandler('channel'),
  },
  {
    ...common,
    name: 'numpat',
    arity: 2,
    flags: introspectionFlags,
    since: '2.8.0',
    summary: 'Get the number of unique pattern subscriptions',
    syntax: '',
    handler: ({ deps }) => deps.connections.pubsub.names('pattern', isClusterEnabled(deps)).length,
  },
  {
    ...common,
    name: 'shardchannels',
    arity: -2,
    flags: introspectionFlags,
    since: '7.0.0',
    summary: 'List active shard channels',
    syntax: '[pattern]',
    handler: channelsHandler('shard'),
  },
  {
    ...common,
    name: 'shardnumsub',
    arity: -2,
    flags: introspectionFlags,
    since: '7.0.0',
    summary: 'Get the count of subscribers for shard channels',
    syntax: '[shardchannel [shardchannel ...]]',
    handler: numsubHandler('shard'),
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
    flags: publishFlags,
    since: '2.0.0',
    summary: 'Post a message to a channel',
    syntax: 'channel message',
    takesEffectOnCommit: true,
    mayReplicate: true,
    handler: publishHandler('channel'),
  },
  {
    ...common,
    name: 'spublish',
    arity: 3,
    flags: publishFlags,
    channels: { first: 1, last: 1, step: 1 },
    since: '7.0.0',
    summary: 'Post a message to a shard channel',
    syntax: 'shardchannel message',
    takesEffectOnCommit: true,
    mayReplicate: true,
    handler: publishHandler('shard'),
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
