/** A sequential model of Redis, limited to the commands in the model's command tables. */
import { collectionCommands } from './collection-commands.ts';
import { type CommandModel, ExpectedRange, type ExpectedReply } from './command-model.ts';
import { enumerateOutcomes } from './decisions.ts';
import { type Operation, type Reply, returnTimeOf } from './history.ts';
import { keyCommands } from './key-commands.ts';
import { type ClockBounds, Keyspace, KeyspaceView } from './keyspace.ts';
import type { Model } from './search.ts';
import { stringCommands } from './string-commands.ts';

const table: ReadonlyMap<string, CommandModel> = new Map(
  Object.entries({ ...stringCommands, ...keyCommands, ...collectionCommands }),
);

/** Commands whose reply does not reveal whether they removed an expiry or replaced a value. */
const opaqueCommands: ReadonlySet<string> = new Set(['getex', 'hset', 'zadd']);

function modelOf(name = ''): CommandModel {
  const found = table.get(name);
  if (found === undefined) throw new Error(`the model does not implement ${name}`);
  return found;
}

export function keysOf({ words, queue = [], watched = [] }: Operation): readonly string[] {
  const [name, ...args] = words;
  if (name === 'watch') return args;
  const own = name === 'exec' ? [] : [words];
  return [...watched, ...[...own, ...queue].flatMap(([one, ...rest]) => modelOf(one).keys(rest))];
}

/** Splits a multi-key command that is not atomic across keys into one operation per key. */
export function splitByKey(operation: Operation): readonly Operation[] {
  const { words, reply } = operation;
  const [name, ...args] = words;
  const commands = table.get(name ?? '')?.split?.(args);
  if (commands === undefined) return [operation];
  return commands.map((command, at) => {
    if (reply === undefined) return { ...operation, words: command };
    return { ...operation, words: command, reply: Array.isArray(reply) ? reply[at] : reply };
  });
}

function run(
  view: KeyspaceView,
  { client, words, queue = [], watched = [], reply }: Operation,
): ExpectedReply {
  const [name, ...args] = words;
  if (name === 'watch') {
    for (const key of args) view.watch(client, key);
    return 'OK';
  }
  if (name !== 'exec') return modelOf(name).run(view, args);
  const areUnchanged = watched
    .map((key) => view.unwatch(client, key))
    .every((isUnchanged) => isUnchanged);
  // EXEC may abort spuriously, but must never commit after a watched key has changed.
  if (!areUnchanged || reply === null) return null;
  return queue.map(([one, ...rest]) => modelOf(one).run(view, rest) as Reply);
}

function matches(expected: ExpectedReply, reply: Reply | undefined): boolean {
  if (reply === undefined) return true;
  if (expected instanceof ExpectedRange) {
    const { fromMs, toMs } = expected.span;
    return typeof reply === 'number' && reply >= fromMs && reply <= toMs;
  }
  if (!Array.isArray(expected)) return expected === reply;
  return (
    Array.isArray(reply) &&
    reply.length === expected.length &&
    expected.every((one: ExpectedReply, at) => matches(one, reply[at]))
  );
}

export function redisModel(clocks: ClockBounds): Model<Keyspace> {
  return {
    initial: Keyspace.empty,
    textOf: ({ text }) => text,
    after: (before, operation) => {
      const when = { fromMs: operation.calledMs, toMs: returnTimeOf(operation) };
      return enumerateOutcomes((decide) => {
        const view = new KeyspaceView(before, when, clocks, decide);
        return matches(run(view, operation), operation.reply) ? [view.after] : [];
      }).flat();
    },
    replyRevealsChange: ({ words, queue = [] }) =>
      [words, ...queue].every(([name = '']) => !opaqueCommands.has(name)),
  };
}
