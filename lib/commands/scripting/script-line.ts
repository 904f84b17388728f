/**
 * Batches the scripts that one client pipelines in a ring, where every transaction costs messages
 * to other nodes. Scripts that arrive while one is in flight are queued, and then run in order as a
 * single transaction.
 */
import { hasCode, NotCoordinator } from '../../base/errors.ts';
import {
  andThen,
  Deferred,
  isPromise,
  type MaybePromise,
  runWithCallbacks,
} from '../../base/later.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import type { Call, Handler } from '../core/command.ts';
import { delegate } from '../forwarding/delegated.ts';
import { noteWrite } from '../keyspace/key-notes.ts';
import { copiedAll } from '../protocol/arguments.ts';
import { RelayedError } from '../protocol/errors.ts';
import { asUnit, replyOf, untilTurnEnds, within } from '../transactions/together.ts';

/** Maximum number of pipelined scripts in one batch. Slow scripts end a batch early. */
const togetherMax = 100;

/** Maximum total size of one client's queued scripts. */
const waitingBytesMax = 1024 * 1024;

interface Kind {
  /** Runs a script inside an open transaction. */
  readonly inside: Handler;
  /** Runs a script as its own transaction. */
  readonly alone: Handler;
}

interface Waiting {
  readonly kind: Kind;
  readonly args: readonly Buffer[];
  readonly keys: readonly Buffer[];
  readonly answer: Deferred<Reply>;
  /** Arrival time on the monotonic clock. */
  readonly sinceMs: number;
}

/**
 * Creates the handler of a script command. In a ring, a connection's pipelined scripts are queued
 * and run in batches. See `asUnit`.
 */
export function inLine(
  inside: Handler,
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
  apart: Handler,
): Handler {
  const kind = { inside, alone: asUnit(inside, keysOf, apart) };
  return (call, args) => {
    const { session, ports, unit, settledHere } = call;
    const mayWait = ports.cluster.severalMembers && session.contexts === undefined;
    if (unit !== undefined || settledHere || !mayWait) return kind.alone(call, args);
    const line = session.scripts instanceof ScriptLine ? session.scripts : new ScriptLine();
    session.scripts = line;
    if (!line.isRunning) return line.begin(call, kind.alone(call, args));
    const kept = copiedAll(args);
    const sinceMs = ports.system.clock.monotonicMs();
    return line.join({ kind, args: kept, keys: keysOf(kept), answer: new Deferred(), sinceMs });
  };
}

class ScriptLine {
  #waiting: Waiting[] = [];
  #waitingBytes = 0;
  /**
   * Number of scripts at the head of the queue that must run individually because their batch was
   * aborted.
   */
  #suspects = 0;
  /** True while a script is in flight. */
  isRunning = false;

  /** True if another script may be queued. */
  get isOpen(): boolean {
    return this.isRunning && this.#waitingBytes < waitingBytesMax;
  }

  begin(call: Call, reply: MaybePromise<Reply>): MaybePromise<Reply> {
    if (!isPromise(reply)) return reply;
    this.isRunning = true;
    const goOn = (): void => this.#goOn(call);
    reply.then(goOn, goOn);
    return reply;
  }

  join(script: Waiting): MaybePromise<Reply> {
    this.#waiting.push(script);
    this.#waitingBytes += bytesOf(script);
    return script.answer;
  }

  #goOn(call: Call): void {
    // Drop the queued scripts of a client that has disconnected.
    if (call.session.isGone) this.#waiting = [];
    const scripts = this.#waiting.slice(0, this.#suspects > 0 ? 1 : togetherMax);
    this.isRunning = scripts.length > 0;
    if (!this.isRunning) return;
    const end = (count: number, tell: (answer: Deferred<Reply>, at: number) => void): void => {
      for (const [at, script] of this.#waiting.splice(0, count).entries()) {
        this.#waitingBytes -= bytesOf(script);
        tell(script.answer, at);
      }
      this.#suspects = Math.max(0, this.#suspects - count);
      this.#goOn(call);
    };
    const failed = (error: unknown): void => {
      // One script can abort the whole batch. Nothing was written, so rerun them one by one.
      const isOfOne = scripts.length > 1 && hasCode(error, 'aborted');
      if (isOfOne) this.#suspects = scripts.length;
      end(isOfOne ? 0 : scripts.length, (answer) => answer.reject(error));
    };
    const heldUp = scripts.filter(({ sinceMs }) => call.ports.health.stoodStillSince(sinceMs));
    if (heldUp.length > 0) {
      end(heldUp.length, (answer) => answer.reject(new NotCoordinator()));
      return;
    }
    runWithCallbacks(
      () => runFirst(call, scripts),
      (replies) => end(replies.length, (answer, at) => answer.resolve(replies[at] ?? null)),
      failed,
    );
  }
}

/**
 * Runs as many scripts from the head of the queue as fit into one time slice, and returns their
 * replies.
 */
function runFirst(call: Call, scripts: readonly Waiting[]): MaybePromise<readonly Reply[]> {
  const { session, ports } = call;
  const { db, r, w } = session;
  const alone = (): MaybePromise<readonly Reply[]> =>
    andThen(answerOf(call, scripts[0], 'alone'), (reply) => [reply]);
  if (scripts.length === 1 || !ports.cluster.members.allSupport('script-lines')) return alone();
  const keys = scripts.flatMap((script) => script.keys);
  const node = ports.keyspace.units.nodeFor(db, keys);
  if (node === 'several') return alone();
  if (node !== 'here') {
    for (const key of keys) noteWrite(call, db, key);
    const commands = scripts.map(({ args }) => args);
    return andThen(delegate(call, node, { watched: [], commands, mayStop: true }), (reply) => {
      if (reply instanceof ErrorReply) throw new RelayedError(reply);
      return Array.isArray(reply) ? reply : scripts.map(() => reply);
    });
  }
  const needs = { keys: keys.map((key) => ({ db, key })), r, w, recipient: session };
  const inTurn = untilTurnEnds(ports.system, scripts);
  return ports.keyspace.units.run(
    needs,
    (unit) => {
      const inside = within(call, unit);
      return inTurn((script) => {
        unit.nextCommand();
        return unit.once(() => answerOf(inside, script, 'inside'));
      });
    },
    alone,
  );
}

function answerOf(call: Call, script: Waiting | undefined, how: keyof Kind): MaybePromise<Reply> {
  return script === undefined ? null : replyOf(script.kind[how], call, script.args);
}

function bytesOf({ args }: Waiting): number {
  return args.reduce((sum, { length }) => sum + length, 0);
}
