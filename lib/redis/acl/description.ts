/**
 * Formats permissions as ACL rules, for ACL LIST and ACL files. Applying the rules to a new user
 * reproduces the same permissions.
 */
import type { AclCatalogue } from './catalogue.ts';
import type { UserPermissions } from './permissions.ts';
import { applyToSelector, emptySelector, type KeyPattern, type Selector } from './selector.ts';

export interface SelectorText {
  readonly commands: string;
  readonly keys: string;
  readonly channels: string;
  /** Empty if all databases are allowed, because only Valkey parses `alldbs`. */
  readonly databases: string;
}

export function describeSelector(selector: Selector, catalogue: AclCatalogue): SelectorText {
  const { keys, channels } = selector;
  return {
    commands: commandRules(selector, catalogue).join(' '),
    keys: keys === 'all' ? '~*' : keys.map(keyRule).join(' '),
    channels: channels === 'all' ? '&*' : channels.map((glob) => `&${glob}`).join(' '),
    databases: databaseRule(selector),
  };
}

function databaseRule({ databases }: Selector): string {
  if (databases === 'all') return '';
  return databases.length === 0 ? 'resetdbs' : `db=${databases.join(',')}`;
}

function keyRule(
  { glob, reads, writes }: KeyPattern,
  at: number,
  all: readonly KeyPattern[],
): string {
  // A pattern after `~*` is an error, but one after `%RW~*` is not.
  if (reads && writes && (glob !== '*' || at === all.length - 1)) return `~${glob}`;
  return `%${reads ? 'R' : ''}${writes ? 'W' : ''}~${glob}`;
}

export function describeUserFlags({
  isEnabled,
  nopass,
  sanitizes,
}: UserPermissions): readonly string[] {
  const sanitizing = sanitizes ? 'sanitize-payload' : 'skip-sanitize-payload';
  return [
    isEnabled ? 'on' : 'off',
    ...(nopass ? ['nopass'] : []),
    ...(sanitizes === undefined ? [] : [sanitizing]),
  ];
}

export function describePermissions(permissions: UserPermissions, catalogue: AclCatalogue): string {
  const [root = '', ...others] = permissions.selectors.map((selector) => {
    const { commands, keys, channels, databases } = describeSelector(selector, catalogue);
    const isOpen = selector.channels === 'all';
    return [keys, isOpen ? '' : 'resetchannels', channels, databases, commands]
      .filter(Boolean)
      .join(' ');
  });
  const passwords = permissions.passwords.map((hash) => `#${hash}`);
  // A pattern that ends in ")" would close the selector if a space followed it. A tab does not.
  const selectors = others.map((text) => `(${text.replaceAll(') ', ')\t')})`);
  return [...describeUserFlags(permissions), ...passwords, root, ...selectors].join(' ');
}

/**
 * Builds the command rules: `+@all` or `-@all`, then the best-matching categories, then individual
 * commands. Each rule is applied as it is emitted, so later rules can correct any overshoot.
 */
function commandRules(selector: Selector, catalogue: AclCatalogue): readonly string[] {
  const [baseline, sign] = selector.beganWithAll ? ['+@all', '-'] : ['-@all', '+'];
  const rules = [baseline];
  let described = applyToSelector(emptySelector(catalogue, false), baseline, catalogue);
  const emit = (text: string): void => {
    rules.push(text);
    described = applyToSelector(described, text, catalogue);
  };
  for (const category of pickCategories(selector, catalogue)) emit(`${sign}@${category}`);
  for (const name of catalogue.names) {
    const isAllowed = selector.commands.has(name);
    if (isAllowed !== described.commands.has(name)) emit(`${isAllowed ? '+' : '-'}${name}`);
    if (isAllowed) continue;
    for (const argument of selector.firstArguments.get(name) ?? [])
      rules.push(`+${name}|${argument}`);
  }
  for (const [name, allowed] of selector.newerRules) rules.push(`${allowed ? '+' : '-'}${name}`);
  return rules;
}

/**
 * Greedily picks categories in which most commands differ from the `+@all` or `-@all` baseline,
 * preferring fewer exceptions and then more matches. Commands in a picked category no longer count
 * toward other categories.
 */
function pickCategories(selector: Selector, catalogue: AclCatalogue): readonly string[] {
  const { beganWithAll } = selector;
  const chosen: string[] = [];
  let remaining = selector.commands;
  for (;;) {
    let best: { category: string; exceptions: number; matches: number } | undefined;
    for (const [category, { members }] of catalogue.categories) {
      if (chosen.includes(category)) continue;
      const allowed = members.intersectionSize(remaining);
      const denied = members.size - allowed;
      const [matches, exceptions] = beganWithAll ? [denied, allowed] : [allowed, denied];
      const isBetter =
        best === undefined ||
        exceptions < best.exceptions ||
        (exceptions === best.exceptions && matches > best.matches);
      if (matches > exceptions && isBetter) best = { category, exceptions, matches };
    }
    const families = catalogue.categories.get(best?.category ?? '')?.families;
    if (best === undefined || families === undefined) return chosen;
    chosen.push(best.category);
    remaining = beganWithAll ? remaining.with(families) : remaining.without(families);
  }
}
