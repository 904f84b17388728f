/** Executes the command batches that other nodes forward (forwarding/forwarded-batch.ts). */

import { mapDefined } from '../../base/arrays.ts';
import { hasCode, RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { isPromise } from '../../base/maybe-promise.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { CommittedEarlier } from '../../replication/operations/request-identity.ts';
import type { TransactionTraits, UnackedPop } from '../../replication/transactions/transaction.ts';
import type { CommandContext, CommandIndex, QueuedCommand } from '../core/command.ts';
import type { CommandDeps } from '../core/deps.ts';
import { decodeBatch, encodeResponse, isNodeIndependent } from '../forwarding/forwarded-batch.ts';
import { toErrorReply, unknownCommand, wrongArgumentCount } from '../protocol/errors.ts';
import type { TrackingState } from '../session/session.ts';
import { Session } from '../session/session.ts';
import { runBatch } from './exec.ts';

/** Runs the batch as one transaction in the new session of `call`, and returns the encoded reply. */
export function runForwardedBatch(
  call: CommandContext,
  body: Buffer,
  traits: TransactionTraits | undefined,
  deadlineMs: number | undefined,
  replayCommands: () => CommandIndex,
): MaybePromise<Buffer> {
  const { canonicalCommands, deps, session } = call;
  const batch = decodeBatch(body);
  const { db, r, w, watched, commands, isCounted, mayStop, reportsReads, rules } = batch;
  session.db = db;
  session.r = r;
  session.w = w;
  session.unackedPops = [];
  session.isCountedByOrigin = isCounted === true;
  if (reportsReads === true) session.caching = collectingReads();
  if (rules !== undefined) session.user = deps.connections.users.remoteUser(rules);
  session.isReplaying = batch.isReplaying === true;
  session.takesHandle = batch.takesHandle === true;
  const table = session.isReplaying ? replayCommands() : canonicalCommands;
  const queue = mapDefined(commands, (args) => queuedCommand(table, args));
  // The receipt can serve as the response, unless the commit adds pops or tracked keys.
  let receipt: { readonly reply: Reply; readonly bytes: Buffer } | undefined;
  const encodeReceipt = (value: unknown, pop: UnackedPop | undefined): Buffer => {
    const reply = value as Reply;
    const bytes = encodeResponse(call, reply, pop ? [pop] : []);
    receipt = pop === undefined && !reportsReads ? { reply, bytes } : undefined;
    return bytes;
  };
  const respond = (reply: Reply): MaybePromise<Buffer> => {
    const bytes = receipt?.reply === reply ? receipt.bytes : encodeResponse(call, reply);
    const published = deps.connections.pubsub.settled();
    return isPromise(published) ? published.then(() => bytes) : bytes;
  };
  // The sender may reroute a refusal, and relays any other error to its client.
  const respondWithError = (error: unknown): MaybePromise<Buffer> => {
    if (error instanceof CommittedEarlier) return error.result;
    if (hasCode(error, 'not-coordinator') || hasCode(error, 'needs-direct')) throw error;
    return respond(toErrorReply(error));
  };
  const encodeResult = traits?.identity && encodeReceipt;
  try {
    const reply = runBatch(call, { watched, queue, traits, deadlineMs, mayStop, encodeResult });
    return isPromise(reply) ? reply.then(respond, respondWithError) : respond(reply);
  } catch (error) {
    return respondWithError(error);
  }
}

/** Creates the session in which a forwarded batch runs. */
export function createPeerSession({ system }: Pick<CommandDeps, 'system'>): Session {
  const session = new Session(0, 'peer', 'peer', system.clock.monotonicMs());
  session.authenticated = true;
  session.isRemote = true;
  session.defersDelivery = true;
  return session;
}

/**
 * Validates the command again, because the sender may run a release with a different command table.
 */
function queuedCommand(commands: CommandIndex, args: readonly Buffer[]): QueuedCommand {
  const entry = commands.find(args);
  if (entry === undefined || !(entry.row.allowedFromPeers || isNodeIndependent({ entry, args }))) {
    throw new RedisError(unknownCommand(args));
  }
  if (!entry.accepts(args.length)) throw new RedisError(wrongArgumentCount(entry.fullName));
  return { entry, args };
}

/** The tracking state of the session that executes a forwarded batch. */
function collectingReads(): TrackingState {
  const collected = new Set<string>();
  return { mode: 'default', prefixes: [], noLoop: false, redirect: 0, next: undefined, collected };
}
