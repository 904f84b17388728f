/**
 * MULTI, EXEC, DISCARD, WATCH, UNWATCH: commands are queued by the dispatcher and run in order as
 * one batch, while no other client touches the slots of their keys. WATCH remembers the version
 * that a read saw; EXEC reads again, inside, and runs nothing if one differs.
 *
 * The writes of a batch are started in one go, so that they share a commit: a command waits for
 * those before it only where it would on a connection of its own.
 *
 * Over a ring a batch runs at an owner of all its keys, which it is sent to. Where there is none it
 * runs here, in order, but others may come in between: to hold slots here while waiting for other
 * nodes, which do the same, would be a deadlock.
 *
 * Slots don't depend on the db, so holding all keys under the db of the connection also holds those
 * that were watched in another.
 */
import { own } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { after, isLater, type Later } from '../../base/later.ts';
import { flatOf } from '../../base/lists.ts';
import type { PeerRef } from '../../coordinator/common/coordinator.ts';
import { timesAnew } from '../../coordinator/succession/succession.ts';
import { ErrorReply, NoReply, nullArray, ok, type Reply } from '../../protocol/reply.ts';
import { type LookUp, lookUpOfAll } from '../../replica/look-up.ts';
import { nextTurn } from '../../runtime/in-turns.ts';
import type { Unit } from '../../units/unit.ts';
import { keyText } from '../../units/unit.ts';
import type { Call, Command } from '../command.ts';
import { delegate, isOfRing, mayTravel } from '../delegated.ts';
import { noteDenial } from '../denials.ts';
import { abortedByErrors } from '../errors.ts';
import { readEach } from '../fan-out.ts';
import { refuseUnknownToMembers } from '../first-release.ts';
import { KeysInFlight } from '../in-flight.ts';
import { noteWrite } from '../key-notes.ts';
import { ignoredBy } from '../overwrites.ts';
import { denialFor, refusalInExec } from '../permissions.ts';
import type { QueuedCommand, Session, Watched } from '../session.ts';
import { beforeMessages } from '../subscribed.ts';
import { runInside, untilTurnEnds, withFork, within } from '../together.ts';
import { differ, versionNow } from '../versions.ts';

/** Keys that one connection may watch at a time. */
export const watchedKeysMax = 10_000;

/** Commands of one EXEC that are started in one go; then other clients have a turn. */
const commandsPerSlice = 1000;

function multi({ session }: Call): Reply {
  if (session.queue !== undefined) throw new RedisError('ERR MULTI calls can not be nested');
  session.queue = [];
  return ok;
}

function discard({ session }: Call): Reply {
  if (session.queue === undefined) throw new RedisError('ERR DISCARD without MULTI');
  leaveTransaction(session);
  return ok;
}

/** Forgets the queue and what is watched. */
export function leaveTransaction(session: Session): void {
  session.queue = undefined;
  session.queueFailed = false;
  session.queuedBytes = 0;
  // Clearing an empty Map makes a new one inside.
  if (session.watched.size > 0) session.watched.clear();
}

function watch(call: Call, args: readonly Buffer[]): Later<Reply> {
  const { session } = call;
  const { db } = session;
  if (session.queue !== undefined) throw new RedisError('ERR WATCH inside MULTI is not allowed');
  const keys = args.slice(1).filter((key) => !session.watched.has(keyText(db, key)));
  if (keys.length === 0) return ok;
  if (session.watched.size + keys.length > watchedKeysMax) {
    throw new RedisError(`ERR a connection may watch ${watchedKeysMax} keys: UNWATCH forgets them`);
  }
  const owned = keys.map(own);
  return after(
    readEach(call, owned, (key) => versionNow(call, db, key)),
    (versions) => {
      for (const [index, key] of owned.entries()) {
        session.watched.set(keyText(db, key), { db, key, version: versions[index] ?? '' });
      }
      return ok;
    },
  );
}

function unwatch({ session }: Call): Reply {
  session.watched.clear();
  return ok;
}

function exec(call: Call): Later<Reply> {
  const { session } = call;
  const { db, queue, queueFailed } = session;
  if (queue === undefined) throw new RedisError('ERR EXEC without MULTI');
  const watched = session.watched.size === 0 ? [] : [...session.watched.values()];
  leaveTransaction(session);
  if (queueFailed) throw new RedisError(abortedByErrors);
  if (session.caching !== undefined) {
    for (const { entry, args } of queue) entry.noteReads(call, args);
  }
  // A peer sends a command alone if nothing depends on it.
  if (!call.settledHere || queue.length > 1) refuseUnknownToMembers(call.ports, queue);
  const run = (allowed: readonly QueuedCommand[]): Later<Reply> => {
    const used = flatOf(allowed, ({ entry, args }) => entry.keysOf(args));
    const batch = { db, watched, queue: allowed, used };
    const moves = call.settledHere ? 0 : timesAnew;
    if (!allowed.some(changesSubscriptions)) return execWhere(call, batch, moves);
    return beforeMessages(call, () => execWhere(call, batch, moves));
  };
  const isFree = call.settledHere || session.user?.limits === undefined;
  return isFree ? run(queue) : runAllowed(call, queue, run);
}

function changesSubscriptions({ entry }: QueuedCommand): boolean {
  return entry.notInScripts && entry.row.group === 'pubsub';
}

/** The rules may have changed since: what they forbid is refused in its place. */
function runAllowed(
  call: Call,
  queue: readonly QueuedCommand[],
  run: (allowed: readonly QueuedCommand[]) => Later<Reply>,
): Later<Reply> {
  const refusals = queue.map(({ entry, args }) => {
    const denial = denialFor(call.session, entry, args);
    if (denial === undefined) return undefined;
    noteDenial(call, entry, denial, 'multi');
    return new ErrorReply(refusalInExec(denial));
  });
  return after(run(queue.filter((_, at) => refusals[at] === undefined)), (reply) => {
    if (!Array.isArray(reply)) return reply;
    const replies: IterableIterator<Reply> = reply.values();
    return refusals.map((refusal) => refusal ?? replies.next().value ?? null);
  });
}

/** `movesLeft`: how often it may go to new owners of the keys before it has begun. */
function execWhere(call: Call, batch: Batch, movesLeft: number): Later<Reply> {
  const { session, ports } = call;
  const { db, watched, queue, used } = batch;
  const keys = watched.length === 0 ? used : [...watched.map(({ key }) => key), ...used];
  const node = ports.units.nodeFor(db, keys);
  const elsewhere = movesLeft > 0 ? () => execWhere(call, batch, movesLeft - 1) : undefined;
  if (node === 'several') return execApart(call, watched, queue, keys);
  if (call.settledHere || node === 'here') return execTogether(call, batch, elsewhere);
  // What speaks of this node or this connection has to be run here.
  if (session.contexts === undefined && queue.every(mayTravel)) {
    return delegateAll(call, node, watched, queue);
  }
  if (ports.units.mayRunHere(db, keys)) return execTogether(call, batch, elsewhere);
  const maySplit = session.contexts === undefined && !setsTermsForRing(queue);
  return maySplit && ports.members.allCan('keyless-batches')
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
  const reply = await delegateAll(call, peer, watched, queue.filter(isOfRing));
  if (!Array.isArray(reply)) return reply;
  const theirs: IterableIterator<Reply> = reply.values();
  const here = { ...call, batched: true };
  const replies: Reply[] = [];
  for (const command of queue) {
    const { entry, args } = command;
    const answer = isOfRing(command) ? (theirs.next().value ?? null) : await entry.run(here, args);
    if (entry.fullName === 'select') await entry.runUncounted(here, args);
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
  noteWrites(call, queue);
  const reply = delegate(call, peer, { watched, commands: queue.map(({ args }) => args) });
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
  const ignores = ignoredBy(db, () => queue, watched);
  const needs = { keys: [...watched, ...keys], r, w, looksUp, ignores, recipient: session };
  const run = (unit: Unit): Reply => {
    session.db = db;
    session.user = user;
    return withFork(session, unit, () => {
      const inside = within(call, unit);
      if (unit.once(() => changed(inside, watched))) return nullArray;
      const runOne = ({ entry, args }: QueuedCommand): Reply => {
        unit.nextCommand();
        const reply = runInside(inside, entry, args);
        return reply instanceof NoReply ? ok : reply;
      };
      return inTurn?.(runOne) ?? queue.map(runOne);
    });
  };
  return ports.units.run(needs, run, elsewhere);
}

/**
 * In order, as one batch, where no node can change all keys together: isolated among
 * read-modify-writes if one node is the first owner of all of them, else others may come between.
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

function noteWrites(call: Call, queue: readonly QueuedCommand[]): void {
  for (const { entry, args } of queue) {
    if (!entry.mayWrite) continue;
    for (const key of entry.keysOf(args)) noteWrite(call, call.session.db, key);
  }
}

/** Starts everything, unless something watched has changed (undefined). */
function runBatch(
  call: Call,
  watched: readonly Watched[],
  queue: readonly QueuedCommand[],
): Later<Later<Reply>[] | undefined> {
  const batch = { ...call, batched: true };
  return after(changed(batch, watched), (differs) => (differs ? undefined : start(batch, queue)));
}

function changed(call: Call, watched: readonly Watched[]): Later<boolean> {
  if (watched.length === 0) return false;
  const keys = watched.map(({ key }) => key);
  const versions = readEach(call, keys, (key, index) =>
    versionNow(call, watched[index]?.db ?? 0, key),
  );
  return after(versions, (now) =>
    watched.some(({ version }, index) => differ(version, now[index])),
  );
}

/**
 * What only waits for the disk is handed on, so that others need not wait for it. A command waits
 * for those before it where it would on a connection of its own.
 */
async function start(call: Call, queue: readonly QueuedCommand[]): Promise<Later<Reply>[]> {
  const { ports } = call;
  const { timers } = ports.system;
  const inFlight = ports.severalMembers ? new KeysInFlight() : undefined;
  const replies: Later<Reply>[] = [];
  let open: PromiseLike<Reply>[] = [];
  for (const { entry, args } of queue) {
    if (replies.length > 0 && replies.length % commandsPerSlice === 0) await nextTurn(timers);
    const overlaps = entry.overlaps(args);
    if (!overlaps && open.length > 0) {
      await Promise.all(open);
      open = [];
    }
    const way = { path: entry.pathOf(args), changes: ports.wayChanges() };
    const keys = entry.keysOf(args);
    const turn = overlaps ? inFlight?.turnOf(way, keys) : undefined;
    // Waited for here: what comes after the batch begins once all of it has.
    if (turn !== undefined) await turn;
    const reply = entry.run(call, args);
    if (overlaps && isLater(reply)) {
      open.push(reply);
      inFlight?.add(way, keys, reply, undefined);
    }
    replies.push(overlaps ? reply : await reply);
  }
  return replies;
}

async function answerOf(batch: Later<Later<Reply>[] | undefined>): Promise<Reply> {
  const replies = await batch;
  if (replies === undefined) return nullArray;
  const answers = await Promise.all(replies);
  return uncertainAmong(answers) ?? answers.map((reply) => (reply instanceof NoReply ? ok : reply));
}

/** A write whose outcome is unknown makes that of the whole batch unknown. */
function uncertainAmong(answers: readonly Reply[]): ErrorReply | undefined {
  return answers.find(
    (reply): reply is ErrorReply =>
      reply instanceof ErrorReply && reply.text.startsWith('UNCERTAIN '),
  );
}

export const transactionCommands: readonly Command[] = [
  {
    name: 'multi',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    overlaps: 'when decided',
    group: 'transactions',
    since: '1.2.0',
    summary: 'Mark the start of a transaction block',
    syntax: '',
    handler: multi,
  },
  {
    name: 'exec',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'skip_slowlog'],
    overlaps: 'when decided',
    group: 'transactions',
    since: '1.2.0',
    summary: 'Execute all commands issued after MULTI',
    syntax: '',
    handler: exec,
  },
  {
    name: 'discard',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    group: 'transactions',
    since: '2.0.0',
    summary: 'Discard all commands issued after MULTI',
    syntax: '',
    handler: discard,
  },
  {
    name: 'watch',
    arity: -2,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    keys: { first: 1, last: -1, step: 1 },
    group: 'transactions',
    since: '2.2.0',
    summary: 'Watch the given keys to determine execution of the MULTI/EXEC block',
    syntax: 'key [key ...]',
    handler: watch,
  },
  {
    name: 'unwatch',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    group: 'transactions',
    since: '2.2.0',
    summary: 'Forget about all watched keys',
    syntax: '',
    handler: unwatch,
  },
];
