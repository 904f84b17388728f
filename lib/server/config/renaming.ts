/** The values of `rename-command`, which must leave each name to one command. */
import { lowerAscii } from '../../base/ascii.ts';
import { commandTable } from '../../commands/dispatch/table.ts';
import { noName } from '../../commands/settings/renames.ts';
import { hasSpaces } from '../../redis/acl/selector.ts';
import type { Kind } from './values.ts';

const names: ReadonlySet<string> = new Set(commandTable.map(({ name }) => name));

/** A command that is not there at all may be renamed too: files disable what Redis has. */
export const renaming: Kind = {
  parse: (words) => {
    const [from = '', to = ''] = words.map(lowerAscii);
    const isOne = words.length === 2 && from !== '' && !hasSpaces(from + to);
    return isOne && (from === to || !names.has(to)) ? `${from} ${to || noName}` : undefined;
  },
  expects: ([, to = '']) =>
    names.has(lowerAscii(to))
      ? `another command is called ${to}`
      : 'arguments are a command and its new name, "" for none',
};
