/**
 * Where the commands of an EXEC run: as a unit of work at an owner of all their keys, which they
 * are sent to. Where there is none, they run one after the other (in-order.ts).
 */
import { after, type Later } from '../../base/later.ts';
import { ErrorReply, NoReply, nullArray, ok, type Reply } from '../../redis/resp/reply.ts';
import type { PeerRef } from '../../replication/coordinator/common/coordinator.ts';
import type { Unit } from '../../replication/transactions/unit.ts';
import { type LookUp, lookUpOfAll } from '../../storage/replica/look-up.ts';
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

/** `movesLeft`: how often it may go to new owners of the keys before it has begun. */
export function execWhere(call: Call, batch: Batch, movesLeft: number): Later<Reply> {
  const { session, ports } = call;
  const { db, watched, queue, used } = batch;
  const keys = watched.length === 0 ? used : [...watched.map(({ key }) => key), ...used];
  const node = ports.keyspace.units.nodeFor(db, keys);
  const elsewhere = movesLeft > 0 ? () => execWhere(call, batch, movesLeft - 1) : undefined;
  if (node === 'several') return execApart(call, watched, queue, keys);
  if (call.settledHere || node === 'here') return execTogether(call, batch, elsewhere);
  // What speaks of this node or this connection has to be run here.
  if (session.contexts === undefined && queue.every(mayTravel)) {
    return delegateAll(call, node, watched, queue);
  }
  if (ports.keyspace.units.mayRunHere(db, keys)) return execTogether(call, batch, elsewhere);
  const maySplit = session.contexts === undefined && !setsTermsForRing(queue);
  return maySplit && ports.cluster.members.allCan('keyless-batches')
    ? delegateSome(call, node, batch)
    : execApart(call, watched, queue, keys);
}

/** They say as whom later commands run, or what the client hears of them. */
const termSetters = new Set(['auth', 'hello', 'client|tracking', 'client|caching']);

/** Whether a command of this node has to run before one that a peer would run. */
function setsTermsForRing(queue: readonly QueuedCommand[]): boolean {
  const at = queue.findIndex(({ entry }) => termSetters.has(entry.fullName));
  return at >= 0 && queue.slice(at).some(isOfRing);
}

/** What speaks of this node or this connection runs here, once the peer has run the rest. */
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
): Later<Reply> {
  const reply = send(call, peer, watched, queue);
  if (!call.diagnostics.isMonitored) return reply;
  return after(reply, (answers) => {
    const hasRun = Array.isArray(answers);
    if (hasRun) for (const { entry, args } of queue) call.diagnostics.show(entry, call, args);
    return answers;
  });
}

interface Batch {
  readonly db: number;
  readonly watched: readonly Watched[];
  readonly queue: readonly QueuedCommand[];
  /** The keys of the queue. */
  readonly used: readonly Buffer[];
}

function lookUpOf({ entry }: QueuedCommand): LookUp | undefined {
  return entry.row.looksUp;
}

/** All commands as one unit of work, unless something watched has changed. */
function execTogether(
  call: Call,
  { db, watched, queue, used }: Batch,
  elsewhere: (() => Later<Reply>) | undefined,
): Later<Reply> {
  const { session, ports } = call;
  const { r, w, user } = session;
  const keys = used.map((key) => ({ db, key }));
  const inTurn = session.queueMayStop ? untilTurnEnds(ports.system, queue) : undefined;
  const looksUp = watched.length === 0 ? lookUpOfAll(queue, lookUpOf) : undefined;
  const overwrites = new Overwrites(db, () => queue, watched);
  const { ignores } = overwrites;
  const needs = { keys: [...watched, ...keys], r, w, looksUp, ignores, recipient: session };
  const run = (unit: Unit): Reply => {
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
 * In order, as one batch, where no node can change all keys together: isolated among
 * read-modify-writes if one node is the first owner of all of them, else others may come between.
 * To hold slots here while waiting for other nodes, which do the same, would be a deadlock. Slots
 * do not depend on the db, so those of keys that were watched in another one are held too.
 */
function execApart(
  call: Call,
  watched: readonly Watched[],
  queue: readonly QueuedCommand[],
  keys: readonly Buffer[],
): Later<Reply> {
  const { session, coordinator } = call;
  const { db } = session;
  if (keys.length === 0) return answerOf(runBatch(call, watched, queue));
  refuseWithoutOwners(call, queue);
  // Such a key would count as this node's, and units in the queue would wait for the held slots.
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
): Later<Reply> {
  for (const { entry, args } of queue) {
    if (!entry.mayWrite) continue;
    for (const key of entry.keysOf(args)) noteWrite(call, call.session.db, key);
  }
  return delegate(call, peer, { watched, commands: queue.map(({ args }) => args) });
}
