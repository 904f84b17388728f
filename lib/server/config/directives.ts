/**
 * The table of supported directives: name, value type, default, whether CONFIG SET may change it,
 * and a summary. To add a directive, add a row. Tests check `conf/redynamo.conf` and the manual
 * against this table. Directives that are recognized only for compatibility are in
 * `redis-directives.ts`.
 */

import { backupDirectives } from './backup-directives.ts';
import { clusterDirectives } from './cluster-directives.ts';
import { evictionDirectives } from './eviction-directives.ts';
import { importDirectives } from './import-directives.ts';
import { regionDirectives } from './region-directives.ts';
import { renameCommandValue } from './rename-command.ts';
import { sentinelDirectives } from './sentinel-directives.ts';
import { tlsDirectives } from './tls-directives.ts';
import { userRules } from './user-rules.ts';
import {
  addresses,
  choice,
  databaseFlag,
  databaseQuorum,
  eventClasses,
  fileName,
  integer,
  locale,
  outputLimit,
  percentiles,
  permissions,
  powerOfTwo,
  prefixPatterns,
  quorum,
  type SupportedDirective,
  size,
  word,
  words,
  yesNo,
} from './values.ts';

export const directives: readonly SupportedDirective[] = [
  {
    name: 'bind',
    default: '* -::*',
    ...words,
    summary:
      'Addresses to listen on for clients; an address with a leading - is skipped if ' +
      'unavailable.',
  },
  {
    name: 'port',
    default: '6379',
    ...integer(0, 65535),
    summary:
      'Client port; 0 selects a free port, or disables plain TCP if tls-port or unixsocket ' +
      'is set.',
  },
  ...tlsDirectives,
  {
    name: 'unixsocket',
    default: '',
    ...word,
    summary: 'Path of a Unix socket for local clients; empty disables it.',
  },
  {
    name: 'unixsocketperm',
    default: '0',
    ...permissions,
    summary: 'Permissions of the Unix socket, such as 770; 0 uses the umask.',
  },
  {
    name: 'metrics-port',
    default: '0',
    ...integer(0, 65535),
    summary:
      'HTTP port for the web console, /metrics and the probes /livez, /readyz and /health; 0 means none.',
  },
  ...sentinelDirectives,
  ...regionDirectives,
  {
    name: 'protected-mode',
    default: 'yes',
    ...yesNo,
    mutable: true,
    summary: 'Reject remote clients while the default user has no password.',
  },
  {
    name: 'requirepass',
    default: '',
    ...word,
    mutable: true,
    summary: 'Password of the default user; empty means none.',
  },
  {
    name: 'user',
    default: '',
    ...userRules,
    lines: true,
    startOnly: true,
    summary: 'NAME RULE ...: define a user with ACL SETUSER rules; one line per user.',
  },
  {
    name: 'aclfile',
    default: '',
    ...word,
    summary:
      'File that defines all users, replacing user lines and requirepass; used by ACL LOAD ' +
      'and SAVE.',
  },
  {
    name: 'acl-ring-wide',
    default: 'no',
    ...yesNo,
    summary: 'Replicate changes to ACL users to all members, and store them on disk.',
  },
  {
    name: 'acl-pubsub-default',
    default: 'resetchannels',
    ...choice('allchannels', 'resetchannels'),
    mutable: true,
    summary: 'Whether new users may access all pub/sub channels or none.',
  },
  {
    name: 'acllog-max-len',
    default: '128',
    ...integer(0, Number.MAX_SAFE_INTEGER),
    mutable: true,
    summary: 'Maximum number of entries in ACL LOG.',
  },
  {
    name: 'maxclients',
    default: '10000',
    ...integer(1, 2 ** 31 - 1),
    mutable: true,
    summary: 'Maximum number of connected clients.',
  },
  {
    name: 'timeout',
    default: '0',
    ...integer(0, 2 ** 31 - 1),
    mutable: true,
    summary:
      'Disconnect a client that has been idle for this many seconds; 0 disables the timeout.',
  },
  {
    name: 'tcp-keepalive',
    default: '300',
    ...integer(0, 2 ** 31 - 1),
    mutable: true,
    summary:
      'Idle seconds before TCP keepalive probes are sent. A client that does not respond ' +
      'within 10 more seconds is disconnected. 0 disables keepalive.',
  },
  {
    name: 'dir',
    default: './data',
    parse: (list) => word.parse(list) || undefined,
    expects: 'argument must be the path of a directory',
    summary: 'Data directory, created if missing. Only one process can use it at a time.',
  },
  {
    name: 'dbfilename',
    default: 'dump.rdb',
    mutable: true,
    ...fileName,
    summary: 'The file in dir that SAVE and BGSAVE write, and DYN.LOAD reads.',
  },
  ...backupDirectives,
  {
    name: 'appendfilename',
    default: 'appendonly.aof',
    mutable: true,
    ...word,
    summary: 'Base name of the Redis append-only file that DYN.LOAD reads.',
  },
  {
    name: 'appenddirname',
    default: 'appendonlydir',
    mutable: true,
    ...word,
    summary: 'Subdirectory of dir with the multi-part append-only file that DYN.LOAD reads.',
  },
  {
    name: 'aof-load-truncated',
    default: 'yes',
    mutable: true,
    ...yesNo,
    summary: 'Let DYN.LOAD accept an append-only file whose last command is incomplete.',
  },
  {
    name: 'salvage',
    default: 'no',
    ...yesNo,
    summary: 'Start even if storage files are damaged, recovering the data that is still readable.',
  },
  {
    name: 'loglevel',
    default: 'notice',
    ...choice('debug', 'verbose', 'notice', 'warning'),
    // Also accept `nothing`, as newer Redis versions do, but keep the error message of Redis 7.0.
    parse: choice('debug', 'verbose', 'notice', 'warning', 'nothing').parse,
    mutable: true,
    summary: 'Minimum severity of log messages.',
  },
  {
    name: 'logfile',
    default: '',
    ...word,
    summary: 'Path of the log file; empty means standard output.',
  },
  {
    name: 'daemonize',
    default: 'no',
    ...yesNo,
    summary: 'Run in the background; the command returns once the server accepts connections.',
  },
  {
    name: 'pidfile',
    default: '',
    ...word,
    summary: 'File that holds the process ID while the server runs; empty disables it.',
  },
  {
    name: 'databases',
    default: '16',
    ...integer(1, 256),
    summary:
      'Number of databases. Raising it on one member raises it for the ring. Only a single node ' +
      'can lower it, and only if the removed databases are empty.',
  },
  {
    name: 'appendfsync',
    default: 'everysec',
    ...choice('always', 'everysec', 'no'),
    mutable: true,
    summary:
      'When writes are synced to disk: before the reply, every second, or as the OS decides.',
  },
  {
    name: 'cache-bytes',
    default: '268435456',
    ...size(1024 * 1024, 2 ** 40),
    summary:
      'Memory for cached records, including the storage engine. Collections in use may ' +
      'take an additional 50%, plus one collection that exceeds that budget.',
  },
  ...evictionDirectives,
  {
    name: 'redis-version',
    default: '7.0',
    ...choice('7.0', '7.4'),
    mutable: true,
    summary:
      'The Redis version that is announced, and whose replies are used where the two differ.',
  },
  {
    name: 'proto-max-bulk-len',
    default: '536870912',
    ...size(1024 * 1024, 2 ** 31 - 1),
    mutable: true,
    summary: 'Maximum size of a single argument or value.',
  },
  {
    name: 'client-query-buffer-limit',
    default: '1073741824',
    ...size(1024 * 1024, 2 ** 40),
    mutable: true,
    summary: 'Disconnect a client whose unparsed input exceeds this size.',
  },
  {
    name: 'client-output-buffer-limit',
    default: 'normal 1073741824 67108864 60 slave 268435456 67108864 60 pubsub 33554432 8388608 60',
    ...outputLimit,
    group: 4,
    mutable: true,
    summary:
      'Limits on unread replies, above which a client is disconnected: class, hard limit, ' +
      'soft limit, seconds above the soft limit. Unlike in Redis, normal clients have a ' +
      'default limit, which is larger than the maximum value size.',
  },
  {
    name: 'busy-reply-threshold',
    aliases: ['lua-time-limit'],
    default: '5000',
    ...integer(0, 2 ** 31 - 1),
    mutable: true,
    summary:
      'Milliseconds after which a running script makes other clients get `BUSY` (`0` disables it).',
  },
  {
    name: 'notify-keyspace-events',
    default: '',
    ...eventClasses,
    mutable: true,
    summary:
      'Letters of the keyspace events to publish, as in Redis: K and E choose the channels, A is ' +
      'g$lshzxetd; empty means none.',
  },
  {
    name: 'tracking-table-max-keys',
    default: '1000000',
    ...integer(0, Number.MAX_SAFE_INTEGER),
    mutable: true,
    summary:
      'Maximum number of keys tracked for CLIENT TRACKING. Above it, the node evicts ' +
      'tracked keys and sends invalidations. 0 means no limit.',
  },
  {
    name: 'slowlog-log-slower-than',
    aliases: ['commandlog-execution-slower-than'],
    default: '10000',
    ...integer(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER),
    mutable: true,
    summary:
      'SLOWLOG threshold in microseconds, including time spent waiting for the disk and ' +
      'for other nodes; a negative value disables the log.',
  },
  {
    name: 'slowlog-max-len',
    aliases: ['commandlog-slow-execution-max-len'],
    default: '128',
    ...integer(0, Number.MAX_SAFE_INTEGER),
    mutable: true,
    summary: 'Maximum number of entries in SLOWLOG.',
  },
  {
    name: 'latency-monitor-threshold',
    default: '0',
    ...integer(0, Number.MAX_SAFE_INTEGER),
    mutable: true,
    summary: 'Threshold in milliseconds at which LATENCY records a spike; 0 disables it.',
  },
  {
    name: 'slowlog-entry-max-argc',
    default: '32',
    ...integer(2, 2 ** 31 - 1),
    mutable: true,
    summary: 'Maximum number of arguments in a SLOWLOG entry.',
  },
  {
    name: 'slowlog-entry-max-string-len',
    default: '128',
    ...size(1, Number.MAX_SAFE_INTEGER),
    mutable: true,
    summary: 'Maximum number of bytes of each argument in a SLOWLOG entry.',
  },
  {
    name: 'latency-tracking',
    default: 'yes',
    ...yesNo,
    mutable: true,
    summary: 'Record command latencies for INFO latencystats, LATENCY HISTOGRAM and /metrics.',
  },
  {
    name: 'latency-tracking-info-percentiles',
    default: '50 99 99.9',
    ...percentiles,
    mutable: true,
    summary: 'Percentiles that INFO latencystats reports.',
  },
  {
    name: 'locale-collate',
    default: '',
    ...locale,
    mutable: true,
    summary: 'Locale by which SORT ALPHA orders text, such as en_US.UTF-8; empty means byte order.',
  },
  {
    name: 'tcp-backlog',
    default: '511',
    ...integer(0, 2 ** 31 - 1),
    summary: 'Maximum number of client connections that wait to be accepted.',
  },
  {
    name: 'enable-protected-configs',
    default: 'yes',
    ...choice('yes', 'no', 'local'),
    summary: 'Allow CONFIG SET dbfilename: yes, no, or local connections only.',
  },
  {
    name: 'cluster-enabled',
    default: 'no',
    ...yesNo,
    summary:
      'Present the ring as a Redis Cluster, so that cluster clients route each key to its ' +
      'preferred coordinator.',
  },
  {
    name: 'rename-command',
    default: '',
    ...renameCommandValue,
    group: 2,
    startOnly: true,
    summary: 'COMMAND NAME: rename a command; the name "" disables it.',
  },
  {
    name: 'enable-debug-command',
    default: 'no',
    ...choice('yes', 'no', 'local'),
    summary: 'Allow DEBUG SLEEP: yes, no, or local connections only.',
  },

  {
    name: 'node-name',
    default: '',
    ...word,
    summary: 'Name of this node in DYN.RING; defaults to the first 8 digits of its ID.',
  },
  {
    name: 'cluster-name',
    default: 'redynamo',
    ...word,
    summary:
      'Nodes with different cluster names reject each other; fixed when the ring is created.',
  },
  {
    name: 'peer-port',
    aliases: ['cluster-port'],
    default: '0',
    ...integer(0, 65535),
    summary: 'Port for other nodes; 0 means port + 10000.',
  },
  {
    name: 'peer-bind',
    default: '',
    ...words,
    summary: 'Addresses to listen on for other nodes; defaults to bind.',
  },
  ...importDirectives,
  ...clusterDirectives,
  {
    name: 'peer-secret',
    default: '',
    ...word,
    mutable: true,
    summary: 'Shared secret that authenticates peers; without it, only local peers are accepted.',
  },
  {
    name: 'peer-alternate-secret',
    default: '',
    ...word,
    mutable: true,
    summary: 'A second valid peer secret, for changing peer-secret without downtime.',
  },
  {
    name: 'tls-cluster',
    default: 'no',
    ...choice('no', 'optional', 'yes'),
    mutable: true,
    summary: 'Mutual TLS between nodes: no, optional (prefer TLS, but allow plaintext) or yes.',
  },
  {
    name: 'seeds',
    default: '',
    ...addresses,
    summary:
      'Addresses (host:peerport) of members of the ring to join, or, with bootstrap, of ' +
      'all nodes of a new ring. If empty, the node creates a single-node ring.',
  },
  {
    name: 'bootstrap',
    default: 'no',
    ...yesNo,
    summary: 'Create a new ring from the nodes listed in seeds.',
  },
  {
    name: 'bootstrap-expect',
    default: '0',
    ...integer(0, 1000),
    summary:
      'Create a new ring once at least this many empty nodes have found each other. ' +
      'Use more than half of the nodes that you start. Implies bootstrap; 0 turns it off.',
  },
  {
    name: 'replace-node',
    default: '',
    ...word,
    summary: 'Name of a dead member that this empty node replaces.',
  },
  {
    name: 'zone',
    aliases: ['availability-zone'],
    default: '',
    ...word,
    summary: 'Failure zone of the node; replicas are spread over zones.',
  },
  {
    name: 'weight',
    default: '1',
    ...integer(1, 1000),
    summary: 'Share of the ring relative to other nodes.',
  },
  {
    name: 'partitions',
    default: '1024',
    ...powerOfTwo,
    summary: 'Number of partitions (Q); fixed when the ring is created.',
  },
  {
    name: 'colocated-prefixes',
    default: 'bull:*: bq:*: rq: resque:queue {queue}: {queue}s',
    ...prefixPatterns,
    summary:
      'Patterns of key prefixes that are placed like hash tags; fixed when the ring is created. ' +
      'The default is empty with cluster-enabled yes.',
  },
  {
    name: 'quorum',
    default: '3 2 2',
    ...quorum,
    summary:
      'N R W: replication factor, read quorum and write quorum. N is fixed when the ring ' +
      'is created and is capped at the number of members.',
  },
  {
    name: 'quorum-db',
    default: '',
    ...databaseQuorum,
    group: 3,
    summary: 'DB R W: override the default read and write quorums for one database.',
  },
  {
    name: 'quorum-strict',
    default: 'no',
    ...yesNo,
    mutable: true,
    summary:
      'Never go sloppy: fence every write, and refuse requests while most of their owners are unreachable.',
  },
  {
    name: 'quorum-strict-db',
    default: '',
    ...databaseFlag,
    group: 2,
    mutable: true,
    summary: 'DB yes|no|default: override quorum-strict for one database.',
  },
  {
    name: 'sloppy-increments',
    default: 'no',
    ...yesNo,
    mutable: true,
    summary:
      'Accept increments while most owners are unreachable. Totals stay exact, but replies may ' +
      'repeat. Has no effect with quorum-strict.',
  },
  {
    name: 'sloppy-increments-db',
    default: '',
    ...databaseFlag,
    group: 2,
    mutable: true,
    summary: 'DB yes|no|default: override sloppy-increments for one database.',
  },
  {
    name: 'sloppy-reads',
    default: 'no',
    ...yesNo,
    mutable: true,
    summary:
      'Answer reads from the remaining owners while fewer than R are reachable. Replies may be ' +
      'stale. Has no effect with quorum-strict.',
  },
  {
    name: 'sloppy-reads-db',
    default: '',
    ...databaseFlag,
    group: 2,
    mutable: true,
    summary: 'DB yes|no|default: override sloppy-reads for one database.',
  },
  {
    name: 'request-timeout-ms',
    default: '5000',
    ...integer(10, 60_000),
    mutable: true,
    summary: 'Maximum time that a request waits for nodes that are considered up.',
  },
  {
    name: 'close-on-uncertain',
    default: 'no',
    ...yesNo,
    mutable: true,
    summary:
      'Close the connection instead of replying -UNCERTAIN, as if a Redis server had ' +
      'crashed. Many clients then retry the request.',
  },
  {
    name: 'peer-silence-ms',
    default: '800',
    ...integer(200, 60_000),
    summary:
      'Time without a response after which a peer is considered down, so that other nodes ' +
      'take over its keys and store hints for it. A lower value shortens outages, but may ' +
      'mark a busy node as down.',
  },
  {
    name: 'hint-quota-bytes',
    default: '8589934592',
    ...size(0, 2 ** 50),
    mutable: true,
    summary: 'Maximum disk space for hints; new hints are rejected once it is reached.',
  },
  {
    name: 'sibling-limit',
    default: '100',
    ...integer(1, 10_000),
    mutable: true,
    summary: 'Maximum number of siblings per key; a DYN.PUT that would exceed it is rejected.',
  },
];
