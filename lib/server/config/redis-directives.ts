/**
 * Directives of Redis 2.8 to 8, Valkey and KeyDB that are recognized so that an existing redis.conf
 * can be reused.
 *
 * Ignored directives accept any valid value and have no effect. Encoding directives accept any
 * valid value and affect only OBJECT ENCODING, the representation of HyperLogLogs and XTRIM with
 * `~`. Unsupported directives enable behaviour that Redynamo cannot provide, so they accept only
 * their default, which disables the feature.
 */

import {
  type Directive,
  type DirectiveValueType,
  integer,
  size,
  word,
  words,
  yesNo,
} from './values.ts';

export interface UnsupportedDirective extends Directive {
  /** Advice that is shown when the operator sets a value other than the default. */
  readonly advice: string;
}

const count = integer(-1, Number.MAX_SAFE_INTEGER);
const bytes = size(0, Number.MAX_SAFE_INTEGER);

/**
 * Defines several directives of the same value type. Each key of `defaults` is a name followed by
 * its aliases, separated by spaces.
 */
function defineDirectives(
  kind: DirectiveValueType,
  defaults: Readonly<Record<string, string>>,
): readonly Directive[] {
  return Object.entries(defaults).map(([names, value]) => {
    const [name = '', ...aliases] = names.split(' ');
    return { name, aliases, default: value, mutable: true, ...kind };
  });
}

/**
 * `appendonly` always reads as `yes`, because every write goes to the commit log. `appendfsync`
 * still applies.
 */
const alwaysYes: DirectiveValueType = { ...yesNo, parse: (list) => yesNo.parse(list) && 'yes' };

/** These affect OBJECT ENCODING, the form of HyperLogLogs and approximate stream trimming. */
export const encodingDirectives: readonly Directive[] = [
  ...defineDirectives(count, {
    'hash-max-listpack-entries hash-max-ziplist-entries': '512',
    'set-max-intset-entries': '512',
    'set-max-listpack-entries': '128',
    'stream-node-max-entries': '100',
    'zset-max-listpack-entries zset-max-ziplist-entries': '128',
  }),
  ...defineDirectives(bytes, {
    'hash-max-listpack-value hash-max-ziplist-value': '64',
    'hll-sparse-max-bytes': '3000',
    'set-max-listpack-value': '64',
    'stream-node-max-bytes': '4096',
    'zset-max-listpack-value zset-max-ziplist-value': '64',
  }),
  ...defineDirectives(integer(-5, Number.MAX_SAFE_INTEGER), {
    'list-max-listpack-size list-max-ziplist-size': '-2',
  }),
];

export const ignoredDirectives: readonly Directive[] = [
  ...defineDirectives(alwaysYes, { appendonly: 'yes' }),
  ...defineDirectives(yesNo, {
    activedefrag: 'no',
    activerehashing: 'yes',
    'always-show-logo': 'no',
    'aof-disable-auto-gc': 'no',
    'aof-rewrite-incremental-fsync': 'yes',
    'aof-timestamp-enabled': 'no',
    'aof-use-rdb-preamble': 'yes',
    'cluster-allow-replica-migration': 'yes',
    'cluster-replica-no-failover cluster-slave-no-failover': 'no',
    'cluster-slot-stats-enabled': 'no',
    'crash-log-enabled': 'yes',
    'crash-memcheck-enabled': 'yes',
    'disable-thp': 'yes',
    'dual-channel-replication-enabled repl-rdb-channel': 'no',
    'dynamic-hz': 'yes',
    'extended-redis-compatibility': 'no',
    'hide-user-data-from-log': 'yes',
    'io-threads-do-reads': 'no',
    'jemalloc-bg-thread': 'yes',
    'key-memory-histograms': 'no',
    'lazyexpire-nested-arbitrary-keys': 'yes',
    'lazyfree-lazy-eviction': 'no',
    'lazyfree-lazy-expire': 'no',
    'lazyfree-lazy-server-del': 'no',
    'lazyfree-lazy-user-del': 'yes',
    'lazyfree-lazy-user-flush': 'yes',
    'lua-replicate-commands': 'yes',
    mptcp: 'no',
    'no-appendfsync-on-rewrite': 'no',
    'rdb-del-sync-files': 'no',
    'rdb-save-incremental-fsync': 'yes',
    rdbchecksum: 'yes',
    rdbcompression: 'yes',
    'repl-disable-tcp-nodelay': 'no',
    'repl-diskless-sync': 'yes',
    'repl-mptcp': 'no',
    'replica-announced': 'yes',
    'replica-ignore-disk-write-errors': 'no',
    'replica-ignore-maxmemory slave-ignore-maxmemory': 'yes',
    'replica-lazy-flush slave-lazy-flush': 'no',
    'replica-read-only slave-read-only': 'no',
    'replica-serve-stale-data slave-serve-stale-data': 'yes',
    'set-proc-title': 'yes',
    'stop-writes-on-bgsave-error': 'yes',
    'vset-force-single-threaded-execution': 'no',
  }),
  ...defineDirectives(count, {
    'active-defrag-cycle-max': '25',
    'active-defrag-cycle-min': '1',
    'active-defrag-cycle-us': '500',
    'active-defrag-max-scan-fields': '1000',
    'active-defrag-threshold-lower': '10',
    'active-defrag-threshold-upper': '100',
    'active-expire-effort': '1',
    'array-slice-size': '4096',
    'array-sparse-kmax': '10',
    'array-sparse-kmin': '5',
    'auto-aof-rewrite-percentage': '100',
    'cluster-blacklist-ttl': '60',
    'cluster-compatibility-sample-ratio': '0',
    'cluster-manual-failover-timeout': '5000',
    'cluster-migration-barrier': '1',
    'cluster-node-timeout': '15000',
    'cluster-replica-validity-factor cluster-slave-validity-factor': '10',
    'cluster-slot-migration-log-max-len': '1000',
    'cluster-slot-migration-write-pause-timeout': '10000',
    'commandlog-large-reply-max-len': '128',
    'commandlog-large-request-max-len': '128',
    'commandlog-reply-larger-than': '1048576',
    'commandlog-request-larger-than': '1048576',
    hz: '10',
    'io-threads': '1',
    'list-compress-depth': '0',
    'list-max-ziplist-entries': '512',
    'list-max-ziplist-value': '64',
    'key-load-delay': '0',
    lookahead: '16',
    'max-new-connections-per-cycle': '10',
    'max-new-tls-connections-per-cycle': '1',
    'maxmemory-eviction-tenacity': '10',
    'min-clients-per-thread': '50',
    'min-replicas-max-lag min-slaves-max-lag': '10',
    'prefetch-batch-max-size': '16',
    'rdb-key-save-delay': '0',
    'rdma-completion-vector': '-1',
    'repl-backlog-ttl': '3600',
    'repl-diskless-sync-delay': '5',
    'repl-diskless-sync-max-replicas': '0',
    'repl-ping-replica-period repl-ping-slave-period': '10',
    'replica-announce-port slave-announce-port': '0',
    'replica-priority slave-priority': '100',
    'replica-weighting-factor': '2',
    'server-threads': '1',
    'shutdown-timeout': '10',
    'stream-idmp-duration': '100',
    'stream-idmp-maxsize': '100',
    'tls-session-cache-size': '20480',
    // Obsolete directive from an early version of Redynamo.
    'tombstone-grace-s': '86400',
    'watchdog-period': '0',
  }),
  ...defineDirectives(bytes, {
    'active-defrag-ignore-bytes': '104857600',
    'aof-load-corrupt-tail-max-size': '0',
    'auto-aof-rewrite-min-size': '67108864',
    'cluster-link-sendbuf-limit': '0',
    'cluster-slot-migration-handoff-max-lag-bytes': '1048576',
    'rdma-rx-size': '1048576',
    'repl-backlog-size': '1048576',
    'replica-full-sync-buffer-limit': '0',
  }),
  ...defineDirectives(word, {
    'aof-rewrite-cpulist aof_rewrite_cpulist': '',
    'bgsave-cpulist bgsave_cpulist': '',
    'bio-cpulist bio_cpulist': '',
    'cluster-announce-human-nodename': '',
    'cluster-config-file': 'nodes.conf',
    'enable-module-command': 'no',
    'ignore-warnings': '',
    'log-format': 'legacy',
    'log-timestamp-format': 'legacy',
    'oom-score-adj': 'no',
    'proc-title-template': '{title} {listen-addr} {server-mode}',
    'propagation-error-behavior': 'ignore',
    'rdb-version-check': 'strict',
    'repl-diskless-load': 'disabled',
    'replica-announce-ip slave-announce-ip': '',
    'sanitize-dump-payload': 'no',
    'server-cpulist server_cpulist': '',
    'server-thread-affinity': 'false',
    'slot-migration-max-failover-repl-bytes': '0',
    supervised: 'no',
    'syslog-facility': 'local0',
    'syslog-ident': 'redis',
  }),
  ...defineDirectives(words, {
    'oom-score-adj-values': '0 200 800',
    'shutdown-on-sigint': 'default',
    'shutdown-on-sigterm': 'default',
  }),
  { name: 'save', default: '', mutable: true, group: 2, ...words },
];

/** `replicaof no one` undoes an earlier line. */
const master: DirectiveValueType = {
  ...words,
  parse: (list) => (list.join(' ').toLowerCase() === 'no one' ? '' : list.join(' ')),
};
/**
 * A size or a percentage of `maxmemory`. Zero in any unit (`0`, `0mb`, `0%`) is normalized to `0`.
 */
const bytesOrPercent: DirectiveValueType = {
  ...word,
  parse: (list) => (/^0+(%|b|[kmg]b?)?$/i.test(list.join(' ')) ? '0' : word.parse(list)),
};
/** For directives that enable a feature just by being present, even without arguments. */
const present: DirectiveValueType = { ...words, parse: (list) => list.join(' ') || 'yes' };

const multiMasterAdvice =
  'every node of a ring accepts writes; join a ring with seeds HOST:PEERPORT';
const settable = { mutable: true } as const;

export const unsupportedDirectives: readonly UnsupportedDirective[] = [
  {
    name: 'maxmemory-clients',
    default: '0',
    ...settable,
    ...bytesOrPercent,
    advice: 'use client-query-buffer-limit, client-output-buffer-limit and maxclients',
  },
  {
    name: 'replicaof',
    aliases: ['slaveof'],
    default: '',
    ...master,
    advice: 'join a ring with seeds HOST:PEERPORT, or import from Redis with the REPLICAOF command',
  },
  { name: 'active-replica', default: 'no', ...yesNo, advice: multiMasterAdvice },
  { name: 'multi-master', default: 'no', ...yesNo, advice: multiMasterAdvice },
  {
    name: 'storage-provider',
    default: '',
    ...words,
    advice: 'data is always stored on disk; remove this directive',
  },
  {
    name: 'min-replicas-to-write',
    aliases: ['min-slaves-to-write'],
    default: '0',
    ...settable,
    ...count,
    advice: 'use W in the quorum directive to set how many nodes must store a write',
  },
  {
    name: 'syslog-enabled',
    default: 'no',
    ...yesNo,
    advice: 'log to standard output, which systemd captures, or set logfile',
  },
  {
    name: 'unixsocketgroup',
    default: '',
    ...word,
    advice: 'the socket uses the group of the process; grant access with unixsocketperm',
  },
  {
    name: 'cluster-databases',
    default: '1',
    ...count,
    advice: 'cluster clients have only database 0, as in Redis',
  },
  {
    name: 'import-mode',
    default: 'no',
    ...settable,
    ...yesNo,
    advice: 'key expiry cannot be suspended; remove this directive',
  },
  {
    name: 'rdma-port',
    default: '0',
    ...settable,
    ...integer(0, 65_535),
    advice: 'clients cannot connect over RDMA; remove this directive',
  },
  {
    name: 'rdma-bind',
    default: '',
    ...settable,
    ...words,
    advice: 'clients cannot connect over RDMA; remove this directive',
  },
  {
    name: 'bind-source-addr',
    default: '',
    ...settable,
    ...word,
    advice:
      'the operating system chooses the source address of outgoing connections; remove ' +
      'this directive',
  },
  {
    name: 'socket-mark-id',
    default: '0',
    ...count,
    advice: 'sockets cannot be marked; remove this directive',
  },
  {
    name: 'gopher-enabled',
    default: 'no',
    ...yesNo,
    advice: 'there is no Gopher server; remove this directive',
  },
  {
    name: 'loadmodule',
    default: '',
    startOnly: true,
    ...present,
    advice:
      'modules cannot be loaded; remove this directive if no client needs the module commands',
  },
  {
    name: 'sentinel',
    default: '',
    startOnly: true,
    ...present,
    advice: 'set sentinel-port and sentinel-master-name on every node instead of running Sentinels',
  },
];
