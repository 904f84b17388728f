/** Logs for specs: one that says nothing, and one that remembers. */
import { Deferred } from '../../lib/base/later.ts';
import type { Log } from '../../lib/base/runtime/ports.ts';

export const silentLog: Log = {
  debug: () => undefined,
  verbose: () => undefined,
  notice: () => undefined,
  warning: () => undefined,
};

/** Keeps what was logged as `level message fields`, and tells when a line comes. */
export class LogBook implements Log {
  readonly lines: string[] = [];
  #waiting: { readonly pattern: RegExp; readonly done: Deferred<string> }[] = [];

  debug(message: string, fields?: object): void {
    this.#add('debug', message, fields);
  }
  verbose(message: string, fields?: object): void {
    this.#add('verbose', message, fields);
  }
  notice(message: string, fields?: object): void {
    this.#add('notice', message, fields);
  }
  warning(message: string, fields?: object): void {
    this.#add('warning', message, fields);
  }

  get warnings(): readonly string[] {
    return this.lines.filter((line) => line.startsWith('warning'));
  }

  /** The next line like this. */
  line(pattern: RegExp): Deferred<string> {
    const done = new Deferred<string>();
    this.#waiting.push({ pattern, done });
    return done;
  }

  #add(level: string, message: string, fields: object = {}): void {
    const line = `${level} ${message} ${JSON.stringify(fields)}`;
    this.lines.push(line);
    for (const { pattern, done } of this.#waiting) if (pattern.test(line)) done.settle(line);
  }
}
