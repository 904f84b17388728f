/**
 * The SENTINEL command. A node that knows of no available master says so in the form that makes each
 * client ask the next Sentinel.
 */

import { assert } from '../../base/assert.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { globMatches } from '../../base/glob.ts';
import { decodeLossless, encodeLossless } from '../../base/lossless-utf8.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { nullArray, ok, type Reply, SimpleString } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import type { ClusterDeps } from '../core/deps.ts';
import { helpSubcommand } from '../core/help.ts';
import { addressResolver, masterNames } from './sentinel-addresses.ts';
import { SentinelRecords } from './sentinel-records.ts';

const noMaster = 'this node reaches no member that can serve clients';

function electionOf({ deps }: CommandContext): NonNullable<ClusterDeps['sentinel']> {
  assert(deps.cluster.sentinel !== undefined, 'a node with a Sentinel port runs the election');
  return deps.cluster.sentinel;
}

export function recordsOf(call: CommandContext): SentinelRecords {
  return new SentinelRecords(electionOf(call).view, call.deps.settings, call.session);
}

const masterAddress: Handler = (call, [, , name = emptyBytes]) => {
  const { settings } = call.deps;
  const { master } = electionOf(call).view;
  if (!master?.isAvailable || !masterNames(settings).includes(decodeLossless(name)))
    return nullArray;
  const { host, port } = addressResolver(settings, call.session)(master, 'master');
  return [host, String(port)];
};

function describeMaster(call: CommandContext, name: string): Reply {
  const { master } = electionOf(call).view;
  if (!master?.isAvailable) throw new RedisError(`CLUSTERDOWN ${noMaster}`);
  return recordsOf(call).master(name, master);
}

function listMasters(call: CommandContext): Reply {
  const { master } = electionOf(call).view;
  if (master === undefined) return [];
  return masterNames(call.deps.settings).map((name) => recordsOf(call).master(name, master));
}

function checkQuorum(call: CommandContext): Reply {
  const { master, members } = electionOf(call).view;
  const { length } = members.filter(({ isAvailable, ports }) => isAvailable && ports !== undefined);
  if (!master?.isAvailable)
    throw new RedisError(`NOQUORUM ${length} usable Sentinels: ${noMaster}`);
  return new SimpleString(
    `OK ${length} usable Sentinels. Quorum and failover authorization can be reached`,
  );
}

async function failOver(call: CommandContext): Promise<Reply> {
  if (await electionOf(call).failOver()) return ok;
  throw new RedisError('NOGOODSLAVE No suitable replica to promote');
}

const countMatchingNames: Handler = ({ deps }, [, , pattern = emptyBytes]) =>
  masterNames(deps.settings).filter((name) => globMatches(pattern, encodeLossless(name))).length;

const common = { group: 'server', since: '2.8.4', flags: ['admin'] } as const;

function subcommand(name: string, syntax: string, summary: string, handler: Handler): Command {
  return { ...common, name, arity: syntax === '' ? 2 : 3, syntax, summary, handler };
}

/** A subcommand whose argument must be one of the configured master names. */
function forMaster(
  name: string,
  summary: string,
  run: (call: CommandContext, masterName: string) => MaybePromise<Reply>,
): Command {
  return subcommand(name, 'master-name', summary, (call, [, , given = emptyBytes]) => {
    const masterName = decodeLossless(given);
    if (masterNames(call.deps.settings).includes(masterName)) return run(call, masterName);
    throw new RedisError('ERR No such master with that name');
  });
}

export const sentinelCommand: Command = {
  ...common,
  name: 'sentinel',
  arity: -2,
  summary: 'A container for Sentinel commands',
  syntax: '',
  subcommands: [
    subcommand(
      'get-master-addr-by-name',
      'master-name',
      "Return the master's address",
      masterAddress,
    ),
    forMaster('master', 'Describe the master', describeMaster),
    subcommand('masters', '', 'Describe the master under each of its names', listMasters),
    forMaster('replicas', 'List the members other than the master', (call) =>
      recordsOf(call).replicas(),
    ),
    forMaster('slaves', 'An alias of REPLICAS', (call) => recordsOf(call).replicas()),
    forMaster('sentinels', 'List the other Sentinels', (call) => recordsOf(call).sentinels()),
    forMaster('ckquorum', 'Check that a master is available', checkQuorum),
    forMaster('failover', 'Make another member the master', failOver),
    subcommand('myid', '', "Return this node's ID", ({ deps }) => deps.cluster.ring().selfId),
    subcommand('reset', 'pattern', 'Accepted for compatibility', countMatchingNames),
    subcommand('get-primary-addr-by-name', 'master-name', 'An alias from Valkey', masterAddress),
    forMaster('primary', 'An alias from Valkey', describeMaster),
    subcommand('primaries', '', 'An alias from Valkey', listMasters),
    helpSubcommand('server', '6.2.0'),
  ],
};
