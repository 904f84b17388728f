/**
 * Runs commands atomically: the commands of an EXEC or a script, or one multi-key command such as
 * RENAME or MSETNX.
 */

import { mapDefined } from '../../base/arrays.ts';
import { assert } from '../../base/assert.ts';
import { pooledCopy } from '../../base/bytes.ts';
import { notLoaded } from '../../base/errors.ts';
import { isExpected, isPromise, type MaybePromise, mapResult } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import type {
  Transaction,
  TransactionOptions,
  TransactionTraits,
} from '../../replication/transactions/transaction.ts';
import type { PointLookupMode } from '../../storage/replica/point-lookup.ts';
import type { CommandContext, CommandEntry, Handler, QueuedCommand } from '../core/command.ts';
import type { Batch } from '../forwarding/forwarded-batch.ts';
import { RemoteBatch } from '../forwarding/forwarded-batch.ts';
import { copyArguments } from '../protocol/arguments.ts';
import { RelayedResult, toErrorReply } from '../protocol/errors.ts';
import type { Session } from '../session/session.ts';
import { BlindWrites } from './blind-writes.ts';
import { createCrossShardRejection, isStrictCall, requireAtomicityWaiver } from './cross-shard.ts';
import { remoteKeyOf, runOnCoordinator } from './key-operations.ts';

/**
 * Creates the context for a command inside a transaction. The fields are listed explicitly because
 * a spread would produce a different object shape and slow down every function that receives both.
 */
export function contextInTransaction(
  call: CommandContext,
  txn: Transaction,
  session: Session = call.session,
): CommandContext {
  return {
    session,
    coordinator: txn.coordinator,
    deps: call.deps,
    statistics: call.statistics,
    commands: call.commands,
    canonicalCommands: call.canonicalCommands,
    pause: call.pause,
    scripts: call.scripts,
    busyScripts: call.busyScripts,
    functions: call.functions,
    notifier: call.notifier,
    diagnostics: call.diagnostics,
    batched: true,
    txn,
    policy: call.policy,
  };
}

/** Returns the enclosing transaction of a command that always runs inside one. */
export function currentTransaction({ txn }: CommandContext): Transaction {
  assert(txn !== undefined, 'this command must run inside a transaction');
  return txn;
}

/**
 * Runs with a fork of the connection's tracked contexts, which is merged back only if the
 * transaction commits.
 */
export function withForkedContexts<T>(session: Session, txn: Transaction, run: () => T): T {
  const { contexts } = session;
  if (contexts === undefined) return run();
  const fork = contexts.fork();
  session.contexts = fork;
  try {
    const result = run();
    txn.onCommit(() => contexts.adopt(fork));
    return result;
  } finally {
    // Restore the contexts, unless a command in the transaction turned tracking on or off.
    if (session.contexts === fork) session.contexts = contexts;
  }
}

/**
 * Runs one command of a transaction synchronously. A failed command is rolled back, but a failed
 * script keeps its earlier writes. Asynchronous commands (INFO, KEYS) and server commands (CONFIG,
 * CLIENT) execute only once, even if the transaction restarts.
 */
export function runInTransaction(
  call: CommandContext,
  entry: CommandEntry,
  args: readonly Buffer[],
): Reply {
  const txn = currentTransaction(call);
  // A speculative run must have no visible side effects. A script's commands are checked
  // individually.
  const { keys, takesEffectOnCommit } = entry.row;
  const hasVisibleEffects = keys === undefined && takesEffectOnCommit !== true && !entry.isScript;
  if (txn.isSpeculative && hasVisibleEffects) throw notLoaded;
  const mark = txn.mark();
  const remoteKey = remoteKeyOf(call, entry, args);
  const shipped = remoteKey && ((): Reply => runOnCoordinator(call, remoteKey, entry, args));
  const run = (): Reply => txn.once(() => entry.run(call, args, shipped));
  // Each attempt starts as the original user, so AUTH and HELLO must run again.
  const runsOnce = hasVisibleEffects && entry.notInScripts && !entry.withoutAuth;
  // MONITOR shows the final attempt, including commands whose replies were cached by an earlier
  // one.
  const isMonitored = call.diagnostics.isMonitored && !call.session.isCountedByOrigin;
  const comesFirst = isMonitored && entry.row.flags.includes('skip_monitor');
  if (comesFirst) call.diagnostics.feedMonitors(entry, call, args);
  const reply = runsOnce ? txn.memoize('reply', run) : run();
  if (isMonitored && !comesFirst) call.diagnostics.feedMonitors(entry, call, args);
  if (reply instanceof ErrorReply && entry.row.group !== 'scripting') txn.revert(mark);
  return reply;
}

/** Runs a handler and converts a failure to an error reply. */
export function runHandlerCatchingErrors(
  handler: Handler,
  call: CommandContext,
  args: readonly Buffer[],
): MaybePromise<Reply> {
  try {
    return mapResult(handler(call, args), (reply) => reply, toErrorReply);
  } catch (error) {
    return toErrorReply(error);
  }
}

/** How long one client's commands may run before yielding to other clients. */
const timeSliceMs = 20;

/**
 * Returns a function that runs as many leading commands as fit into one time slice. A retry never
 * runs more commands than the previous attempt, so it needs no additional keys.
 */
export function createTimeSlicedRunner<T>(
  { clock }: Pick<System, 'clock'>,
  commands: readonly T[],
): (run: (command: T) => Reply) => readonly Reply[] {
  let limit = commands.length;
  return (run) => {
    const endAtMs = clock.monotonicMs() + timeSliceMs;
    const replies: Reply[] = [];
    for (const command of commands.slice(0, limit)) {
      if (replies.length > 0 && clock.monotonicMs() > endAtMs) break;
      replies.push(run(command));
    }
    limit = replies.length;
    return replies;
  };
}

export interface AtomicHandlerOptions {
  /** True if, outside strict mode, the handler may run without a transaction when that is refused. */
  readonly maySplit?: boolean;
  /** See `TransactionOptions`. */
  readonly looksUp?: PointLookupMode | undefined;
  /** Returns `TransactionOptions.executor`. */
  readonly executorOf?: (args: readonly Buffer[]) => string | undefined;
  /** Returns the destination key of a command whose other keys are only sources. */
  readonly targetOf?: (args: readonly Buffer[]) => Buffer;
  /**
   * True if the command uses no causal contexts, so it can be forwarded even when the connection
   * tracks them.
   */
  readonly isForwardable?: boolean;
  readonly traits?: TransactionTraits;
  /** See `Batch`. */
  readonly takesHandle?: boolean;
}

/**
 * Wraps `handler` so that it updates the keys returned by `keysOf` atomically, in a transaction
 * with synchronous reads and writes. If no node can run the transaction, `crossShard` may run key by
 * key instead (see `requireAtomicityWaiver`).
 */
export function atomicHandler(
  handler: Handler,
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
  crossShard: Handler = handler,
  {
    looksUp,
    executorOf,
    targetOf,
    isForwardable,
    traits,
    takesHandle,
    maySplit,
  }: AtomicHandlerOptions = {},
): Handler {
  const submit: Handler = (call, borrowedArgs) => {
    let args = borrowedArgs;
    const { session, deps } = call;
    const { db, r, w, contexts } = session;
    const keys = keysOf(args);
    const mayForward =
      deps.cluster.isMultiNode &&
      (contexts === undefined ||
        (isForwardable && !deps.keyspace.transactions.mayRunHere(db, keys)));
    const batch = (): Batch => ({ watched: [], commands: [args], isCounted: true, takesHandle });
    const options: TransactionOptions<Reply> = {
      keys: mapDefined(keys, (key) => ({ db, key })),
      r,
      w,
      looksUp,
      ignoresValue: targetOf && new BlindWrites(db, () => asQueue(call, args)).ignores,
      recipient: session,
      isReadOnly: call.canonicalCommands.find(args)?.mayWrite === false,
      traits,
      remote: mayForward ? new RemoteBatch(call, batch, unwrapSingleReply) : undefined,
      target: targetOf && pooledCopy(targetOf(args)),
      executor: executorOf?.(args),
      keyByKey: maySplit && !isStrictCall(call) ? () => handler(call, args) : undefined,
      otherwise: () => {
        if (keys.length > 1) requireAtomicityWaiver(call);
        return crossShard(call, copyArguments(args));
      },
    };
    const result = submitTransaction(call, options, (txn) =>
      withForkedContexts(session, txn, () =>
        txn.once(() => runAlone(contextInTransaction(call, txn), handler, args)),
      ),
    );
    // Until it has executed, the transaction may run after the request buffer has been reused.
    if (isPromise(result) && !isExpected(result)) args = copyArguments(args);
    return result;
  };
  return (call, args) => (call.txn === undefined ? submit(call, args) : handler(call, args));
}

/** Runs a command that forms a transaction by itself. */
function runAlone(
  call: CommandContext,
  handler: Handler,
  args: readonly Buffer[],
): MaybePromise<Reply> {
  const entry =
    call.txn?.mayHaveRemoteKeys === true ? call.canonicalCommands.find(args) : undefined;
  const key = entry && remoteKeyOf(call, entry, args);
  return entry && key ? runOnCoordinator(call, key, entry, args) : handler(call, args);
}

/**
 * Passes a transaction to the write pipeline. One that will run on another node first waits for the
 * messages that this node has published, because its own messages would otherwise overtake them.
 */
export function submitTransaction<T>(
  { deps, policy }: CommandContext,
  options: TransactionOptions<T>,
  body: (txn: Transaction) => T,
): MaybePromise<T> {
  const { transactions } = deps.keyspace;
  const published = options.remote && deps.connections.pubsub.settled();
  if (
    !isPromise(published) ||
    transactions.nodeFor(
      0,
      options.keys.map(({ key }) => key),
    ) === 'here'
  )
    return transactions.run(options, body, policy);
  const keys = options.keys.map(({ db, key }) => ({ db, key: pooledCopy(key) }));
  return published.then(() => transactions.run({ ...options, keys }, body, policy));
}

function asQueue(
  { canonicalCommands }: CommandContext,
  args: readonly Buffer[],
): readonly QueuedCommand[] {
  const entry = canonicalCommands.find(args);
  assert(entry !== undefined, 'a handler must receive its command under the original name');
  return [{ entry, args }];
}

/** Like `atomicHandler`, but rejects the command instead of running it key by key. */
export function atomicOnlyHandler(
  handler: Handler,
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
  options: Pick<AtomicHandlerOptions, 'executorOf' | 'looksUp' | 'takesHandle'> = {},
): Handler {
  const crossShard = createCrossShardRejection(keysOf);
  return atomicHandler(handler, keysOf, crossShard, { ...options, isForwardable: true });
}

/** Unwraps the reply of a single-command batch. Throws if the command failed. */
export function unwrapSingleReply(reply: Reply): Reply {
  if (!Array.isArray(reply)) return reply;
  const [only = null]: readonly Reply[] = reply;
  if (only instanceof ErrorReply) throw new RelayedResult(only);
  return only;
}
