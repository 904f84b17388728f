/**
 * Formats permissions as ACL rules, for ACL LIST and ACL files. Applying the rules to a new user
 * reproduces the same permissions.
 */
import type { Catalogue } from './catalogue.ts';
import type { Rights } from './rights.ts';
import { applyToSelector, emptySelector, type KeyPattern, type Selector } from './selector.ts';

export interface SelectorText {
  readonly commands: string;
  readonly keys: string;
  readonly channels: string;
  /** Empty if all databases are allowed, because only Valkey parses `alldbs`. */
  readonly databases: string;
}

export function describeSelector(selector: Selector, catalogue: Catalogue): SelectorText {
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

export function flagsOf({ isOn, nopass, sanitizes }: Rights): readonly string[] {
  const sanitizing = sanitizes ? 'sanitize-payload' : 'skip-sanitize-payload';
  return [
    isOn ? 'on' : 'off',
    ...(nopass ? ['nopass'] : []),
    ...(sanitizes === undefined ? [] : [sanitizing]),
  ];
}

export function describe(rights: Rights, catalogue: Catalogue): string {
  const [own = '', ...others] = rights.selectors.map((selector) => {
    const { commands, keys, channels, databases } = describeSelector(selector, catalogue);
    const isOpen = selector.channels === 'all';
    return [keys, isOpen ? '' : 'resetchannels', channels, databases, commands]
      .filter(Boolean)
      .join(' ');
  });
  const passwords = rights.passwords.map((hash) => `#${hash}`);
  // A pattern that ends in ")" would close the selector if a space followed it. A tab does not.
  const selectors = others.map((text) => `(${text.replaceAll(') ', ')\t')})`);
  return [...flagsOf(rights), ...passwords, own, ...selectors].join(' ');
}

/**
 * Builds the command rules: `+@all` or `-@all`, then the best-matching categories, then individual
 * commands. Each rule is applied as it is emitted, so later rules can correct any overshoot.
 */
function commandRules(selector: Selector, catalogue: Catalogue): readonly string[] {
  const [begin, sign] = selector.beganWithAll ? ['+@all', '-'] : ['-@all', '+'];
  const rules = [begin];
  let told = applyToSelector(emptySelector(catalogue, false), begin, catalogue);
  const tell = (text: string): void => {
    rules.push(text);
    told = applyToSelector(told, text, catalogue);
  };
  for (const category of fittingCategories(selector, catalogue)) tell(`${sign}@${category}`);
  for (const name of catalogue.names) {
    const isAllowed = selector.commands.has(name);
    if (isAllowed !== told.commands.has(name)) tell(`${isAllowed ? '+' : '-'}${name}`);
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
function fittingCategories(selector: Selector, catalogue: Catalogue): readonly string[] {
  const { beganWithAll } = selector;
  const chosen: string[] = [];
  let open = selector.commands;
  for (;;) {
    let best: { category: string; wrong: number; right: number } | undefined;
    for (const [category, { members }] of catalogue.categories) {
      if (chosen.includes(category)) continue;
      const allowed = members.countIn(open);
      const denied = members.size - allowed;
      const [right, wrong] = beganWithAll ? [denied, allowed] : [allowed, denied];
      const isBetter =
        best === undefined || wrong < best.wrong || (wrong === best.wrong && right > best.right);
      if (right > wrong && isBetter) best = { category, wrong, right };
    }
    const families = catalogue.categories.get(best?.category ?? '')?.families;
    if (best === undefined || families === undefined) return chosen;
    chosen.push(best.category);
    open = beganWithAll ? open.with(families) : open.without(families);
  }
}
