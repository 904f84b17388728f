/**
 * Redynamo inside another program: for the tests of an application, or as a store embedded in one.
 * Nothing here concerns the process: no signal is caught, nothing is printed, nothing exits.
 */
import { ConfReader } from './server/config/conf-reader.ts';
import { Config, ConfigError, directiveOf } from './server/config/config.ts';
import { launch } from './server/launch/launch.ts';
import { openLog } from './server/launch/log.ts';

/** Several words of one directive, as `quorum` has them, are a list or one text. */
export type DirectiveValue = string | number | boolean | readonly (string | number)[];

/** The configuration by the names that the directives have in a file; `true` is `yes`. */
export interface Directives {
  /** For clients; 0 takes any free one. */
  readonly port?: number;
  /** The data directory, made if it is not there. One node at a time. */
  readonly dir?: string;
  /** A file for the log, or `/dev/stdout`. Without it nothing is logged. */
  readonly logfile?: string;
  readonly [directive: string]: DirectiveValue | undefined;
}

export interface RedynamoNode {
  /** Where clients connect. */
  readonly port: number;
  /** Where other nodes connect; their `seeds` name it. */
  readonly peerPort: number;
  /** Sends the replies that are due, and leaves everything on the disk. May be called again. */
  stop(): Promise<void>;
}

/**
 * Resolves once clients are served; rejects with an Error whose message says what is wrong.
 *
 *     const node = await start({ port: 0, dir: 'data' });
 *     // ... any Redis client, at node.port ...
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
    for (const words of linesOf(name, wordsOf(name, value))) reader.directive(name, words);
  }
  reader.apply(config);
  const log = openLog(config, '');
  try {
    const node = await launch(config, log, {
      shutdown: () => end('SHUTDOWN'),
      failed: (error) => end(String(error)),
    });
    const stop = async (): Promise<void> => {
      await node.stop();
      log.close();
    };
    /** For a stop that no caller awaits. */
    const end = (reason: string): void => {
      log.notice('stopping', { reason });
      stop().catch((error: unknown) => log.warning('no clean stop', { error: String(error) }));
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

/** Of `user` a file has a line for each: here those are the texts of an array. */
function linesOf(name: string, words: readonly string[]): readonly (readonly string[])[] {
  const isOfLines = directiveOf(name)?.lines === true && words[0]?.includes(' ') === true;
  return isOfLines ? words.map((line) => [line]) : [words];
}

/** Programs without types hand over anything: null, a URL, a Buffer. */
function wordsOf(name: string, value: DirectiveValue): readonly string[] {
  const words = [value].flat();
  const isText = words.every((word) => /string|number|boolean/.test(typeof word));
  if (!isText) {
    const expected = 'must be text, a number, true, false, or an array of text and numbers';
    throw new ConfigError(`bad value for '${name}': ${expected}`);
  }
  return words.map((word) => (typeof word === 'boolean' ? (word ? 'yes' : 'no') : String(word)));
}
