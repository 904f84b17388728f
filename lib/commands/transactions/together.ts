/**
 * Commands that happen together: the commands of an EXEC or of a script, or one command that needs
 * several keys (RENAME, MSETNX). They run as a unit of work at the node that can change all their
 * keys; where no node can, `apart` is what runs instead.
 */
import { assert } from '../../base/assert.ts';
import { after, isExpected, isLater, type Later, shaped } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { timesAnew } from '../../cluster/leadership/succession.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import type { PeerRef } from '../../replication/coordinator/common/coordinator.ts';
import { notHere, type Unit } from '../../replication/transactions/unit.ts';
import type { LookUp } from '../../storage/replica/look-up.ts';
import type { Call, CommandEntry, Handler, QueuedCommand } from '../core/command.ts';
import { delegate } from '../forwarding/delegated.ts';
import { noteWrite } from '../keyspace/key-notes.ts';
import { copiedAll } from '../protocol/arguments.ts';
import { errorReply, RelayedError } from '../protocol/errors.ts';
import type { Session } from '../session/session.ts';
import { noOwnerOfAll, refusingApart } from './apart.ts';
import { Overwrites } from './overwrites.ts';

/**
 * The call of a command inside a unit of work. Written out, because a spread makes an object of
 * another shape, which slows every function that takes both.
 */
export function within(call: Call, unit: Unit, session: Session = call.session): Call {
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

/** The unit of work around a command that runs only inside one. */
export function unitOf({ unit }: Call): Unit {
  assert(unit !== undefined, 'the command runs inside a unit of work');
  return unit;
}

/** What a tracking connection learns inside a unit counts once that is committed. */
export function withFork<T>(session: Session, unit: Unit, run: () => T): T {
  const { contexts } = session;
  if (contexts === undefined) return run();
  const fork = contexts.fork();
  session.contexts = fork;
  try {
    const answer = run();
    unit.onCommit(() => contexts.adopt(fork));
    return answer;
  } finally {
    // Unless a command of the unit has turned tracking on or off.
    if (session.contexts === fork) session.contexts = contexts;
  }
}

/**
 * One command of a unit, answered in the turn. One that fails leaves nothing behind, but a script
 * keeps what it did before. One that cannot answer in the turn (INFO, KEYS), or concerns the server
 * and not the data (CONFIG, CLIENT), is run once, however often the unit runs.
 */
export function runInside(call: Call, entry: CommandEntry, args: readonly Buffer[]): Reply {
  const unit = unitOf(call);
  // Others must not see what a void run does. The commands of a script are looked at one by one.
  const { keys, takesEffectOnCommit } = entry.row;
  const isSeen = keys === undefined && takesEffectOnCommit !== true && !entry.isScript;
  if (unit.isVoid && isSeen) throw notHere;
  const mark = unit.mark();
  const run = (): Reply => unit.once(() => entry.run(call, args));
  // A new run begins as the user of the first one, so AUTH and HELLO are repeated.
  const isOutside = isSeen && entry.notInScripts && !entry.withoutAuth;
  // MONITOR shows the run that counts, also commands whose answers are from an earlier one.
  const isShown = call.diagnostics.isMonitored && !call.session.isCountedElsewhere;
  const comesFirst = isShown && entry.row.flags.includes('skip_monitor');
  if (comesFirst) call.diagnostics.show(entry, call, args);
  const reply = isOutside ? unit.keep('reply', run) : run();
  if (isShown && !comesFirst) call.diagnostics.show(entry, call, args);
  if (reply instanceof ErrorReply && entry.row.group !== 'scripting') unit.revert(mark);
  return reply;
}

/** The reply of a handler, also if it fails. */
export function replyOf(handler: Handler, call: Call, args: readonly Buffer[]): Later<Reply> {
  try {
    return shaped(handler(call, args), (reply) => reply, errorReply);
  } catch (error) {
    return errorReply(error);
  }
}

/** How long the commands of one client may run until others have their turn. */
const turnMs = 20;

/**
 * Runs the first of these commands, as many as fit into a turn. A run that is repeated has no more
 * of them, so that it needs no other keys.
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
  /** See `UnitNeeds`. */
  readonly looksUp?: LookUp | undefined;
  /** The key that gets elements, if the others only give some. */
  readonly targetOf?: (args: readonly Buffer[]) => Buffer;
  /** It uses no contexts, so another node may run it for a connection that tracks them. */
  readonly travels?: boolean;
}

/**
 * A command whose keys change together. `keysOf` names them; `handler` runs on a coordinator that
 * answers in the turn where there is one, else (in a ring of more members than copies) key by key.
 */
export function asUnit(
  handler: Handler,
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
  apart: Handler = handler,
  { looksUp, targetOf, travels }: UnitTerms = {},
): Handler {
  const run = (call: Call, args: readonly Buffer[], movesLeft: number): Later<Reply> => {
    if (call.unit !== undefined) return handler(call, args);
    const { session, ports } = call;
    const { db, contexts } = session;
    const keys = keysOf(args);
    const node = ports.keyspace.units.nodeFor(db, keys, targetOf?.(args));
    // Key by key it takes several turns.
    if (node === 'several') return apart(call, copiedAll(args));
    if (node !== 'here' && !call.settledHere) {
      if (contexts === undefined) return delegateOne(call, node, args, keys);
      if (!ports.keyspace.units.mayRunHere(db, keys)) {
        return travels ? delegateOne(call, node, args, keys) : apart(call, copiedAll(args));
      }
    }
    let kept = args;
    const { r, w } = session;
    const ignores = targetOf && new Overwrites(db, () => asQueue(call, kept)).ignores;
    const named = keys.map((key) => ({ db, key }));
    const needs = { keys: named, r, w, looksUp, ignores, recipient: session };
    const answer = ports.keyspace.units.run(
      needs,
      (unit) => withFork(session, unit, () => unit.once(() => handler(within(call, unit), kept))),
      movesLeft > 0 && !call.settledHere ? () => run(call, kept, movesLeft - 1) : undefined,
    );
    // Until it has decided it may run again, when the request is overwritten.
    if (isLater(answer) && !isExpected(answer)) kept = copiedAll(args);
    return answer;
  };
  return (call, args) => run(call, args, timesAnew);
}

function asQueue({ ownNames }: Call, args: readonly Buffer[]): readonly QueuedCommand[] {
  const entry = ownNames.find(args);
  assert(entry !== undefined, 'a handler gets a request by the own name of its command');
  return [{ entry, args }];
}

/** As `asUnit`, for a command that makes no sense key by key. */
export function onlyAsUnit(
  handler: Handler,
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
  looksUp?: LookUp,
): Handler {
  const apart = refusingApart(keysOf, noOwnerOfAll('command'));
  return asUnit(handler, keysOf, apart, { looksUp, travels: true });
}

/** Has the peer run one command, whose keys these are. */
export function delegateOne(
  call: Call,
  peer: PeerRef,
  args: readonly Buffer[],
  keys: readonly Buffer[],
): Later<Reply> {
  const onlyReads = call.ownNames.find(args)?.mayWrite === false;
  if (!onlyReads) for (const key of keys) noteWrite(call, call.session.db, key);
  return after(delegate(call, peer, { watched: [], commands: [args], isCounted: true }), onlyReply);
}

/** The reply of the one command in a batch; a failure may be the batch's own. */
function onlyReply(reply: Reply): Reply {
  if (reply instanceof ErrorReply) throw new RelayedError(reply);
  if (!Array.isArray(reply)) return reply;
  const [only = null]: readonly Reply[] = reply;
  if (only instanceof ErrorReply) throw new RelayedError(only);
  return only;
}
