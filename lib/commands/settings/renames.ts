/**
 * Parses `rename-command`, which renames or disables commands. The directive's value is a list of
 * pairs, such as `flushall "" config admin-config`, where `""` disables the command.
 */
import { encodeLossless } from '../../base/lossless-utf8.ts';

export const disabledCommandName = '""';

/**
 * Maps original command names to their new names. An empty name means that the command is disabled.
 */
export function parseCommandRenames(text: string): ReadonlyMap<string, string> {
  // Requests are matched byte by byte, so decode the names as latin1.
  const words = encodeLossless(text).toString('latin1').split(' ');
  const renames = new Map<string, string>();
  for (let at = 0; at + 1 < words.length; at += 2) {
    const [from = '', to = ''] = words.slice(at, at + 2);
    renames.set(from, to === disabledCommandName ? '' : to);
  }
  return renames;
}
