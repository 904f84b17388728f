/**
 * Runs a command, or the part of a multi-key command that concerns one key, where that key is: on
 * this node, or on its coordinator if the transaction spans groups
 * (docs/internals/cross-group-transactions.md).
 */

import { assert } from '../../base/assert.ts';
import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import type { PlainValue } from '../../base/plain-value.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import { decodeReply, encodeReply } from '../../redis/resp/reply-codec.ts';
import type { DatabaseKey, RemoteOperation } from '../../replication/transactions/transaction.ts';
import type { CommandContext, CommandEntry, CommandIndex, QueuedCommand } from '../core/command.ts';
import { isForwardable } from '../forwarding/forwarded-batch.ts';
import { applyKeyEffects } from '../keyspace/key-effects.ts';
import { unknownCommand } from '../protocol/errors.ts';
import type { KeyEffect } from '../session/session.ts';

type Run<A extends readonly PlainValue[], R> = (call: CommandContext, key: Buffer, ...args: A) => R;
type Outcome = readonly [value: PlainValue, effects: readonly KeyEffect[]];
type CommandArguments = readonly [words: readonly Buffer[], isInScript: boolean, isReplay: boolean];

/** The names, arguments and results of these operations are part of the peer protocol. */
const operations = new Map<string, Run<readonly PlainValue[], PlainValue>>();
/** The operation that runs a whole single-key command. */
const commandOperation = 'command';

/** These commands use more keys than they declare. */
const multiKeyCommands = new Set(['move', 'sort', 'sort_ro']);
/** Commands of these groups may use the connection's causal contexts, which stay on this node. */
const contextGroups = new Set(['string', 'bitmap', 'generic', 'dynamo']);
const contextFreeCommands = new Set(['dump', 'restore', 'object']);

/**
 * Defines a function on one key of the selected database, for use inside a transaction. It must not
 * touch other keys, and must tolerate arguments that were derived from a guess.
 */
export function keyOperation<A extends readonly PlainValue[], R extends PlainValue>(
  name: string,
  run: Run<A, R>,
): Run<A, R> {
  assert(!operations.has(name), 'key operations must have distinct names');
  operations.set(name, run as unknown as Run<readonly PlainValue[], PlainValue>);
  return (call, key, ...args) => {
    if (call.txn?.isRemote(key) !== true) return run(call, key, ...args);
    const guess = (): R => run(call, key, ...args);
    return runRemotely(call, key, { name, kind: name, args, guess }) as R;
  };
}

/** Calls `run` with another database selected. It must complete synchronously. */
export function inDatabase<T>({ session }: CommandContext, db: number, run: () => T): T {
  const selected = session.db;
  session.db = db;
  try {
    return run();
  } finally {
    session.db = selected;
  }
}

/** True if the command runs in a transaction that reaches any of these keys through another node. */
export function anyKeyIsRemote({ txn }: CommandContext, keys: readonly Buffer[]): boolean {
  return txn?.mayHaveRemoteKeys === true && keys.some((key) => txn.isRemote(key));
}

/** Returns the command's only key, if that key's coordinator must execute the command. */
export function remoteKeyOf(
  { session, txn }: CommandContext,
  entry: CommandEntry,
  args: readonly Buffer[],
): Buffer | undefined {
  if (txn?.mayHaveRemoteKeys !== true || entry.isScript) return undefined;
  const keys = entry.keysOf(args);
  const [key] = keys;
  if (key === undefined || keys.length > 1 || !txn.isRemote(key)) return undefined;
  const { fullName } = entry;
  const needsContexts =
    session.contexts !== undefined &&
    contextGroups.has(entry.row.group) &&
    !contextFreeCommands.has(fullName.split('|')[0] ?? '');
  const staysHere =
    needsContexts || multiKeyCommands.has(fullName) || !isForwardable({ entry, args });
  return staysHere ? undefined : key;
}

/** Executes a command on the coordinator of its only key. Throws if the command fails. */
export function runOnCoordinator(
  call: CommandContext,
  key: Buffer,
  entry: CommandEntry,
  words: readonly Buffer[],
): Reply {
  const guess = (): Buffer => encodeReply(runHandler(call, entry, words));
  return decodeReply(runRemotely(call, key, toOperation(call, entry, words, guess)) as Buffer);
}

/**
 * Does only what the next run needs of a single-key command whose reply nothing depends on: adds it
 * to the log of a remote key. Returns false if the command must be executed for that.
 */
export function planCommand(call: CommandContext, { entry, args }: QueuedCommand): boolean {
  const key = remoteKeyOf(call, entry, args);
  if (key === undefined) return !anyKeyIsRemote(call, entry.keysOf(args));
  const operation = toOperation(call, entry, args, () => null);
  call.txn?.runRemote({ db: call.session.db, key }, operation);
  return true;
}

function toOperation(
  { session: { source, isReplaying } }: CommandContext,
  { fullName }: CommandEntry,
  words: readonly Buffer[],
  guess: RemoteOperation['guess'],
): RemoteOperation {
  const args: CommandArguments = [words, source === 'lua', isReplaying];
  return { name: commandOperation, kind: fullName, args, guess };
}

/** True if the command uses exactly one key, and no other can affect it. */
export function isSingleKeyCommand({ entry, args }: QueuedCommand): boolean {
  return (
    !entry.isScript && !multiKeyCommands.has(entry.fullName) && entry.keysOf(args).length === 1
  );
}

/** Runs a single-key command as a step of another command. Throws if it fails. */
export function runSubcommand(call: CommandContext, args: readonly Buffer[]): Reply {
  const entry = call.canonicalCommands.find(args);
  assert(entry !== undefined, 'a subcommand must be in the command table');
  const key = remoteKeyOf(call, entry, args);
  return key === undefined
    ? runHandler(call, entry, args)
    : runOnCoordinator(call, key, entry, args);
}

function runHandler(call: CommandContext, { row }: CommandEntry, args: readonly Buffer[]): Reply {
  const reply = call.txn?.once(() => row.handler?.(call, args) ?? null) ?? null;
  if (reply instanceof ErrorReply) throw new RedisError(reply.text, reply.code);
  return reply;
}

function runRemotely(call: CommandContext, key: Buffer, operation: RemoteOperation): PlainValue {
  const { session, txn } = call;
  assert(txn !== undefined, 'only a transaction has remote keys');
  const { name, kind, args } = operation;
  const { db } = session;
  const guess = (): Outcome => [operation.guess(), []];
  const [value, effects] = txn.runRemote({ db, key }, { name, kind, args, guess }) as Outcome;
  if (effects.length > 0) applyKeyEffects(call, { db, key: ownedCopy(key) }, effects);
  return value;
}

/** Executes an operation for another node's transaction. `call` must have a session of its own. */
export function serveKeyOperation(
  call: CommandContext,
  { db, key }: DatabaseKey,
  { name, args }: Pick<RemoteOperation, 'name' | 'args'>,
  replayCommands: () => CommandIndex,
): Outcome {
  const { canonicalCommands, deps, session } = call;
  const effects: KeyEffect[] = [];
  session.db = db;
  session.keyEffects = effects;
  const run = operations.get(name);
  if (run !== undefined) return [run(call, key, ...args), effects];
  if (name !== commandOperation) throw new RedisError(`ERR unknown key operation '${name}'`);
  const [words, isInScript, isReplay] = args as CommandArguments;
  if (isInScript) session.source = 'lua';
  session.isReplaying = isReplay;
  const entry = (isReplay ? replayCommands() : canonicalCommands).find(words);
  // The sender may run a release with a different command table.
  if (entry?.accepts(words.length) !== true) throw new RedisError(unknownCommand(words));
  return [encodeReply(runHandler(call, entry, words), deps.health.heartbeat), effects];
}
