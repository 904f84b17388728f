/**
 * Batches edits, the commands that modify part of a string: APPEND, SETRANGE, SETBIT and BITFIELD.
 * Strings are stored and replicated whole, so 100 edits of a 10 MB bitmap would write 1 GB. To
 * avoid that, edits that reach this node while another edit of the key is in flight are queued,
 * whichever client sent them. They then run in order as one transaction, which writes the value
 * once.
 *
 * A client with a queued edit starts no other kind of command (dispatcher.ts, and in-flight.ts in a
 * ring), so its commands stay in order. In a ring, time spent in the queue counts toward
 * `request-timeout-ms`.
 */
import { NotCoordinator, RedisError } from '../../base/errors.ts';
import {
  andThen,
  Deferred,
  isPromise,
  type MaybePromise,
  runWithCallbacks,
} from '../../base/later.ts';
import type { Timer } from '../../base/runtime/ports.ts';
import { maxReroutes } from '../../cluster/leadership/succession.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { databaseKeyId } from '../../replication/transactions/unit.ts';
import type { Call, Command, EditScheduler, Handler } from '../core/command.ts';
import { delegate } from '../forwarding/delegated.ts';
import { noteWrite } from '../keyspace/key-notes.ts';
import { argument, copiedAll } from '../protocol/arguments.ts';
import { replyOf, within } from '../transactions/together.ts';

/** Maximum request bytes that one client may have queued, and also the maximum size of a batch. */
export const editBytesMax: number = 1024 * 1024;
/** Approximate memory overhead of one queued edit. */
const overheadBytes = 256;
/**
 * On a single node, records up to this size skip the edit queue: rewriting them is faster than
 * batching.
 */
const shortBytesMax = 4096;

const notBegun = 'CLUSTERDOWN timed out waiting for earlier writes to the key; nothing was written';
const notOver = 'UNCERTAIN the write was not acknowledged in time; it may still take effect';

interface Waiting {
  readonly call: Call;
  readonly handler: Handler;
  readonly args: readonly Buffer[];
  readonly bytes: number;
  readonly answer: Deferred<Reply>;
  /** Arrival time on the monotonic clock. */
  readonly sinceMs: number;
  deadline: Timer | undefined;
}

/**
 * Returns the command table fields that route a command through the edit queue. Its first argument
 * must be the key.
 */
export function edits(handler: Handler): Pick<Command, 'handler' | 'path'> {
  return {
    path: 'edit',
    handler: (call, args) =>
      call.batched ? handler(call, args) : call.editLines.run(call, args, handler),
  };
}

export class EditLines implements EditScheduler {
  /** The queue of each key that has an edit in flight, indexed by `databaseKeyId`. */
  readonly #lines = new Map<string, Waiting[]>();
  readonly #storedBytes: (db: number, key: Buffer) => number | undefined;

  /**
   * `storedBytes` returns the size of a key's record, or undefined if the record is not in memory.
   */
  constructor(storedBytes: (db: number, key: Buffer) => number | undefined) {
    this.#storedBytes = storedBytes;
  }

  run(call: Call, args: readonly Buffer[], handler: Handler): MaybePromise<Reply> {
    const { session, ports } = call;
    const key = argument(args, 1);
    const needsNone = !ports.cluster.severalMembers && this.#isShort(session.db, key);
    if (needsNone && this.#lines.size === 0) return handler(call, args);
    const name = databaseKeyId(session.db, key);
    const line = this.#lines.get(name);
    if (line !== undefined) return join(line, call, args, handler);
    const reply = handler(call, args);
    if (needsNone || !isPromise(reply)) return reply;
    const behind: Waiting[] = [];
    const goOn = (): void => void this.#serve(name, behind);
    this.#lines.set(name, behind);
    reply.then(goOn, goOn);
    return reply;
  }

  #isShort(db: number, key: Buffer): boolean {
    return (this.#storedBytes(db, key) ?? Number.POSITIVE_INFINITY) <= shortBytesMax;
  }

  async #serve(name: string, line: Waiting[]): Promise<void> {
    for (let [first] = line; first !== undefined; [first] = line) {
      await answer(first, line.splice(0, countWith(first, line)));
    }
    this.#lines.delete(name);
  }
}

function join(line: Waiting[], call: Call, given: readonly Buffer[], handler: Handler) {
  const args = copiedAll(given);
  const bytes = args.reduce((sum, { length }) => sum + length, overheadBytes);
  const { settings, system } = call.ports;
  const { severalMembers } = call.ports.cluster;
  const sinceMs = system.clock.monotonicMs();
  const answer = new Deferred<Reply>();
  const waiting: Waiting = { call, handler, args, bytes, sinceMs, answer, deadline: undefined };
  if (severalMembers) {
    const timeoutMs = settings.number('request-timeout-ms');
    waiting.deadline = system.timers.after(timeoutMs, () => expire(line, waiting));
  }
  call.session.editBytes += bytes;
  line.push(waiting);
  return answer;
}

function expire(line: Waiting[], waiting: Waiting): void {
  const at = line.indexOf(waiting);
  if (at >= 0) line.splice(at, 1);
  release(waiting)?.reject(new RedisError(at >= 0 ? notBegun : notOver));
}

/**
 * Releases a queued edit's timer and byte quota. Returns its pending reply, or undefined if it has
 * timed out.
 */
function release({ call, bytes, answer, deadline }: Waiting): Deferred<Reply> | undefined {
  if (!answer.pending) return undefined;
  deadline?.cancel();
  call.session.editBytes -= bytes;
  return answer;
}

/**
 * Returns how many edits at the head of the queue can run as one batch. They must use the same
 * quorums and must not track contexts.
 */
function countWith({ call, args, sinceMs }: Waiting, line: readonly Waiting[]): number {
  const { session, ports } = call;
  const hasNoUnits = ports.keyspace.units.nodeFor(session.db, [argument(args, 1)]) === 'several';
  if (hasNoUnits || ports.health.stoodStillSince(sinceMs)) return 1;
  let bytes = 0;
  const other = line.findIndex((one) => {
    const { r, w, contexts } = one.call.session;
    bytes += one.bytes;
    return r !== session.r || w !== session.w || contexts !== undefined || bytes > editBytesMax;
  });
  return other < 0 ? line.length : Math.max(other, 1);
}

/** Runs a batch of edits and resolves once all of them have their replies. */
function answer(first: Waiting, all: readonly Waiting[]): Deferred<void> {
  const done = new Deferred<void>();
  const end = (tell: (answer: Deferred<Reply> | undefined, at: number) => void): void => {
    for (const [at, waiting] of all.entries()) tell(release(waiting), at);
    done.resolve();
  };
  runWithCallbacks(
    () => runTogether(first, all),
    (replies) => end((answer, at) => answer?.resolve(replies[at] ?? null)),
    (error) => end((answer) => answer?.reject(error)),
  );
  return done;
}

function runTogether(first: Waiting, all: readonly Waiting[]): MaybePromise<readonly Reply[]> {
  const { call, handler, args, sinceMs } = first;
  const { session, ports } = call;
  const { db, r, w } = session;
  if (ports.health.stoodStillSince(sinceMs)) throw new NotCoordinator();
  if (all.length === 1) return andThen(handler(call, args), (reply) => [reply]);
  const key = argument(args, 1);
  const attempt = (movesLeft: number): MaybePromise<readonly Reply[]> => {
    const node = ports.keyspace.units.nodeFor(db, [key]);
    if (node === 'several') throw new NotCoordinator();
    if (node !== 'here') {
      for (const one of all) noteWrite(one.call, db, key);
      const batch = { watched: [], commands: all.map((one) => one.args), isCounted: true };
      return andThen(delegate(call, node, batch), (reply) =>
        Array.isArray(reply) ? reply : all.map(() => reply),
      );
    }
    return ports.keyspace.units.run(
      { keys: [{ db, key }], r, w },
      (unit) =>
        all.map((one) => {
          unit.nextCommand();
          return unit.once(() => replyOf(one.handler, within(one.call, unit), one.args));
        }),
      movesLeft > 0 ? () => attempt(movesLeft - 1) : undefined,
    );
  };
  return attempt(maxReroutes);
}
