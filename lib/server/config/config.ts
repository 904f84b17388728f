/**
 * The running configuration. Files, the command line and CONFIG share one table of directives.
 *
 * If a directive appears twice, the last value wins. For cumulative directives (`quorum-db`,
 * `client-output-buffer-limit`, `save`), a line replaces only earlier lines with the same first
 * argument. Values are strings that can represent arbitrary bytes (`base/lossless-utf8.ts`).
 */

import { splitAscii } from '../../base/ascii.ts';
import { RedisError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import { directives } from './directives.ts';
import {
  encodingDirectives,
  ignoredDirectives,
  type UnsupportedDirective,
  unsupportedDirectives,
} from './redis-directives.ts';
import type { Directive } from './values.ts';

export const allDirectives: readonly Directive[] = [
  ...directives,
  ...encodingDirectives,
  ...ignoredDirectives,
  ...unsupportedDirectives,
];

const byName: ReadonlyMap<string, Directive> = new Map(
  allDirectives.flatMap((row) => [row.name, ...(row.aliases ?? [])].map((name) => [name, row])),
);
const ignored: ReadonlySet<Directive> = new Set(ignoredDirectives);

/** Looks up a directive by name or alias, ignoring case. */
export function findDirective(name: string): Directive | undefined {
  return byName.get(name.toLowerCase());
}

/** For a name such as `requirepass-file`, returns the directive whose value the file holds. */
export function findValueFileDirective(name: string): Directive | undefined {
  return findDirective(name) ? undefined : findDirective(name.replace(/-file$/i, ''));
}

/** True if a line of a configuration file may start with this name. */
export function isDirectiveName(name: string): boolean {
  const row = findDirective(name) ?? findValueFileDirective(name);
  return row !== undefined || name.toLowerCase() === 'include';
}

/**
 * An error in a configuration file or on the command line. The operator sees only the message,
 * without a stack trace.
 */
export class ConfigError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'ConfigError';
  }
}

/**
 * Validates a proposed configuration, whose values `text` returns. Returns the reason for rejecting
 * it, or undefined if it is valid.
 */
export type ConfigValidator = (text: (name: string) => string) => string | undefined;

/** Like a validator, for a check that takes time. It runs only if the validators accept the values. */
export type ConfigTrial = (text: (name: string) => string) => Promise<string | undefined>;

/** Holds the value of every directive and notifies listeners when CONFIG SET changes one. */
export class Config {
  readonly #values = new Map<string, string>(allDirectives.map((row) => [row.name, row.default]));
  /** Cache of parsed numeric values, some of which are read on every request. */
  readonly #numbers = new Map<string, { readonly text: string; readonly number: number }>();
  readonly #explicitlySet = new Set<string>();
  /** The configured values of the directives that `override` has replaced. */
  readonly #overridden = new Map<string, string>();
  readonly #listeners = new Map<string, (() => void)[]>();
  readonly #trials: { readonly names: readonly string[]; readonly trial: ConfigTrial }[] = [];
  readonly #validators = new Map<string, ConfigValidator[]>();
  /**
   * The startup values of the directives that come from environment variables and value files.
   * CONFIG REWRITE does not write these directives, or the users in `externalUsers`.
   */
  readonly externalValues: Map<string, string> = new Map();
  readonly externalUsers: Set<string> = new Set();
  /** Absolute path of the configuration file, or empty if there is none. */
  file = '';
  /**
   * The base of relative paths. As in Redis, this is `dir` if a file or the command line sets it.
   */
  baseDirectory = '.';
  /** Writes the running configuration to `file`, for CONFIG REWRITE. */
  rewriter: ((config: Config, defaultUser: string) => void) | undefined;

  text(name: string): string {
    const value = this.#values.get(name);
    if (value === undefined) throw new ConfigError(`unknown directive '${name}'`);
    return value;
  }

  number(name: string): number {
    const text = this.text(name);
    const cached = this.#numbers.get(name);
    if (cached?.text === text) return cached.number;
    const number = text === 'yes' ? 1 : text === 'no' ? 0 : Number(text);
    this.#numbers.set(name, { text, number });
    return number;
  }

  flag(name: string): boolean {
    return this.text(name) === 'yes';
  }

  /** The value that the operator chose, regardless of `override`. CONFIG REWRITE writes this. */
  configured(name: string): string {
    return this.#overridden.get(name) ?? this.text(name);
  }

  /** Sets the effective value of an immutable directive on which the whole ring must agree. */
  override(name: string, value: string): void {
    this.#overridden.set(name, this.configured(name));
    this.#values.set(name, value);
  }

  isExplicitlySet(name: string): boolean {
    return this.#explicitlySet.has(name);
  }

  /** Names of the Redis directives that were set but have no effect in Redynamo. */
  get ignoredDirectiveNames(): readonly string[] {
    return ignoredDirectives.map(({ name }) => name).filter((name) => this.isExplicitlySet(name));
  }

  /** Returns all name-value pairs for CONFIG GET, including aliases. */
  all(): readonly (readonly [string, string])[] {
    return [...byName]
      .filter(([, row]) => row.startOnly === undefined)
      .map(([name, row]) => [name, this.text(row.name)]);
  }

  onChange(name: string, listener: () => void): void {
    this.#listeners.set(name, [...(this.#listeners.get(name) ?? []), listener]);
  }

  /** Registers a validator that CONFIG SET runs before changing this directive. */
  addValidator(name: string, validator: ConfigValidator): void {
    this.#validators.set(name, [...(this.#validators.get(name) ?? []), validator]);
  }

  /**
   * Applies one directive at startup. Throws a `ConfigError`, to which the caller adds the file and
   * line.
   */
  applyDirective(name: string, args: readonly string[]): void {
    const row = findDirective(name);
    if (row === undefined) throw new ConfigError(`unknown directive '${name}'`);
    // The shell passes the value of `--quorum "2 1 1"` as a single argument.
    const value = row.parse(args) ?? row.parse(args.flatMap((text) => text && splitAscii(text)));
    if (value === undefined) {
      const reason = describeExpectedValue(row, args);
      // Do not echo values that may contain passwords, including `user` lines and URLs.
      const isSecret =
        row.lines ||
        /(pass|auth|secret)$/.test(row.name) ||
        args.some((arg) => arg.includes('://'));
      const got = isSecret ? '' : `, got '${args.join(' ')}'`;
      throw new ConfigError(`bad value for '${row.name}': ${reason}${got}`);
    }
    const rejection = this.#unsupportedReason(row, value);
    if (rejection !== undefined) {
      throw new ConfigError(
        `'${[name, ...args.slice(0, 1)].join(' ')}' is not supported: ${rejection}`,
      );
    }
    this.#values.set(row.name, mergeValue(row, this.text(row.name), value));
    this.#explicitlySet.add(row.name);
    this.#overridden.delete(row.name);
  }

  /** Registers a trial that CONFIG SET awaits before changing any of these directives. */
  addTrial(names: readonly string[], trial: ConfigTrial): void {
    this.#trials.push({ names, trial });
  }

  /** See `Settings.tryOut`. */
  tryOut(pairs: readonly (readonly [string, string])[]): Promise<void> | undefined {
    const names = pairs.map(([given]) => findDirective(given)?.name ?? '');
    const trials = this.#trials.flatMap(({ trial, names: watched }) => {
      const name = names.find((one) => watched.includes(one));
      return name === undefined ? [] : [{ name, trial }];
    });
    if (trials.length === 0) return undefined;
    const next = this.#validate(pairs);
    const runs = trials.map(async ({ name, trial }) => {
      const rejection = await trial((directive) => next.get(directive) ?? this.text(directive));
      if (rejection !== undefined) throw setFailure(name, rejection);
    });
    return Promise.all(runs).then(noop);
  }

  /** Implements CONFIG SET. Applies all pairs or none, and uses Redis' error messages. */
  set(pairs: readonly (readonly [string, string])[]): void {
    const next = this.#validate(pairs);
    for (const [name, value] of next) this.#values.set(name, value);
    for (const name of next.keys())
      for (const listener of this.#listeners.get(name) ?? []) listener();
  }

  /** Returns the new values by directive. */
  #validate(pairs: readonly (readonly [string, string])[]): ReadonlyMap<string, string> {
    const next = new Map<string, string>();
    for (const [given, text] of pairs) {
      const row = findDirective(given);
      if (row === undefined || row.startOnly) {
        throw new RedisError(
          `ERR Unknown option or number of arguments for CONFIG SET - '${given}'`,
        );
      }
      if (next.has(row.name)) throw setFailure(row.name, 'duplicate parameter');
      if (!row.mutable) throw setFailure(row.name, "can't set immutable config");
      const words = row.group === undefined ? [text] : text.split(/\s+/);
      const value = row.parse(words.filter((item) => item !== '' || words.length === 1));
      if (value === undefined) throw setFailure(row.name, describeExpectedValue(row, words));
      const rejection = this.#unsupportedReason(row, value);
      if (rejection !== undefined) throw setFailure(row.name, rejection);
      const replacesAll = ignored.has(row);
      next.set(row.name, replacesAll ? value : mergeValue(row, this.text(row.name), value));
    }
    for (const name of next.keys()) {
      for (const validate of this.#validators.get(name) ?? []) {
        const rejection = validate((directive) => next.get(directive) ?? this.text(directive));
        if (rejection !== undefined) throw setFailure(name, rejection);
      }
    }
    return next;
  }

  /**
   * Implements CONFIG REWRITE. `users` holds the `user` lines to write. `defaultUser` is the
   * default user's line, written if an included file must be overridden. Returns the names of the
   * external directives that have changed since startup. Throws a `RedisError`.
   */
  rewrite(users: readonly string[] = [], defaultUser = ''): readonly string[] {
    if (this.file === '' || this.rewriter === undefined) {
      throw new RedisError('ERR The server is running without a config file');
    }
    const written = users.filter((line) => !this.externalUsers.has(line.replace(/ .*/s, '')));
    this.#values.set('user', written.join('\n'));
    this.rewriter(this, defaultUser);
    return [...this.externalValues]
      .filter(([name, value]) => findDirective(name)?.mutable && this.text(name) !== value)
      .map(([name]) => name);
  }

  /**
   * Returns advice for the operator if the value enables an unsupported feature, and otherwise
   * undefined.
   */
  #unsupportedReason(
    row: Directive & Partial<UnsupportedDirective>,
    value: string,
  ): string | undefined {
    return value === row.default ? undefined : row.advice;
  }
}

function describeExpectedValue({ expects }: Directive, args: readonly string[]): string {
  return typeof expects === 'string' ? expects : expects(args);
}

function setFailure(name: string, reason: string): RedisError {
  return new RedisError(
    `ERR CONFIG SET failed (possibly related to argument '${name}') - ${reason}`,
  );
}

/** Appends a line, removing any earlier line that has the same first word. */
function withLine(current: string, added: string): string {
  const [name] = added.split(' ', 1);
  const others = current
    .split('\n')
    .filter((line) => line !== '' && line.split(' ', 1)[0] !== name);
  return [...others, added].join('\n');
}

/**
 * Combines a directive's current value with a new one. Grouped values are keyed by their first
 * word: `a 1 1 1 b 2 2 2` plus `b 3 3 3` gives `a 1 1 1 b 3 3 3`. An empty value clears all groups.
 */
function mergeValue({ group, lines }: Directive, current: string, added: string): string {
  if (lines) return withLine(current, added);
  if (group === undefined || added === '') return added;
  const groups = new Map<string, string>();
  for (const text of [current, added]) {
    const items = text.split(' ').filter((item) => item !== '');
    for (let at = 0; at < items.length; at += group) {
      groups.set(items[at] ?? '', items.slice(at, at + group).join(' '));
    }
  }
  return [...groups.values()].join(' ');
}
