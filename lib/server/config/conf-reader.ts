/**
 * Collects directives from configuration files, their includes, value files, the environment and
 * the command line, then applies them together. All errors are reported in one message, each with
 * its location.
 */

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { isError } from '../../base/errors.ts';
import { globMatches } from '../../base/glob.ts';
import { decodeLossless, encodeLossless } from '../../base/lossless-utf8.ts';
import { normalizeFileEncoding, parseConfLines } from './conf-text.ts';
import { type Config, ConfigError, findDirective, findValueFileDirective } from './config.ts';
import { directiveVariables, type Environment } from './environment.ts';

/** Maximum number of errors listed. A file with more is probably not a configuration file. */
const maxReportedErrors = 50;
const wildcard = /[*?[]/;
const standardInput = 0;

interface Line {
  readonly name: string;
  readonly args: readonly string[];
  /** File and line, such as `x.conf:3`, a variable's name, or empty for the command line. */
  readonly location: string;
  /** True if the value comes from an environment variable or a value file. */
  readonly isExternal: boolean;
}

export class ConfReader {
  #lines: Line[] = [];
  readonly #errors: string[] = [];
  /** The chain of files currently being read, used to detect include cycles. */
  readonly #includeStack: string[] = [];
  /** The base of relative paths. As in Redis, `dir` changes it for all subsequent lines. */
  #directory = '.';

  /**
   * Reads a configuration file. `location` identifies the `include` line that refers to it, if any.
   */
  file(path: string, location = ''): void {
    const full = resolve(this.#directory, path);
    if (this.#includeStack.includes(full)) this.#addError(location, `${path} includes itself`);
    else this.#read(full, path, location);
  }

  standardInput(): void {
    this.#read(standardInput, 'standard input', '');
  }

  environment(environment: Environment): void {
    const setBy = new Map<unknown, string>();
    for (const { variable, directive, value } of directiveVariables(environment)) {
      const row = findDirective(directive) ?? findValueFileDirective(directive);
      const other = setBy.get(row);
      setBy.set(row, variable);
      if (other === undefined) this.#addExternal(directive, encodeLossless(value), variable);
      else this.#addError(variable, `${other} is also set; use only one of them`);
    }
  }

  directive(name: string, args: readonly string[], location = ''): void {
    this.#add({ name, args, location, isExternal: false });
  }

  /** Forgets the directives that came from the environment or from value files. */
  dropExternal(): void {
    this.#lines = this.#lines.filter(({ isExternal }) => !isExternal);
  }

  #add(line: Line): void {
    const { name, args, location } = line;
    const [first = ''] = args;
    const target = findValueFileDirective(name);
    if (name.toLowerCase() === 'include') {
      if (args.length === 0) this.#addError(location, 'include requires a file name');
      for (const path of args) this.#include(path, location);
    } else if (target === undefined) {
      if (name.toLowerCase() === 'dir') this.#directory = resolve(this.#directory, first);
      this.#lines.push(line);
    } else if (args.length === 1 && first !== '') this.#addValueFile(target.name, first, location);
    else this.#addError(location, `${name} requires one file name`);
  }

  #addValueFile(name: string, path: string, location: string): void {
    const bytes = this.#readBytes(resolve(this.#directory, path), path, location);
    if (bytes === undefined) return;
    const value = normalizeFileEncoding(bytes);
    if (value.toString().trim() === '') this.#addError(location, `${name}-file: ${path} is empty`);
    else this.#addExternal(name, value, location);
  }

  /** A value is literal text, except that a cumulative directive takes lines of arguments. */
  #addExternal(name: string, value: Buffer, location: string): void {
    const row = findDirective(name);
    const lines =
      row?.lines || row?.group !== undefined
        ? parseConfLines(value).map(({ words }) => words)
        : [[decodeLossless(value).replace(/[\r\n]+$/, '')]];
    for (const args of lines) {
      if (args === undefined) this.#addError(location, 'unbalanced quotes');
      else this.#add({ name, args, location, isExternal: true });
    }
  }

  /**
   * Applies all directives. Throws a single `ConfigError` that lists every error, in which case
   * `config` is only partly updated.
   */
  apply(config: Config): void {
    this.applyValid(config);
    const errors = this.#errors;
    if (errors.length === 0) return;
    if (errors.length === 1) throw new ConfigError(errors[0] ?? '');
    const shown = errors.slice(0, maxReportedErrors);
    if (errors.length > shown.length) shown.push(`and ${errors.length - shown.length} more`);
    throw new ConfigError(`the configuration has ${errors.length} errors\n  ${shown.join('\n  ')}`);
  }

  /** Applies the valid directives and records an error for each invalid one. */
  applyValid(config: Config): void {
    for (const { name, args, location, isExternal } of this.#effectiveLines()) {
      try {
        config.applyDirective(name, args);
        if (isExternal) markExternal(config, name, args);
      } catch (error) {
        if (!(error instanceof ConfigError)) throw error;
        this.#addError(location, error.message);
      }
    }
    // Make `dir` absolute, which is how Redis reports it in CONFIG GET.
    config.applyDirective('dir', [resolve(config.text('dir'))]);
    config.baseDirectory = this.#directory;
  }

  /** Returns the lines that are not overridden by a later line. */
  #effectiveLines(): readonly Line[] {
    const last = new Map<unknown, Line>();
    for (const line of this.#lines) {
      const row = findDirective(line.name);
      last.set(row === undefined || row.startOnly || row.group !== undefined ? line : row, line);
    }
    return [...last.values()];
  }

  #readBytes(
    file: string | typeof standardInput,
    name: string,
    location: string,
  ): Buffer | undefined {
    try {
      return readFileSync(typeof file === 'string' ? encodeLossless(file) : file);
    } catch (error) {
      if (!isError(error)) throw error;
      this.#addError(location, `cannot read ${file || name}: ${error.message.replace(/,.*/s, '')}`);
      return undefined;
    }
  }

  #read(file: string | typeof standardInput, name: string, location: string): void {
    const bytes = this.#readBytes(file, name, location);
    if (bytes === undefined) return;
    this.#includeStack.push(String(file));
    for (const { number, words } of parseConfLines(bytes)) {
      const lineLocation = `${name}:${number}`;
      const [directive = '', ...args] = words ?? [];
      if (words === undefined) this.#addError(lineLocation, 'unbalanced quotes');
      else this.directive(directive, args, lineLocation);
    }
    this.#includeStack.pop();
  }

  /**
   * Includes a file or a glob pattern. A pattern may match nothing, which allows an empty drop-in
   * directory.
   */
  #include(path: string, location: string): void {
    if (!wildcard.test(path)) this.file(path, location);
    else {
      const [, ...segments] = resolve(this.#directory, path).split('/');
      for (const match of expandGlob('', segments)) this.file(match, location);
    }
  }

  #addError(location: string, text: string): void {
    this.#errors.push(location === '' ? text : `${location}: ${text}`);
  }
}

function markExternal(config: Config, name: string, [first = '']: readonly string[]): void {
  const row = findDirective(name);
  if (row?.lines) config.externalUsers.add(first);
  else if (row !== undefined) config.externalValues.set(row.name, config.text(row.name));
}

/**
 * Returns the paths under `parent` that match the glob segments, in byte order. Hidden files match
 * only if the segment starts with a dot.
 */
function expandGlob(parent: string, [segment, ...rest]: readonly string[]): readonly string[] {
  if (segment === undefined) return existsSync(encodeLossless(parent)) ? [parent] : [];
  if (!wildcard.test(segment)) return expandGlob(`${parent}/${segment}`, rest);
  const pattern = encodeLossless(segment);
  return listEntries(parent)
    .filter((name) => globMatches(pattern, name) && (name[0] !== dot || pattern[0] === dot))
    .flatMap((name) => expandGlob(`${parent}/${decodeLossless(name)}`, rest));
}

const dot = 0x2e;

function listEntries(directory: string): readonly Buffer[] {
  try {
    return readdirSync(encodeLossless(`${directory}/`), 'buffer').sort(Buffer.compare);
  } catch {
    return [];
  }
}
