import { expect } from 'chai';
import * as fc from 'fast-check';
import RedisParser from 'redis-parser';
import { mapKey } from '../../../lib/base/bytes.ts';
import {
  Bulk,
  DoubleReply,
  ErrorReply,
  GroupedReply,
  MapReply,
  noReply,
  nullArray,
  ok,
  PairsReply,
  PreparedReply,
  pong,
  type Reply,
  SetReply,
  SimpleString,
  Verbatim,
} from '../../../lib/redis/resp/reply.ts';
import { OutputPages, type Protocol, ReplyWriter } from '../../../lib/redis/resp/resp-writer.ts';

function encode(reply: Reply, protocol: Protocol): string {
  const writer = new ReplyWriter(new OutputPages());
  writer.write(reply, protocol);
  return Buffer.concat(writer.take()).toString();
}

function decode(bytes: Buffer): unknown[] {
  const replies: unknown[] = [];
  const parser = new RedisParser({
    returnReply: (reply: unknown) => replies.push(reply),
    returnError: (error: Error) => replies.push(error.message),
    returnBuffers: true,
  });
  parser.execute(bytes);
  return replies;
}

/** A reply and the value that a RESP2 client decodes from it, with strings as Buffers. */
interface Sample {
  readonly reply: Reply;
  readonly decoded: unknown;
}

const line = fc.stringMatching(/^[ -~]{0,60}$/);
const leaf: fc.Arbitrary<Sample> = fc.oneof(
  fc.integer().map((reply) => ({ reply, decoded: reply })),
  fc.constantFrom(0, 9, 10, 99, 2 ** 31 - 1, 2 ** 31, 2 ** 32, 1e12, -1).map((reply) => ({
    reply,
    decoded: reply,
  })),
  fc
    .bigInt({ min: -(2n ** 53n), max: 2n ** 53n })
    .map((reply) => ({ reply, decoded: Number(reply) })),
  fc.constant({ reply: null, decoded: null }),
  fc.boolean().map((reply) => ({ reply, decoded: Number(reply) })),
  fc.constant({ reply: nullArray, decoded: null }),
  fc.uint8Array({ maxLength: 100 }).map(toBuffer),
  fc.integer({ min: 16_000, max: 17_000 }).map((length) => toBuffer(Buffer.alloc(length, length))),
  fc.uint8Array({ maxLength: 100 }).map(toBulk),
  fc.integer({ min: 16_000, max: 17_000 }).map((length) => toBulk(Buffer.alloc(length, length))),
  fc.string({ unit: 'grapheme' }).map((reply) => ({ reply, decoded: Buffer.from(reply) })),
  line.map((text) => ({ reply: new SimpleString(text), decoded: Buffer.from(text) })),
  line.map((text) => ({ reply: new Verbatim(text), decoded: Buffer.from(text) })),
  fc.constant({ reply: new DoubleReply(1.5), decoded: Buffer.from('1.5') }),
);
const sample: fc.Arbitrary<Sample> = fc.letrec<{ any: Sample }>((tie) => ({
  any: fc.oneof(
    { maxDepth: 3 },
    leaf,
    fc.array(tie('any'), { maxLength: 6 }).map((all) => ({
      reply: all.map(({ reply }) => reply),
      decoded: all.map(({ decoded }) => decoded),
    })),
    fc.array(tie('any'), { maxLength: 6 }).map((all) => ({
      reply: new SetReply(all.map(({ reply }) => reply)),
      decoded: all.map(({ decoded }) => decoded),
    })),
    fc.array(fc.tuple(tie('any'), tie('any')), { maxLength: 4 }).map((pairs) => ({
      reply: new MapReply(pairs.map(([key, value]) => [key.reply, value.reply])),
      decoded: pairs.flatMap(([key, value]) => [key.decoded, value.decoded]),
    })),
  ),
})).any;

function toBulk(bytes: Uint8Array): Sample {
  return { reply: new Bulk(mapKey(Buffer.from(bytes))), decoded: Buffer.from(bytes) };
}

function toBuffer(bytes: Uint8Array): Sample {
  return { reply: Buffer.from(bytes), decoded: Buffer.from(bytes) };
}

describe('reply writer', () => {
  const rows: readonly [name: string, reply: Reply, resp2: string, resp3?: string][] = [
    ['+OK', ok, '+OK\r\n'],
    ['a simple string', pong, '+PONG\r\n'],
    ['an error', new ErrorReply('ERR no'), '-ERR no\r\n'],
    ['CR and LF in an error as spaces', new ErrorReply('ERR a\r\nb\nc'), '-ERR a  b c\r\n'],
    ['CR and LF in a simple string as spaces', new SimpleString('a\rb\n'), '+a b \r\n'],
    ['zero', 0, ':0\r\n'],
    ['a negative integer', -12, ':-12\r\n'],
    ['a safe integer', 2 ** 53 - 1, ':9007199254740991\r\n'],
    ['a 64-bit integer', -(2n ** 63n), ':-9223372036854775808\r\n'],
    ['a bulk string', Buffer.from('a\r\nb'), '$4\r\na\r\nb\r\n'],
    ['an empty bulk string', Buffer.alloc(0), '$0\r\n\r\n'],
    ['a string as UTF-8', 'né', '$3\r\nné\r\n'],
    ['null', null, '$-1\r\n', '_\r\n'],
    ['a null array', nullArray, '*-1\r\n', '_\r\n'],
    ['an array', [1, 'a', null], '*3\r\n:1\r\n$1\r\na\r\n$-1\r\n', '*3\r\n:1\r\n$1\r\na\r\n_\r\n'],
    ['an empty array', [], '*0\r\n'],
    ['an error in an array', [new ErrorReply('ERR x')], '*1\r\n-ERR x\r\n'],
    ['a map', new MapReply([['a', 1]]), '*2\r\n$1\r\na\r\n:1\r\n', '%1\r\n$1\r\na\r\n:1\r\n'],
    [
      'pairs',
      new PairsReply([['a', 1]]),
      '*2\r\n$1\r\na\r\n:1\r\n',
      '*1\r\n*2\r\n$1\r\na\r\n:1\r\n',
    ],
    [
      'groups',
      new GroupedReply([['a', 1]]),
      '*1\r\n*2\r\n$1\r\na\r\n:1\r\n',
      '%1\r\n$1\r\na\r\n:1\r\n',
    ],
    ['a set', new SetReply([1, 2]), '*2\r\n:1\r\n:2\r\n', '~2\r\n:1\r\n:2\r\n'],
    ['a verbatim string', new Verbatim('hi'), '$2\r\nhi\r\n', '=6\r\ntxt:hi\r\n'],
    ['a double', new DoubleReply(-0.25), '$5\r\n-0.25\r\n', ',-0.25\r\n'],
    [
      'a double with 17 significant digits',
      new DoubleReply(0.1),
      '$19\r\n0.10000000000000001\r\n',
      ',0.10000000000000001\r\n',
    ],
    ['infinity', new DoubleReply(Infinity), '$3\r\ninf\r\n', ',inf\r\n'],
    ['negative infinity', new DoubleReply(-Infinity), '$4\r\n-inf\r\n', ',-inf\r\n'],
    ['NaN', new DoubleReply(Number.NaN), '$3\r\nnan\r\n', ',nan\r\n'],
    ['nothing for a suppressed reply', noReply, ''],
  ];
  for (const [name, reply, resp2, resp3] of rows) {
    it(`writes ${name}`, () => {
      expect(encode(reply, 2)).to.equal(resp2);
      expect(encode(reply, 3)).to.equal(resp3 ?? resp2);
    });
  }

  it('produces output that a RESP2 client decodes to the original replies', async () => {
    await fc.assert(
      fc.property(fc.array(sample, { minLength: 1, maxLength: 30 }), (samples) => {
        const writer = new ReplyWriter(new OutputPages());
        for (const { reply } of samples) writer.write(reply, 2);
        const bytes = writer.bytes;
        const output = Buffer.concat(writer.take());
        expect(output.length).to.equal(bytes);
        expect(decode(output)).to.deep.equal(samples.map(({ decoded }) => decoded));
        expect(writer.bytes).to.equal(0);
      }),
      { numRuns: 200 },
    );
  });

  it('does not mix the output of writers that share pages', async () => {
    const steps = fc.array(
      fc.record({ writer: fc.nat(2), bytes: fc.nat(30_000), take: fc.boolean() }),
      { maxLength: 60 },
    );
    await fc.assert(
      fc.property(steps, (all) => {
        const pages = new OutputPages();
        const writers = [0, 1, 2].map(() => new ReplyWriter(pages));
        const taken: Buffer[][] = [[], [], []];
        const expected: string[] = ['', '', ''];
        all.forEach(({ writer, bytes, take }, index) => {
          const text = String.fromCharCode(97 + (index % 26)).repeat(bytes);
          writers[writer]?.write(text, 2);
          expected[writer] += `$${bytes}\r\n${text}\r\n`;
          if (take) taken[writer]?.push(...(writers[writer]?.take() ?? []));
        });
        writers.forEach((writer, index) => {
          const output = Buffer.concat([...(taken[index] ?? []), ...writer.take()]).toString();
          expect(output === expected[index]).to.equal(true);
        });
      }),
      { numRuns: 100 },
    );
  });

  it('copies the bytes of a reply before write() returns', () => {
    for (const length of [3, 100, 5000, 100_000]) {
      const writer = new ReplyWriter(new OutputPages());
      const view = Buffer.alloc(length, 'a');
      writer.write(view, 2);
      view.fill('b');
      expect(Buffer.concat(writer.take()).includes('b')).to.equal(false);
    }
  });

  it('returns consecutive replies as a single chunk', () => {
    const writer = new ReplyWriter(new OutputPages());
    for (let count = 0; count < 100; count += 1) writer.write([ok, null, 'value'], 3);
    expect(writer.take()).to.have.length(1);
  });

  it('coalesces broadcast messages into one chunk per subscriber', () => {
    const pages = new OutputPages();
    const readers = [0, 1, 2].map(() => new ReplyWriter(pages));
    const texts = Array.from({ length: 100 }, (_, index) => `message ${index}`);
    for (const text of texts) {
      const message = new PreparedReply([text]);
      for (const reader of readers) reader.write(message, 2);
    }
    for (const reader of readers) {
      const chunks = reader.take();
      expect(chunks).to.have.length(1);
      const decoded = texts.map((text) => [Buffer.from(text)]);
      expect(decode(chunks[0] ?? Buffer.alloc(0))).to.deep.equal(decoded);
    }
  });

  it('encodes a Prepared reply like a plain one, at any size and position', () => {
    for (const length of [3, 1000, 20_000, 100_000]) {
      const inner = [new MapReply([['k', 'x'.repeat(length)]]), null];
      const prepared = new PreparedReply(inner);
      for (const protocol of [2, 3, 2] as const) {
        const plain = encode(['before', inner, 'after', inner], protocol);
        expect(encode(['before', prepared, 'after', prepared], protocol) === plain).to.equal(true);
      }
    }
  });

  it('writes an error message that is longer than a page', () => {
    const text = 'e'.repeat(200_000);
    expect(encode(new ErrorReply(text), 2) === `-${text}\r\n`).to.equal(true);
  });
});
