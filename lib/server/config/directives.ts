/**
 * The directives that mean something here, as data: what each is called, what values it takes, its
 * default, whether CONFIG SET may change it, and what it is for. Another one is another row.
 * `conf/redynamo.conf` and the docs are checked against it. What else a redis.conf may hold stands
 * in `redis-directives.ts`.
 */
import { clusterDirectives } from './cluster-directives.ts';
import { renaming } from './renaming.ts';
import { tlsDirectives } from './tls-directives.ts';
import { userRules } from './user-rules.ts';
import {
  addresses,
  choice,
  databaseQuorum,
  eventClasses,
  fileName,
  integer,
  locale,
  type OwnDirective,
  outputLimit,
  percentiles,
  permissions,
  powerOfTwo,
  quorum,
  size,
  word,
  words,
  yesNo,
} from './values.ts';

export const directives: readonly OwnDirective[] = [
  {
    name: 'bind',
    default: '* -::*',
    ...words,
    summary: 'Addresses to listen on for clients; a leading - tolerates one that is not there.',
  },
  {
    name: 'port',
    default: '6379',
    ...integer(0, 65535),
    summary: 'Port for clients; 0 takes any free one, or none beside tls-port or unixsocket.',
  },
  ...tlsDirectives,
  {
    name: 'unixsocket',
    default: '',
    ...word,
    summary: 'Path of a Unix socket for clients on this machine; empty: none.',
  },
  {
    name: 'unixsocketperm',
    default: '0',
    ...permissions,
    summary: 'Permissions of that socket, such as 770; 0 leaves them to the system.',
  },
  {
    name: 'metrics-port',
    default: '0',
    ...integer(0, 65535),
    summary: 'HTTP port for /metrics and the probes /livez, /readyz and /health; 0 means none.',
  },
  {
    name: 'protected-mode',
    default: 'yes',
    ...yesNo,
    mutable: true,
    summary: 'Without requirepass, refuse clients that are not on this machine.',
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
    summary: 'NAME RULE ...: a user, with the rules of ACL SETUSER; one line for each.',
  },
  {
    name: 'aclfile',
    default: '',
    ...word,
    summary: 'File with all users, instead of user lines and requirepass; for ACL LOAD and SAVE.',
  },
  {
    name: 'acl-pubsub-default',
    default: 'resetchannels',
    ...choice('allchannels', 'resetchannels'),
    mutable: true,
    summary: 'Whether a new user may use all channels, or none.',
  },
  {
    name: 'acllog-max-len',
    default: '128',
    ...integer(0, Number.MAX_SAFE_INTEGER),
    mutable: true,
    summary: 'Refusals that ACL LOG keeps.',
  },
  {
    name: 'maxclients',
    default: '10000',
    ...integer(1, 2 ** 31 - 1),
    mutable: true,
    summary: 'Clients connected at the same time.',
  },
  {
    name: 'timeout',
    default: '0',
    ...integer(0, 2 ** 31 - 1),
    mutable: true,
    summary: 'Close a client that is idle for so many seconds; 0 never.',
  },
  {
    name: 'tcp-keepalive',
    default: '300',
    ...integer(0, 2 ** 31 - 1),
    mutable: true,
    summary:
      'Seconds of silence after which the system asks whether a client is still there; one that ' +
      'does not answer within 10 more seconds is closed. 0 never asks.',
  },
  {
    name: 'dir',
    default: './data',
    parse: (list) => word.parse(list) || undefined,
    expects: 'argument must be the path of a directory',
    summary: 'The data directory; made if it is not there. One process at a time.',
  },
  {
    name: 'dbfilename',
    default: 'dump.rdb',
    mutable: true,
    ...fileName,
    summary: 'The file in dir that SAVE and BGSAVE write, and DYN.LOAD reads.',
  },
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
    summary: 'Open a storage with damaged files all the same, with what can be read in them.',
  },
  {
    name: 'loglevel',
    default: 'notice',
    ...choice('debug', 'verbose', 'notice', 'warning'),
    // Newer Redis knows one more; the message is that of 7.0.
    parse: choice('debug', 'verbose', 'notice', 'warning', 'nothing').parse,
    mutable: true,
    summary: 'How much to log.',
  },
  { name: 'logfile', default: '', ...word, summary: 'File for the log; empty: standard output.' },
  {
    name: 'daemonize',
    default: 'no',
    ...yesNo,
    summary: 'Serve in the background: the command ends once clients are served.',
  },
  {
    name: 'pidfile',
    default: '',
    ...word,
    summary: 'File for the process id while the server runs; empty: none.',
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
      'When a write is on the disk: before its answer, within a second, or when the system likes.',
  },
  {
    name: 'cache-bytes',
    default: '268435456',
    ...size(1024 * 1024, 2 ** 40),
    summary:
      'Memory for recently used records, the engine included. Collections in use may take half ' +
      'as much again, and beside them one that needs more than that.',
  },
  {
    name: 'proto-max-bulk-len',
    default: '536870912',
    ...size(1024 * 1024, 2 ** 31 - 1),
    mutable: true,
    summary: 'Longest single argument and longest value.',
  },
  {
    name: 'client-query-buffer-limit',
    default: '1073741824',
    ...size(1024 * 1024, 2 ** 40),
    mutable: true,
    summary: 'Close a client whose unparsed input grows beyond this.',
  },
  {
    name: 'client-output-buffer-limit',
    default: 'normal 1073741824 67108864 60 slave 268435456 67108864 60 pubsub 33554432 8388608 60',
    ...outputLimit,
    group: 4,
    mutable: true,
    summary:
      'Close a client that does not take its replies: class, hard limit, soft limit, ' +
      'seconds over the soft one. Redis has no limit for normal clients; here it is finite, ' +
      'and above the longest value.',
  },
  {
    name: 'busy-reply-threshold',
    aliases: ['lua-time-limit'],
    default: '5000',
    ...integer(0, 2 ** 31 - 1),
    mutable: true,
    summary: 'Milliseconds after which a script is ended (`0`: never); in a ring 500 at most.',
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
      'Keys that clients with CLIENT TRACKING have read and the node remembers for them; beyond, ' +
      'they are told to forget some. 0 means no limit.',
  },
  {
    name: 'slowlog-log-slower-than',
    aliases: ['commandlog-execution-slower-than'],
    default: '10000',
    ...integer(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER),
    mutable: true,
    summary:
      'Microseconds after which a request is in SLOWLOG, the wait for the disk and for other ' +
      'nodes included; a negative number turns it off.',
  },
  {
    name: 'slowlog-max-len',
    aliases: ['commandlog-slow-execution-max-len'],
    default: '128',
    ...integer(0, Number.MAX_SAFE_INTEGER),
    mutable: true,
    summary: 'Requests that SLOWLOG keeps.',
  },
  {
    name: 'latency-monitor-threshold',
    default: '0',
    ...integer(0, Number.MAX_SAFE_INTEGER),
    mutable: true,
    summary: 'Milliseconds after which a request is a spike for LATENCY; 0 turns it off.',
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
    summary: 'Show the node as a Redis Cluster, so that cluster clients find the first owners.',
  },
  {
    name: 'rename-command',
    default: '',
    ...renaming,
    group: 2,
    startOnly: true,
    summary: 'COMMAND NAME: clients call the command by another name; "" disables it.',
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
    summary: 'Name of the node in DYN.RING; default: the first 8 digits of its id.',
  },
  {
    name: 'cluster-name',
    default: 'redynamo',
    ...word,
    summary: 'Nodes of different cluster names refuse each other; fixed when the ring is founded.',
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
    summary: 'Addresses to listen on for other nodes; default: as bind.',
  },
  ...clusterDirectives,
  {
    name: 'peer-secret',
    default: '',
    ...word,
    summary: 'Secret that proves a peer; without one only peers on this machine are taken.',
  },
  {
    name: 'seeds',
    default: '',
    ...addresses,
    summary:
      'host:peerport of members of the ring to join; with bootstrap, of all nodes of a new ring; ' +
      'empty: a ring of its own.',
  },
  {
    name: 'bootstrap',
    default: 'no',
    ...yesNo,
    summary: 'Found the ring together with the seeds.',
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
    summary: 'Name of a dead member whose place this empty node takes.',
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
    summary: 'Partitions of the ring (Q); fixed when the ring is founded.',
  },
  {
    name: 'quorum',
    default: '3 2 2',
    ...quorum,
    summary:
      'N replicas, R answers to a read, W durable copies of a write; N is fixed when the ring ' +
      'is founded and capped by the members.',
  },
  {
    name: 'quorum-db',
    default: '',
    ...databaseQuorum,
    group: 3,
    summary: 'DB R W: other defaults for one database.',
  },
  {
    name: 'quorum-strict',
    default: 'no',
    ...yesNo,
    mutable: true,
    summary: 'Yes: only owners count; no: sloppy quorum with hints.',
  },
  {
    name: 'request-timeout-ms',
    default: '5000',
    ...integer(10, 60_000),
    mutable: true,
    summary: 'How long a client waits for its answer while the nodes it needs are there.',
  },
  {
    name: 'close-on-uncertain',
    default: 'no',
    ...yesNo,
    mutable: true,
    summary:
      'Yes: close the connection instead of answering -UNCERTAIN, as if one Redis had died; ' +
      'many clients then repeat the request.',
  },
  {
    name: 'peer-silence-ms',
    default: '800',
    ...integer(200, 60_000),
    summary:
      'After so much silence of a node others do its work and keep its writes as hints. Less ' +
      'means shorter outages, but takes a busy node for down, and then counters may count twice.',
  },
  {
    name: 'hint-quota-bytes',
    default: '8589934592',
    ...size(0, 2 ** 50),
    mutable: true,
    summary: 'Room for hints; at the quota no new ones are taken.',
  },
  {
    name: 'sibling-limit',
    default: '100',
    ...integer(1, 10_000),
    mutable: true,
    summary: 'Concurrent versions of one key; a DYN.PUT beyond is refused.',
  },
];
