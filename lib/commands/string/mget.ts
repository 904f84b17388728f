/**
 * MGET. A large request (see `largeRequestArguments`) runs in slices, and its reply is streamed: the
 * next values are read only after the client has taken the previous ones. A single node reads them
 * from a snapshot.
 */

import { hashableKey } from '../../base/hashable.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { yieldToEventLoop } from '../../base/runtime/time-slicing.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { AggregateHeader, noReply, type Reply, ReplySequence } from '../../redis/resp/reply.ts';
import { replyBytes } from '../../redis/resp/reply-size.ts';
import type { MultiKeyAccess } from '../../replication/operations/coordinator.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { ReplyBudget } from '../core/reply-budget.ts';
import { bytesOrNull, countLookup, isCollection, readAny } from '../keyspace/access.ts';
import { readEach } from '../keyspace/fan-out.ts';
import { largeRequestArguments } from '../metadata/command-metadata.ts';
import type { ReplyStream } from '../session/session.ts';
import { type MultiKeyRead, multiKeyAccessOf, readAtomically } from '../transactions/multi-key.ts';

/** Replies up to this size are sent whole, so a failed read still yields an error reply. */
const partBytes = 16 * 1024 * 1024;
/** Value sizes are unknown at first, so slices start small and grow. */
const firstSliceKeys = 16;
const sliceGrowth = 8;

type ReadKey = (key: Buffer, index: number) => MaybePromise<VisibleValue | undefined>;

const getKeys: MultiKeyRead = {
  needsBytes: true,
  handler: (call, args) => {
    const keys = args.slice(1);
    const isSliced = args.length > largeRequestArguments;
    const access = isSliced && !call.deps.cluster.isMultiNode && multiKeyAccessOf(call);
    if (access) return replyFromSnapshot(call, keys, access);
    return replyWith(call, keys, (key) => readAny(call, key, false));
  },
  toReply: (call, values, keys) => {
    const stream = streamFor(call, keys);
    if (stream) return streamValues(call, keys, (_key, index) => values[index], stream);
    const budget = new ReplyBudget(call);
    return budget.finish(values.map((value) => budget.admit(stringOrNull(value))));
  },
};

export const mget: Handler = (call, args) => readAtomically(call, args, getKeys);

/** MGET treats keys of other types as missing. */
function stringOrNull(value: VisibleValue | undefined): Reply {
  return isCollection(value) ? null : bytesOrNull(value);
}

function streamFor(
  { batched, session }: CommandContext,
  keys: readonly Buffer[],
): ReplyStream | undefined {
  const mayStream = keys.length >= largeRequestArguments && !batched && session.replies === 'on';
  return mayStream ? session.stream : undefined;
}

async function replyFromSnapshot(
  call: CommandContext,
  keys: readonly Buffer[],
  access: MultiKeyAccess,
): Promise<Reply> {
  const snapshot = await access.openSnapshot(call.session.db, keys, call.deps.system.timers);
  try {
    return await replyWith(call, keys, (key, index) =>
      andThen(snapshot.read(index), (value) => {
        countLookup(call, key, value);
        return value;
      }),
    );
  } finally {
    snapshot.close();
  }
}

function replyWith(
  call: CommandContext,
  keys: readonly Buffer[],
  read: ReadKey,
): MaybePromise<Reply> {
  const stream = streamFor(call, keys);
  if (stream) return streamValues(call, keys, read, stream);
  const budget = new ReplyBudget(call);
  const admit = (value: VisibleValue | undefined): Reply => budget.admit(stringOrNull(value));
  const values = readEach(call, keys, (key, index) =>
    budget.isExceeded ? null : andThen(read(key, index), admit),
  );
  return andThen(values, (all) => budget.finish(all));
}

/** Holds the value of a repeated key only once. */
async function readSlice(
  call: CommandContext,
  keys: readonly Buffer[],
  read: ReadKey,
): Promise<Reply> {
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
    return andThen(read(key, index), (value) =>
      sources[index] === index ? budget.admit(stringOrNull(value)) : null,
    );
  });
  return budget.finish(sources.map((index) => values[index] ?? null));
}

async function streamValues(
  call: CommandContext,
  keys: readonly Buffer[],
  read: ReadKey,
  stream: ReplyStream,
): Promise<Reply> {
  let part: Reply[] = [new AggregateHeader('array', keys.length)];
  let bytes = 0;
  let sliceKeys = firstSliceKeys;
  let at = 0;
  while (!call.session.isDisconnected) {
    const values = await readSlice(call, keys.slice(at, at + sliceKeys), (key, index) =>
      read(key, at + index),
    );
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
    sliceKeys = nextSliceKeys(values);
    await yieldToEventLoop(call.deps.system.timers);
  }
  return noReply;
}

function nextSliceKeys(previous: readonly Reply[]): number {
  const fitting = Math.ceil(partBytes / Math.max(...previous.map(replyBytes)));
  return Math.min(fitting, previous.length * sliceGrowth, largeRequestArguments);
}
