/**
 * Shared logic for blocking commands (BLPOP, BZPOPMIN, XREAD BLOCK, ...). Each command supplies a
 * non-blocking attempt that returns null if no data is available. If the first attempt finds
 * nothing, or is better avoided, the command continues in blocked-command.ts. As in Redis, a command
 * inside MULTI or a script makes one attempt and never blocks.
 */

import { RedisError } from '../../base/errors.ts';
import { isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import { nullArray, type Reply } from '../../redis/resp/reply.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { keysAfterNumkeys } from '../metadata/command-metadata.ts';
import { argument, parseDoubleArgument, retainArguments } from '../protocol/arguments.ts';
import type { Session } from '../session/session.ts';
import {
  BlockedCommand,
  type BlockingCommand,
  haveOneCoordinator,
  isRetryable,
  runSharedAttempt,
  waitRequestOf,
} from './blocked-command.ts';
import {
  isNullReply,
  numkeysRewriter,
  popFirstNonEmptyHandler,
  type SingleKeyRewriter,
} from './cross-shard.ts';

/** Up to this many keys, one attempt costs less than probing the keys first. */
const maxDirectKeys = 4;

export function blockingHandler(command: BlockingCommand): Handler {
  return (call, args) => {
    const timeoutMs = command.timeoutOf(args);
    if (call.txn !== undefined || call.batched || timeoutMs === undefined) {
      return command.attempt(call, args);
    }
    const { deps, session } = call;
    const deadlineMs = timeoutMs === 0 ? 0 : deps.system.clock.monotonicMs() + timeoutMs;
    const owned = retainArguments(args);
    const block = (hasTried: boolean): Promise<Reply> =>
      new BlockedCommand(call, command, owned, hasTried).run(deadlineMs);
    // On a single node, an attempt is cheap and usually synchronous.
    const { isMultiNode } = deps.cluster;
    if (isMultiNode && session.mayBlock && !needsFirstAttempt(call, command, owned))
      return block(false);
    const first = isMultiNode
      ? runSharedAttempt(call, command, owned)
      : command.attempt(call, owned);
    const replyOrBlock = (reply: Reply | undefined, unblockReply?: Reply): MaybePromise<Reply> => {
      if (reply !== undefined && !isNullReply(reply)) return reply;
      if (unblockReply !== undefined) return unblockReply;
      return session.mayBlock ? block(reply !== undefined) : session.closeWithoutReply();
    };
    if (!isPromise(first)) return replyOrBlock(first);
    const tried = first.then(undefined, (error: unknown) => {
      if (isRetryable(command, error)) return undefined;
      throw error;
    });
    return awaitBeforeBlocking(session, tried, replyOrBlock);
  };
}

/** False if some keys are likely to be empty, or if the attempt would span many keys and nodes. */
function needsFirstAttempt(
  call: CommandContext,
  command: BlockingCommand,
  args: readonly Buffer[],
): boolean {
  const request = waitRequestOf(call, command, args);
  if (call.deps.keyspace.waits.isAnyLikelyEmpty(request)) return false;
  return request.keys.length <= maxDirectKeys || haveOneCoordinator(call, request.keys);
}

/**
 * Awaits a step that precedes blocking, and lets CLIENT UNBLOCK reach the client meanwhile, because
 * in Redis it would already be blocked. `next` receives the step's result and the reply requested
 * by CLIENT UNBLOCK, if any.
 */
export async function awaitBeforeBlocking<T>(
  session: Session,
  step: PromiseLike<T>,
  next: (value: T, unblockReply: Reply | undefined) => MaybePromise<Reply>,
): Promise<Reply> {
  let unblockReply: Reply | undefined;
  const end = (reply: Reply): void => {
    unblockReply ??= reply;
  };
  session.wait = { on: 'first-attempt', end };
  let value: T;
  try {
    value = await step;
  } finally {
    session.wait = undefined;
  }
  return next(value, unblockReply);
}

/** Parses a timeout in fractional seconds and returns it in milliseconds. */
function parseBlockingTimeout(argument: Buffer): number {
  const seconds = parseDoubleArgument(argument, 'ERR timeout is not a float or out of range');
  const timeoutMs = Math.ceil(seconds * 1000);
  // A value that overflows a signed 64-bit integer is reported as negative.
  if (timeoutMs < 0 || timeoutMs >= 2 ** 63) throw new RedisError('ERR timeout is negative');
  return timeoutMs;
}

/** Parses the request's last argument as a blocking timeout and returns it in milliseconds. */
export function parseTrailingTimeout(args: readonly Buffer[]): number {
  return parseBlockingTimeout(argument(args, args.length - 1));
}

/**
 * Properties shared by commands that pop from the first non-empty key and include its name in the
 * reply.
 */
const popDefaults = {
  timeoutReply: nullArray,
  consumedKey: (reply: Reply): Buffer | undefined => {
    const [key] = Array.isArray(reply) ? (reply as readonly Reply[]) : [];
    return Buffer.isBuffer(key) ? key : undefined;
  },
  needsKey: true,
  requeuesIfUnacked: true,
} as const;

/**
 * Creates the handler for a command of the form `name key [key ...] timeout`, such as BLPOP.
 * `queue` names its wait queue.
 */
export function blockingPopHandler(
  queue: string,
  pop: (call: CommandContext, keys: readonly Buffer[]) => Reply,
): Handler {
  const keysOf = (args: readonly Buffer[]): readonly Buffer[] => args.slice(1, -1);
  const forKeys: BlockingCommand['forKeys'] = (args, indexes) => [
    argument(args, 0),
    ...indexes.map((at) => argument(args, 1 + at)),
    argument(args, args.length - 1),
  ];
  const forSingleKey: SingleKeyRewriter = (args, at) => forKeys(args, [at]);
  return blockingHandler({
    ...popDefaults,
    attempt: popFirstNonEmptyHandler(keysOf, (call, args) => pop(call, keysOf(args)), forSingleKey),
    keysOf,
    forKeys,
    timeoutOf: parseTrailingTimeout,
    queueOf: () => queue,
  });
}

/**
 * Creates the handler for a command of the form `name timeout numkeys key [key ...] ...`, such as
 * BLMPOP.
 */
export function blockingMultiPopHandler(queue: string, pop: Handler): Handler {
  const keysOf = (args: readonly Buffer[]): readonly Buffer[] => keysAfterNumkeys(args, 2);
  const forSingleKey = numkeysRewriter(2);
  return blockingHandler({
    ...popDefaults,
    attempt: popFirstNonEmptyHandler(keysOf, pop, forSingleKey),
    keysOf,
    forKeys: (args, indexes) => [
      ...args.slice(0, 2),
      Buffer.from(String(indexes.length)),
      ...indexes.map((at) => argument(args, 3 + at)),
      ...args.slice(3 + keysOf(args).length),
    ],
    timeoutOf: (args) => parseBlockingTimeout(argument(args, 1)),
    queueOf: () => queue,
  });
}
