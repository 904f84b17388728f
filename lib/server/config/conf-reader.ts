/**
 * Collects the directives from files, their includes and the command line, and applies them
 * together. All errors are reported in one message, each with its place.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { bytesOf, textOf } from '../../base/byte-text.ts';
import { isError } from '../../base/errors.ts';
import { globMatches } from '../../base/glob.ts';
import { confLines } from './conf-text.ts';
import { type Config, ConfigError, directiveOf } from './config.ts';

/** The most errors reported; a file with more is no configuration. */
const faultsMax = 50;
const wildcard = /[*?[]/;
const standardInput = 0;

interface Line {
  readonly name: string;
  readonly args: readonly string[];
  /** `x.conf:3`; empty: the command line. */
  readonly place: string;
}

export class ConfReader {
  readonly #lines: Line[] = [];
  readonly #faults: string[] = [];
  /** The files that are being read, each included by the one before. */
  readonly #open: string[] = [];
  /** As in Redis, `dir` changes the working directory for what comes after it. */
  #directory = '.';

  /** `place`: where it is included. */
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
      if (args.length === 0) this.#fault(place, 'include which file?');
      for (const path of args) this.#include(path, place);
      return;
    }
    if (name.toLowerCase() === 'dir') this.#directory = resolve(this.#directory, first);
    this.#lines.push({ name, args, place });
  }

  /** Throws one ConfigError with all faults; then the configuration is half applied. */
  apply(config: Config): void {
    this.give(config);
    const faults = this.#faults;
    if (faults.length === 0) return;
    if (faults.length === 1) throw new ConfigError(faults[0] ?? '');
    const shown = faults.slice(0, faultsMax);
    if (faults.length > shown.length) shown.push(`and ${faults.length - shown.length} more`);
    throw new ConfigError(`the configuration has ${faults.length} faults\n  ${shown.join('\n  ')}`);
  }

  /** Applies what is right. */
  give(config: Config): void {
    for (const { name, args, place } of this.#effective()) {
      try {
        config.give(name, args);
      } catch (error) {
        if (!(error instanceof ConfigError)) throw error;
        this.#fault(place, error.message);
      }
    }
    // As CONFIG GET of Redis shows it.
    config.give('dir', [resolve(config.text('dir'))]);
    config.home = this.#directory;
  }

  /** Without lines that a later one replaces. */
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
      bytes = readFileSync(typeof file === 'string' ? bytesOf(file) : file);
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

  /** A pattern may match nothing, so that a directory for more files may be empty. */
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

/** The paths below `parent` that fit, in the order of their bytes; hidden ones only by name. */
function matches(parent: string, [segment, ...rest]: readonly string[]): readonly string[] {
  if (segment === undefined) return existsSync(bytesOf(parent)) ? [parent] : [];
  if (!wildcard.test(segment)) return matches(`${parent}/${segment}`, rest);
  const pattern = bytesOf(segment);
  return entries(parent)
    .filter((name) => globMatches(pattern, name) && (name[0] !== dot || pattern[0] === dot))
    .flatMap((name) => matches(`${parent}/${textOf(name)}`, rest));
}

const dot = 0x2e;

function entries(directory: string): readonly Buffer[] {
  try {
    return readdirSync(bytesOf(`${directory}/`), 'buffer').sort(Buffer.compare);
  } catch {
    return [];
  }
}
