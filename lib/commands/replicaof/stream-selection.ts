/**
 * Applies a key selection to the commands of a replication stream. A command can be replayed only if
 * the ring has all the keys that its result depends on.
 */

import type { CommandIndex } from '../core/command.ts';
import type { KeySelection } from '../load/key-selection.ts';
import { argument, parseClampedInteger } from '../protocol/arguments.ts';
import { type Args, buildRequest, toKeyword } from '../replay/replay-table.ts';
import { ImportFailure, UncertainWrite } from './import-errors.ts';
import { describeCommand } from './stream-commands.ts';

export const reshardingMessage = 'the source is resharding; try again when that has finished';

/** For commands that write one key and only read the others, the position of that key. */
const destinations: ReadonlyMap<string, number> = new Map([
  ...'sunionstore sinterstore sdiffstore zunionstore zinterstore zdiffstore zrangestore geosearchstore pfmerge'
    .split(' ')
    .map((name) => [name, 1] as const),
  ['bitop', 2],
]);

/** Returns the command that has the same effect on the selected keys, or undefined if there is no effect. */
export function selectCommand(
  commands: CommandIndex,
  selection: KeySelection,
  db: number,
  args: Args,
): Args | undefined {
  const name = toKeyword(args[0]);
  const keys = commands.find(args)?.keysOf(args) ?? [];
  if (selection.hasSlots) requireOwnSlots(selection, name, keys);
  const isSelected = (key: Buffer, inDb = db): boolean =>
    selection.targetOf(inDb) !== undefined && selection.includes(key);
  if (name === 'flushdb') return selection.targetOf(db) === undefined ? undefined : args;
  if (name === 'function' && selection.hasSlots) return replacingLibraries(args);
  if (name === 'move' || name === 'copy') return selectTransfer(selection, db, args, isSelected);
  const count = keys.filter((key) => isSelected(key)).length;
  if (count === keys.length) return args;
  const destinationAt = destinations.get(name);
  if (count === 0 || (destinationAt && !isSelected(argument(args, destinationAt))))
    return undefined;
  if (name.startsWith('rename') && isSelected(argument(args, 1)))
    return buildRequest('del', argument(args, 1));
  throw mixedKeysFailure(args);
}

/** A shard deletes its leftover keys of other slots. Any other write to one belongs to a migration. */
function requireOwnSlots(selection: KeySelection, name: string, keys: Args): void {
  if (name === 'flushall' || name === 'flushdb')
    throw new UncertainWrite('a shard of the source was flushed');
  if (name === 'trimslots' || (name !== 'del' && !keys.every((key) => selection.isInSlots(key))))
    throw new ImportFailure(reshardingMessage);
}

/** The shards of a cluster each have the same libraries, so the ring receives every change repeatedly. */
function replacingLibraries(args: Args): Args {
  const [subcommand, last] = [toKeyword(args[1]), argument(args, args.length - 1)];
  if (subcommand === 'load') return buildRequest('function', 'load', 'replace', last);
  if (subcommand === 'restore' && toKeyword(args[3]) !== 'flush')
    return buildRequest('function', 'restore', argument(args, 2), 'replace');
  return args;
}

/** Handles MOVE and COPY, which can name another database. */
function selectTransfer(
  selection: KeySelection,
  db: number,
  args: Args,
  isSelected: (key: Buffer, db: number) => boolean,
): Args | undefined {
  const isMove = toKeyword(args[0]) === 'move';
  const dbAt = isMove
    ? 2
    : args.findLastIndex((word, at) => at > 2 && toKeyword(word) === 'db') + 1;
  const otherDb = dbAt === 0 ? db : parseClampedInteger(argument(args, dbAt));
  const hasSource = isSelected(argument(args, 1), db);
  if (!isSelected(argument(args, isMove ? 1 : 2), otherDb))
    return isMove && hasSource ? buildRequest('del', argument(args, 1)) : undefined;
  if (!hasSource) throw mixedKeysFailure(args);
  return dbAt === 0 ? args : args.with(dbAt, Buffer.from(String(selection.targetOf(otherDb))));
}

function mixedKeysFailure(args: Args): ImportFailure {
  return new ImportFailure(
    `the source ran ${describeCommand(args)} on both selected and other keys; select them all`,
  );
}
