import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  FrameReader,
  FrameWriter,
  frameHeaderBytes,
  type PeerMessage,
} from '../../../lib/cluster/transport/peer-frames.ts';

const mega = 1024 * 1024;

const frames = fc.array(
  fc.record({
    kind: fc.integer({ min: 0, max: 255 }),
    requestId: fc.integer({ min: 0, max: 2 ** 31 - 1 }),
    token: fc.integer({ min: 0, max: 2 ** 48 - 1 }),
    body: fc
      .oneof(
        { weight: 8, arbitrary: fc.integer({ min: 0, max: 40 }) },
        { weight: 1, arbitrary: fc.integer({ min: 2040, max: 2060 }) },
        { weight: 1, arbitrary: fc.integer({ min: 0, max: 40_000 }) },
      )
      .map((bytes) => Buffer.alloc(bytes, bytes)),
  }),
  { maxLength: 30 },
);

function bytesOf(list: readonly PeerMessage[]): Buffer {
  const writer = new FrameWriter();
  for (const { kind, requestId, token, body } of list) writer.write(kind, requestId, token, body);
  return Buffer.concat(writer.take());
}

function copyOf(frame: PeerMessage): PeerMessage {
  return { ...frame, body: Buffer.from(frame.body) };
}

/** Overwrites each chunk after it is read, as a socket with a shared buffer would. */
function readAll(reader: FrameReader, chunks: readonly Buffer[]): PeerMessage[] {
  const read: PeerMessage[] = [];
  for (const chunk of chunks) {
    const borrowed = Buffer.from(chunk);
    reader.push(borrowed);
    for (let frame = reader.next(); frame !== undefined; frame = reader.next()) {
      read.push(copyOf(frame));
    }
    borrowed.fill(0xdd);
    if (reader.error !== undefined) break;
  }
  return read;
}

function split(bytes: Buffer, lengths: readonly number[]): Buffer[] {
  const chunks: Buffer[] = [];
  let at = 0;
  for (let index = 0; at < bytes.length; index += 1) {
    const length = lengths[index % lengths.length] ?? 1;
    chunks.push(bytes.subarray(at, at + length));
    at += length;
  }
  return chunks;
}

const splits = fc.array(
  fc.oneof(fc.integer({ min: 1, max: 20 }), fc.integer({ min: 1, max: 9000 })),
  {
    minLength: 1,
    maxLength: 10,
  },
);

describe('peer frames', () => {
  it('round-trips frames regardless of chunk boundaries', async () => {
    await fc.assert(
      fc.property(fc.array(frames, { maxLength: 3 }), splits, (lists, lengths) => {
        const bytes = Buffer.concat(lists.map(bytesOf));
        const expected = lists.flatMap((list) =>
          list.map((message) => ({ ...message, token: list[0]?.token })),
        );
        const reader = new FrameReader(mega);
        expect(readAll(reader, split(bytes, lengths))).to.deep.equal(expected);
        expect(reader.error).to.equal(undefined);
      }),
      { numRuns: 200 },
    );
  });

  it('coalesces small frames into one buffer and passes large bodies without copying', () => {
    const writer = new FrameWriter();
    const long = Buffer.alloc(5000, 1);
    for (let id = 0; id < 10; id += 1) writer.write(7, id, 0, Buffer.from('short'));
    expect(writer.take()).to.have.length(1);
    writer.write(7, 1, 0, long);
    writer.write(7, 2, 0, Buffer.from('short'));
    const bytes = frameHeaderBytes + long.length + 9 + 5;
    expect(writer.bytes).to.equal(bytes);
    const parts = writer.take();
    expect(parts).to.have.length(3);
    expect(parts[1]).to.equal(long);
    expect(writer.bytes).to.equal(0);
  });

  it('returns the body as a view when a frame lies within one chunk', () => {
    const chunk = bytesOf([{ kind: 1, requestId: 2, token: 3, body: Buffer.from('body') }]);
    const reader = new FrameReader(mega);
    reader.push(chunk);
    const frame = reader.next();
    chunk.write('ab', frameHeaderBytes);
    expect(String(frame?.body)).to.equal('abdy');
  });

  it('rejects an oversized frame before its body arrives', () => {
    const chunk = bytesOf([{ kind: 1, requestId: 2, token: 3, body: Buffer.alloc(100) }]);
    const reader = new FrameReader(100 + frameHeaderBytes - 1);
    expect(readAll(reader, [chunk.subarray(0, frameHeaderBytes)])).to.deep.equal([]);
    expect(reader.error).to.equal('a frame is too long');
    const exact = new FrameReader(100 + frameHeaderBytes);
    expect(readAll(exact, [chunk])).to.have.length(1);
  });

  it('rejects a frame that is shorter than its header', () => {
    const reader = new FrameReader(mega);
    const whole = bytesOf([{ kind: 1, requestId: 2, token: 3, body: Buffer.alloc(0) }]);
    whole.writeUInt32BE(10, 0);
    expect(readAll(reader, split(whole, [5]))).to.deep.equal([]);
    expect(reader.error).to.equal('a frame is too short');
  });

  it('rejects a stream that starts in the middle of a frame', () => {
    const message = { kind: 1, requestId: 2, token: 3, body: Buffer.alloc(0) };
    const reader = new FrameReader(mega);
    expect(readAll(reader, [bytesOf([message, message]).subarray(frameHeaderBytes)])).to.deep.equal(
      [],
    );
    expect(reader.error).to.equal('a frame has no token');
  });

  it('allocates memory for the bytes received, not for the declared length', () => {
    const before = process.memoryUsage().arrayBuffers;
    const readers: FrameReader[] = [];
    for (let count = 0; count < 100; count += 1) {
      const header = Buffer.alloc(frameHeaderBytes + 1);
      header.writeUInt32BE(400 * mega, 0);
      const reader = new FrameReader(512 * mega);
      readAll(reader, split(header, [3]));
      readers.push(reader);
    }
    expect(process.memoryUsage().arrayBuffers - before).to.be.below(mega);
    expect(readers).to.have.length(100);
  });

  it('never throws on arbitrary input', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), splits, (bytes, lengths) => {
        readAll(new FrameReader(1000), split(Buffer.from(bytes), lengths));
      }),
    );
  });
});
