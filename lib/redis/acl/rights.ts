/**
 * A user's ACL permissions and passwords. Permissions are immutable and each rule returns a new
 * value, so a list of rules can be applied atomically.
 */
import { lowerAscii, splitAscii } from '../../base/ascii.ts';
import type { Catalogue } from './catalogue.ts';
import { RuleError, ruleErrors } from './rule-error.ts';
import { applyToSelector, emptySelector, type Selector } from './selector.ts';

export interface Rights {
  readonly isOn: boolean;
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
export interface RuleTerms {
  readonly catalogue: Catalogue;
  /** Returns the hex SHA-256 digest of a latin1 string. */
  readonly sha256: (text: string) => string;
  /** True if new users may access all channels (acl-pubsub-default). */
  readonly allChannels: boolean;
}

export function newRights({ catalogue, allChannels }: RuleTerms): Rights {
  return {
    isOn: false,
    nopass: false,
    sanitizes: undefined,
    passwords: [],
    selectors: [emptySelector(catalogue, allChannels)],
  };
}

type Step = (rights: Rights, terms: RuleTerms) => Rights;

const words = new Map<string, Step>([
  ['on', (rights) => ({ ...rights, isOn: true })],
  ['off', (rights) => ({ ...rights, isOn: false })],
  ['sanitize-payload', (rights) => ({ ...rights, sanitizes: true })],
  ['skip-sanitize-payload', (rights) => ({ ...rights, sanitizes: false })],
  ['nopass', (rights) => ({ ...rights, nopass: true, passwords: [] })],
  ['resetpass', (rights) => ({ ...rights, nopass: false, passwords: [] })],
  ['clearselectors', (rights) => ({ ...rights, selectors: [rights.selectors[0]] })],
  ['reset', (_, terms) => ({ ...newRights(terms), sanitizes: true })],
]);

/** Throws an `AclRuleError` if the rule is invalid. */
function applyRule(rights: Rights, rule: string, terms: RuleTerms): Rights {
  if (rule === '') return rights;
  const word = words.get(lowerAscii(rule));
  if (word !== undefined) return word(rights, terms);
  const kind = rule[0] ?? '';
  const text = rule.slice(1);
  if ('>#'.includes(kind))
    return withPassword(rights, kind === '#' ? hash(text) : terms.sha256(text));
  if ('<!'.includes(kind)) {
    return withoutPassword(rights, kind === '!' ? hash(text) : terms.sha256(text));
  }
  const [own, ...others] = rights.selectors;
  if (kind === '(' && rule.endsWith(')')) {
    const rules = splitAscii(text.slice(0, -1));
    const added = rules.reduce(
      (selector, one) => applyToSelector(selector, one, terms.catalogue),
      emptySelector(terms.catalogue, terms.allChannels),
    );
    return { ...rights, selectors: [own, ...others, added] };
  }
  return { ...rights, selectors: [applyToSelector(own, rule, terms.catalogue), ...others] };
}

function hash(text: string): string {
  if (!/^[0-9a-f]{64}$/.test(text)) throw new RuleError(ruleErrors.badHash);
  return text;
}

function withPassword(rights: Rights, password: string): Rights {
  const others = rights.passwords.filter((one) => one !== password);
  const isKnown = others.length < rights.passwords.length;
  return {
    ...rights,
    nopass: false,
    passwords: isKnown ? rights.passwords : [...rights.passwords, password],
  };
}

function withoutPassword(rights: Rights, password: string): Rights {
  const passwords = rights.passwords.filter((one) => one !== password);
  if (passwords.length === rights.passwords.length) throw new RuleError(ruleErrors.unknownPassword);
  return { ...rights, passwords };
}

/** Applies the rules in order. `onError` is called for each invalid rule and may throw to abort. */
export function applyRules(
  rights: Rights,
  rules: readonly string[],
  terms: RuleTerms,
  onError: (refused: string, reason: string) => void,
): Rights {
  let now = rights;
  for (const rule of rules) {
    try {
      now = applyRule(now, rule, terms);
    } catch (error) {
      if (!(error instanceof RuleError)) throw error;
      onError(rule, error.message);
    }
  }
  return now;
}

/**
 * Rejoins selectors that were split across arguments, such as `(+get` and `~a)`. `unclosed` is the
 * first word of a selector that has no closing parenthesis.
 */
export function joinSelectors(words: readonly string[]): {
  readonly rules: readonly string[];
  readonly open: string | undefined;
} {
  const rules: string[] = [];
  let selector: string | undefined;
  let open: string | undefined;
  for (const word of words) {
    if (selector === undefined && word.startsWith('(') && !word.endsWith(')')) {
      selector = word;
      open = word;
    } else if (selector === undefined) rules.push(word);
    else {
      selector += ` ${word}`;
      if (!word.endsWith(')')) continue;
      rules.push(selector);
      selector = undefined;
      open = undefined;
    }
  }
  return { rules, open };
}

/** True if the user has full access, so per-request checks can be skipped. */
export function isUnlimited({ selectors }: Rights, { all }: Catalogue): boolean {
  return selectors.some(
    ({ commands, keys, channels, databases }) =>
      commands.size === all.size && keys === 'all' && channels === 'all' && databases === 'all',
  );
}
