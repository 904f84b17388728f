/**
 * Routes an EXEC. Its commands are forwarded to a node that owns all their keys and run there as
 * one transaction. If there is no such node, they run sequentially without atomicity (in-order.ts).
 */
import { andThen, type MaybePromise } from '../../base/later.ts';
import { ErrorReply, NoReply, nullArray, ok, type Reply } from '../../redis/resp/reply.ts';
import type { PeerRef } from '../../replication/coordinator/common/coordinator.ts';
import type { Transaction } from '../../replication/transactions/unit.ts';
import { combineLookupModes, type PointLookupMode } from '../../storage/replica/look-up.ts';
import type { Call, QueuedCommand } from '../core/command.ts';
import { ReplyBudget } from '../core/reply-budget.ts';
import { delegate, isOfRing, mayTravel } from '../forwarding/delegated.ts';
import { noteWrite } from '../keyspace/key-notes.ts';
import type { Watched } from '../session/session.ts';
import { lackOwners, refuseWithoutOwners } from './apart.ts';
import { answerOf, runBatch } from './in-order.ts';
import { Overwrites } from './overwrites.ts';
import { runInside, untilTurnEnds, withFork, within } from './together.ts';
import { haveChanged } from './versions.ts';

/**
 * `reroutesLeft` limits how often the batch may be rerouted to a new coordinator before it starts.
 */
export function execWhere(call: Call, batch: Batch, movesLeft: number): MaybePromise<Reply> {
  const { session, ports } = call;
  const { db, watched, queue, used } = batch;
  const keys = watched.length === 0 ? used : [...watched.map(({ key }) => key), ...used];
  const node = ports.keyspace.units.nodeFor(db, keys);
  const elsewhere = movesLeft > 0 ? () => execWhere(call, batch, movesLeft - 1) : undefined;
  if (node === 'several') return execApart(call, watched, queue, keys);
  if (call.settledHere || node === 'here') return execTogether(call, batch, elsewhere);
  // Commands that refer to this node or connection cannot be forwarded.
  if (session.contexts === undefined && queue.every(mayTravel)) {
    return delegateAll(call, node, watched, queue);
  }
  if (ports.keyspace.units.mayRunHere(db, keys)) return execTogether(call, batch, elsewhere);
  const maySplit = session.contexts === undefined && !setsTermsForRing(queue);
  return maySplit && ports.cluster.members.allSupport('keyless-batches')
    ? delegateSome(call, node, batch)
    : execApart(call, watched, queue, keys);
}

/** Commands that change the user or the client tracking state for later commands. */
const termSetters = new Set(['auth', 'hello', 'client|tracking', 'client|caching']);

/** True if a local session command must take effect before a command that would be forwarded. */
function setsTermsForRing(queue: readonly QueuedCommand[]): boolean {
  const at = queue.findIndex(({ entry }) => termSetters.has(entry.fullName));
  return at >= 0 && queue.slice(at).some(isOfRing);
}

/**
 * Forwards the data commands to the peer, then runs the node- and connection-specific commands
 * locally.
 */
async function delegateSome(call: Call, peer: PeerRef, { watched, queue }: Batch): Promise<Reply> {
  const reply = await send(call, peer, watched, queue.filter(isOfRing));
  if (!Array.isArray(reply)) return reply;
  const theirs: IterableIterator<Reply> = reply.values();
  const here = { ...call, batched: true };
  const replies: Reply[] = [];
  for (const command of queue) {
    const { entry, args } = command;
    const answer = isOfRing(command) ? (theirs.next().value ?? null) : await entry.run(here, args);
    if (entry.fullName === 'select') await entry.runUncounted(here, args);
    if (call.diagnostics.isMonitored && isOfRing(command)) call.diagnostics.show(entry, call, args);
    replies.push(answer instanceof NoReply ? ok : answer);
  }
  return replies;
}

function delegateAll(
  call: Call,
  peer: PeerRef,
  watched: readonly Watched[],
  queue: readonly QueuedCommand[],
): MaybePromise<Reply> {
  const reply = send(call, peer, watched, queue);
  if (!call.diagnostics.isMonitored) return reply;
  return andThen(reply, (answers) => {
    const hasRun = Array.isArray(answers);
    if (hasRun) for (const { entry, args } of queue) call.diagnostics.show(entry, call, args);
    return answers;
  });
}

interface Batch {
  readonly db: number;
  readonly watched: readonly Watched[];
  readonly queue: readonly QueuedCommand[];
  /** The keys of the queued commands. */
  readonly used: readonly Buffer[];
}

function lookUpOf({ entry }: QueuedCommand): PointLookupMode | undefined {
  return entry.row.looksUp;
}

/** Runs all commands as one transaction, unless a watched key has changed. */
function execTogether(
  call: Call,
  { db, watched, queue, used }: Batch,
  elsewhere: (() => MaybePromise<Reply>) | undefined,
): MaybePromise<Reply> {
  const { session, ports } = call;
  const { r, w, user } = session;
  const keys = used.map((key) => ({ db, key }));
  const inTurn = session.queueMayStop ? untilTurnEnds(ports.system, queue) : undefined;
  const looksUp = watched.length === 0 ? combineLookupModes(queue, lookUpOf) : undefined;
  const overwrites = new Overwrites(db, () => queue, watched);
  const { ignores: ignoresValue } = overwrites;
  const needs = { keys: [...watched, ...keys], r, w, looksUp, ignoresValue, recipient: session };
  const run = (unit: Transaction): Reply => {
    session.db = db;
    session.user = user;
    return withFork(session, unit, () => {
      const inside = within(call, unit);
      if (unit.once(() => haveChanged(inside, watched))) return nullArray;
      const budget = new ReplyBudget(call);
      const runOne = (command: QueuedCommand): Reply => {
        unit.nextCommand();
        if (budget.skips(command.entry)) return null;
        const reply = runInside(inside, command.entry, command.args);
        if (reply instanceof ErrorReply) overwrites.failed(command, reply);
        return reply instanceof NoReply ? ok : budget.admitReplyOf(command.entry, reply);
      };
      return budget.finish(inTurn?.(runOne) ?? queue.map(runOne));
    });
  };
  return ports.keyspace.units.run(needs, run, elsewhere);
}

/**
 * Runs the commands in order when no node can update all keys atomically. If one node coordinates
 * all keys, slot locks isolate the batch from other read-modify-writes. Otherwise other clients may
 * interleave, because holding locks while waiting for nodes that do the same could deadlock. Slots
 * are independent of the database, so keys watched in another database are locked too.
 */
function execApart(
  call: Call,
  watched: readonly Watched[],
  queue: readonly QueuedCommand[],
  keys: readonly Buffer[],
): MaybePromise<Reply> {
  const { session, coordinator } = call;
  const { db } = session;
  if (keys.length === 0) return answerOf(runBatch(call, watched, queue));
  refuseWithoutOwners(call, queue);
  // Take no locks if a key has no live owner. It would be treated as local, and transactions in the
  // queue would then wait for the locked slots.
  if (lackOwners(call, keys)) return answerOf(runBatch(call, watched, queue));
  const place = call.settledHere ? 'here' : coordinator.coordinatorOf(db, keys);
  if (place === 'here') {
    const settled = { ...call, settledHere: true };
    return answerOf(
      coordinator.exclusive(db, keys, (inside) =>
        runBatch({ ...settled, coordinator: inside }, watched, queue),
      ),
    );
  }
  const travels = session.contexts === undefined && queue.every(mayTravel);
  return place === 'several' || !travels
    ? answerOf(runBatch(call, watched, queue))
    : delegateAll(call, place, watched, queue);
}

function send(
  call: Call,
  peer: PeerRef,
  watched: readonly Watched[],
  queue: readonly QueuedCommand[],
): MaybePromise<Reply> {
  for (const { entry, args } of queue) {
    if (!entry.mayWrite) continue;
    for (const key of entry.keysOf(args)) noteWrite(call, call.session.db, key);
  }
  return delegate(call, peer, { watched, commands: queue.map(({ args }) => args) });
}
