/**
 * The embedding API, which runs Redynamo inside another program, for application tests or as an
 * embedded store. It does not affect the host process: it installs no signal handlers, prints
 * nothing and never exits.
 */
import { ConfReader } from './server/config/conf-reader.ts';
import { Config, ConfigError, findDirective } from './server/config/config.ts';
import { launch } from './server/launch/launch.ts';
import { openLog } from './server/launch/log.ts';

/** A directive with several arguments, such as `quorum`, takes an array or a single string. */
export type DirectiveValue = string | number | boolean | readonly (string | number)[];

/** Configuration directives, named as in a configuration file. `true` means `yes`. */
export interface Directives {
  /** The client port. 0 selects any free port. */
  readonly port?: number;
  /** The data directory, created if it is missing. Only one node may use it at a time. */
  readonly dir?: string;
  /** The log file, or `/dev/stdout`. Logging is disabled by default. */
  readonly logfile?: string;
  readonly [directive: string]: DirectiveValue | undefined;
}

export interface RedynamoNode {
  /** The port for client connections. */
  readonly port: number;
  /** The port for connections from other nodes, to be listed in their `seeds`. */
  readonly peerPort: number;
  /**
   * Sends pending replies, syncs all data to disk and stops the node. Safe to call more than once.
   */
  stop(): Promise<void>;
}

/**
 * Starts a node. Resolves once it is serving clients, or rejects with an Error that describes the
 * problem.
 *
 *     const node = await start({ port: 0, dir: 'data' });
 *     // ... connect any Redis client to node.port ...
 *     await node.stop();
 */
export async function start(directives: Directives = {}): Promise<RedynamoNode> {
  const config = new Config();
  const reader = new ConfReader();
  if (Object(directives) !== directives || Array.isArray(directives)) {
    throw new ConfigError('start() takes an object: { port: 0, dir: ... }');
  }
  for (const [name, value] of Object.entries(directives)) {
    if (value === undefined) continue;
    for (const words of toLines(name, toArguments(name, value))) reader.directive(name, words);
  }
  reader.apply(config);
  const log = openLog(config, '');
  try {
    const node = await launch(config, log, {
      shutdown: () => stopInBackground('SHUTDOWN'),
      failed: (error) => stopInBackground(String(error)),
    });
    const stop = async (): Promise<void> => {
      await node.stop();
      log.close();
    };
    /** Stops the node when there is no caller to await it, and logs any failure. */
    const stopInBackground = (reason: string): void => {
      log.notice('stopping', { reason });
      stop().catch((error: unknown) =>
        log.warning('failed to stop cleanly', { error: String(error) }),
      );
    };
    return {
      port: node.port,
      get peerPort() {
        return node.peerPort;
      },
      stop,
    };
  } catch (error) {
    log.close();
    throw error;
  }
}

/** Splits an array into separate lines for a repeatable directive such as `user`. */
function toLines(name: string, words: readonly string[]): readonly (readonly string[])[] {
  const isMultiLine = findDirective(name)?.lines === true && words[0]?.includes(' ') === true;
  return isMultiLine ? words.map((line) => [line]) : [words];
}

/**
 * Converts a value to arguments. Checks its type, since JavaScript callers may pass null, a URL or
 * a Buffer.
 */
function toArguments(name: string, value: DirectiveValue): readonly string[] {
  const words = [value].flat();
  const arePrimitives = words.every((word) => /string|number|boolean/.test(typeof word));
  if (!arePrimitives) {
    const expected = 'must be a string, a number, a boolean, or an array of strings and numbers';
    throw new ConfigError(`bad value for '${name}': ${expected}`);
  }
  return words.map((word) => (typeof word === 'boolean' ? (word ? 'yes' : 'no') : String(word)));
}
