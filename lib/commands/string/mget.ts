/**
 * MGET. A small request starts all its reads at once, so that no write falls between them. A large
 * request (see `largeRequestArguments`) runs in slices and is not a snapshot, so its reply is
 * streamed: the next values are read only after the client has taken the previous ones.
 */
import { after, type Later } from '../../base/later.ts';
import { AggregateHeader, noReply, Replies, type Reply } from '../../protocol/reply.ts';
import { replyBytes } from '../../protocol/reply-size.ts';
import { nextTurn } from '../../runtime/in-turns.ts';
import { bytesOrNull, readString } from '../access.ts';
import type { Call, Handler } from '../command.ts';
import { largeRequestArguments } from '../dispatch.ts';
import { readEach } from '../fan-out.ts';
import { ReplyBudget } from '../reply-budget.ts';
import type { ReplyStream } from '../session.ts';

/** Replies up to this size are sent whole, so a failed read still yields an error reply. */
const partBytes = 16 * 1024 * 1024;
/** Value sizes are unknown at first, so slices start small and grow. */
const firstSliceKeys = 16;
const sliceGrowth = 8;

export const mget: Handler = (call, args) => {
  const { stream, replies } = call.session;
  const mayStream = args.length > largeRequestArguments && !call.batched && replies === 'on';
  const keys = args.slice(1);
  return mayStream && stream ? streamValues(call, keys, stream) : readValues(call, keys);
};

function readValues(call: Call, keys: readonly Buffer[]): Later<Reply> {
  const budget = new ReplyBudget(call);
  const values = readEach(call, keys, (key) =>
    budget.isExceeded
      ? null
      : after(readString(call, key), (shown) => budget.admit(bytesOrNull(shown))),
  );
  return after(values, (all) => budget.finish(all));
}

async function streamValues(
  call: Call,
  keys: readonly Buffer[],
  stream: ReplyStream,
): Promise<Reply> {
  let part: Reply[] = [new AggregateHeader('array', keys.length)];
  let bytes = 0;
  let sliceKeys = firstSliceKeys;
  let at = 0;
  while (!call.session.isGone) {
    const values = await readValues(call, keys.slice(at, at + sliceKeys));
    if (!Array.isArray(values)) return values;
    part.push(...values);
    at += values.length;
    if (at === keys.length) return new Replies(part);
    bytes += replyBytes(values);
    const fitting = Math.ceil(partBytes / Math.max(...values.map(replyBytes)));
    sliceKeys = Math.min(fitting, sliceKeys * sliceGrowth, largeRequestArguments);
    if (bytes >= partBytes) {
      await stream.sendPart(new Replies(part));
      part = [];
      bytes = 0;
    }
    await nextTurn(call.ports.system.timers);
  }
  return noReply;
}
