/** Directives for the addresses that a node announces, and for how it treats cluster clients. */
import {
  choice,
  hostAddress,
  hostname,
  integer,
  type SupportedDirective,
  yesNo,
} from './values.ts';

export const announceDirectives: readonly SupportedDirective[] = [
  {
    name: 'announce-host',
    aliases: ['cluster-announce-ip'],
    default: '',
    ...hostAddress,
    mutable: true,
    summary:
      'Host at which clients and peers reach this node; defaults to the first bound ' +
      'address. A change applies to clients immediately and to peers after a restart.',
  },
  {
    name: 'announce-port',
    aliases: ['cluster-announce-port'],
    default: '0',
    ...integer(0, 65_535),
    mutable: true,
    summary: 'Client port that this node announces; 0 means the value of port.',
  },
  {
    name: 'cluster-announce-tls-port',
    default: '0',
    ...integer(0, 65_535),
    mutable: true,
    summary:
      'Port announced to cluster clients that use TLS; 0 means announce-port, or else tls-port.',
  },
  {
    name: 'cluster-announce-bus-port',
    default: '0',
    ...integer(0, 65_535),
    mutable: true,
    summary:
      'Port at which other nodes reach this node; 0 means peer-port. They use a new value after ' +
      'this node restarts.',
  },
  {
    name: 'cluster-announce-hostname',
    default: '',
    ...hostname,
    mutable: true,
    summary: 'Hostname of this node in CLUSTER SLOTS, SHARDS and NODES.',
  },
  {
    name: 'cluster-announce-client-ipv4',
    default: '',
    ...hostAddress,
    mutable: true,
    summary: 'Overrides announce-host for cluster clients that connect over IPv4.',
  },
  {
    name: 'cluster-announce-client-ipv6',
    default: '',
    ...hostAddress,
    mutable: true,
    summary: 'Overrides announce-host for cluster clients that connect over IPv6.',
  },
  {
    name: 'cluster-announce-client-port',
    default: '0',
    ...integer(0, 65_535),
    mutable: true,
    summary: 'Overrides announce-port for cluster clients without TLS.',
  },
  {
    name: 'cluster-announce-client-tls-port',
    default: '0',
    ...integer(0, 65_535),
    mutable: true,
    summary: 'Overrides cluster-announce-tls-port.',
  },
];

export const clusterDirectives: readonly SupportedDirective[] = [
  ...announceDirectives,
  {
    name: 'cluster-preferred-endpoint-type',
    default: 'ip',
    ...choice('ip', 'hostname', 'unknown-endpoint'),
    mutable: true,
    summary:
      'Endpoint that cluster clients connect to: ip, hostname, or unknown-endpoint (the ' +
      'host they already use).',
  },
  {
    name: 'cluster-require-full-coverage',
    default: 'no',
    ...yesNo,
    mutable: true,
    summary:
      'With cluster-enabled, refuse all commands on keys while every owner of some slot is ' +
      'down.',
  },
  {
    name: 'cluster-allow-reads-when-down',
    default: 'no',
    ...yesNo,
    mutable: true,
    summary: 'Exempt reads from cluster-require-full-coverage.',
  },
  {
    name: 'cluster-allow-pubsubshard-when-down',
    default: 'yes',
    ...yesNo,
    mutable: true,
    summary: 'Exempt sharded pub/sub from cluster-require-full-coverage.',
  },
];
