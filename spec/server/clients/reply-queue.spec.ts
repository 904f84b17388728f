import { expect } from 'chai';
import * as fc from 'fast-check';
import { OutputPages } from '../../../lib/redis/resp/resp-writer.ts';
import {
  type PendingReply,
  ReplyQueue,
  type ReplyReceiver,
} from '../../../lib/server/clients/reply-queue.ts';

/** A no-op receiver for pending replies that the tests complete directly. */
const noopReceiver: ReplyReceiver = { complete: () => undefined, onInternalError: () => undefined };

describe('ReplyQueue', () => {
  it('emits replies in request order regardless of completion order', async () => {
    const steps = fc.array(fc.record({ ready: fc.boolean(), fillNext: fc.nat() }), {
      maxLength: 60,
    });
    await fc.assert(
      fc.property(steps, fc.integer({ min: 1, max: 40_000 }), (all, bulkBytes) => {
        const queue = new ReplyQueue(new OutputPages());
        const open: { pending: PendingReply; index: number }[] = [];
        const output: Buffer[] = [];
        const reply = (index: number) => Buffer.alloc(bulkBytes, index);
        const completeOne = (choice: number) => {
          const [chosen] = open.splice(choice % open.length, 1);
          if (chosen) queue.complete(chosen.pending, reply(chosen.index), 2);
          output.push(...queue.take());
        };
        all.forEach(({ ready, fillNext }, index) => {
          if (ready) queue.add(reply(index), 2);
          else open.push({ pending: queue.reserve(noopReceiver), index });
          if (fillNext % 3 === 0 && open.length > 0) completeOne(fillNext);
        });
        while (open.length > 0) completeOne(all.length);
        output.push(...queue.take());
        const expected = all.flatMap((_, index) => [
          Buffer.from(`$${bulkBytes}\r\n`),
          reply(index),
          Buffer.from('\r\n'),
        ]);
        expect(Buffer.concat(output).equals(Buffer.concat(expected))).to.equal(true);
        expect([queue.pendingCount, queue.readyBytes, queue.waitingBytes]).to.deep.equal([0, 0, 0]);
      }),
    );
  });

  it('counts bytes queued behind a pending reply separately from bytes ready to send', () => {
    const queue = new ReplyQueue(new OutputPages());
    queue.add('a', 2);
    const pending = queue.reserve(noopReceiver);
    queue.add('bc', 2);
    expect([queue.pendingCount, queue.readyBytes, queue.waitingBytes]).to.deep.equal([1, 7, 8]);
    queue.complete(pending, 1, 2);
    expect([queue.pendingCount, queue.readyBytes, queue.waitingBytes]).to.deep.equal([0, 19, 0]);
  });

  it('coalesces replies completed in the same tick into one chunk', () => {
    const queue = new ReplyQueue(new OutputPages());
    const pendingReplies = Array.from({ length: 20 }, () => queue.reserve(noopReceiver));
    for (const pending of pendingReplies) queue.complete(pending, 'value', 2);
    expect(queue.take()).to.have.length(1);
  });
});
