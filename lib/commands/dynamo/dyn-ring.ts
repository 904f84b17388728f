/** DYN.RING: reports the ring's members and a key's owners, and changes membership and weights. */

import { RedisError, syntaxError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { PlannedChange } from '../../cluster/membership/ring-changes.ts';
import { MapReply, ok, type Reply } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { secondArgumentKey } from '../metadata/command-metadata.ts';
import { argument, isKeyword } from '../protocol/arguments.ts';

const status: Handler = ({ deps }) => {
  const { version, transition, members } = deps.cluster.ring();
  return new MapReply([
    ['version', version],
    ['transition', transition],
    [
      'members',
      members.map(
        (member) =>
          new MapReply([
            ['id', member.id],
            ['name', member.name],
            ['host', member.host],
            ['port', member.port],
            ['peer-port', member.peerPort],
            ['zone', member.zone],
            ['weight', member.weight],
            ['state', member.state],
            ['partitions', member.partitions],
            ['first', member.first],
            ['pending', member.pending],
          ]),
      ),
    ],
  ]);
};

const report: Handler = ({ deps }) =>
  andThen(deps.cluster.report(), (gathered) => Buffer.from(JSON.stringify(gathered)));

const owners: Handler = ({ coordinator, session }, args) =>
  coordinator.owners(session.db, argument(args, 2));

const nodeOf = ({ deps }: CommandContext, args: readonly Buffer[], at: number): string =>
  args.length > at ? argument(args, at).toString() : deps.cluster.ring().selfId;

const okWhenAgreed = (changed: MaybePromise<void>): MaybePromise<Reply> =>
  andThen(changed, () => ok);

function parsePeerPort(text: Buffer): number {
  const port = Number(text.toString());
  if (!Number.isInteger(port) || port < 1 || port > maxPort) {
    throw new RedisError('ERR invalid peer port');
  }
  return port;
}

const join: Handler = ({ deps }, args) => {
  const port = parsePeerPort(argument(args, 3));
  return okWhenAgreed(deps.cluster.changes.join(argument(args, 2).toString(), port));
};

const replace: Handler = ({ deps }, args) => {
  const node = argument(args, 2).toString();
  if (node === '') throw new RedisError("ERR no member is called ''");
  const port = parsePeerPort(argument(args, 4));
  return okWhenAgreed(deps.cluster.changes.join(argument(args, 3).toString(), port, node));
};

const leave: Handler = (call, args) => {
  if (args.length > 3) throw new RedisError(syntaxError);
  return okWhenAgreed(call.deps.cluster.changes.leave(nodeOf(call, args, 2)));
};

const weight: Handler = (call, args) =>
  okWhenAgreed(
    call.deps.cluster.changes.weight(nodeOf(call, args, 2), parseWeight(argument(args, 3))),
  );

const remove: Handler = (call, args) => {
  if (args.length > 4) throw new RedisError(syntaxError);
  const force = args.length === 4;
  if (force && !isKeyword(argument(args, 3), 'force')) throw new RedisError(syntaxError);
  return okWhenAgreed(call.deps.cluster.changes.remove(nodeOf(call, args, 2), force));
};

const plan: Handler = ({ deps }, args) => {
  const { moves, lowerBound, transfers } = deps.cluster.changes.plan(parsePlannedChange(args));
  const names = new Map(deps.cluster.ring().members.map(({ id, name }) => [id, name]));
  const nameOf = (id: string): string => names.get(id) ?? argument(args, 3).toString();
  return new MapReply([
    ['moves', moves],
    ['lower_bound', lowerBound],
    [
      'transfers',
      transfers.map(({ partition, from, to }) => [
        partition,
        from === undefined ? null : nameOf(from),
        nameOf(to),
      ]),
    ],
  ]);
};

function parsePlannedChange(args: readonly Buffer[]): PlannedChange {
  const node = argument(args, 3).toString();
  const kind = argument(args, 2).toString().toLowerCase();
  if ((kind === 'leave' || kind === 'remove') && args.length === 4) return { kind, node };
  if (kind === 'weight' && args.length === 5) {
    return { kind, node, weight: parseWeight(argument(args, 4)) };
  }
  if (kind === 'join' && args.length <= 6) {
    const [, , , , share, zone] = args;
    const given = share === undefined ? 1 : parseWeight(share);
    return { kind, name: node, weight: given, zone: zone?.toString() ?? '' };
  }
  throw new RedisError(syntaxError);
}

function parseWeight(text: Buffer): number {
  const value = Number(text.toString());
  if (!Number.isInteger(value) || value < 1 || value > maxWeight) {
    throw new RedisError(`ERR weight must be between 1 and ${maxWeight}`);
  }
  return value;
}

const maxPort = 65_535;
/** Matches the maximum of the `weight` directive. */
const maxWeight = 1000;

const common = { group: 'dynamo', since: '0.1.0' } as const;
const change = { ...common, flags: ['admin', 'noscript', 'stale'] } as const;

export const ringCommand: Command = {
  ...common,
  name: 'dyn.ring',
  arity: -2,
  flags: [],
  summary: 'A container for ring management commands',
  syntax: '',
  subcommands: [
    {
      ...common,
      name: 'status',
      arity: 2,
      flags: ['loading', 'stale'],
      summary: 'Show the layout version, the transition in progress and the members',
      syntax: '',
      handler: status,
    },
    {
      ...common,
      name: 'report',
      since: '0.3.0',
      arity: 2,
      flags: ['noscript', 'loading', 'stale', 'no_multi'],
      summary: 'Gather the state of every member and partition, as JSON',
      syntax: '',
      handler: report,
    },
    {
      ...common,
      name: 'owners',
      arity: 3,
      flags: ['readonly', 'fast'],
      keys: secondArgumentKey,
      summary: 'List the owners of a key in preference order',
      syntax: 'key',
      overlaps: true,
      handler: owners,
    },
    {
      ...change,
      name: 'plan',
      handler: plan,
      arity: -4,
      summary: 'Preview the partition transfers that a ring change would cause',
      syntax: 'LEAVE node | REMOVE node | WEIGHT node weight | JOIN name [weight] [zone]',
    },
    {
      ...change,
      name: 'join',
      handler: join,
      arity: 4,
      summary: 'Add this empty node to an existing ring',
      syntax: 'host peer-port',
    },
    {
      ...change,
      name: 'leave',
      handler: leave,
      arity: -2,
      summary: 'Transfer the partitions of a node to other members, then remove it',
      syntax: '[node]',
    },
    {
      ...change,
      name: 'weight',
      handler: weight,
      arity: 4,
      summary: 'Change the relative share of partitions that a node owns',
      syntax: 'node weight',
    },
    {
      ...change,
      name: 'remove',
      handler: remove,
      arity: -3,
      summary: 'Permanently remove a dead node from the ring',
      syntax: 'node [FORCE]',
    },
    {
      ...change,
      name: 'replace',
      since: '0.3.0',
      handler: replace,
      arity: 5,
      summary: 'Add this empty node to an existing ring in place of a dead member',
      syntax: 'node host peer-port',
    },
    helpSubcommand('dynamo', '0.1.0'),
  ],
};
