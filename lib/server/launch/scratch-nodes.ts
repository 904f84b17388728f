/**
 * Runs temporary nodes: DYN.LOAD replays an append-only file on one, and a dump reads a snapshot of
 * the ring from one. They are ordinary single nodes without sockets, so their data may exceed the memory.
 */
import { RedisError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { Log, ProcessStats, System } from '../../base/runtime/interfaces.ts';
import { PubSub } from '../../cluster/pubsub/pubsub.ts';
import { PeerTransport } from '../../cluster/transport/peer-transport.ts';
import type { Sockets } from '../../cluster/transport/sockets.ts';
import type { Command } from '../../commands/core/command.ts';
import { aclCatalogue } from '../../commands/dispatch/catalogue.ts';
import {
  type AofSupport,
  type ScratchNode,
  scratchDirectory,
} from '../../commands/replay/aof-support.ts';
import { UserRegistry } from '../../commands/session/users.ts';
import type { DirectoryEntry } from '../../storage/engine/level/disk-files.ts';
import type { Storage } from '../../storage/engine/storage.ts';
import type { SnapshotNode, SnapshotNodeOptions } from '../backup/dump-snapshots.ts';
import { ClientRegistry } from '../clients/client-registry.ts';
import { Config } from '../config/config.ts';
import { createNode, type Node, type NodeDeps } from '../node/node.ts';
import { peerTransportOptions } from '../node/peer-options.ts';

export interface ScratchHost extends Pick<NodeDeps, 'system' | 'version'> {
  readonly directory: string;
  processInfo(): ProcessStats;
  createStorage(directory: string, system: System): Storage;
  listDirectory(path: string): Promise<readonly DirectoryEntry[]>;
  removeDirectory(path: string): Promise<void>;
}

interface Scratch {
  readonly node: Promise<Node>;
  /** Frees its memory and keeps its files. */
  stop(): Promise<void>;
  discard(): Promise<void>;
}

/** The subdirectory of `dir` that holds a directory for each running dump. */
const snapshotDirectory = 'snapshots.tmp';
const maxSnapshotCacheBytes = 32 * 1024 * 1024;

const inheritedDirectives = [
  'databases',
  'cache-bytes',
  'proto-max-bulk-len',
  'hll-sparse-max-bytes',
  'busy-reply-threshold',
];

const noSockets: Sockets = {
  resolve: async () => [],
  listen: async ({ port }) => ({ port, close: async () => {} }),
  connect: () => ({
    remoteHost: '',
    isLoopback: true,
    unsentBytes: 0,
    write: noop,
    destroy: noop,
  }),
};

export class ScratchNodes implements AofSupport {
  readonly #config: Config;
  readonly #host: ScratchHost;
  readonly #running = new Set<Scratch>();
  #isReplaying = false;
  #snapshotNodes = 0;
  #isClosed = false;

  constructor(config: Config, host: ScratchHost) {
    this.#config = config;
    this.#host = host;
  }

  /** Creates the real node. Stopping it also aborts the replays and dumps in progress. */
  async createOwner(deps: NodeDeps): Promise<Node> {
    const { directory, removeDirectory } = this.#host;
    let isClean: Promise<unknown> | undefined;
    // Only a node that holds the lock on `dir` may clean up after a crash.
    const cleanUp = (): Promise<unknown> => {
      isClean ??= removeDirectory(`${directory}/${snapshotDirectory}`).catch(noop);
      return isClean;
    };
    const node = await createNode(this.#config, {
      ...deps,
      aof: this,
      startSnapshotNode: (options) => cleanUp().then(() => this.startSnapshotNode(options)),
    });
    await cleanUp();
    await removeDirectory(`${directory}/${scratchDirectory}`).catch(noop);
    const stop = async (): Promise<void> => {
      node.markStopping();
      await this.#close();
      await node.stop();
    };
    return { ...node, stop };
  }

  list(directory: string): Promise<readonly DirectoryEntry[]> {
    return this.#host.listDirectory(`${this.#host.directory}/${directory}`);
  }

  async withScratchNode<T>(
    commands: readonly Command[],
    use: (node: ScratchNode) => Promise<T>,
  ): Promise<T> {
    if (this.#isReplaying) throw new RedisError('ERR an append-only file is already being loaded');
    const config = this.#createConfig();
    // The log may still use keys that have expired by now.
    const scratch = this.#start(scratchDirectory, config, { commands, expiryFrozenAtMs: 0 });
    this.#isReplaying = true;
    try {
      const { dispatch } = await scratch.node;
      const dumpPath = `${scratchDirectory}/${config.text('dbfilename')}`;
      return await use({ dispatch, dumpPath, stop: scratch.stop });
    } finally {
      await scratch.discard().finally(() => {
        this.#isReplaying = false;
      });
    }
  }

  async startSnapshotNode(options: SnapshotNodeOptions): Promise<SnapshotNode> {
    const config = this.#createConfig();
    const cacheBytes = Math.min(config.number('cache-bytes'), maxSnapshotCacheBytes);
    config.applyDirective('cache-bytes', [String(cacheBytes)]);
    this.#snapshotNodes += 1;
    const { node, discard } = this.#start(
      `${snapshotDirectory}/${this.#snapshotNodes}`,
      config,
      options,
    );
    try {
      return { call: (await node).backgroundContext('backup'), discard };
    } catch (error) {
      await discard();
      throw error;
    }
  }

  async #close(): Promise<void> {
    this.#isClosed = true;
    await Promise.allSettled([...this.#running].map(({ discard }) => discard()));
  }

  #createConfig(): Config {
    const config = new Config();
    for (const name of inheritedDirectives) config.applyDirective(name, [this.#config.text(name)]);
    config.applyDirective('appendfsync', ['no']);
    return config;
  }

  /** Starts an empty node in a subdirectory of `dir`. */
  #start(name: string, config: Config, options: Partial<NodeDeps>): Scratch {
    if (this.#isClosed) throw new RedisError('ERR the server is shutting down');
    const { directory, removeDirectory } = this.#host;
    const path = `${directory}/${name}`;
    const node = removeDirectory(path).then(() => this.#createNode(path, config, options));
    let stopped: Promise<void> | undefined;
    const stop = (): Promise<void> => {
      stopped ??= node.then((started) => started.stop(), noop);
      return stopped;
    };
    const discard = (): Promise<void> =>
      stop()
        .finally(() => removeDirectory(path))
        .finally(() => this.#running.delete(scratch));
    const scratch = { node, stop, discard };
    this.#running.add(scratch);
    return scratch;
  }

  #createNode(path: string, config: Config, options: Partial<NodeDeps>): Promise<Node> {
    const { version, processInfo, createStorage } = this.#host;
    const system = { ...this.#host.system, log: scratchLog(this.#host.system.log) };
    const clients = new ClientRegistry();
    return createNode(config, {
      ...options,
      system,
      storage: createStorage(path, system),
      transport: new PeerTransport(noSockets, system, peerTransportOptions(config)),
      clients,
      traffic: clients,
      pubsub: new PubSub(),
      users: new UserRegistry(config, system, aclCatalogue, undefined),
      version,
      clientPort: config.number('port'),
      process: () => ({ ...processInfo(), configFile: '' }),
      shutdown: noop,
      restart: async () => {},
    });
  }
}

/**
 * Demotes and prefixes the temporary node's messages, which would otherwise appear to come from the
 * real node.
 */
function scratchLog(log: Log): Log {
  const verbose = (message: string, fields?: object): void =>
    log.verbose(`scratch node: ${message}`, fields);
  return { debug: noop, verbose, notice: verbose, warning: verbose };
}
