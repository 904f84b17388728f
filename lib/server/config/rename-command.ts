/** Parses `rename-command`. The new name must not collide with another command. */
import { lowerAscii } from '../../base/ascii.ts';
import { commandTable } from '../../commands/dispatch/table.ts';
import { disabledCommandName } from '../../commands/settings/renames.ts';
import { hasSpaces } from '../../redis/acl/selector.ts';
import type { DirectiveValueType } from './values.ts';

const commandNames: ReadonlySet<string> = new Set(commandTable.map(({ name }) => name));

/**
 * Unknown commands may be renamed too, because existing files disable Redis commands that are not
 * implemented here.
 */
export const renameCommandValue: DirectiveValueType = {
  parse: (words) => {
    const [from = '', to = ''] = words.map(lowerAscii);
    const isValidPair = words.length === 2 && from !== '' && !hasSpaces(from + to);
    return isValidPair && (from === to || !commandNames.has(to))
      ? `${from} ${to || disabledCommandName}`
      : undefined;
  },
  expects: ([, to = '']) =>
    commandNames.has(lowerAscii(to))
      ? `a command named ${to} already exists`
      : 'arguments must be a command and its new name, or "" to disable it',
};
