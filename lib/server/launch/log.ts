/** The server log: JSON lines, filtered by `loglevel` and written to `logfile`. */
import { type Logger, pino } from 'pino';
import { LogFile } from '../../base/runtime/log-file.ts';
import type { Log, LogLevel } from '../../base/runtime/ports.ts';
import { LogRateLimiter } from '../../base/runtime/repetitions.ts';
import { type Config, ConfigError } from '../config/config.ts';
import { fileOf } from '../config/data-directory.ts';

export interface NodeLog extends Log {
  /** The error that currently prevents writing to the log, if any. */
  readonly fault: Error | undefined;
  close(): void;
}

/**
 * Paths that are written through an existing descriptor, because they cannot be opened when the
 * descriptor is a socket, as under systemd. Accessing the stream also makes Node.js set a pipe to
 * non-blocking mode, so a full pipe fails the write instead of stalling the process.
 */
const descriptors = new Map<string, () => number>([
  ['/dev/stdout', () => process.stdout.fd],
  ['/dev/stderr', () => process.stderr.fd],
]);

/**
 * Error codes which mean that the `logfile` path is misconfigured. Other errors may be transient
 * and do not prevent startup.
 */
const mistakes = new Set(['EACCES', 'EPERM', 'EISDIR', 'ENOTDIR', 'ENAMETOOLONG', 'ELOOP']);

/**
 * Opens `logfile`, or `defaultPath` if it is not set. Logging is disabled if both are empty. Throws
 * a `ConfigError` for an invalid path.
 */
export function openLog(config: Config, otherwise: '/dev/stdout' | ''): NodeLog {
  const name = config.text('logfile') || otherwise;
  if (name === '') return { ...silentLog, fault: undefined, close: nothing };

  const target = descriptors.get(name)?.() ?? fileOf(config, 'logfile');
  const file = new LogFile(target, (lines) => log.warning('log lines were lost', { lines }));
  if (
    file.writeError !== undefined &&
    'code' in file.writeError &&
    mistakes.has(String(file.writeError.code))
  ) {
    throw new ConfigError(`bad value for 'logfile': ${file.writeError.message}`);
  }
  const logger = pino(
    {
      customLevels: { debug: 20, verbose: 25, notice: 30, warning: 40 },
      useOnlyCustomLevels: true,
      level: levelOf(config),
      base: { pid: process.pid },
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
    },
    file,
  );
  config.onChange('loglevel', () => {
    logger.level = levelOf(config);
  });
  const log = boundedLog(logger);
  return {
    ...log,
    get fault() {
      return file.writeError;
    },
    close: () => file.close(),
  };
}

function levelOf(config: Config): string {
  const level = config.text('loglevel');
  return level === 'nothing' ? 'silent' : level;
}

function nothing(): void {}

const silentLog: Log = { debug: nothing, verbose: nothing, notice: nothing, warning: nothing };

/**
 * Rate-limits repeated notices and warnings. `debug` and `verbose` are not limited, because they
 * are enabled only on request.
 */
function boundedLog(logger: Logger<LogLevel, true>): Log {
  const repetitions = new LogRateLimiter();
  const at =
    (level: LogLevel) =>
    (message: string, fields: object = {}): void =>
      logger[level](fields, message);
  const boundedAt = (level: 'notice' | 'warning') => {
    const write = at(level);
    return (message: string, fields?: object): void => {
      for (const { text, lines } of repetitions.rollPeriod(performance.now())) {
        logger.warning({ line: text, lines }, 'suppressed repeated log messages');
      }
      if (repetitions.admit(message)) write(message, fields);
    };
  };
  return {
    debug: at('debug'),
    verbose: at('verbose'),
    notice: boundedAt('notice'),
    warning: boundedAt('warning'),
  };
}
