/**
 * Starts a server from a configuration: sets up the real disk, network and clock, creates the node
 * and accepts clients. Both the executable (`main.ts`) and the embedding API (`index.ts`) use this
 * module, so it must not change process-wide state.
 */

import { RedisError } from '../../base/errors.ts';
import type { Log, System } from '../../base/runtime/interfaces.ts';
import {
  createProcessSampler,
  maxOpenFiles,
  systemMemoryLimit,
} from '../../base/runtime/process-stats.ts';
import { createRealSystem } from '../../base/runtime/system.ts';
import { PubSub } from '../../cluster/pubsub/pubsub.ts';
import { TcpSockets } from '../../cluster/transport/tcp-sockets.ts';
import { aclCatalogue } from '../../commands/dispatch/catalogue.ts';
import { releaseClients, SwitchingDispatch } from '../../commands/dispatch/switching-dispatch.ts';
import { UserRegistry } from '../../commands/session/users.ts';
import { InlineEngine } from '../../storage/engine/inline/inline-engine.ts';
import { listDirectory, removeDirectory } from '../../storage/engine/level/disk-files.ts';
import { LevelStorage } from '../../storage/engine/level/level-storage.ts';
import { BufferedStorage } from '../../storage/engine/log/buffered-storage.ts';
import { ClientRegistry } from '../clients/client-registry.ts';
import type { TlsOptions } from '../clients/listeners.ts';
import { RespServer, type RespServerOptions } from '../clients/resp-server.ts';
import { type Config, ConfigError } from '../config/config.ts';
import {
  findRedisDataFiles,
  resolveDataDirectory,
  resolveDirectivePath,
} from '../config/data-directory.ts';
import { loadSourceTlsOptions, loadTlsOptions, watchTlsConfig } from '../config/tls-options.ts';
import { openAclFile } from '../config/users-file.ts';
import type { Node } from '../node/node.ts';
import { openBackupTarget } from './backup-target.ts';
import { Monitoring } from './monitoring.ts';
import { PeerNetwork } from './peer-network.ts';
import { ScratchNodes } from './scratch-nodes.ts';
import { SentinelEndpoint } from './sentinel-endpoint.ts';
import { connectToSource } from './source-socket.ts';
import { capCacheBytes, capMaxclients } from './system-limits.ts';

/**
 * Injected at build time, so that the version is also available when an application bundles this
 * package.
 */
declare const packageVersion: string | undefined;
export const version = typeof packageVersion === 'string' ? packageVersion : 'not built';

/**
 * Events that the caller must handle: the executable exits, whereas an embedded server must not.
 */
export interface LifecycleHandlers {
  /** Called when a client sends SHUTDOWN. */
  shutdown(): void;
  /** Called when the node stopped in order to join another ring and then failed to restart. */
  failed(error: unknown): void;
  /** See `NodeDeps`. */
  readonly onLongTick?: ((workedMs: number) => void) | undefined;
}

export interface LaunchedNode {
  /** The port for client connections. */
  readonly port: number;
  /** The port for connections from other nodes. */
  readonly peerPort: number;
  /** See `Node.isTransferring`. */
  isTransferring(): boolean;
  /** Shuts the node down gracefully. Idempotent. */
  stop(): Promise<void>;
}

/**
 * Starts a node and resolves once it serves clients, which may require waiting until it has found
 * its ring. `healthSocket` is the path of a Unix socket for health checks.
 */
export async function launch(
  config: Config,
  log: Log,
  handlers: LifecycleHandlers,
  healthSocket?: string,
): Promise<LaunchedNode> {
  logConfigWarnings(config, log);
  const directory = resolveDataDirectory(config);
  capMaxclients(config, maxOpenFiles(), log);
  capCacheBytes(config, systemMemoryLimit(), log);
  const system = createRealSystem(log);
  const clients = new ClientRegistry();
  const pubsub = new PubSub();
  const users = loadUsers(config, system);
  const processInfo = createProcessSampler();
  let node: Node | undefined;
  let peerPort = 0;
  const monitoring = new Monitoring({ config, users, system, version });

  const peers = new PeerNetwork(config, system, monitoring);
  await peers.checkTls();
  const dispatch = new SwitchingDispatch();
  const listenOptions = buildListenOptions(config, monitoring);
  const port = listenOptions.port || listenOptions.tls?.port || 0;
  const sentinel = SentinelEndpoint.create(config, system, users);
  const deps = {
    registry: clients,
    settings: config,
    users,
    system,
    otherClients: sentinel?.registry,
  };
  const server = new RespServer(dispatch, deps, listenOptions);
  const sentinelOptions = tcpOptions(config, monitoring, 'sentinel-');
  const sentinelServer =
    sentinel &&
    new RespServer(
      sentinel.dispatch,
      { ...sentinel, system, otherClients: clients },
      sentinelOptions,
    );
  if (listenOptions.tls ?? listenOptions.secondary?.tls ?? sentinelOptions.tls) {
    watchTlsConfig(config, system.timers, () => {
      server.renewTls();
      sentinelServer?.renewTls();
    });
  }
  const startNode = async (replaces: string | undefined): Promise<Node> => {
    const transport = peers.createTransport(new TcpSockets(log));

    const scratchNodes = new ScratchNodes(config, {
      directory,
      system,
      version,
      processInfo,
      createStorage,
      listDirectory,
      removeDirectory,
    });
    const started = await scratchNodes.createOwner({
      system,
      storage: createStorage(directory, system, {
        salvages: config.flag('salvage'),
        cacheBytes: config.number('cache-bytes'),
      }),
      backupTarget: openBackupTarget(directory, config.text('backup-dir')),
      transport,
      regionTransport: peers.createRegionTransport(new TcpSockets(log, 'region-port')),
      clients,
      traffic: clients,
      connectToSource: (host, sourcePort, usesTls) =>
        connectToSource(
          { host, port: sourcePort },
          usesTls ? loadSourceTlsOptions(config) : undefined,
        ),
      pubsub,
      users,
      version,
      clientPort: port || server.port,
      process: () => ({ ...processInfo(), configFile: config.file }),
      shutdown: () => handlers.shutdown(),
      onLongTick: handlers.onLongTick,
      replaces,
      restart: (member) =>
        switchToNextNode(member).then(announceNode, (error: unknown) => handlers.failed(error)),
    });
    peerPort = transport.port;
    return started;
  };
  /** Stops the current node, if any, and starts a new one on the same data directory. */
  const switchToNextNode = async (replaces?: string): Promise<void> => {
    monitoring.setNode(undefined);
    releaseClients(clients);
    node = await dispatch.switchTo(Promise.resolve(node?.stop()).then(() => startNode(replaces)));
  };
  /** Directs Sentinel clients and load balancers to the node, once it accepts connections. */
  const announceNode = async (): Promise<void> => {
    if (node !== undefined && sentinelServer !== undefined)
      await sentinel?.serve(node, sentinelServer);
    monitoring.setNode(node);
  };
  const closeServers = async (): Promise<void> => {
    // Clients must be told the next master before they lose their connections.
    if (node?.election !== undefined) await node.election.stop();
    await Promise.all([server.close(), sentinelServer?.close()]);
  };
  let stopped: Promise<void> | undefined;
  const stop = (): Promise<void> => {
    monitoring.stopping();
    node?.markStopping();
    stopped ??= closeServers()
      .then(() => node?.stop())
      .finally(() => monitoring.close());
    return stopped;
  };
  try {
    await monitoring.listen(healthSocket);
    // With `port 0`, listen first, because the node announces its port to the ring at startup. No
    // client can know the port yet.
    if (listenOptions.port === 0) await server.listen();
    await switchToNextNode();
    await sentinelServer?.listen();
    if (listenOptions.port !== 0) await server.listen();
    await announceNode();
  } catch (error) {
    await stop();
    throw error;
  }
  return {
    port: server.port,
    get peerPort() {
      return peerPort;
    },
    isTransferring: () => node?.isTransferring() ?? false,
    stop,
  };
}

/** Loads the ACL users. Throws a `ConfigError` if their definitions are invalid. */
function loadUsers(config: Config, { hashes, log }: System): UserRegistry {
  const file = openAclFile(config);
  try {
    const users = new UserRegistry(config, { hashes, log }, aclCatalogue, file);
    if (config.text('requirepass') !== '' && users.default.isPasswordless) {
      log.warning(
        'requirepass has no effect because the ACL rules set nopass for the default user',
      );
    }
    return users;
  } catch (error) {
    if (!(error instanceof RedisError)) throw error;
    throw new ConfigError(error.message.replace(/^ERR /, ''));
  }
}

/**
 * Returns the client listeners to open. As in Redis, `port 0` disables plain TCP if a TLS port or
 * Unix socket is configured.
 */
function buildListenOptions(config: Config, monitoring: Monitoring): RespServerOptions {
  const port = config.number('port');
  const tlsPort = config.number('tls-port');
  const hasSocket = config.text('unixsocket') !== '';
  return {
    ...tcpOptions(config, monitoring, ''),
    ...(port === 0 && tlsPort === 0 && !hasSocket && { port }),
    secondary: tcpOptions(config, monitoring, 'sentinel-replica-'),
    ...(hasSocket && {
      unixSocket: {
        path: resolveDirectivePath(config, 'unixsocket'),
        mode: Number.parseInt(config.text('unixsocketperm'), 8),
      },
    }),
  };
}

/** Returns the listeners of the directives `port` and `tls-port` with the given prefix. */
function tcpOptions(config: Config, monitoring: Monitoring, prefix: string): RespServerOptions {
  const port = config.number(`${prefix}port`);
  const tlsPort = config.number(`${prefix}tls-port`);
  const loadTls = (): TlsOptions => {
    const options = loadTlsOptions(config, `${prefix}tls-port`);
    monitoring.tlsLoaded(options);
    return options;
  };
  return {
    binds: config.text('bind').split(' '),
    ...(port > 0 && { port }),
    ...(tlsPort > 0 && { tls: { port: tlsPort, options: loadTls } }),
  };
}

function createStorage(
  directory: string,
  system: System,
  options?: { readonly salvages: boolean; readonly cacheBytes: number },
): BufferedStorage {
  const engine = new LevelStorage(directory, system, options);
  return new BufferedStorage(new InlineEngine(engine, system), system);
}

/**
 * Logs likely configuration mistakes: ignored directives, and Redis data files that will not be
 * loaded.
 */
function logConfigWarnings(config: Config, log: Log): void {
  const directives = config.ignoredDirectiveNames;
  if (directives.length > 0)
    log.notice('ignoring directives that have no effect in Redynamo', { directives });
  const files = findRedisDataFiles(config);
  if (files.length === 0) return;
  log.warning(
    'dir contains Redis data files, which are not loaded automatically; run DYN.LOAD to ' +
      'import them',
    {
      files,
    },
  );
}
