/**
 * INFO returns sections of `name:value` lines, which client ready checks, dashboards and redis-cli
 * parse. Field names and section order follow Redis 7, and the `dynamo` section is an extension.
 * Fields of unsupported features (replicas, child processes, ...) are reported as
 * constants if monitoring tools expect them.
 */

import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { formatHumanSize } from '../../base/units.ts';
import { Verbatim } from '../../redis/resp/reply.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import type { InfoFields } from '../core/deps.ts';
import { redisVersionOf } from '../protocol/redis-version.ts';
import { isOnReplicaPort, replicaPortFields } from '../sentinel/replica-role.ts';
import { isClusterEnabled } from '../settings/settings.ts';

interface Section {
  readonly title: string;
  /** True for sections that a plain INFO leaves out. */
  readonly onlyOnDemand?: true;
  readonly fields: (call: CommandContext) => MaybePromise<InfoFields>;
}

/** Sections by lower-case name, in the order of INFO. */
type Sections = { readonly [name: string]: Section };

const sections: Sections = {
  server: { title: 'Server', fields: serverFields },
  clients: { title: 'Clients', fields: clientFields },
  memory: { title: 'Memory', fields: memoryFields },
  persistence: { title: 'Persistence', fields: ({ deps }) => deps.metrics.persistence() },
  stats: { title: 'Stats', fields: statsFields },
  replication: {
    title: 'Replication',
    fields: (call) => (isOnReplicaPort(call) ? replicaPortFields(call) : replicationFields(call)),
  },
  cpu: { title: 'CPU', fields: cpuFields },
  modules: { title: 'Modules', fields: () => [] },
  commandstats: { title: 'Commandstats', onlyOnDemand: true, fields: commandStatistics },
  errorstats: { title: 'Errorstats', fields: errorStatistics },
  latencystats: { title: 'Latencystats', onlyOnDemand: true, fields: latencyStatistics },
  cluster: {
    title: 'Cluster',
    fields: ({ deps }) => [['cluster_enabled', isClusterEnabled(deps) ? 1 : 0]],
  },
  keyspace: { title: 'Keyspace', fields: keyspaceFields },
  dynamo: { title: 'Dynamo', fields: ({ deps }) => deps.metrics.dynamo() },
};

export const info = createInfoHandler(sections);

export function createInfoHandler(available: Sections): Handler {
  return (call, args) => {
    const chosen = selectSections(
      available,
      args.slice(1).map((name) => name.toString().toLowerCase()),
    );
    const texts = chosen.map(({ title, fields }) =>
      andThen(fields(call), (lines) => `# ${title}\r\n${lines.map(formatLine).join('')}`),
    );
    return andThen(Promise.all(texts), (ready) => new Verbatim(ready.join('\r\n')));
  };
}

/** The fields of a plain INFO that this node can report without querying its peers. */
export async function localInfoFields(call: CommandContext): Promise<InfoFields> {
  const local = selectSections(sections, []).filter(({ fields }) => fields !== keyspaceFields);
  return (await Promise.all(local.map(({ fields }) => fields(call)))).flat();
}

function selectSections(available: Sections, names: readonly string[]): readonly Section[] {
  const all = names.includes('all') || names.includes('everything');
  const useDefaults = names.length === 0 || names.includes('default');
  return Object.entries(available)
    .filter(
      ([name, { onlyOnDemand }]) =>
        all || names.includes(name) || (useDefaults && onlyOnDemand !== true),
    )
    .map(([, section]) => section);
}

function formatLine([name, value]: readonly [string, string | number]): string {
  return `${name}:${value}\r\n`;
}

function serverFields({ deps }: CommandContext): InfoFields {
  const stats = deps.server.process();
  const nowMs = deps.system.clock.wallMs();
  return [
    ['redis_version', redisVersionOf(deps).text],
    ['redis_git_sha1', '00000000'],
    ['redis_git_dirty', 0],
    ['redis_mode', isClusterEnabled(deps) ? 'cluster' : 'standalone'],
    ['redynamo_version', deps.server.version],
    ['node_version', stats.nodeVersion],
    ['os', stats.os],
    ['arch_bits', 64],
    ['process_id', stats.processId],
    ['run_id', deps.server.runId],
    ['tcp_port', deps.server.clientPort],
    ['server_time_usec', nowMs * 1000],
    ['uptime_in_seconds', Math.floor(stats.uptimeMs / 1000)],
    ['uptime_in_days', Math.floor(stats.uptimeMs / 86_400_000)],
    ['executable', stats.executable],
    ['config_file', stats.configFile],
  ];
}

function clientFields({ deps, statistics, pause, notifier }: CommandContext): InfoFields {
  return [
    ['connected_clients', deps.connections.clients.count],
    ['cluster_connections', 0],
    ['maxclients', deps.settings.number('maxclients')],
    ['blocked_clients', statistics.blockedClients + pause.count],
    ['tracking_clients', notifier.caches.count],
  ];
}

function memoryFields({ deps, scripts }: CommandContext): InfoFields {
  const stats = deps.server.process();
  return [
    ['used_memory', stats.usedMemoryBytes],
    ['used_memory_human', formatHumanSize(stats.usedMemoryBytes)],
    ['used_memory_rss', stats.residentBytes],
    ['used_memory_rss_human', formatHumanSize(stats.residentBytes)],
    ['used_memory_peak', stats.peakMemoryBytes],
    ['used_memory_peak_human', formatHumanSize(stats.peakMemoryBytes)],
    ['used_memory_dataset', deps.metrics.dataBytes()],
    // Lua scripts do not have a separate heap.
    ['used_memory_lua', 0],
    ['used_memory_lua_human', formatHumanSize(0)],
    ['number_of_cached_scripts', scripts.count],
    ['total_system_memory', stats.totalSystemMemoryBytes],
    ['total_system_memory_human', formatHumanSize(stats.totalSystemMemoryBytes)],
    ['maxmemory', deps.settings.number('maxmemory')],
    ['maxmemory_human', formatHumanSize(deps.settings.number('maxmemory'))],
    ['maxmemory_policy', deps.settings.text('maxmemory-policy')],
    ['mem_fragmentation_ratio', ratio(stats.residentBytes, stats.usedMemoryBytes)],
  ];
}

function ratio(part: number, whole: number): string {
  return (whole > 0 ? part / whole : 0).toFixed(2);
}

function statsFields({ deps, statistics, notifier }: CommandContext): InfoFields {
  const tracking = notifier.caches.totals();
  const { pubsub, traffic } = deps.connections;
  const { system } = deps;
  return [
    ['total_connections_received', traffic.connectionsReceived],
    ['total_commands_processed', statistics.commands],
    ['instantaneous_ops_per_sec', statistics.operationsPerSecond(system.clock.monotonicMs())],
    ['total_net_input_bytes', traffic.bytesRead],
    ['total_net_output_bytes', traffic.bytesWritten],
    ['rejected_connections', traffic.connectionsRejected],
    ['client_query_buffer_limit_disconnections', traffic.queryLimitDisconnections],
    ['client_output_buffer_limit_disconnections', traffic.outputLimitDisconnections],
    ['sync_full', 0],
    ['sync_partial_ok', 0],
    ['sync_partial_err', 0],
    ['expired_keys', deps.metrics.expiredKeys()],
    ['expired_subkeys', deps.metrics.expiredFields()],
    ['evicted_keys', deps.metrics.evictedKeys()],
    ['evicted_clients', 0],
    ['keyspace_hits', statistics.keyspaceHits],
    ['keyspace_misses', statistics.keyspaceMisses],
    ['pubsub_channels', pubsub.topics.subscribedCount('channel')],
    ['pubsub_patterns', pubsub.topics.subscribedCount('pattern')],
    ['pubsubshard_channels', pubsub.topics.subscribedCount('shard')],
    ['latest_fork_usec', 0],
    ['total_forks', 0],
    ['migrate_cached_sockets', 0],
    ['tracking_total_keys', tracking.keys],
    ['tracking_total_items', tracking.items],
    ['tracking_total_prefixes', tracking.prefixes],
    ['total_error_replies', statistics.errors],
  ];
}

function replicationFields({ deps }: CommandContext): InfoFields {
  const asMaster: InfoFields = [
    ['role', 'master'],
    ['connected_slaves', 0],
    ['master_replid', deps.server.runId],
    ['master_replid2', '0'.repeat(40)],
    ['master_repl_offset', 0],
    ['second_repl_offset', -1],
    ['repl_backlog_active', 0],
  ];
  return [...new Map([...asMaster, ...(deps.imports?.infoFields() ?? [])])];
}

function cpuFields({ deps }: CommandContext): InfoFields {
  const stats = deps.server.process();
  return [
    ['used_cpu_sys', stats.systemCpuSeconds.toFixed(6)],
    ['used_cpu_user', stats.userCpuSeconds.toFixed(6)],
    ['used_cpu_sys_children', '0.000000'],
    ['used_cpu_user_children', '0.000000'],
  ];
}

export interface KeyCounts {
  readonly db: number;
  readonly keys: number;
  readonly expires: number;
}

/** Counts the keys of each non-empty database. In a ring this queries the other members. */
export async function countKeys({
  deps,
  coordinator,
}: CommandContext): Promise<readonly KeyCounts[]> {
  const length = isClusterEnabled(deps) ? 1 : deps.settings.number('databases');
  const databases = Array.from({ length }, (_, db) => db);
  const counts = await Promise.all(databases.map((db) => coordinator.counts(db)));
  return counts
    .map(({ keys, expires }, db) => ({ db, keys, expires }))
    .filter(({ keys }) => keys > 0);
}

async function keyspaceFields(call: CommandContext): Promise<InfoFields> {
  return (await countKeys(call)).map(({ db, keys, expires }) => [
    `db${db}`,
    `keys=${keys},expires=${expires},avg_ttl=0`,
  ]);
}

function commandStatistics({ commands }: CommandContext): InfoFields {
  return commands.all
    .filter(({ counters }) => counters.calls + counters.rejected > 0)
    .map(({ fullName, counters }) => {
      const { calls, busyMs, rejected, failed } = counters;
      const perCall = calls === 0 ? 0 : (busyMs * 1000) / calls;
      return [
        `cmdstat_${fullName}`,
        `calls=${calls},usec=${Math.round(busyMs * 1000)},usec_per_call=${perCall.toFixed(2)},` +
          `rejected_calls=${rejected},failed_calls=${failed}`,
      ];
    });
}

function latencyStatistics({ commands, deps: { settings } }: CommandContext): InfoFields {
  if (settings.number('latency-tracking') === 0) return [];
  const percentiles = settings.text('latency-tracking-info-percentiles').match(/\S+/g) ?? [];
  return commands.all
    .filter(({ counters }) => counters.calls > 0 && counters.durations.count > 0)
    .map(({ fullName, counters: { durations } }) => [
      `latency_percentiles_usec_${fullName}`,
      percentiles.map((at) => `p${at}=${durations.percentileUs(Number(at)).toFixed(3)}`).join(','),
    ]);
}

function errorStatistics({ statistics }: CommandContext): InfoFields {
  return statistics.errorsByCode().map(([code, count]) => [`errorstat_${code}`, `count=${count}`]);
}
