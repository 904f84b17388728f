/**
 * What the program does for each signal that operators, terminals, service managers and rotation
 * scripts send. Those that are missing here keep the answer of the system or of Node: PIPE, WINCH,
 * CHLD and XFSZ do nothing, TSTP suspends until CONT, KILL and ABRT end the process.
 */
import { close as closeDebugger, url as debuggerUrl } from 'node:inspector';
import { isatty } from 'node:tty';

export interface Answers {
  /** Cleanly. */
  stop(signal: NodeJS.Signals): void;
  /** Writes a line, which opens the log file anew if it was renamed. */
  log(signal: NodeJS.Signals): void;
  ignore(): void;
}

const kinds: { readonly [signal in NodeJS.Signals]?: keyof Answers } = {
  SIGTERM: 'stop',
  SIGINT: 'stop',
  SIGQUIT: 'stop',
  // From container managers and power supplies; a timer of the caller; the soft limit of CPU time.
  SIGPWR: 'stop',
  SIGALRM: 'stop',
  SIGXCPU: 'stop',
  // Also when the terminal is closed, as in Redis.
  SIGHUP: 'log',
  // Else Node opens its debugger.
  SIGUSR1: 'log',
  SIGUSR2: 'log',
  SIGTTIN: 'ignore',
  SIGTTOU: 'ignore',
};

/** Until there is something to stop. */
let current: Answers = { stop: () => process.exit(0), log: () => {}, ignore: () => {} };

export function awaitSignals(): void {
  for (const [signal, kind] of Object.entries(kinds) as [NodeJS.Signals, keyof Answers][]) {
    // A write to a terminal that stops background jobs would be repeated for ever.
    if (signal === 'SIGTTOU' && (isatty(1) || isatty(2))) continue;
    process.on(signal, () => current[kind](signal));
  }
}

export function answerSignals(answers: Answers): void {
  current = answers;
  // Node opens it for a USR1 that comes before its answer is there, and other users of the machine
  // could run code in it.
  const options = `${process.execArgv} ${process.env['NODE_OPTIONS']}`;
  if (debuggerUrl() !== undefined && !options.includes('--inspect')) closeDebugger();
}
