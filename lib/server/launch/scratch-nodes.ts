/**
 * Runs the temporary node on which DYN.LOAD replays an append-only file. It is an ordinary single
 * node without sockets, so a log that is larger than memory is replayed on disk.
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
import {
  type DirectoryEntry,
  listDirectory,
  removeDirectory,
} from '../../storage/engine/level/disk-files.ts';
import type { Storage } from '../../storage/engine/storage.ts';
import { ClientRegistry } from '../clients/client-registry.ts';
import { Config } from '../config/config.ts';
import { createNode, type Node, type NodeDeps } from '../node/node.ts';
import { peerTransportOptions } from '../node/peer-options.ts';

export interface ScratchHost extends Pick<NodeDeps, 'system' | 'version'> {
  readonly directory: string;
  processInfo(): ProcessStats;
  createStorage(directory: string, system: System): Storage;
}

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
  readonly #path: string;
  #node: Promise<Node> | undefined;
  #stopped: Promise<void> | undefined;
  #isClosed = false;

  constructor(config: Config, host: ScratchHost) {
    this.#config = config;
    this.#host = host;
    this.#path = `${host.directory}/${scratchDirectory}`;
  }

  /** Creates the real node. Stopping it also aborts a replay in progress. */
  async createOwner(deps: NodeDeps): Promise<Node> {
    const node = await createNode(this.#config, { ...deps, aof: this });
    // Only now that the node holds the lock on `dir` is it safe to clean up after a crash.
    await removeDirectory(this.#path).catch(noop);
    return { ...node, stop: () => this.#close().then(() => node.stop()) };
  }

  list(directory: string): Promise<readonly DirectoryEntry[]> {
    return listDirectory(`${this.#host.directory}/${directory}`);
  }

  async withScratchNode<T>(
    commands: readonly Command[],
    use: (node: ScratchNode) => Promise<T>,
  ): Promise<T> {
    if (this.#isClosed) throw new RedisError('ERR the server is shutting down');
    if (this.#node !== undefined)
      throw new RedisError('ERR an append-only file is already being loaded');
    const config = new Config();
    for (const name of inheritedDirectives) config.applyDirective(name, [this.#config.text(name)]);
    config.applyDirective('appendfsync', ['no']);
    this.#stopped = undefined;
    this.#node = removeDirectory(this.#path).then(() => this.#start(config, commands));
    try {
      const { dispatch } = await this.#node;
      const dumpPath = `${scratchDirectory}/${config.text('dbfilename')}`;
      return await use({ dispatch, dumpPath, stop: () => this.#stop() });
    } finally {
      await this.#discard().finally(() => {
        this.#node = undefined;
      });
    }
  }

  async #close(): Promise<void> {
    this.#isClosed = true;
    if (this.#node !== undefined) await this.#discard().catch(noop);
  }

  async #discard(): Promise<void> {
    try {
      await this.#stop();
    } finally {
      await removeDirectory(this.#path);
    }
  }

  async #stop(): Promise<void> {
    this.#stopped ??= this.#node?.then((node) => node.stop(), noop);
    await this.#stopped;
  }

  #start(config: Config, commands: readonly Command[]): Promise<Node> {
    const { version, processInfo, createStorage } = this.#host;
    const system = { ...this.#host.system, log: scratchLog(this.#host.system.log) };
    const clients = new ClientRegistry();
    return createNode(config, {
      system,
      commands,
      freezesExpiry: true,
      storage: createStorage(this.#path, system),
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
    log.verbose(`AOF replay: ${message}`, fields);
  return { debug: noop, verbose, notice: verbose, warning: verbose };
}
