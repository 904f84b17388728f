/** Silent and recording loggers for tests. */
import { Deferred } from '../../lib/base/maybe-promise.ts';
import type { Log } from '../../lib/base/runtime/interfaces.ts';

export const silentLog: Log = {
  debug: () => undefined,
  verbose: () => undefined,
  notice: () => undefined,
  warning: () => undefined,
};

/** Records log lines as `level message fields` and lets tests wait for a matching line. */
export class RecordingLog implements Log {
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

  /** Resolves with the next logged line that matches `pattern`. */
  line(pattern: RegExp): Deferred<string> {
    const done = new Deferred<string>();
    this.#waiting.push({ pattern, done });
    return done;
  }

  #add(level: string, message: string, fields: object = {}): void {
    const line = `${level} ${message} ${JSON.stringify(fields)}`;
    this.lines.push(line);
    for (const { pattern, done } of this.#waiting) if (pattern.test(line)) done.resolve(line);
  }
}
