/**
 * Collects directives from configuration files, their includes and the command line, then applies
 * them together. All errors are reported in one message, each with its file and line.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { decodeLossless, encodeLossless } from '../../base/byte-text.ts';
import { isError } from '../../base/errors.ts';
import { globMatches } from '../../base/glob.ts';
import { confLines } from './conf-text.ts';
import { type Config, ConfigError, directiveOf } from './config.ts';

/** Maximum number of errors listed. A file with more is probably not a configuration file. */
const faultsMax = 50;
const wildcard = /[*?[]/;
const standardInput = 0;

interface Line {
  readonly name: string;
  readonly args: readonly string[];
  /** File and line, such as `x.conf:3`, or empty for the command line. */
  readonly place: string;
}

export class ConfReader {
  readonly #lines: Line[] = [];
  readonly #faults: string[] = [];
  /** The chain of files currently being read, used to detect include cycles. */
  readonly #open: string[] = [];
  /** The base of relative paths. As in Redis, `dir` changes it for all subsequent lines. */
  #directory = '.';

  /**
   * Reads a configuration file. `location` identifies the `include` line that refers to it, if any.
   */
  file(path: string, place = ''): void {
    const full = resolve(this.#directory, path);
    if (this.#open.includes(full)) this.#fault(place, `${path} includes itself`);
    else this.#read(full, path, place);
  }

  standardInput(): void {
    this.#read(standardInput, 'standard input', '');
  }

  directive(name: string, args: readonly string[], place = ''): void {
    const [first = ''] = args;
    if (name.toLowerCase() === 'include') {
      if (args.length === 0) this.#fault(place, 'include requires a file name');
      for (const path of args) this.#include(path, place);
      return;
    }
    if (name.toLowerCase() === 'dir') this.#directory = resolve(this.#directory, first);
    this.#lines.push({ name, args, place });
  }

  /**
   * Applies all directives. Throws a single `ConfigError` that lists every error, in which case
   * `config` is only partly updated.
   */
  apply(config: Config): void {
    this.give(config);
    const faults = this.#faults;
    if (faults.length === 0) return;
    if (faults.length === 1) throw new ConfigError(faults[0] ?? '');
    const shown = faults.slice(0, faultsMax);
    if (faults.length > shown.length) shown.push(`and ${faults.length - shown.length} more`);
    throw new ConfigError(`the configuration has ${faults.length} errors\n  ${shown.join('\n  ')}`);
  }

  /** Applies the valid directives and records an error for each invalid one. */
  give(config: Config): void {
    for (const { name, args, place } of this.#effective()) {
      try {
        config.give(name, args);
      } catch (error) {
        if (!(error instanceof ConfigError)) throw error;
        this.#fault(place, error.message);
      }
    }
    // Make `dir` absolute, which is how Redis reports it in CONFIG GET.
    config.give('dir', [resolve(config.text('dir'))]);
    config.home = this.#directory;
  }

  /** Returns the lines that are not overridden by a later line. */
  #effective(): readonly Line[] {
    const last = new Map<unknown, Line>();
    for (const line of this.#lines) {
      const row = directiveOf(line.name);
      last.set(row === undefined || row.startOnly || row.group !== undefined ? line : row, line);
    }
    return [...last.values()];
  }

  #read(file: string | typeof standardInput, name: string, place: string): void {
    let bytes: Buffer;
    try {
      bytes = readFileSync(typeof file === 'string' ? encodeLossless(file) : file);
    } catch (error) {
      if (!isError(error)) throw error;
      this.#fault(place, `cannot read ${file || name}: ${error.message.replace(/,.*/s, '')}`);
      return;
    }
    this.#open.push(String(file));
    for (const { number, words } of confLines(bytes)) {
      const at = `${name}:${number}`;
      const [directive = '', ...args] = words ?? [];
      if (words === undefined) this.#fault(at, 'unbalanced quotes');
      else this.directive(directive, args, at);
    }
    this.#open.pop();
  }

  /**
   * Includes a file or a glob pattern. A pattern may match nothing, which allows an empty drop-in
   * directory.
   */
  #include(path: string, place: string): void {
    if (!wildcard.test(path)) this.file(path, place);
    else {
      const [, ...segments] = resolve(this.#directory, path).split('/');
      for (const match of matches('', segments)) this.file(match, place);
    }
  }

  #fault(place: string, text: string): void {
    this.#faults.push(place === '' ? text : `${place}: ${text}`);
  }
}

/**
 * Returns the paths under `parent` that match the glob segments, in byte order. Hidden files match
 * only if the segment starts with a dot.
 */
function matches(parent: string, [segment, ...rest]: readonly string[]): readonly string[] {
  if (segment === undefined) return existsSync(encodeLossless(parent)) ? [parent] : [];
  if (!wildcard.test(segment)) return matches(`${parent}/${segment}`, rest);
  const pattern = encodeLossless(segment);
  return entries(parent)
    .filter((name) => globMatches(pattern, name) && (name[0] !== dot || pattern[0] === dot))
    .flatMap((name) => matches(`${parent}/${decodeLossless(name)}`, rest));
}

const dot = 0x2e;

function entries(directory: string): readonly Buffer[] {
  try {
    return readdirSync(encodeLossless(`${directory}/`), 'buffer').sort(Buffer.compare);
  } catch {
    return [];
  }
}
