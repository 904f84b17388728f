/** Translates the commands of a replication stream into commands that the ring can replay. */

import type { Command, CommandIndex } from '../core/command.ts';
import { quoteArgument } from '../diagnostics/request-format.ts';
import { isDataCommand } from '../replay/aof-replay.ts';
import { addNewerCommands, splitMsetex } from '../replay/replay-commands.ts';
import { addStreamCommands } from '../replay/replay-streams.ts';
import { type Args, buildRequest, ReplayTable, toKeyword } from '../replay/replay-table.ts';
import { ImportFailure } from './import-errors.ts';

/** Extends a command table with the commands and options that newer sources replicate. */
export function withReplayCommands({ entries }: CommandIndex): readonly Command[] {
  const table = new ReplayTable(entries.map(({ row }) => row));
  addNewerCommands(table);
  addStreamCommands(table);
  return table.rows;
}

const ignore = (): readonly Args[] => [];

function splitPairs(args: Args): readonly Args[] {
  const sets: Args[] = [];
  for (let at = 1; at < args.length; at += 2)
    sets.push(buildRequest('set', ...args.slice(at, at + 2)));
  return sets;
}

function splitKeys(args: Args): readonly Args[] {
  return args.slice(1).map((key) => buildRequest('del', key));
}

/** The source replicates a conditional command only if its condition held. */
const translations = new Map<string, (args: Args) => readonly Args[]>([
  ['ping', ignore],
  ['replconf', ignore],
  ['pfdebug', ignore],
  ['mset', splitPairs],
  ['msetnx', splitPairs],
  ['msetex', splitMsetex],
  ['del', splitKeys],
  ['unlink', splitKeys],
]);

/** Throws an ImportFailure if the command is unsupported. */
export function translateCommand(commands: CommandIndex, args: Args): readonly Args[] {
  const translated = translations.get(toKeyword(args[0]))?.(args) ?? [args];
  for (const command of translated) {
    const entry = commands.find(command);
    const isAllowed = entry !== undefined && (isDataCommand(entry) || isPublish(entry.name));
    if (!isAllowed || !entry.accepts(command.length)) throw unsupported(args);
  }
  return translated;
}

export function isPublish(name: string): boolean {
  return name === 'publish' || name === 'spublish';
}

/** Shows the command's name and its first argument, which is normally the key. */
export function describeCommand([name, first]: Args): string {
  const shown = toKeyword(name)
    .replace(/[^!-~]/g, '?')
    .toUpperCase();
  return first === undefined ? shown : `${shown} ${quoteArgument(first.subarray(0, 200))}`;
}

function unsupported(args: Args): ImportFailure {
  return new ImportFailure(`the source ran an unsupported command: ${describeCommand(args)}`);
}
