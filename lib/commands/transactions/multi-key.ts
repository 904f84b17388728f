/**
 * Makes MSET, DEL, MGET and EXISTS atomic while their majority quorums are reachable. Otherwise, and if
 * they are very large, they run key by key, except in strict mode.
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import {
  andThen,
  Deferred,
  isExpected,
  isPromise,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import { yieldToEventLoop } from '../../base/runtime/time-slicing.ts';
import { ok, oversizedReply, type Reply } from '../../redis/resp/reply.ts';
import type {
  AtomicReadResult,
  KeyValues,
  MultiKeyAccess,
} from '../../replication/operations/coordinator.ts';
import type {
  TransactionOptions,
  TransactionTraits,
} from '../../replication/transactions/transaction.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { RemoteBatch } from '../forwarding/forwarded-batch.ts';
import { countLookup } from '../keyspace/access.ts';
import { writeEach } from '../keyspace/fan-out.ts';
import { recordWriteForWait } from '../keyspace/key-effects.ts';
import { isSegmented } from '../keyspace/segmented.ts';
import { argument, retainArguments } from '../protocol/arguments.ts';
import {
  atomicHandler,
  contextInTransaction,
  submitTransaction,
  unwrapSingleReply,
} from './atomic-handler.ts';
import { isStrictCall } from './cross-shard.ts';

/** A transaction holds the old values of all its keys in memory, and executes in one tick. */
const maxTransactionKeys = 1024;
/** In a ring, a transaction is replicated in one message. */
const maxRingWriteBytes = 16 * 1024 * 1024;

const readTraits: TransactionTraits = { declaresAllKeys: true };
/** For writes of any size and on any keys. */
const generalTraits: TransactionTraits = { declaresAllKeys: true };

export interface MultiKeyWrite {
  /** The number of arguments for each key, including the key. */
  readonly step: number;
  readonly traits: TransactionTraits;
  /** Writes the keys, either within a transaction or one by one. */
  readonly handler: Handler;
  /** Combines the replies for parts of the request. */
  combine(replies: readonly Reply[]): Reply;
}

export interface MultiKeyRead {
  /** Reads the keys, either within a transaction or one by one. */
  readonly handler: Handler;
  /** True if the reply contains the values, so that strings in segments need a transaction. */
  readonly needsBytes?: boolean;
  toReply(call: CommandContext, values: KeyValues, keys: readonly Buffer[]): MaybePromise<Reply>;
}

/** A connection that tracks causal contexts reads and writes each key with its own context. */
export function multiKeyAccessOf({
  coordinator,
  session,
}: CommandContext): MultiKeyAccess | undefined {
  return session.contexts === undefined ? coordinator.multiKey : undefined;
}

export function writeAtomically(
  call: CommandContext,
  args: readonly Buffer[],
  write: MultiKeyWrite,
): MaybePromise<Reply> {
  const access = multiKeyAccessOf(call);
  if (access === undefined || args.length === 1 + write.step) return write.handler(call, args);
  const keys = keysOf(args, write.step);
  if (!call.deps.cluster.isMultiNode) {
    return keys.length > maxTransactionKeys
      ? writeInSlices(call, args, write, access)
      : writeInTransaction(call, args, write);
  }
  const bytes = args.reduce((sum, { length }) => sum + length, 0);
  if (bytes <= maxRingWriteBytes && isOneGroup(call, keys, access))
    return writeInTransaction(call, retainArguments(args), write);
  return isStrictCall(call) || (bytes <= maxRingWriteBytes && areFenced(call, keys, access))
    ? writeInTransaction(call, retainArguments(args), { ...write, traits: generalTraits })
    : write.handler(call, args);
}

function keysOf(args: readonly Buffer[], step: number): readonly Buffer[] {
  const keys: Buffer[] = [];
  for (let at = 1; at < args.length; at += step) keys.push(argument(args, at));
  return keys;
}

function isOneGroup(
  { session }: CommandContext,
  keys: readonly Buffer[],
  access: MultiKeyAccess,
): boolean {
  return keys.length <= maxTransactionKeys && access.isAvailableGroup(session.db, keys, session);
}

function areFenced(
  { session }: CommandContext,
  keys: readonly Buffer[],
  access: MultiKeyAccess,
): boolean {
  return keys.length <= maxTransactionKeys && access.areFenced(session.db, keys, session);
}

/** If the transaction is refused, the pipeline may have the keys written one by one. */
function writeInTransaction(
  call: CommandContext,
  borrowedArgs: readonly Buffer[],
  write: MultiKeyWrite,
): MaybePromise<Reply> {
  let args = borrowedArgs;
  const mustBeAtomic = call.deps.cluster.isMultiNode && isStrictCall(call);
  const keyByKey = mustBeAtomic ? undefined : () => write.handler(call, args);
  const reply = submit(
    call,
    () => args,
    write,
    (inside) => write.handler(inside, args),
    keyByKey,
  );
  if (isPromise(reply) && !isExpected(reply) && !call.deps.cluster.isMultiNode)
    args = retainArguments(args);
  return reply;
}

/**
 * Runs a large write on a single node as several transactions. They all join the lock queues in one
 * tick, so any other request on their keys runs before or after all of them. Each is queued between
 * two gates, which are opened one at a time so that requests on other keys can run in between.
 */
async function writeInSlices(
  call: CommandContext,
  args: readonly Buffer[],
  write: MultiKeyWrite,
  access: MultiKeyAccess,
): Promise<Reply> {
  const name = argument(args, 0);
  const sliceArguments = maxTransactionKeys * write.step;
  const gates: MaybePromise<() => void>[] = [];
  const replies: Deferred<Reply>[] = [];
  for (let at = 1; at < args.length; at += sliceArguments) {
    const part = [name, ...args.slice(at, at + sliceArguments)];
    const reply = new Deferred<Reply>();
    gates.push(access.lock(argument(args, at)));
    reply.resolveWith(() => writeInTransaction(call, part, write));
    gates.push(access.lock(argument(args, at)));
    replies.push(reply);
  }
  for (const gate of gates) {
    const open = await gate;
    open();
    await yieldToEventLoop(call.deps.system.timers);
  }
  try {
    return write.combine(await Promise.all(replies));
  } catch (error) {
    // Fails with UNCERTAIN if some of the keys were written.
    await writeEach(
      call,
      keysOf(args, write.step),
      (_, at) => replies[Math.floor(at / maxTransactionKeys)],
    );
    throw error;
  }
}

/** A single node needs no help: reads that start in one tick all queue behind the same writes. */
export function readAtomically(
  call: CommandContext,
  borrowedArgs: readonly Buffer[],
  read: MultiKeyRead,
): MaybePromise<Reply> {
  const { deps, session } = call;
  const access = deps.cluster.isMultiNode && borrowedArgs.length > 2 && multiKeyAccessOf(call);
  if (!access) return read.handler(call, borrowedArgs);
  const names = borrowedArgs.slice(1);
  const needsNoLocks = isOneGroup(call, names, access) || areFenced(call, names, access);
  if (!needsNoLocks && !isStrictCall(call)) return read.handler(call, borrowedArgs);
  const args = retainArguments(borrowedArgs);
  if (!needsNoLocks) return readLocked(call, args, read);
  const keys = args.slice(1);
  const strict = call.policy?.strict;
  const toReply = (result: AtomicReadResult): MaybePromise<Reply> => {
    if (typeof result === 'string')
      return isStrictCall(call) ? readLocked(call, args, read) : read.handler(call, args);
    if (read.needsBytes === true && result.some(isSegmented)) return readLocked(call, args, read);
    for (let at = 0; at < keys.length; at += 1) countLookup(call, argument(keys, at), result[at]);
    return read.toReply(call, result, keys);
  };
  deps.keyspace.prefetch(keys);
  const onRead = (result: AtomicReadResult): MaybePromise<Reply> => {
    if (result !== 'contended') return toReply(result);
    const locked = readContended(call, args, read);
    return access
      .raceGroupRead(session.db, keys, session.r, strict, locked)
      .then((outcome) =>
        typeof outcome === 'object' && 'reply' in outcome ? outcome.reply : toReply(outcome),
      );
  };
  // If owners have failed during the read, hints or sloppy reads may still answer for each key.
  const onFailed = (error: unknown): MaybePromise<Reply> => {
    const hasLostOwners = !deps.keyspace.transactions.haveQuorums(session.db, keys, session);
    if (isStrictCall(call) || !hasLostOwners) throw error;
    return read.handler(call, args);
  };
  const result = access.readGroup(session.db, keys, session.r, strict);
  return isPromise(result) ? result.then(onRead, onFailed) : onRead(result);
}

/** A reply that is too large for a transaction is streamed, key by key. */
function readLocked(
  call: CommandContext,
  args: readonly Buffer[],
  { handler }: MultiKeyRead,
): MaybePromise<Reply> {
  const reply = submit(
    call,
    () => args,
    { step: 1, traits: readTraits },
    (inside) => handler(inside, args),
  );
  return andThen(reply, (whole) => (whole === oversizedReply ? handler(call, args) : whole));
}

/**
 * Wraps a command that computes its reply from several strings, such as LCS, so that it sees them at
 * one moment. Outside strict mode, it uses plain reads if the transaction is refused.
 */
export function isolatedRead(
  handler: Handler,
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
): Handler {
  const inTransaction = atomicHandler(handler, keysOf, handler, { maySplit: true });
  return (call, args) => {
    const needsTransaction = call.deps.cluster.isMultiNode && keysOf(args).length > 1;
    return needsTransaction ? inTransaction(call, retainArguments(args)) : handler(call, args);
  };
}

/**
 * Reads in a transaction, which writers cannot starve. The result is `contended` if the keys must be
 * read one by one. If the result is resolved from outside, the transaction reads nothing.
 */
function readContended(
  call: CommandContext,
  args: readonly Buffer[],
  { handler }: MultiKeyRead,
): Deferred<AtomicReadResult | { readonly reply: Reply }> {
  const outcome = new Deferred<AtomicReadResult | { readonly reply: Reply }>();
  const body = (inside: CommandContext): MaybePromise<Reply> =>
    outcome.pending ? handler(inside, args) : null;
  const keyByKey = (): Reply => {
    outcome.resolve('contended');
    return null;
  };
  runWithCallbacks(
    () =>
      submit(
        call,
        () => args,
        { step: 1, traits: readTraits },
        body,
        isStrictCall(call) ? undefined : keyByKey,
      ),
    (reply) => outcome.resolve(reply === oversizedReply ? 'too-large' : { reply }),
    (error) => outcome.reject(error),
  );
  return outcome;
}

function submit(
  call: CommandContext,
  currentArgs: () => readonly Buffer[],
  { step, traits }: Pick<MultiKeyWrite, 'step' | 'traits'>,
  body: (inside: CommandContext) => MaybePromise<Reply>,
  keyByKey?: () => MaybePromise<Reply>,
): MaybePromise<Reply> {
  const { deps, session } = call;
  const { db, r, w } = session;
  const args = currentArgs();
  const keys = keysOf(args, step);
  const isPlain = traits.overwrites === true && !call.notifier.isActive;
  if (isPlain) for (const key of keys) recordWriteForWait(call, db, key);
  // Only the client's node can tell which invalidations NOLOOP suppresses.
  const staysHere =
    !deps.cluster.isMultiNode ||
    (session.caching?.noLoop === true && deps.keyspace.transactions.mayRunHere(db, keys));
  const options: TransactionOptions<Reply> = {
    keys: keys.map((key) => ({ db, key })),
    r,
    w,
    recipient: session,
    isReadOnly: traits === readTraits,
    traits,
    keyByKey,
    plainSets: isPlain
      ? { result: ok, valueAt: (index) => argument(currentArgs(), 2 + 2 * index) }
      : undefined,
    remote: staysHere
      ? undefined
      : new RemoteBatch(
          call,
          () => ({ watched: [], commands: [args], isCounted: true }),
          unwrapSingleReply,
        ),
  };
  deps.keyspace.prefetch(keys);
  return submitTransaction(call, options, (txn) =>
    txn.once(() => body(contextInTransaction(call, txn))),
  );
}
