/** Parses `rename-command`. The new name must not collide with another command. */
import { lowerAscii } from '../../base/ascii.ts';
import { commandTable } from '../../commands/dispatch/table.ts';
import { disabledCommandName } from '../../commands/settings/renames.ts';
import { hasSpaces } from '../../redis/acl/selector.ts';
import type { Kind } from './values.ts';

const names: ReadonlySet<string> = new Set(commandTable.map(({ name }) => name));

/**
 * Unknown commands may be renamed too, because existing files disable Redis commands that are not
 * implemented here.
 */
export const renaming: Kind = {
  parse: (words) => {
    const [from = '', to = ''] = words.map(lowerAscii);
    const isOne = words.length === 2 && from !== '' && !hasSpaces(from + to);
    return isOne && (from === to || !names.has(to))
      ? `${from} ${to || disabledCommandName}`
      : undefined;
  },
  expects: ([, to = '']) =>
    names.has(lowerAscii(to))
      ? `a command named ${to} already exists`
      : 'arguments must be a command and its new name, or "" to disable it',
};
