/**
 * Parses the ACL file, which has one `user NAME rule rule ...` line per user. Error texts match
 * Redis.
 */
import { trimAscii } from '../../base/ascii.ts';
import { applyRules, joinSelectors, newRights, type Rights, type RuleTerms } from './rights.ts';
import { ruleErrors } from './rule-error.ts';
import { hasSpaces } from './selector.ts';

/** Redis trims only these, so a password may end in any other byte. */
const padding = ' \t\r';

interface UserLine {
  readonly rules: readonly string[];
  readonly rights: Rights;
}

export interface ReadUsers {
  readonly users: ReadonlyMap<string, UserLine>;
  /** If there are any errors, the whole file must be rejected. */
  readonly faults: readonly string[];
}

/** Both `text` and `path` are latin1 strings. `path` is only quoted in errors. */
export function readUsers(text: string, path: string, terms: RuleTerms): ReadUsers {
  const users = new Map<string, UserLine>();
  const faults: string[] = [];
  const lineEnd = text.includes('\n') ? '\n' : '\r';
  for (const [index, line] of text.split(lineEnd).entries()) {
    const place = `${path}:${index + 1}`;
    const [first = '', name, ...words] = trimAscii(line, padding).split(' ');
    if (first === '' || first.startsWith('#')) continue;
    if (first !== 'user' || name === undefined) {
      faults.push(`${place} should start with user keyword followed by the username.`);
    } else if (hasSpaces(name)) {
      faults.push(`'${place}: username '${name}' contains invalid characters.`);
    } else if (users.has(name)) {
      faults.push(`WARNING: Duplicate user '${name}' found on line ${index + 1}.`);
    } else
      users.set(
        name,
        parseRules(words, terms, (fault) => faults.push(`${place}: ${fault}.`)),
      );
  }
  return { users, faults };
}

/** Rules may contain passwords, so errors quote a rule only if it names an unknown command. */
function parseRules(
  words: readonly string[],
  terms: RuleTerms,
  tell: (fault: string) => void,
): UserLine {
  const { rules, open } = joinSelectors(words.map((word) => trimAscii(word, padding)));
  if (open !== undefined) tell('Unmatched parenthesis in selector definition');
  let isToldOnce = false;
  const rights = applyRules(newRights(terms), rules, terms, (refused, reason) => {
    if (reason === ruleErrors.unknownName) {
      tell(`Error in applying operation '${refused}': ${reason}`);
    } else if (!isToldOnce) {
      isToldOnce = true;
      tell(reason);
    }
  });
  return { rules, rights };
}
