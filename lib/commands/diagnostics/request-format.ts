/** Redacts and quotes request arguments for MONITOR and SLOWLOG. */

import type { CommandMetadata } from '../metadata/command-metadata.ts';
import { isKeyword } from '../protocol/arguments.ts';

const redacted = Buffer.from('(redacted)');
/** Matches the directives that hold a password or its username, including their aliases. */
const secretDirective = /(?:pass|auth|user|secret)$/i;
/** SLOWLOG may have truncated the word that marks the next arguments as secret. */
const truncated = /\.\.\. \(\d+ more bytes\)$/;

/** Returns the arguments with credentials replaced by `(redacted)`. */
export function redactPasswords(
  { fullName }: CommandMetadata,
  args: readonly Buffer[],
): readonly Buffer[] {
  const visibleCount = { auth: 1, 'acl|setuser': 2, 'dyn.replicaof': 3 }[fullName];
  if (visibleCount !== undefined)
    return args.map((argument, at) => (at < visibleCount ? argument : redacted));
  if (fullName === 'config|set') {
    const isSecret = (at: number): boolean =>
      at > 2 &&
      at % 2 === 1 &&
      [secretDirective, truncated].some((name) => name.test(`${args[at - 1]}`));
    return args.map((argument, at) => (isSecret(at) ? redacted : argument));
  }
  if (fullName !== 'hello') return args;
  const isAuth = (word: Buffer): boolean =>
    isKeyword(word, 'auth') || /^(a|au|aut)\.{3} \(/i.test(`${word}`);
  const auth = args.findIndex((argument, at) => at > 1 && isAuth(argument));
  const isSecret = (at: number): boolean => auth > 0 && (at === auth + 1 || at === auth + 2);
  return args.map((argument, at) => (isSecret(at) ? redacted : argument));
}

const escapes: { readonly [byte: number]: string } = {
  7: '\\a',
  8: '\\b',
  9: '\\t',
  10: '\\n',
  13: '\\r',
  34: '\\"',
  92: '\\\\',
};

/** Quotes and escapes an argument in the syntax that redis-cli parses. */
export function quoteArgument(argument: Buffer): string {
  let text = '';
  for (const byte of argument) {
    const isPlain = byte >= 32 && byte < 127;
    text +=
      escapes[byte] ??
      (isPlain ? String.fromCharCode(byte) : `\\x${byte.toString(16).padStart(2, '0')}`);
  }
  return `"${text}"`;
}
