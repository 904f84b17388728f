/**
 * INFO returns sections of `name:value` lines, which client ready checks, dashboards and redis-cli
 * parse. Field names and section order follow Redis 7, and the `dynamo` section is an extension.
 * Fields of unsupported features (replicas, eviction, child processes, ...) are reported as
 * constants if monitoring tools expect them.
 */
import { andThen, type MaybePromise } from '../../base/later.ts';
import { formatHumanSize } from '../../base/units.ts';
import { type Reply, Verbatim } from '../../redis/resp/reply.ts';
import type { Call } from '../core/command.ts';
import type { InfoFields } from '../core/ports.ts';
import { redisVersion } from '../protocol/redis-version.ts';
import { isCluster } from '../settings/settings.ts';

interface Section {
  readonly title: string;
  /** True for sections that a plain INFO leaves out. */
  readonly onlyOnDemand?: true;
  readonly fields: (call: Call) => MaybePromise<InfoFields>;
}

/** The sections by lower-case name, in the order of INFO. */
const sections: { readonly [name: string]: Section } = {
  server: { title: 'Server', fields: serverFields },
  clients: { title: 'Clients', fields: clientFields },
  memory: { title: 'Memory', fields: memoryFields },
  persistence: { title: 'Persistence', fields: ({ ports }) => ports.metrics.persistence() },
  stats: { title: 'Stats', fields: statsFields },
  replication: { title: 'Replication', fields: replicationFields },
  cpu: { title: 'CPU', fields: cpuFields },
  modules: { title: 'Modules', fields: () => [] },
  commandstats: { title: 'Commandstats', onlyOnDemand: true, fields: commandStatistics },
  errorstats: { title: 'Errorstats', fields: errorStatistics },
  latencystats: { title: 'Latencystats', onlyOnDemand: true, fields: latencyStatistics },
  cluster: {
    title: 'Cluster',
    fields: ({ ports }) => [['cluster_enabled', isCluster(ports) ? 1 : 0]],
  },
  keyspace: { title: 'Keyspace', fields: keyspaceFields },
  dynamo: { title: 'Dynamo', fields: ({ ports }) => ports.metrics.dynamo() },
};

export function info(call: Call, args: readonly Buffer[]): MaybePromise<Reply> {
  const chosen = chosenSections(args.slice(1).map((name) => name.toString().toLowerCase()));
  const texts = chosen.map(({ title, fields }) =>
    andThen(fields(call), (lines) => `# ${title}\r\n${lines.map(line).join('')}`),
  );
  return andThen(Promise.all(texts), (ready) => new Verbatim(ready.join('\r\n')));
}

/** The fields of a plain INFO that this node can report without querying its peers. */
export async function localFields(call: Call): Promise<InfoFields> {
  const local = chosenSections([]).filter(({ fields }) => fields !== keyspaceFields);
  return (await Promise.all(local.map(({ fields }) => fields(call)))).flat();
}

function chosenSections(names: readonly string[]): readonly Section[] {
  const all = names.includes('all') || names.includes('everything');
  const usual = names.length === 0 || names.includes('default');
  return Object.entries(sections)
    .filter(
      ([name, { onlyOnDemand }]) => all || names.includes(name) || (usual && onlyOnDemand !== true),
    )
    .map(([, section]) => section);
}

function line([name, value]: readonly [string, string | number]): string {
  return `${name}:${value}\r\n`;
}

function serverFields({ ports }: Call): InfoFields {
  const facts = ports.server.process();
  const nowMs = ports.system.clock.wallMs();
  return [
    ['redis_version', redisVersion],
    ['redis_git_sha1', '00000000'],
    ['redis_git_dirty', 0],
    ['redis_mode', isCluster(ports) ? 'cluster' : 'standalone'],
    ['redynamo_version', ports.server.version],
    ['node_version', facts.nodeVersion],
    ['os', facts.os],
    ['arch_bits', 64],
    ['process_id', facts.processId],
    ['run_id', ports.server.runId],
    ['tcp_port', ports.server.clientPort],
    ['server_time_usec', nowMs * 1000],
    ['uptime_in_seconds', Math.floor(facts.uptimeMs / 1000)],
    ['uptime_in_days', Math.floor(facts.uptimeMs / 86_400_000)],
    ['executable', facts.executable],
    ['config_file', facts.configFile],
  ];
}

function clientFields({ ports, statistics, pause, notifier }: Call): InfoFields {
  return [
    ['connected_clients', ports.connections.clients.count],
    ['cluster_connections', 0],
    ['maxclients', ports.settings.number('maxclients')],
    ['blocked_clients', statistics.blockedClients + pause.count],
    ['tracking_clients', notifier.caches.count],
  ];
}

function memoryFields({ ports, scripts }: Call): InfoFields {
  const facts = ports.server.process();
  return [
    ['used_memory', facts.usedMemoryBytes],
    ['used_memory_human', formatHumanSize(facts.usedMemoryBytes)],
    ['used_memory_rss', facts.residentBytes],
    ['used_memory_rss_human', formatHumanSize(facts.residentBytes)],
    ['used_memory_peak', facts.peakMemoryBytes],
    ['used_memory_peak_human', formatHumanSize(facts.peakMemoryBytes)],
    // Lua scripts do not have a separate heap.
    ['used_memory_lua', 0],
    ['used_memory_lua_human', formatHumanSize(0)],
    ['number_of_cached_scripts', scripts.count],
    ['total_system_memory', facts.totalSystemMemoryBytes],
    ['total_system_memory_human', formatHumanSize(facts.totalSystemMemoryBytes)],
    ['maxmemory', 0],
    ['maxmemory_human', '0B'],
    ['maxmemory_policy', 'noeviction'],
    ['mem_fragmentation_ratio', ratio(facts.residentBytes, facts.usedMemoryBytes)],
  ];
}

function ratio(part: number, whole: number): string {
  return (whole > 0 ? part / whole : 0).toFixed(2);
}

function statsFields({ ports, statistics, notifier }: Call): InfoFields {
  const tracking = notifier.caches.totals();
  const { pubsub, traffic } = ports.connections;
  const { system } = ports;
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
    ['expired_keys', ports.metrics.expiredKeys()],
    ['evicted_keys', 0],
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

function replicationFields({ ports }: Call): InfoFields {
  return [
    ['role', 'master'],
    ['connected_slaves', 0],
    ['master_replid', ports.server.runId],
    ['master_replid2', '0'.repeat(40)],
    ['master_repl_offset', 0],
    ['second_repl_offset', -1],
    ['repl_backlog_active', 0],
  ];
}

function cpuFields({ ports }: Call): InfoFields {
  const facts = ports.server.process();
  return [
    ['used_cpu_sys', facts.systemCpuSeconds.toFixed(6)],
    ['used_cpu_user', facts.userCpuSeconds.toFixed(6)],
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
export async function countKeys({ ports, coordinator }: Call): Promise<readonly KeyCounts[]> {
  const length = isCluster(ports) ? 1 : ports.settings.number('databases');
  const databases = Array.from({ length }, (_, db) => db);
  const counts = await Promise.all(databases.map((db) => coordinator.counts(db)));
  return counts
    .map(({ keys, expires }, db) => ({ db, keys, expires }))
    .filter(({ keys }) => keys > 0);
}

async function keyspaceFields(call: Call): Promise<InfoFields> {
  return (await countKeys(call)).map(({ db, keys, expires }) => [
    `db${db}`,
    `keys=${keys},expires=${expires},avg_ttl=0`,
  ]);
}

function commandStatistics({ commands }: Call): InfoFields {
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

function latencyStatistics({ commands, ports: { settings } }: Call): InfoFields {
  if (settings.number('latency-tracking') === 0) return [];
  const percentiles = settings.text('latency-tracking-info-percentiles').match(/\S+/g) ?? [];
  return commands.all
    .filter(({ counters }) => counters.calls > 0 && counters.durations.count > 0)
    .map(({ fullName, counters: { durations } }) => [
      `latency_percentiles_usec_${fullName}`,
      percentiles.map((at) => `p${at}=${durations.percentileUs(Number(at)).toFixed(3)}`).join(','),
    ]);
}

function errorStatistics({ statistics }: Call): InfoFields {
  return statistics.errorsByCode().map(([code, count]) => [`errorstat_${code}`, `count=${count}`]);
}
