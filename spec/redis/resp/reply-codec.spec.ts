import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { mapKey } from '../../../lib/base/bytes.ts';
import {
  Bulk,
  DoubleReply,
  ErrorReply,
  GroupedReply,
  MapReply,
  noReply,
  nullArray,
  PairsReply,
  PreparedReply,
  type Reply,
  SetReply,
  SimpleString,
  Verbatim,
} from '../../../lib/redis/resp/reply.ts';
import { decodeReply, encodeReply, maxReplyDepth } from '../../../lib/redis/resp/reply-codec.ts';

const text = fc.string({ unit: 'grapheme' });

const { reply } = fc.letrec<{ reply: Reply }>((tie) => ({
  reply: fc.oneof(
    { maxDepth: 4, depthSize: 'small' },
    fc.maxSafeInteger(),
    fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
    fc.uint8Array().map((bytes) => Buffer.from(bytes)),
    text,
    fc.constantFrom(null, true, false, nullArray, noReply),
    text.map((value) => new SimpleString(value)),
    text.map((value) => new ErrorReply(value)),
    text.map((value) => new Verbatim(value)),
    fc.double().map((value) => new DoubleReply(value)),
    fc.array(tie('reply')),
    fc.array(tie('reply')).map((items) => new SetReply(items)),
    fc.array(fc.tuple(tie('reply'), tie('reply'))).map((entries) => new MapReply(entries)),
    fc.array(fc.tuple(tie('reply'), tie('reply'))).map((entries) => new PairsReply(entries)),
    fc.array(fc.tuple(tie('reply'), tie('reply'))).map((entries) => new GroupedReply(entries)),
  ),
}));

function nested(depth: number): Reply {
  let inner: Reply = 1;
  for (let level = 0; level < depth; level += 1) inner = [inner];
  return inner;
}

describe('reply codec', () => {
  it('round-trips every reply type', async () => {
    await fc.assert(
      fc.property(reply, (given) => {
        const back = decodeReply(encodeReply(given));
        expect(back).to.deep.equal(given);
        expect(encodeReply(back)).to.deep.equal(encodeReply(given));
      }),
    );
  });

  it('decodes a string-backed Bulk to the same bytes', () => {
    const bytes = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
    expect(decodeReply(encodeReply([new Bulk(mapKey(bytes))]))).to.deep.equal([bytes]);
  });

  it('rejects a reply that is truncated or has trailing bytes', async () => {
    await fc.assert(
      fc.property(reply, fc.double({ min: 0, max: 1, maxExcluded: true }), (given, share) => {
        const bytes = encodeReply(given);
        const end = Math.floor(bytes.length * share);
        expect(() => decodeReply(bytes.subarray(0, end))).to.throw(CodecError);
        expect(() => decodeReply(Buffer.concat([bytes, Buffer.of(0)]))).to.throw(CodecError);
      }),
    );
  });

  it('throws only CodecError on arbitrary input', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 64 }), (bytes) => {
        try {
          decodeReply(Buffer.from(bytes));
        } catch (error) {
          expect(error).to.be.instanceOf(CodecError);
        }
      }),
    );
  });

  it('encodes a Prepared reply as the reply that it wraps', () => {
    expect(decodeReply(encodeReply([new PreparedReply(['a', 1])]))).to.deep.equal([['a', 1]]);
  });

  it('limits the nesting depth when encoding and decoding', () => {
    const deepest = nested(maxReplyDepth);
    expect(decodeReply(encodeReply(deepest))).to.deep.equal(deepest);
    expect(() => encodeReply(nested(maxReplyDepth + 1))).to.throw(
      /ERR a forwarded reply cannot be nested more than 128 levels/,
    );
    const arrays = Buffer.alloc(20_000, Buffer.of(11, 1));
    expect(() => decodeReply(arrays)).to.throw(CodecError, /too deep/);
  });

  it('does not allocate memory for a declared count without data', () => {
    const announced = Buffer.of(11, 0xff, 0xff, 0xff, 0xff, 0x0f);
    expect(() => decodeReply(announced)).to.throw(CodecError, /is truncated/);
  });
});
