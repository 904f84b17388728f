/** The commands and categories that ACL rules can refer to. */
import { CommandSet } from './command-set.ts';

/** Listed in the order that ACL CAT reports. */
export const categories: readonly string[] = [
  ...['keyspace', 'read', 'write', 'set', 'sortedset', 'list', 'hash', 'string', 'bitmap'],
  ...['hyperloglog', 'geo', 'stream', 'pubsub', 'admin', 'fast', 'slow', 'blocking', 'dangerous'],
  ...['connection', 'transaction', 'scripting'],
];

export interface KnownCommand {
  /** Full lower-case name, such as `get` or `config|get`. */
  readonly name: string;
  readonly categories: readonly string[];
}

export interface AclCategory {
  readonly members: CommandSet;
  /** The commands that a rule for this category affects: its members and all their subcommands. */
  readonly families: CommandSet;
  /** The commands that `-@category` denies: `families`, and later additions to the category. */
  readonly denied: CommandSet;
}

/**
 * Commands that joined a category after Redis 7.0. Denying the category denies them, and allowing
 * it does not allow them, so a rule grants no more than it does in either version.
 */
const laterAdditions: { readonly [category: string]: readonly string[] } = { blocking: ['wait'] };

export class AclCatalogue {
  /** All command names, with each command before its subcommands. */
  readonly names: readonly string[];
  readonly all: CommandSet;
  readonly none: CommandSet;
  /** Maps a command name to the set containing that command and its subcommands. */
  readonly families: ReadonlyMap<string, CommandSet>;
  readonly categories: ReadonlyMap<string, AclCategory>;

  constructor(commands: readonly KnownCommand[]) {
    this.names = commands.map(({ name }) => name);
    const bitIndexes = new Map(this.names.map((name, bit) => [name, bit]));
    const setOf = (names: Iterable<string>): CommandSet => CommandSet.of(bitIndexes, names);
    this.all = setOf(this.names);
    this.none = setOf([]);
    const subcommands = this.names.filter((name) => name.includes('|'));
    const parents = new Set(subcommands.map((name) => name.slice(0, name.indexOf('|'))));
    const familyOf = (parent: string): readonly string[] =>
      parents.has(parent)
        ? [parent, ...subcommands.filter((name) => name.startsWith(`${parent}|`))]
        : [parent];
    this.families = new Map(this.names.map((name) => [name, setOf(familyOf(name))]));
    this.categories = new Map(
      categories.map((category) => {
        const members = commands.filter((command) => command.categories.includes(category));
        const names = members.map(({ name }) => name);
        const families = setOf(names.flatMap(familyOf));
        const denied = families.with(setOf(laterAdditions[category] ?? []));
        return [category, { members: setOf(names), families, denied }];
      }),
    );
  }
}
