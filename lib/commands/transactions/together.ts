/**
 * Runs commands atomically: the commands of an EXEC or a script, or one multi-key command such as
 * RENAME or MSETNX. They run as a transaction on a node that can update all their keys. If there is
 * no such node, the `crossShard` fallback runs instead.
 */
import { assert } from '../../base/assert.ts';
import { andThen, isExpected, isPromise, type MaybePromise, mapResult } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { maxReroutes } from '../../cluster/leadership/succession.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import type { PeerRef } from '../../replication/coordinator/common/coordinator.ts';
import { notLoaded, type Transaction } from '../../replication/transactions/unit.ts';
import type { PointLookupMode } from '../../storage/replica/look-up.ts';
import type { Call, CommandEntry, Handler, QueuedCommand } from '../core/command.ts';
import { delegate } from '../forwarding/delegated.ts';
import { noteWrite } from '../keyspace/key-notes.ts';
import { copiedAll } from '../protocol/arguments.ts';
import { errorReply, RelayedError } from '../protocol/errors.ts';
import type { Session } from '../session/session.ts';
import { noOwnerOfAll, refusingApart } from './apart.ts';
import { Overwrites } from './overwrites.ts';

/**
 * Creates the context for a command inside a transaction. The fields are listed explicitly because
 * a spread would produce a different object shape and slow down every function that receives both.
 */
export function within(call: Call, unit: Transaction, session: Session = call.session): Call {
  return {
    session,
    coordinator: unit.coordinator,
    ports: call.ports,
    statistics: call.statistics,
    commands: call.commands,
    ownNames: call.ownNames,
    pause: call.pause,
    editLines: call.editLines,
    scripts: call.scripts,
    functions: call.functions,
    notifier: call.notifier,
    diagnostics: call.diagnostics,
    batched: true,
    unit,
    settledHere: call.settledHere,
  };
}

/** Returns the enclosing transaction of a command that always runs inside one. */
export function unitOf({ unit }: Call): Transaction {
  assert(unit !== undefined, 'this command must run inside a transaction');
  return unit;
}

/**
 * Runs with a fork of the connection's tracked contexts, which is merged back only if the
 * transaction commits.
 */
export function withFork<T>(session: Session, unit: Transaction, run: () => T): T {
  const { contexts } = session;
  if (contexts === undefined) return run();
  const fork = contexts.fork();
  session.contexts = fork;
  try {
    const answer = run();
    unit.onCommit(() => contexts.adopt(fork));
    return answer;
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
export function runInside(call: Call, entry: CommandEntry, args: readonly Buffer[]): Reply {
  const unit = unitOf(call);
  // A speculative run must have no visible side effects. A script's commands are checked
  // individually.
  const { keys, takesEffectOnCommit } = entry.row;
  const isSeen = keys === undefined && takesEffectOnCommit !== true && !entry.isScript;
  if (unit.isSpeculative && isSeen) throw notLoaded;
  const mark = unit.mark();
  const run = (): Reply => unit.once(() => entry.run(call, args));
  // Each attempt starts as the original user, so AUTH and HELLO must run again.
  const isOutside = isSeen && entry.notInScripts && !entry.withoutAuth;
  // MONITOR shows the final attempt, including commands whose replies were cached by an earlier
  // one.
  const isShown = call.diagnostics.isMonitored && !call.session.isCountedElsewhere;
  const comesFirst = isShown && entry.row.flags.includes('skip_monitor');
  if (comesFirst) call.diagnostics.show(entry, call, args);
  const reply = isOutside ? unit.memoize('reply', run) : run();
  if (isShown && !comesFirst) call.diagnostics.show(entry, call, args);
  if (reply instanceof ErrorReply && entry.row.group !== 'scripting') unit.revert(mark);
  return reply;
}

/** Runs a handler and converts a failure to an error reply. */
export function replyOf(
  handler: Handler,
  call: Call,
  args: readonly Buffer[],
): MaybePromise<Reply> {
  try {
    return mapResult(handler(call, args), (reply) => reply, errorReply);
  } catch (error) {
    return errorReply(error);
  }
}

/** How long one client's commands may run before yielding to other clients. */
const turnMs = 20;

/**
 * Returns a function that runs as many leading commands as fit into one time slice. A retry never
 * runs more commands than the previous attempt, so it needs no additional keys.
 */
export function untilTurnEnds<T>(
  { clock }: Pick<System, 'clock'>,
  commands: readonly T[],
): (run: (command: T) => Reply) => readonly Reply[] {
  let most = commands.length;
  return (run) => {
    const endAtMs = clock.monotonicMs() + turnMs;
    const replies: Reply[] = [];
    for (const command of commands.slice(0, most)) {
      if (replies.length > 0 && clock.monotonicMs() > endAtMs) break;
      replies.push(run(command));
    }
    most = replies.length;
    return replies;
  };
}

export interface UnitTerms {
  /** See `TransactionOptions`. */
  readonly looksUp?: PointLookupMode | undefined;
  /** Returns the destination key of a command whose other keys are only sources. */
  readonly targetOf?: (args: readonly Buffer[]) => Buffer;
  /**
   * True if the command uses no causal contexts, so it can be forwarded even when the connection
   * tracks them.
   */
  readonly travels?: boolean;
}

/**
 * Wraps `handler` so that it updates the keys returned by `keysOf` atomically, in a transaction
 * with synchronous reads and writes. If the keys have no common owner, which is possible with more
 * than N members, `crossShard` runs key by key instead.
 */
export function asUnit(
  handler: Handler,
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
  apart: Handler = handler,
  { looksUp, targetOf, travels }: UnitTerms = {},
): Handler {
  const run = (call: Call, args: readonly Buffer[], movesLeft: number): MaybePromise<Reply> => {
    if (call.unit !== undefined) return handler(call, args);
    const { session, ports } = call;
    const { db, contexts } = session;
    const keys = keysOf(args);
    const node = ports.keyspace.units.nodeFor(db, keys, targetOf?.(args));
    // The fallback spans several ticks, so the borrowed arguments must be copied.
    if (node === 'several') return apart(call, copiedAll(args));
    if (node !== 'here' && !call.settledHere) {
      if (contexts === undefined) return delegateOne(call, node, args, keys);
      if (!ports.keyspace.units.mayRunHere(db, keys)) {
        return travels ? delegateOne(call, node, args, keys) : apart(call, copiedAll(args));
      }
    }
    let kept = args;
    const { r, w } = session;
    const ignoresValue = targetOf && new Overwrites(db, () => asQueue(call, kept)).ignores;
    const named = keys.map((key) => ({ db, key }));
    const needs = { keys: named, r, w, looksUp, ignoresValue, recipient: session };
    const answer = ports.keyspace.units.run(
      needs,
      (unit) => withFork(session, unit, () => unit.once(() => handler(within(call, unit), kept))),
      movesLeft > 0 && !call.settledHere ? () => run(call, kept, movesLeft - 1) : undefined,
    );
    // Until it has executed, the transaction may restart after the request buffer has been reused.
    if (isPromise(answer) && !isExpected(answer)) kept = copiedAll(args);
    return answer;
  };
  return (call, args) => run(call, args, maxReroutes);
}

function asQueue({ ownNames }: Call, args: readonly Buffer[]): readonly QueuedCommand[] {
  const entry = ownNames.find(args);
  assert(entry !== undefined, 'a handler must receive its command under the original name');
  return [{ entry, args }];
}

/** Like `atomicHandler`, but rejects the command instead of running it key by key. */
export function onlyAsUnit(
  handler: Handler,
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
  looksUp?: PointLookupMode,
): Handler {
  const apart = refusingApart(keysOf, noOwnerOfAll('command'));
  return asUnit(handler, keysOf, apart, { looksUp, travels: true });
}

/** Forwards a single command to a peer. `keys` are the command's keys. */
export function delegateOne(
  call: Call,
  peer: PeerRef,
  args: readonly Buffer[],
  keys: readonly Buffer[],
): MaybePromise<Reply> {
  const onlyReads = call.ownNames.find(args)?.mayWrite === false;
  if (!onlyReads) for (const key of keys) noteWrite(call, call.session.db, key);
  return andThen(
    delegate(call, peer, { watched: [], commands: [args], isCounted: true }),
    onlyReply,
  );
}

/** Unwraps the reply of a single-command batch. Throws if the batch or the command failed. */
function onlyReply(reply: Reply): Reply {
  if (reply instanceof ErrorReply) throw new RelayedError(reply);
  if (!Array.isArray(reply)) return reply;
  const [only = null]: readonly Reply[] = reply;
  if (only instanceof ErrorReply) throw new RelayedError(only);
  return only;
}
