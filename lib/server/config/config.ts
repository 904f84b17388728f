/**
 * The directives in force, over one table for files, the command line and CONFIG.
 *
 * A directive that is given twice counts once, the last one; where lines add up (`quorum-db`,
 * `client-output-buffer-limit`, `save`) each replaces those with the same first word. Values are
 * text that may hold any bytes (`base/byte-text.ts`).
 */
import { splitAscii } from '../../base/ascii.ts';
import { RedisError } from '../../base/errors.ts';
import { directives } from './directives.ts';
import {
  directivesWithoutEffect,
  encodingDirectives,
  type UnkeptDirective,
  unkeptDirectives,
} from './redis-directives.ts';
import type { Directive } from './values.ts';

export const allDirectives: readonly Directive[] = [
  ...directives,
  ...encodingDirectives,
  ...directivesWithoutEffect,
  ...unkeptDirectives,
];

const byName: ReadonlyMap<string, Directive> = new Map(
  allDirectives.flatMap((row) => [row.name, ...(row.aliases ?? [])].map((name) => [name, row])),
);
const withoutEffect: ReadonlySet<Directive> = new Set(directivesWithoutEffect);

/** The directive of that name, in any case. */
export function directiveOf(name: string): Directive | undefined {
  return byName.get(name.toLowerCase());
}

/** A mistake in a file or on the command line; the message is all that the operator sees. */
export class ConfigError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'ConfigError';
  }
}

/** Why the directives may not be what they would be; undefined: they may. */
export type Guard = (text: (name: string) => string) => string | undefined;

/** CONFIG SET uses `set`; listeners are told of changes. */
export class Config {
  readonly #values = new Map<string, string>(allDirectives.map((row) => [row.name, row.default]));
  /** Values as they were read last: some are asked for with every request. */
  readonly #numbers = new Map<string, { readonly text: string; readonly number: number }>();
  readonly #given = new Set<string>();
  /** The configured values of the directives that `override` has replaced. */
  readonly #overridden = new Map<string, string>();
  readonly #listeners = new Map<string, (() => void)[]>();
  readonly #guards = new Map<string, Guard>();
  /** Absolute path of the file read, or empty. */
  file = '';
  /** Where relative paths start: `dir`, as in Redis, if a file or the command line gives it. */
  home = '.';
  /** Makes the file say what is in force. */
  rewriter: ((config: Config, defaultUser: string) => void) | undefined;

  text(name: string): string {
    const value = this.#values.get(name);
    if (value === undefined) throw new ConfigError(`no directive is called ${name}`);
    return value;
  }

  number(name: string): number {
    const text = this.text(name);
    const known = this.#numbers.get(name);
    if (known?.text === text) return known.number;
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

  /** Whether the directive was set explicitly. */
  isGiven(name: string): boolean {
    return this.#given.has(name);
  }

  /** Directives that were set and have no effect here. */
  get givenWithoutEffect(): readonly string[] {
    return directivesWithoutEffect.map(({ name }) => name).filter((name) => this.isGiven(name));
  }

  /** All values for CONFIG GET, each under all its names. */
  all(): readonly (readonly [string, string])[] {
    return [...byName]
      .filter(([, row]) => row.startOnly === undefined)
      .map(([name, row]) => [name, this.text(row.name)]);
  }

  onChange(name: string, listener: () => void): void {
    this.#listeners.set(name, [...(this.#listeners.get(name) ?? []), listener]);
  }

  /** From now on CONFIG SET asks before it changes this directive. */
  guard(name: string, guard: Guard): void {
    this.#guards.set(name, guard);
  }

  /** Start-up: one directive as written. Throws a ConfigError that does not name the place. */
  give(name: string, args: readonly string[]): void {
    const row = directiveOf(name);
    if (row === undefined) throw new ConfigError(`unknown directive '${name}'`);
    // A shell hands `--quorum "2 1 1"` over as one word.
    const value = row.parse(args) ?? row.parse(args.flatMap((text) => text && splitAscii(text)));
    if (value === undefined) {
      const reason = expected(row, args);
      // Lines may hold passwords.
      const isSecret = row.lines || /(pass|auth|secret)$/.test(row.name);
      const got = isSecret ? '' : `, got '${args.join(' ')}'`;
      throw new ConfigError(`bad value for '${row.name}': ${reason}${got}`);
    }
    const refusal = this.#unkept(row, value);
    if (refusal !== undefined) {
      throw new ConfigError(
        `'${[name, ...args.slice(0, 1)].join(' ')}' is not kept here: ${refusal}`,
      );
    }
    this.#values.set(row.name, merged(row, this.text(row.name), value));
    this.#given.add(row.name);
    this.#overridden.delete(row.name);
  }

  /** CONFIG SET: all or nothing, Redis' texts. */
  set(pairs: readonly (readonly [string, string])[]): void {
    const next = new Map<string, string>();
    for (const [given, text] of pairs) {
      const row = directiveOf(given);
      if (row === undefined || row.startOnly) {
        throw new RedisError(
          `ERR Unknown option or number of arguments for CONFIG SET - '${given}'`,
        );
      }
      if (next.has(row.name)) throw setFailure(row.name, 'duplicate parameter');
      if (!row.mutable) throw setFailure(row.name, "can't set immutable config");
      const words = row.group === undefined ? [text] : text.split(/\s+/);
      const value = row.parse(words.filter((item) => item !== '' || words.length === 1));
      if (value === undefined) throw setFailure(row.name, expected(row, words));
      const refusal = this.#unkept(row, value);
      if (refusal !== undefined) throw setFailure(row.name, refusal);
      const isWhole = withoutEffect.has(row);
      next.set(row.name, isWhole ? value : merged(row, this.text(row.name), value));
    }
    for (const name of next.keys()) {
      const refusal = this.#guards.get(name)?.((one) => next.get(one) ?? this.text(one));
      if (refusal !== undefined) throw setFailure(name, refusal);
    }
    for (const [name, value] of next) this.#values.set(name, value);
    for (const name of next.keys()) for (const tell of this.#listeners.get(name) ?? []) tell();
  }

  /**
   * CONFIG REWRITE; `users`: what the `user` lines are to say, and `defaultUser` if they have to
   * speak of that one. Throws a RedisError.
   */
  rewrite(users: readonly string[] = [], defaultUser = ''): void {
    if (this.file === '' || this.rewriter === undefined) {
      throw new RedisError('ERR The server is running without a config file');
    }
    this.#values.set('user', users.join('\n'));
    this.rewriter(this, defaultUser);
  }

  /** What to do instead, if the value promises what this server does not keep. */
  #unkept(row: Directive & Partial<UnkeptDirective>, value: string): string | undefined {
    return value === row.default ? undefined : row.instead;
  }
}

function expected({ expects }: Directive, args: readonly string[]): string {
  return typeof expects === 'string' ? expects : expects(args);
}

function setFailure(name: string, reason: string): RedisError {
  return new RedisError(
    `ERR CONFIG SET failed (possibly related to argument '${name}') - ${reason}`,
  );
}

/** One line for each first word, the last that was given. */
function withLine(current: string, added: string): string {
  const [name] = added.split(' ', 1);
  const others = current
    .split('\n')
    .filter((line) => line !== '' && line.split(' ', 1)[0] !== name);
  return [...others, added].join('\n');
}

/**
 * `a 1 1 1 b 2 2 2` and `b 3 3 3` give `a 1 1 1 b 3 3 3`: groups by their first word. Nothing takes
 * all of them back.
 */
function merged({ group, lines }: Directive, current: string, added: string): string {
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
