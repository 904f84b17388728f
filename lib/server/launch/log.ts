/** The log of a node as the directives want it: JSON lines, by `loglevel`, in `logfile`. */
import { type Logger, pino } from 'pino';
import { LogFile } from '../../base/runtime/log-file.ts';
import type { Log, LogLevel } from '../../base/runtime/ports.ts';
import { Repetitions } from '../../base/runtime/repetitions.ts';
import { type Config, ConfigError } from '../config/config.ts';
import { fileOf } from '../config/data-directory.ts';

export interface NodeLog extends Log {
  /** Why lines have to wait; undefined: they are written. */
  readonly fault: Error | undefined;
  close(): void;
}

/**
 * Names that mean a descriptor: where that is a socket, as under systemd, no path can be opened.
 * By being asked Node sees to it that a full pipe refuses a line, instead of stopping the process
 * until its reader goes on.
 */
const descriptors = new Map<string, () => number>([
  ['/dev/stdout', () => process.stdout.fd],
  ['/dev/stderr', () => process.stderr.fd],
]);

/** What is wrong with the path itself. Anything else may pass, and the node serves meanwhile. */
const mistakes = new Set(['EACCES', 'EPERM', 'EISDIR', 'ENOTDIR', 'ENAMETOOLONG', 'ELOOP']);

/** `otherwise`: the file where there is no `logfile`; empty: none. Throws a ConfigError. */
export function openLog(config: Config, otherwise: '/dev/stdout' | ''): NodeLog {
  const name = config.text('logfile') || otherwise;
  if (name === '') return { ...silentLog, fault: undefined, close: nothing };

  const target = descriptors.get(name)?.() ?? fileOf(config, 'logfile');
  const file = new LogFile(target, (lines) => log.warning('log lines were lost', { lines }));
  if (file.fault !== undefined && 'code' in file.fault && mistakes.has(String(file.fault.code))) {
    throw new ConfigError(`bad value for 'logfile': ${file.fault.message}`);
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
      return file.fault;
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

/** `debug` and `verbose` say all, because they are on only when asked for. */
function boundedLog(logger: Logger<LogLevel, true>): Log {
  const repetitions = new Repetitions();
  const at =
    (level: LogLevel) =>
    (message: string, fields: object = {}): void =>
      logger[level](fields, message);
  const boundedAt = (level: 'notice' | 'warning') => {
    const write = at(level);
    return (message: string, fields?: object): void => {
      for (const { text, lines } of repetitions.turn(performance.now())) {
        logger.warning({ line: text, lines }, 'more lines of one kind were held back');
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
