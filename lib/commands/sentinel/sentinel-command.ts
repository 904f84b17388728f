/**
 * The SENTINEL command. During an election, a request for the master waits briefly for the result. If
 * there is none, the reply has the form that makes most clients ask the next Sentinel.
 */

import { assert } from '../../base/assert.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { globMatches } from '../../base/glob.ts';
import { decodeLossless, encodeLossless } from '../../base/lossless-utf8.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import type { SentinelMember } from '../../cluster/sentinel/master-election.ts';
import { nullArray, ok, type Reply, SimpleString } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import type { ClusterDeps } from '../core/deps.ts';
import { helpSubcommand } from '../core/help.ts';
import { addressResolver, masterNames } from './sentinel-addresses.ts';
import { SentinelRecords } from './sentinel-records.ts';

const noMaster = 'this node reaches no member that can serve clients';

const maxElectionMs = 500;
const electionPollMs = 20;

function electionOf({ deps }: CommandContext): NonNullable<ClusterDeps['sentinel']> {
  assert(deps.cluster.sentinel !== undefined, 'a node with a Sentinel port runs the election');
  return deps.cluster.sentinel;
}

export function recordsOf(call: CommandContext): SentinelRecords {
  return new SentinelRecords(electionOf(call).view, call.deps.settings, call.session);
}

async function awaitMaster(call: CommandContext): Promise<SentinelMember | undefined> {
  for (let waitedMs = 0; ; waitedMs += electionPollMs) {
    const { master } = electionOf(call).view;
    if (master?.isAvailable) return master;
    if (waitedMs >= maxElectionMs) return undefined;
    await sleepFor(call.deps.system.timers, electionPollMs);
  }
}

const masterAddress: Handler = async (call, [, , name = emptyBytes]) => {
  const { settings } = call.deps;
  const master = masterNames(settings).includes(decodeLossless(name)) && (await awaitMaster(call));
  if (!master) return nullArray;
  const { host, port } = addressResolver(settings, call.session)(master, 'master');
  return [host, String(port)];
};

async function describeMaster(call: CommandContext, name: string): Promise<Reply> {
  const master = await awaitMaster(call);
  if (master === undefined) throw new RedisError(`CLUSTERDOWN ${noMaster}`);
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

/** With `sentinel-requirepass`, the data port's users may only look. */
export function requireSentinelOperator({ deps, session }: CommandContext, command: string): void {
  const operator = deps.connections.users.default;
  if (session.user === undefined || session.user === operator || operator.isPasswordless) return;
  throw new RedisError(`NOPERM only the default user may run '${command}' on the Sentinel port`);
}

async function failOver(call: CommandContext): Promise<Reply> {
  requireSentinelOperator(call, 'sentinel|failover');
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
