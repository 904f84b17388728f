/**
 * An ACL selector: a set of allowed commands, with the keys and channels that they may access. A
 * user has a root selector and optionally more in parentheses. A request is allowed only if a
 * single selector allows all of it.
 *
 * Rules are latin1 strings. Applying a rule returns a new selector.
 */
import { lowerAscii } from '../../base/ascii.ts';
import type { AclCatalogue } from './catalogue.ts';
import type { CommandSet } from './command-set.ts';
import { isNewerName, type NewerRules, overrideNewerRules } from './newer-rules.ts';
import { AclRuleError, aclRuleErrors } from './rule-error.ts';

export interface KeyPattern {
  readonly glob: string;
  readonly reads: boolean;
  readonly writes: boolean;
}

export interface Selector {
  readonly commands: CommandSet;
  /**
   * True if the rules started from `+@all`, in which case the selector is described by listing
   * exclusions.
   */
  readonly beganWithAll: boolean;
  /** For each otherwise denied command, the first arguments with which it is allowed. */
  readonly firstArguments: ReadonlyMap<string, readonly string[]>;
  readonly newerRules: NewerRules;
  /** The allowed databases, in ascending order. */
  readonly databases: 'all' | readonly number[];
  readonly keys: 'all' | readonly KeyPattern[];
  readonly channels: 'all' | readonly string[];
}

const noExceptions: Pick<Selector, 'firstArguments' | 'newerRules'> = {
  firstArguments: new Map(),
  newerRules: new Map(),
};
const maxDatabase = 2 ** 31 - 1;

/**
 * Creates a selector that allows no commands or keys. `allChannels` comes from acl-pubsub-default.
 */
export function emptySelector({ none }: AclCatalogue, allChannels: boolean): Selector {
  const commands = { commands: none, beganWithAll: false, ...noExceptions };
  return { ...commands, databases: 'all', keys: [], channels: allChannels ? 'all' : [] };
}

type KeywordRule = (selector: Selector, catalogue: AclCatalogue) => Selector;

const allCommands: KeywordRule = (selector, { all }) => {
  return { ...selector, commands: all, beganWithAll: true, ...noExceptions };
};
const noCommands: KeywordRule = (selector, { none }) => {
  return { ...selector, commands: none, beganWithAll: false, ...noExceptions };
};
const allKeys: KeywordRule = (selector) => ({ ...selector, keys: 'all' });
const allChannels: KeywordRule = (selector) => ({ ...selector, channels: 'all' });

const keywordRules = new Map<string, KeywordRule>([
  ['allkeys', allKeys],
  ['~*', allKeys],
  ['resetkeys', (selector) => ({ ...selector, keys: [] })],
  ['allchannels', allChannels],
  ['&*', allChannels],
  ['resetchannels', (selector) => ({ ...selector, channels: [] })],
  ['alldbs', (selector) => ({ ...selector, databases: 'all' })],
  ['resetdbs', (selector) => ({ ...selector, databases: [] })],
  ['allcommands', allCommands],
  ['+@all', allCommands],
  ['nocommands', noCommands],
  ['-@all', noCommands],
]);

/** Throws an `AclRuleError` if the rule is invalid. */
export function applyToSelector(
  selector: Selector,
  rule: string,
  catalogue: AclCatalogue,
): Selector {
  const lower = lowerAscii(rule);
  const keywordRule = keywordRules.get(lower);
  if (keywordRule !== undefined) return keywordRule(selector, catalogue);
  if (lower.startsWith('db=')) return { ...selector, databases: parseDatabases(rule.slice(3)) };
  const kind = rule[0];
  if (kind === '~' || kind === '%') return withKeys(selector, parseKeyPattern(rule));
  if (kind === '&') return withChannel(selector, validateGlob(rule.slice(1)));
  if (kind !== '+' && kind !== '-') throw new AclRuleError(aclRuleErrors.syntax);
  return applyCommandRule(selector, lower.slice(1), kind === '+', catalogue);
}

function applyCommandRule(
  selector: Selector,
  name: string,
  allowed: boolean,
  catalogue: AclCatalogue,
): Selector {
  const changed = name.startsWith('@')
    ? catalogue.categories.get(name.slice(1))?.[allowed ? 'families' : 'denied']
    : catalogue.families.get(name);
  const newerRules = overrideNewerRules(selector.newerRules, name, allowed);
  if (changed !== undefined) return { ...withCommands(selector, changed, allowed), newerRules };
  if (isNewerName(name)) return { ...selector, newerRules: new Map(newerRules).set(name, allowed) };
  const firstArgument = allowed && splitFirstArgument(name, catalogue);
  if (!firstArgument) throw new AclRuleError(aclRuleErrors.unknownName);
  return withFirstArgument(selector, ...firstArgument);
}

function parseDatabases(list: string): readonly number[] {
  const databases = list.split(',').map((text) => {
    if (!/^[-+]?\d+$/.test(text)) throw new AclRuleError(aclRuleErrors.syntax);
    const db = Number(text);
    if (db < 0 || db > maxDatabase) throw new AclRuleError(aclRuleErrors.databaseRange);
    return db;
  });
  return [...new Set(databases)].sort((a, b) => a - b);
}

function withCommands(selector: Selector, changed: CommandSet, allowed: boolean): Selector {
  const commands = allowed ? selector.commands.with(changed) : selector.commands.without(changed);
  const others = [...selector.firstArguments].filter(([name]) => !changed.has(name));
  return { ...selector, commands, firstArguments: new Map(others) };
}

/**
 * Splits a first-argument rule such as `select|0`. Returns undefined if there is no argument or the
 * command has real subcommands.
 */
function splitFirstArgument(name: string, catalogue: AclCatalogue): [string, string] | undefined {
  const at = name.lastIndexOf('|');
  if (at < 0) return undefined;
  const [command, argument] = [name.slice(0, at), name.slice(at + 1)];
  const family = catalogue.families.get(command);
  if (family === undefined) throw new AclRuleError(aclRuleErrors.unknownName);
  if (command.includes('|')) throw new AclRuleError(aclRuleErrors.firstArgumentOfSubcommand);
  // Text after a space would be read back from a file as further rules.
  if (argument === '' || hasSpaces(argument)) throw new AclRuleError(aclRuleErrors.syntax);
  return family.size > 1 ? undefined : [command, argument];
}

function withFirstArgument(selector: Selector, command: string, argument: string): Selector {
  const existing = selector.firstArguments.get(command) ?? [];
  if (existing.includes(argument) || selector.commands.has(command)) return selector;
  const firstArguments = new Map(selector.firstArguments).set(command, [...existing, argument]);
  return { ...selector, firstArguments };
}

function parseKeyPattern(text: string): KeyPattern {
  const [whole = '', access = ''] = /^%([rw]{1,2})(?:~|$)/i.exec(text) ?? [];
  if (text.startsWith('~')) return { glob: validateGlob(text.slice(1)), reads: true, writes: true };
  const reads = /r/i.test(access);
  const writes = /w/i.test(access);
  if (whole === '' || access.length !== Number(reads) + Number(writes)) {
    throw new AclRuleError(aclRuleErrors.syntax);
  }
  return { glob: validateGlob(text.slice(whole.length)), reads, writes };
}

function withKeys(selector: Selector, added: KeyPattern): Selector {
  if (selector.keys === 'all') throw new AclRuleError(aclRuleErrors.afterAllKeys);
  const existing = selector.keys.some(({ glob }) => glob === added.glob);
  if (!existing) return { ...selector, keys: [...selector.keys, added] };
  const keys = selector.keys.map((pattern) =>
    pattern.glob === added.glob
      ? {
          glob: pattern.glob,
          reads: pattern.reads || added.reads,
          writes: pattern.writes || added.writes,
        }
      : pattern,
  );
  return { ...selector, keys };
}

function withChannel(selector: Selector, glob: string): Selector {
  if (selector.channels === 'all') throw new AclRuleError(aclRuleErrors.afterAllChannels);
  if (selector.channels.includes(glob)) return selector;
  return { ...selector, channels: [...selector.channels, glob] };
}

function validateGlob(glob: string): string {
  if (hasSpaces(glob)) throw new AclRuleError(aclRuleErrors.syntax);
  return glob;
}

/** True if the text contains whitespace or NUL, which an ACL file cannot represent. */
export function hasSpaces(text: string): boolean {
  return /[\t-\r \0]/.test(text);
}
