/**
 * Handles the signals sent by operators, terminals, service managers and log rotation scripts.
 * Other signals keep the default behaviour of the OS or Node.js: PIPE, WINCH, CHLD and XFSZ are
 * ignored, TSTP suspends the process until CONT, and KILL and ABRT terminate it.
 */
import { close as closeDebugger, url as debuggerUrl } from 'node:inspector';
import { isatty } from 'node:tty';

export interface SignalHandlers {
  /** Shuts down gracefully. */
  stop(signal: NodeJS.Signals): void;
  /** Logs the signal. Writing a line also reopens the log file if it has been rotated. */
  log(signal: NodeJS.Signals): void;
  ignore(): void;
}

const signalActions: { readonly [signal in NodeJS.Signals]?: keyof SignalHandlers } = {
  SIGTERM: 'stop',
  SIGINT: 'stop',
  SIGQUIT: 'stop',
  // PWR comes from container managers or on power failure, ALRM from a timer set by the caller, and
  // XCPU from the soft CPU time limit.
  SIGPWR: 'stop',
  SIGALRM: 'stop',
  SIGXCPU: 'stop',
  // As in Redis, closing the terminal does not stop the server.
  SIGHUP: 'log',
  // Without a handler, Node.js would start its inspector.
  SIGUSR1: 'log',
  SIGUSR2: 'log',
  SIGTTIN: 'ignore',
  SIGTTOU: 'ignore',
};

/** The active handlers. Until the server installs its own, a stop signal exits immediately. */
let current: SignalHandlers = { stop: () => process.exit(0), log: () => {}, ignore: () => {} };

export function listenForSignals(): void {
  for (const [signal, action] of Object.entries(signalActions) as [
    NodeJS.Signals,
    keyof SignalHandlers,
  ][]) {
    // With a TTOU handler, a background write to a terminal in `tostop` mode would be retried
    // forever.
    if (signal === 'SIGTTOU' && (isatty(1) || isatty(2))) continue;
    process.on(signal, () => current[action](signal));
  }
}

export function setSignalHandlers(handlers: SignalHandlers): void {
  current = handlers;
  // Node.js starts its inspector if USR1 arrives before our handler is installed. Close it, because
  // other local users could run code through it.
  const options = `${process.execArgv} ${process.env['NODE_OPTIONS']}`;
  if (debuggerUrl() !== undefined && !options.includes('--inspect')) closeDebugger();
}
