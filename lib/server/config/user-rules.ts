/**
 * Parses `user` directives. Rules are validated when they are read, and passwords are stored only
 * as hashes.
 */

import { createHash } from 'node:crypto';
import { encodeLossless } from '../../base/lossless-utf8.ts';
import { aclCatalogue } from '../../commands/dispatch/catalogue.ts';
import {
  type AclRuleContext,
  applyAclRules,
  defaultPermissions,
  hashPasswordRule,
  joinSelectors,
} from '../../redis/acl/permissions.ts';
import { hasSpaces } from '../../redis/acl/selector.ts';
import type { DirectiveValueType } from './values.ts';

const sha256 = (text: string): string => createHash('sha256').update(text, 'latin1').digest('hex');

const terms: AclRuleContext = { catalogue: aclCatalogue, sha256, allChannels: false };

const latin1 = (word: string): string => encodeLossless(word).toString('latin1');

/** Returns an error message if the line is invalid. The message never contains a password. */
function validateUserLine(line: readonly string[]): string | undefined {
  const [name = '', ...words] = line.map(latin1);
  if (line.length === 0 || hasSpaces(name)) return 'a user needs a name without spaces';
  const { rules, unclosed } = joinSelectors(words);
  if (unclosed !== undefined) return `unmatched parenthesis in the rules of user ${name}`;
  let error: string | undefined;
  applyAclRules(defaultPermissions(terms), rules, terms, (invalidRule, reason) => {
    const shown = /^[-+]/.test(invalidRule) ? ` '${invalidRule}'` : '';
    error ??= `invalid rule${shown} for user ${name}: ${reason}`;
  });
  return error;
}

/** Users are stored one to a line, so a line feed inside a selector becomes a tab. */
function storedLine([name, ...rules]: readonly string[]): string {
  // Unlike a password, a hash cannot contain spaces.
  const hashed = rules.map((rule) => hashPasswordRule(rule, (text) => sha256(latin1(text))));
  return [name, ...hashed].join(' ').replaceAll('\n', '\t');
}

export const userRules: DirectiveValueType = {
  parse: (line) => (validateUserLine(line) === undefined ? storedLine(line) : undefined),
  expects: (line) => Buffer.from(validateUserLine(line) ?? '', 'latin1').toString(),
};
