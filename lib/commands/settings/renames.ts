/**
 * `rename-command`: other names for commands, or none at all. The text of the directive is pairs of
 * words, `flushall "" config admin-config`; two quotes stand for no name.
 */
import { bytesOf } from '../../base/byte-text.ts';

export const noName = '""';

/** What clients call a command, by its name; empty: they cannot. */
export function renamesIn(text: string): ReadonlyMap<string, string> {
  // Requests are matched byte by byte, so names have one character for each byte.
  const words = bytesOf(text).toString('latin1').split(' ');
  const renames = new Map<string, string>();
  for (let at = 0; at + 1 < words.length; at += 2) {
    const [from = '', to = ''] = words.slice(at, at + 2);
    renames.set(from, to === noName ? '' : to);
  }
  return renames;
}
