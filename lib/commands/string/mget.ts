/**
 * MGET. A small request starts all its reads at once, so that no write falls between them. A large
 * request (see `largeRequestArguments`) runs in slices and is not a snapshot, so its reply is
 * streamed: the next values are read only after the client has taken the previous ones.
 *
 * On a single node no write falls within a slice, so slices keep their full length whatever the
 * values are. A ring has no such guarantee, and sizes its slices by bytes.
 */
import { hashableKey } from '../../base/hashable.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { yieldToEventLoop } from '../../base/runtime/time-slicing.ts';
import { AggregateHeader, noReply, type Reply, ReplySequence } from '../../redis/resp/reply.ts';
import { replyBytes } from '../../redis/resp/reply-size.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { ReplyBudget } from '../core/reply-budget.ts';
import { bytesOrNull, lookUpAny, readString } from '../keyspace/access.ts';
import { readEach } from '../keyspace/fan-out.ts';
import { largeRequestArguments } from '../metadata/command-metadata.ts';
import type { ReplyStream } from '../session/session.ts';

/** Replies up to this size are sent whole, so a failed read still yields an error reply. */
const partBytes = 16 * 1024 * 1024;
/** Value sizes are unknown at first, so slices on a ring start small and grow. */
const firstSliceKeys = 16;
const sliceGrowth = 8;

export const mget: Handler = (call, args) => {
  const { stream, replies } = call.session;
  const mayStream = args.length > largeRequestArguments && !call.batched && replies === 'on';
  const keys = args.slice(1);
  return mayStream && stream ? streamValues(call, keys, stream) : readValues(call, keys);
};

function readValues(call: CommandContext, keys: readonly Buffer[]): MaybePromise<Reply> {
  const budget = new ReplyBudget(call);
  const values = readEach(call, keys, (key) =>
    budget.isExceeded
      ? null
      : andThen(readString(call, key), (stored) => budget.admit(bytesOrNull(stored))),
  );
  return andThen(values, (all) => budget.finish(all));
}

/** Like `readValues`, but holds the value of a repeated key only once. */
async function readSlice(call: CommandContext, keys: readonly Buffer[]): Promise<Reply> {
  const budget = new ReplyBudget(call);
  const firstIndexes = new Map<string, number>();
  const sources = keys.map((key, index) => {
    const name = hashableKey(key);
    if (!firstIndexes.has(name)) firstIndexes.set(name, index);
    return firstIndexes.get(name) ?? index;
  });
  const values = await readEach<Reply>(call, keys, (key, index) => {
    if (budget.isExceeded) return null;
    // A repeated key still counts as a keyspace hit or miss.
    if (sources[index] !== index) return andThen(lookUpAny(call, key, true), () => null);
    return andThen(readString(call, key), (stored) => budget.admit(bytesOrNull(stored)));
  });
  return budget.finish(sources.map((index) => values[index] ?? null));
}

async function streamValues(
  call: CommandContext,
  keys: readonly Buffer[],
  stream: ReplyStream,
): Promise<Reply> {
  const { isMultiNode } = call.deps.cluster;
  let part: Reply[] = [new AggregateHeader('array', keys.length)];
  let bytes = 0;
  let sliceKeys = isMultiNode ? firstSliceKeys : largeRequestArguments;
  let at = 0;
  while (!call.session.isDisconnected) {
    const values = await readSlice(call, keys.slice(at, at + sliceKeys));
    if (!Array.isArray(values)) return values;
    for (const value of values) {
      if (bytes >= partBytes) {
        await stream.sendPart(new ReplySequence(part));
        part = [];
        bytes = 0;
      }
      part.push(value);
      bytes += replyBytes(value);
    }
    at += values.length;
    if (at === keys.length) return new ReplySequence(part);
    if (isMultiNode) sliceKeys = nextSliceKeys(values);
    await yieldToEventLoop(call.deps.system.timers);
  }
  return noReply;
}

function nextSliceKeys(previous: readonly Reply[]): number {
  const fitting = Math.ceil(partBytes / Math.max(...previous.map(replyBytes)));
  return Math.min(fitting, previous.length * sliceGrowth, largeRequestArguments);
}
