/**
 * Edits change a part of a string: APPEND, SETRANGE, SETBIT, BITFIELD. A string is stored and sent
 * to its owners as a whole, so a hundred edits of a bitmap of 10 MB would write a gigabyte. Instead
 * those that come to this node while one of their key is unanswered wait in line, whichever client
 * has sent them, and then run in their order as one unit of work, which writes the value once.
 *
 * While a client has an edit in line it begins no other kind of command (dispatcher.ts, and over a
 * ring in-flight.ts), so nothing of its own overtakes. Over a ring the time in line is part of its
 * `request-timeout-ms`.
 */
import { NotCoordinator, RedisError } from '../../base/errors.ts';
import { after, Deferred, isLater, type Later, outcomeOf } from '../../base/later.ts';
import type { Timer } from '../../base/runtime/ports.ts';
import { timesAnew } from '../../cluster/leadership/succession.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { keyText } from '../../replication/transactions/unit.ts';
import type { Call, Command, EditScheduler, Handler } from '../core/command.ts';
import { delegate } from '../forwarding/delegated.ts';
import { noteWrite } from '../keyspace/key-notes.ts';
import { argument, copiedAll } from '../protocol/arguments.ts';
import { replyOf, within } from '../transactions/together.ts';

/** What a client may have in lines, and what runs together: bytes of requests. */
export const editBytesMax: number = 1024 * 1024;
/** The bookkeeping of one edit, roughly. */
const overheadBytes = 256;
/** A node that is alone writes so much sooner than an edit would get its turn. */
const shortBytesMax = 4096;

const notBegun = 'CLUSTERDOWN earlier changes of the key were not over in time';
const notOver = 'UNCERTAIN the change was not acknowledged in time';

interface Waiting {
  readonly call: Call;
  readonly handler: Handler;
  readonly args: readonly Buffer[];
  readonly bytes: number;
  readonly answer: Deferred<Reply>;
  /** When it came, by the monotonic clock. */
  readonly sinceMs: number;
  deadline: Timer | undefined;
}

/** The part of the row of such a command that says how it runs; its first argument is the key. */
export function edits(handler: Handler): Pick<Command, 'handler' | 'path'> {
  return {
    path: 'edit',
    handler: (call, args) =>
      call.batched ? handler(call, args) : call.editLines.run(call, args, handler),
  };
}

export class EditLines implements EditScheduler {
  /** By `keyText`: the keys with an unanswered edit, each with those that wait. */
  readonly #lines = new Map<string, Waiting[]>();
  readonly #storedBytes: (db: number, key: Buffer) => number | undefined;

  /** `storedBytes`: the size of the record of a key; undefined: it is not in memory. */
  constructor(storedBytes: (db: number, key: Buffer) => number | undefined) {
    this.#storedBytes = storedBytes;
  }

  run(call: Call, args: readonly Buffer[], handler: Handler): Later<Reply> {
    const { session, ports } = call;
    const key = argument(args, 1);
    const needsNone = !ports.cluster.severalMembers && this.#isShort(session.db, key);
    if (needsNone && this.#lines.size === 0) return handler(call, args);
    const name = keyText(session.db, key);
    const line = this.#lines.get(name);
    if (line !== undefined) return join(line, call, args, handler);
    const reply = handler(call, args);
    if (needsNone || !isLater(reply)) return reply;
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
  release(waiting)?.fail(new RedisError(at >= 0 ? notBegun : notOver));
}

/** The answer that is to be given now; undefined: its time was over before. */
function release({ call, bytes, answer, deadline }: Waiting): Deferred<Reply> | undefined {
  if (!answer.pending) return undefined;
  deadline?.cancel();
  call.session.editBytes -= bytes;
  return answer;
}

/** How many run together: those that ask for the same quorums, and track no contexts. */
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

/** Settles once these are answered. */
function answer(first: Waiting, all: readonly Waiting[]): Deferred<void> {
  const done = new Deferred<void>();
  const end = (tell: (answer: Deferred<Reply> | undefined, at: number) => void): void => {
    for (const [at, waiting] of all.entries()) tell(release(waiting), at);
    done.settle();
  };
  outcomeOf(
    () => runTogether(first, all),
    (replies) => end((answer, at) => answer?.settle(replies[at] ?? null)),
    (error) => end((answer) => answer?.fail(error)),
  );
  return done;
}

function runTogether(first: Waiting, all: readonly Waiting[]): Later<readonly Reply[]> {
  const { call, handler, args, sinceMs } = first;
  const { session, ports } = call;
  const { db, r, w } = session;
  if (ports.health.stoodStillSince(sinceMs)) throw new NotCoordinator();
  if (all.length === 1) return after(handler(call, args), (reply) => [reply]);
  const key = argument(args, 1);
  const attempt = (movesLeft: number): Later<readonly Reply[]> => {
    const node = ports.keyspace.units.nodeFor(db, [key]);
    if (node === 'several') throw new NotCoordinator();
    if (node !== 'here') {
      for (const one of all) noteWrite(one.call, db, key);
      const batch = { watched: [], commands: all.map((one) => one.args), isCounted: true };
      return after(delegate(call, node, batch), (reply) =>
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
  return attempt(timesAnew);
}
