/**
 * Parses the ACL file, which has one `user NAME rule rule ...` line per user. Error texts match
 * Redis.
 */
import { trimAscii } from '../../base/ascii.ts';
import {
  type AclRuleContext,
  applyAclRules,
  defaultPermissions,
  joinSelectors,
  type UserPermissions,
} from './permissions.ts';
import { aclRuleErrors } from './rule-error.ts';
import { hasSpaces } from './selector.ts';

/** Redis trims only these, so a password may end in any other byte. */
const padding = ' \t\r';

interface UserLine {
  readonly rules: readonly string[];
  readonly permissions: UserPermissions;
}

export interface ParsedAclFile {
  readonly users: ReadonlyMap<string, UserLine>;
  /** If there are any errors, the whole file must be rejected. */
  readonly errors: readonly string[];
}

/** Both `text` and `path` are latin1 strings. `path` is only quoted in errors. */
export function parseAclFile(text: string, path: string, context: AclRuleContext): ParsedAclFile {
  const users = new Map<string, UserLine>();
  const errors: string[] = [];
  const lineEnd = text.includes('\n') ? '\n' : '\r';
  for (const [index, line] of text.split(lineEnd).entries()) {
    const location = `${path}:${index + 1}`;
    const [first = '', name, ...words] = trimAscii(line, padding).split(' ');
    if (first === '' || first.startsWith('#')) continue;
    if (first !== 'user' || name === undefined) {
      errors.push(`${location} should start with user keyword followed by the username.`);
    } else if (hasSpaces(name)) {
      errors.push(`'${location}: username '${name}' contains invalid characters.`);
    } else if (users.has(name)) {
      errors.push(`WARNING: Duplicate user '${name}' found on line ${index + 1}.`);
    } else
      users.set(
        name,
        parseRules(words, context, (message) => errors.push(`${location}: ${message}.`)),
      );
  }
  return { users, errors };
}

/** Rules may contain passwords, so errors quote a rule only if it names an unknown command. */
function parseRules(
  words: readonly string[],
  context: AclRuleContext,
  report: (message: string) => void,
): UserLine {
  const { rules, unclosed } = joinSelectors(words.map((word) => trimAscii(word, padding)));
  if (unclosed !== undefined) report('Unmatched parenthesis in selector definition');
  let hasReported = false;
  const permissions = applyAclRules(defaultPermissions(context), rules, context, (rule, reason) => {
    if (reason === aclRuleErrors.unknownName) {
      report(`Error in applying operation '${rule}': ${reason}`);
    } else if (!hasReported) {
      hasReported = true;
      report(reason);
    }
  });
  return { rules, permissions };
}
