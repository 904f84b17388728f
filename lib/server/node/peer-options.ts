/**
 * Derives the peer transport and ring bootstrap options, such as addresses and seeds, from the
 * configuration.
 */

import type { RingBootstrapOptions } from '../../cluster/membership/ring-bootstrap.ts';
import { parseAddresses } from '../../cluster/membership/seeds.ts';
import { linkProtocol } from '../../cluster/regions/link-messages.ts';
import type { LinkNetwork } from '../../cluster/regions/link-network.ts';
import { maxClusterNameBytes } from '../../cluster/transport/handshake.ts';
import { maxDialDelayMs } from '../../cluster/transport/limits.ts';
import type { PeerSecurity } from '../../cluster/transport/peer-security.ts';
import type { PeerTransportOptions } from '../../cluster/transport/peer-transport.ts';
import type { PeerAddress } from '../../cluster/transport/transport.ts';
import { type Config, ConfigError } from '../config/config.ts';

/** The default peer port is the client port plus this offset. */
const peerPortOffset = 10_000;
const regionPortOffset = 20_000;
const maxPort = 65_535;
/** Maximum length of a zone name in a layout. */
const maxZoneBytes = 255;
/** A frame must fit a whole record, which may have several siblings of the maximum value size. */
const maxValuesPerFrame = 4;
const frameOverheadBytes = 1024 * 1024;
const maxU32 = 2 ** 32 - 1;

export function peerTransportOptions(config: Config): PeerTransportOptions {
  const binds = config.text('peer-bind') || config.text('bind');
  const clusterName = config.text('cluster-name');
  if (Buffer.byteLength(clusterName) > maxClusterNameBytes) {
    throw new ConfigError(`bad value for 'cluster-name': at most ${maxClusterNameBytes} bytes`);
  }
  const longest = config.number('proto-max-bulk-len') * maxValuesPerFrame;
  return {
    clusterName,
    ...peerSecurityOf(config),
    binds: binds.split(' '),
    port: peerPortOf(config),
    maxFrameBytes: Math.min(longest + frameOverheadBytes, maxU32),
    silenceMs: config.number('peer-silence-ms'),
  };
}

export function peerSecurityOf(config: Pick<Config, 'text'>): PeerSecurity {
  return {
    secret: config.text('peer-secret'),
    alternateSecret: config.text('peer-alternate-secret'),
    requiresTls: config.text('tls-cluster') === 'yes',
  };
}

/** Returns undefined for a node without a `region`. */
export function regionTransportOptions(config: Config): PeerTransportOptions | undefined {
  if (config.text('region') === '') {
    if (config.text('region-seeds') === '') return undefined;
    throw new ConfigError("'region-seeds' needs 'region', the name of this ring's region");
  }
  return {
    ...peerTransportOptions(config),
    ...regionSecurityOf(config),
    clusterName: linkProtocol,
    port: config.number('region-port') || portAbove(config, regionPortOffset),
  };
}

export function regionSecurityOf(config: Pick<Config, 'text'>): PeerSecurity {
  return {
    ...peerSecurityOf(config),
    secret: config.text('region-secret'),
    alternateSecret: config.text('region-alternate-secret'),
  };
}

export function regionSeedsOf(config: Config): readonly PeerAddress[] {
  return parseSeeds(config, 'region-seeds');
}

export function ringBootstrapOptions(
  config: Config,
  { clientPort, replaces }: { readonly clientPort: number; readonly replaces?: string | undefined },
  network?: LinkNetwork,
): RingBootstrapOptions {
  if (Buffer.byteLength(config.text('zone')) > maxZoneBytes) {
    throw new ConfigError(`bad value for 'zone': at most ${maxZoneBytes} bytes`);
  }
  return {
    settings: {
      clusterName: config.text('cluster-name'),
      partitions: config.number('partitions'),
      databases: config.number('databases'),
      n: Number(config.text('quorum').split(' ')[0]),
      colocatedPrefixes: colocatedPrefixesOf(config),
    },
    isGiven: (name) => config.isExplicitlySet(name),
    seeds: parseSeeds(config, 'seeds'),
    region: network && {
      fetchOrigin: network.seeds.length === 0 ? undefined : () => network.fetchOrigin(),
    },
    bootstrap: config.flag('bootstrap'),
    expectedNodes: config.number('bootstrap-expect'),
    replace: replaces ?? config.text('replace-node'),
    salvage: config.flag('salvage'),
    // Without a peer secret there can be no members on other machines, so there is no need to wait
    // for one to connect.
    listenMs:
      config.text('peer-secret') || config.text('peer-alternate-secret') ? maxDialDelayMs : 0,
    info: {
      name: config.text('node-name'),
      host: config.text('announce-host') || hostOf(config),
      port: config.number('announce-port') || clientPort,
      peerPort: config.number('cluster-announce-bus-port') || peerPortOf(config),
      zone: config.text('zone'),
      weight: config.number('weight'),
    },
  };
}

/** Cluster clients need hash tags anyway, and would send a colocated key to the wrong node. */
function colocatedPrefixesOf(config: Config): string {
  const hasNone = config.flag('cluster-enabled') && !config.isExplicitlySet('colocated-prefixes');
  return hasNone ? '' : config.configured('colocated-prefixes');
}

function peerPortOf(config: Config): number {
  return config.number('peer-port') || portAbove(config, peerPortOffset);
}

/** Returns 0, meaning any free port, if the client port is 0 or the sum would exceed the port range. */
function portAbove(config: Config, offset: number): number {
  const port = config.number('port') || config.number('tls-port');
  return port === 0 || port + offset > maxPort ? 0 : port + offset;
}

function hostOf(config: Config): string {
  return announcedHost((config.text('peer-bind') || config.text('bind')).split(' '));
}

/**
 * Chooses the bind address to announce to other nodes. Returns an empty string for a wildcard bind,
 * in which case any address at which peers reach the node is used. A loopback address is the last
 * resort, for rings on one machine.
 */
export function announcedHost(binds: readonly string[]): string {
  const required = binds.filter((bind) => !bind.startsWith('-'));
  const hosts = [...required, ...binds].map((bind) => bind.replace(/^-/, ''));
  const named = hosts.filter((host) => !wildcardAddress.test(host));
  const reachable = named.find((host) => !localOnlyAddress.test(host));
  return reachable ?? (named.length < hosts.length ? '' : (named[0] ?? ''));
}

/** Matches the wildcard addresses: `*`, `::*`, `0.0.0.0`, and `::` in all its forms. */
const wildcardAddress = /^(\*|::\*|[0.:]*)$/;
/**
 * Matches loopback and link-local addresses. A link-local address is valid on only one network and
 * requires an interface name.
 */
const localOnlyAddress = /^(127\.|::1$|localhost$|fe80:)/i;

function parseSeeds(config: Config, directive: string): readonly PeerAddress[] {
  try {
    return parseAddresses(config.text(directive));
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw new ConfigError(`bad value for '${directive}': ${error.message}`);
  }
}
