/**
 * A user's ACL permissions and passwords. Permissions are immutable and each rule returns a new
 * value, so a list of rules can be applied atomically.
 */

import { lowerAscii, splitAscii } from '../../base/ascii.ts';
import type { AclCatalogue } from './catalogue.ts';
import { AclRuleError, aclRuleErrors } from './rule-error.ts';
import { applyToSelector, emptySelector, type Selector } from './selector.ts';

export interface UserPermissions {
  readonly isEnabled: boolean;
  /** True if any password is accepted. */
  readonly nopass: boolean;
  /**
   * The `sanitize-payload` flag, or undefined if no rule set it. It has no effect, because RESTORE
   * always validates its payload.
   */
  readonly sanitizes: boolean | undefined;
  /** SHA-256 password hashes, in hex. */
  readonly passwords: readonly string[];
  /** The root selector, followed by any selectors given in parentheses. */
  readonly selectors: readonly [Selector, ...Selector[]];
}

/** The settings and dependencies needed to interpret ACL rules. */
export interface AclRuleContext {
  readonly catalogue: AclCatalogue;
  /** Returns the hex SHA-256 digest of a latin1 string. */
  readonly sha256: (text: string) => string;
  /** True if new users may access all channels (acl-pubsub-default). */
  readonly allChannels: boolean;
}

export function defaultPermissions({ catalogue, allChannels }: AclRuleContext): UserPermissions {
  return {
    isEnabled: false,
    nopass: false,
    sanitizes: undefined,
    passwords: [],
    selectors: [emptySelector(catalogue, allChannels)],
  };
}

type KeywordRule = (permissions: UserPermissions, context: AclRuleContext) => UserPermissions;

const words = new Map<string, KeywordRule>([
  ['on', (permissions) => ({ ...permissions, isEnabled: true })],
  ['off', (permissions) => ({ ...permissions, isEnabled: false })],
  ['sanitize-payload', (permissions) => ({ ...permissions, sanitizes: true })],
  ['skip-sanitize-payload', (permissions) => ({ ...permissions, sanitizes: false })],
  ['nopass', (permissions) => ({ ...permissions, nopass: true, passwords: [] })],
  ['resetpass', (permissions) => ({ ...permissions, nopass: false, passwords: [] })],
  ['clearselectors', (permissions) => ({ ...permissions, selectors: [permissions.selectors[0]] })],
  ['reset', (_, context) => ({ ...defaultPermissions(context), sanitizes: true })],
]);

/** Throws an `AclRuleError` if the rule is invalid. */
function applyRule(
  permissions: UserPermissions,
  rule: string,
  context: AclRuleContext,
): UserPermissions {
  if (rule === '') return permissions;
  const word = words.get(lowerAscii(rule));
  if (word !== undefined) return word(permissions, context);
  const kind = rule[0] ?? '';
  const text = rule.slice(1);
  if ('>#'.includes(kind))
    return withPassword(permissions, kind === '#' ? validateHash(text) : context.sha256(text));
  if ('<!'.includes(kind)) {
    return withoutPassword(permissions, kind === '!' ? validateHash(text) : context.sha256(text));
  }
  const [root, ...others] = permissions.selectors;
  if (kind === '(' && rule.endsWith(')')) {
    const rules = splitAscii(text.slice(0, -1));
    const added = rules.reduce(
      (selector, one) => applyToSelector(selector, one, context.catalogue),
      emptySelector(context.catalogue, context.allChannels),
    );
    return { ...permissions, selectors: [root, ...others, added] };
  }
  return { ...permissions, selectors: [applyToSelector(root, rule, context.catalogue), ...others] };
}

/** Converts a `>password` or `<password` rule to its hashed form, and leaves others unchanged. */
export function hashPasswordRule(rule: string, sha256: AclRuleContext['sha256']): string {
  const sign = { '>': '#', '<': '!' }[rule[0] ?? ''];
  return sign === undefined ? rule : sign + sha256(rule.slice(1));
}

function validateHash(text: string): string {
  if (!/^[0-9a-f]{64}$/.test(text)) throw new AclRuleError(aclRuleErrors.badHash);
  return text;
}

function withPassword(permissions: UserPermissions, password: string): UserPermissions {
  const others = permissions.passwords.filter((one) => one !== password);
  const isKnown = others.length < permissions.passwords.length;
  return {
    ...permissions,
    nopass: false,
    passwords: isKnown ? permissions.passwords : [...permissions.passwords, password],
  };
}

function withoutPassword(permissions: UserPermissions, password: string): UserPermissions {
  const passwords = permissions.passwords.filter((one) => one !== password);
  if (passwords.length === permissions.passwords.length)
    throw new AclRuleError(aclRuleErrors.unknownPassword);
  return { ...permissions, passwords };
}

/** Applies the rules in order. `onError` is called for each invalid rule and may throw to abort. */
export function applyAclRules(
  permissions: UserPermissions,
  rules: readonly string[],
  context: AclRuleContext,
  onError: (invalidRule: string, reason: string) => void,
): UserPermissions {
  let current = permissions;
  for (const rule of rules) {
    try {
      current = applyRule(current, rule, context);
    } catch (error) {
      if (!(error instanceof AclRuleError)) throw error;
      onError(rule, error.message);
    }
  }
  return current;
}

/**
 * Rejoins selectors that were split across arguments, such as `(+get` and `~a)`. `unclosed` is the
 * first word of a selector that has no closing parenthesis.
 */
export function joinSelectors(words: readonly string[]): {
  readonly rules: readonly string[];
  readonly unclosed: string | undefined;
} {
  const rules: string[] = [];
  let selector: string | undefined;
  let unclosed: string | undefined;
  for (const word of words) {
    if (selector === undefined && word.startsWith('(') && !word.endsWith(')')) {
      selector = word;
      unclosed = word;
    } else if (selector === undefined) rules.push(word);
    else {
      selector += ` ${word}`;
      if (!word.endsWith(')')) continue;
      rules.push(selector);
      selector = undefined;
      unclosed = undefined;
    }
  }
  return { rules, unclosed };
}

/** True if the user has full access, so per-request checks can be skipped. */
export function hasFullAccess({ selectors }: UserPermissions, { all }: AclCatalogue): boolean {
  return selectors.some(
    ({ commands, keys, channels, databases }) =>
      commands.size === all.size && keys === 'all' && channels === 'all' && databases === 'all',
  );
}
