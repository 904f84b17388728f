/**
 * Runs one node as a process: `redynamo [file.conf] [--directive value ...]`. Arguments, signals
 * and exit codes are handled here and in `launch/`.
 */

import { resolve } from 'node:path';
import { StoreError } from './base/errors.ts';
import type { Log } from './base/runtime/interfaces.ts';
import { ListenError } from './base/runtime/listening.ts';
import { IdentityError } from './cluster/membership/identity.ts';
import { parseCommandLine } from './server/config/command-line.ts';
import { ConfReader } from './server/config/conf-reader.ts';
import { rewriteConfFile } from './server/config/conf-writer.ts';
import { Config, ConfigError } from './server/config/config.ts';
import { unknownVariables } from './server/config/environment.ts';
import { formatHelp } from './server/config/help.ts';
import {
  reportStartupResult,
  shouldDaemonize,
  spawnDaemon,
  writePidFile,
} from './server/launch/daemonize.ts';
import { toolCommandNames } from './server/launch/invocation.ts';
import { type LaunchedNode, launch, version } from './server/launch/launch.ts';
import { openLog } from './server/launch/log.ts';
import { notifyServiceManager } from './server/launch/service-manager.ts';
import type { SignalHandlers } from './server/launch/signals.ts';
import {
  adaptToLoad,
  tuneCompilerForRing,
  tuneCompilerForSingleNode,
  tuneMemory,
} from './server/launch/v8-tuning.ts';

tuneMemory();

/** Time limit for a clean shutdown. Docker kills the process after ten seconds. */
const stopTimeoutMs = 9000;

/**
 * Set if `logfile` is configured. Fatal errors are logged there too, since stderr may be discarded.
 */
let fileLog: Log | undefined;

function readConfig(args: readonly string[]): Config {
  const line = parseCommandLine(args);
  if (line.help || line.version) {
    const topic = { version, toolCommands: toolCommandNames, listsAll: line.listsAll };
    process.stdout.write(line.help ? formatHelp(topic) : `redynamo ${version}\n`);
    process.exit(0);
  }
  const config = new Config();
  const reader = new ConfReader();
  if (line.file !== undefined) {
    config.file = resolve(line.file);
    config.rewriter = rewriteConfFile;
    reader.file(line.file);
  }
  reader.environment(process.env);
  if (line.standardInput) reader.standardInput();
  for (const [name, values] of line.directives) reader.directive(name, values);
  reader.apply(config);
  if (line.standardInput && config.flag('daemonize')) {
    throw new ConfigError("'daemonize yes' needs its directives in a file, not on standard input");
  }
  return config;
}

async function serve(
  args: readonly string[],
  handleSignals: (handlers: SignalHandlers) => void,
): Promise<void> {
  const config = readConfig(args);
  if (shouldDaemonize(config)) {
    spawnDaemon(args, printError);
    return;
  }
  let node: LaunchedNode | undefined;
  let sampleLoad: ((workedMs: number) => void) | undefined;
  if (config.text('seeds') === '') tuneCompilerForSingleNode();
  else {
    tuneCompilerForRing();
    sampleLoad = adaptToLoad(() => ({
      cacheBytes: config.number('cache-bytes'),
      isTransferring: node?.isTransferring() ?? false,
    }));
  }
  const log = openLog(config, '/dev/stdout');
  if (config.text('logfile') !== '') fileLog = log;
  writePidFile(config, log);
  const variables = unknownVariables(process.env);
  if (variables.length > 0)
    log.warning('ignoring environment variables that match no directive', { variables });
  let isStopping = false;

  const stop = (reason: string): void => {
    if (isStopping) return;
    isStopping = true;
    log.notice('stopping', { reason });
    notifyServiceManager('STOPPING=1', log);
    setTimeout(() => {
      log.warning('clean shutdown timed out; exiting');
      process.exit(1);
    }, stopTimeoutMs);
    const stopped = node === undefined ? Promise.resolve() : node.stop();
    stopped.then(() => {
      log.notice('stopped cleanly');
      process.exit(0);
    }, fail);
  };
  handleSignals({
    stop,
    log: (signal) => log.notice('reopening the log file', { signal }),
    ignore: () => {},
  });

  const callbacks = {
    shutdown: () => stop('SHUTDOWN'),
    failed: fail,
    onLongTick: sampleLoad,
  };
  node = await launch(config, log, callbacks, process.env['REDYNAMO_HEALTH_SOCKET']);
  log.notice('ready to accept connections', { port: node.port, version });
  if (log.error !== undefined)
    printError(`cannot write to the log; buffering log lines: ${log.error.message}`);
  notifyServiceManager('READY=1', log);
  reportStartupResult({});
}

/**
 * Reports a fatal error and exits. Expected errors print one line; others include a stack trace.
 */
function fail(error: unknown): never {
  const expected =
    error instanceof ConfigError ||
    error instanceof IdentityError ||
    error instanceof ListenError ||
    error instanceof StoreError ||
    (error instanceof Error && 'syscall' in error);
  const text = error instanceof Error ? (expected ? error.message : error.stack) : String(error);
  printError(text ?? '');
  fileLog?.warning('exiting after a fatal error', { reason: text });
  reportStartupResult({ fault: text ?? '' });
  process.exit(1);
}

function printError(text: string): void {
  process.stderr.write(`redynamo: ${text}\n`);
}

export function run(
  args: readonly string[],
  handleSignals: (handlers: SignalHandlers) => void,
): void {
  // Ignore write errors: stderr may be closed or on a full disk.
  process.stderr.on('error', () => {});
  process.on('uncaughtException', fail);
  process.on('unhandledRejection', fail);
  serve(args, handleSignals).catch(fail);
}
