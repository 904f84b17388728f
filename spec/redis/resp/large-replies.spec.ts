import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import {
  Bulk,
  DoubleReply,
  GroupedReply,
  MapReply,
  nullArray,
  ok,
  PackedReply,
  PairsReply,
  PreparedReply,
  type Reply,
  SetReply,
} from '../../../lib/redis/resp/reply.ts';
import { decodeReply, encodeReply } from '../../../lib/redis/resp/reply-codec.ts';
import { replyBytes } from '../../../lib/redis/resp/reply-size.ts';
import { OutputPages, type Protocol, ReplyWriter } from '../../../lib/redis/resp/resp-writer.ts';

const megabyte = 1024 * 1024;
const padding = Buffer.alloc(5 * megabyte, 'p');

function drain(writer: ReplyWriter): Buffer[] {
  const chunks: Buffer[] = [];
  while (writer.bytes > 0) chunks.push(...writer.take());
  return chunks;
}

/** The RESP text, with the contents of `padding` left out. */
function encoded(reply: Reply, protocol: Protocol = 2): string {
  const writer = new ReplyWriter(new OutputPages());
  writer.write(reply, protocol);
  return Buffer.concat(drain(writer).filter((chunk) => chunk !== padding)).toString('latin1');
}

const { anyReply } = fc.letrec<{ anyReply: Reply }>((tie) => {
  const items = fc.array(tie('anyReply'), { maxLength: 3 });
  const entries = fc.array(fc.tuple(tie('anyReply'), tie('anyReply')), { maxLength: 3 });
  return {
    anyReply: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom<Reply>(
        null,
        7,
        true,
        'é',
        ok,
        nullArray,
        new Bulk('b'),
        new DoubleReply(1.5),
      ),
      items,
      items.map((all) => new SetReply(all)),
      items.map((all) => new PackedReply(encodeReply(all), replyBytes(all))),
      ...[MapReply, PairsReply, GroupedReply].map((Kind) => entries.map((all) => new Kind(all))),
    ),
  };
});

describe('large replies', () => {
  it('have the same encoding as small ones, and are never overestimated', async () => {
    await fc.assert(
      fc.property(anyReply, fc.constantFrom<Protocol>(2, 3), (reply, protocol) => {
        const small = encoded(reply, protocol);
        expect(encoded([padding, reply], protocol)).to.equal(
          `*2\r\n$${padding.length}\r\n\r\n${small}`,
        );
        expect(replyBytes(reply)).to.be.at.most(small.length);
      }),
    );
  });

  it('are encoded one portion at a time', () => {
    const writer = new ReplyWriter(new OutputPages());
    writer.write(Array(1000).fill(new Bulk('x'.repeat(100_000))), 2);
    expect(Buffer.concat(writer.take()).length).to.be.within(megabyte, 2 * megabyte);
    expect(writer.bytes).to.be.above(90 * megabyte);
  });

  it('keep their order and do not retain borrowed bytes', () => {
    const pages = new OutputPages();
    const [first, second] = [new ReplyWriter(pages), new ReplyWriter(pages)];
    const slab = Buffer.alloc(2000, 'a');
    const replies = [1, [padding, slab.subarray(0, 1000), slab.subarray(0, 3)], 2];
    const expected = replies.map((reply) => encoded(reply)).join('');
    for (const writer of [first, second]) for (const reply of replies) writer.write(reply, 2);
    slab.fill('b');
    first.append(second);
    const chunks = drain(first).filter((chunk) => chunk !== padding);
    expect(Buffer.concat(chunks).toString()).to.equal(expected + expected);
  });

  it('can be prepared for many subscribers', () => {
    expect(encoded(new PreparedReply([padding, 1])).slice(-7)).to.equal('p\r\n:1\r\n');
  });

  it('carry a repeated value between nodes only once', () => {
    const edge = 'e'.repeat(1000);
    const similar = ['a', 'b', 'b', 'a'].map((middle) => new Bulk(edge + middle + edge));
    const reply = [similar, Array(600).fill([new Bulk(edge), Buffer.alloc(1000, 'f')])];
    const shared = encodeReply(reply, undefined, true);
    expect(shared.length).to.be.below(20_000);
    expect(encodeReply(decodeReply(shared)).equals(encodeReply(reply))).to.equal(true);
  });

  it('reject damaged references with a CodecError', async () => {
    expect(() => decodeReply(Buffer.of(20, 0))).to.throw(CodecError);
    const bytes = fc.array(fc.constantFrom(0, 1, 2, 11, 18, 19, 20, 255));
    const decodes = (rest: number[]): void => {
      try {
        replyBytes(decodeReply(Buffer.of(11, 3, ...rest)));
      } catch (error) {
        expect(error).to.be.instanceOf(CodecError);
      }
    };
    await fc.assert(fc.property(bytes, decodes), { numRuns: 2000 });
  });
});
