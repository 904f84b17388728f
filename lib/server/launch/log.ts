/** The server log: JSON lines, filtered by `loglevel` and written to `logfile`. */
import { type Logger, pino } from 'pino';
import type { Log, LogLevel } from '../../base/runtime/interfaces.ts';
import { LogFile } from '../../base/runtime/log-file.ts';
import { LogRateLimiter } from '../../base/runtime/log-rate-limiter.ts';
import { type Config, ConfigError } from '../config/config.ts';
import { resolveDirectivePath } from '../config/data-directory.ts';

export interface NodeLog extends Log {
  /** The error that currently prevents writing to the log, if any. */
  readonly error: Error | undefined;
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
const invalidPathCodes = new Set(['EACCES', 'EPERM', 'EISDIR', 'ENOTDIR', 'ENAMETOOLONG', 'ELOOP']);

/**
 * Opens `logfile`, or `defaultPath` if it is not set. Logging is disabled if both are empty. Throws
 * a `ConfigError` for an invalid path.
 */
export function openLog(config: Config, defaultPath: '/dev/stdout' | ''): NodeLog {
  const name = config.text('logfile') || defaultPath;
  if (name === '') return { ...silentLog, error: undefined, close: noop };

  const target = descriptors.get(name)?.() ?? resolveDirectivePath(config, 'logfile');
  const file = new LogFile(target, (lines) => log.warning('log lines were lost', { lines }));
  if (
    file.writeError !== undefined &&
    'code' in file.writeError &&
    invalidPathCodes.has(String(file.writeError.code))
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
  const log = createRateLimitedLog(logger);
  return {
    ...log,
    get error() {
      return file.writeError;
    },
    close: () => file.close(),
  };
}

function levelOf(config: Config): string {
  const level = config.text('loglevel');
  return level === 'nothing' ? 'silent' : level;
}

function noop(): void {}

const silentLog: Log = { debug: noop, verbose: noop, notice: noop, warning: noop };

/**
 * Rate-limits repeated notices and warnings. `debug` and `verbose` are not limited, because they
 * are enabled only on request.
 */
function createRateLimitedLog(logger: Logger<LogLevel, true>): Log {
  const repetitions = new LogRateLimiter();
  const logAt =
    (level: LogLevel) =>
    (message: string, fields: object = {}): void =>
      logger[level](fields, message);
  const rateLimitedAt = (level: 'notice' | 'warning') => {
    const write = logAt(level);
    return (message: string, fields?: object): void => {
      for (const { text, lines } of repetitions.rollPeriod(performance.now())) {
        logger.warning({ line: text, lines }, 'suppressed repeated log messages');
      }
      if (repetitions.admit(message)) write(message, fields);
    };
  };
  return {
    debug: logAt('debug'),
    verbose: logAt('verbose'),
    notice: rateLimitedAt('notice'),
    warning: rateLimitedAt('warning'),
  };
}
