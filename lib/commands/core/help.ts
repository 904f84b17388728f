/**
 * Generates HELP subcommands from the command table in Redis' format: a title followed by two lines
 * per subcommand, all as simple strings.
 */
import { type Reply, SimpleString } from '../../redis/resp/reply.ts';
import type { CommandGroup } from '../metadata/command-metadata.ts';
import type { Command, CommandEntry } from './command.ts';

/**
 * Creates the HELP subcommand of a container command. `since` is the Redis version that introduced
 * it.
 */
export function helpSubcommand(group: CommandGroup, since: string): Command {
  return {
    name: 'help',
    arity: 2,
    flags: ['loading', 'stale'],
    group,
    since,
    summary: 'Show helpful text about the different subcommands',
    syntax: '',
    handler: (call, args) => helpLines(call.canonicalCommands.parent(args[0])),
  };
}

function helpLines(parent: CommandEntry | undefined): Reply {
  const title = `${parent?.row.name.toUpperCase()} <subcommand> [<arg> [value] [opt] ...].`;
  const lines = [`${title} Subcommands are:`];
  for (const { row } of parent?.subcommands.entries ?? []) {
    lines.push(`${row.name.toUpperCase()} ${row.syntax}`.trimEnd(), `    ${row.summary}.`);
  }
  return lines.map((line) => new SimpleString(line));
}
