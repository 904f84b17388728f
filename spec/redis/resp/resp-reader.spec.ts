import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { ownedCopy } from '../../../lib/base/bytes.ts';
import { ProtocolError, RequestReader } from '../../../lib/redis/resp/resp-reader.ts';
import { encodeRequest } from '../../support/raw-client.ts';

const maxBulkBytes = 1024 * 1024;

interface Outcome {
  readonly requests: string[][];
  readonly error: string | undefined;
}

/** Overwrites a borrowed chunk, to simulate the socket reusing its buffer. */
const poisonByte = 0xdd;

/** Pushes the chunks one at a time and parses all complete requests after each. */
function read(chunks: readonly Buffer[], reader = new RequestReader(maxBulkBytes)): Outcome {
  const requests: string[][] = [];
  for (const chunk of chunks) {
    reader.push(chunk);
    for (let request = reader.next(); request !== undefined; request = reader.next()) {
      if (request instanceof ProtocolError) return { requests, error: request.text };
      requests.push(request.map((argument) => argument.toString('latin1')));
    }
    reader.retain();
    chunk.fill(poisonByte);
  }
  return { requests, error: undefined };
}

function readText(text: string, reader?: RequestReader): Outcome {
  return read([Buffer.from(text, 'latin1')], reader);
}

function unauthenticatedReader(): RequestReader {
  const reader = new RequestReader(maxBulkBytes);
  reader.authenticated = false;
  return reader;
}

/** Splits `bytes` at the given offsets. */
function split(bytes: Buffer, cuts: readonly number[]): Buffer[] {
  const offsets = [...new Set(cuts.map((cut) => cut % (bytes.length + 1)))].sort((a, b) => a - b);
  return [0, ...offsets].map((from, index) => Buffer.from(bytes.subarray(from, offsets[index])));
}

const argument = fc
  .oneof(
    { weight: 5, arbitrary: fc.uint8Array({ maxLength: 20 }) },
    { weight: 1, arbitrary: fc.uint8Array({ minLength: 200, maxLength: 3000 }) },
  )
  .map((bytes) => Buffer.from(bytes));
const word = fc.stringMatching(/^[a-zA-Z0-9]{1,12}$/);
const piece = fc.oneof(
  fc.array(argument, { minLength: 1, maxLength: 12 }).map((args) => ({
    bytes: encodeRequest(...args),
    request: [args.map((arg) => arg.toString('latin1'))],
  })),
  fc.array(word, { minLength: 1, maxLength: 5 }).map((words) => ({
    bytes: Buffer.from(`${words.join(' ')}\r\n`),
    request: [words],
  })),
  fc.constantFrom('*0\r\n', '*-3\r\n', '\r\n', '\n', '  \r\n').map((text) => ({
    bytes: Buffer.from(text),
    request: [],
  })),
);
const cuts = fc.array(fc.nat(), { maxLength: 40 });

describe('request reader', () => {
  it('parses the same requests however the input is split', async () => {
    await fc.assert(
      fc.property(fc.array(piece, { maxLength: 20 }), cuts, (pieces, offsets) => {
        const bytes = Buffer.concat(pieces.map((one) => one.bytes));
        const expected = { requests: pieces.flatMap((one) => one.request), error: undefined };
        expect(read(split(bytes, offsets))).to.deep.equal(expected);
      }),
      { numRuns: 300 },
    );
  });

  it('parses the same requests with read-ahead, even if more input arrives while they are queued', async () => {
    const plan = fc.record({ maxAhead: fc.integer({ min: 1, max: 8 }), perChunk: fc.nat(6) });
    await fc.assert(
      fc.property(fc.array(piece, { maxLength: 20 }), cuts, plan, (pieces, offsets, plan) => {
        const reader = new RequestReader(maxBulkBytes);
        const requests: string[][] = [];
        const take = (count: number): void => {
          for (let taken = 0; taken < count; taken += 1) {
            if (!reader.hasReadAhead) reader.readAhead(plan.maxAhead);
            const request = reader.next();
            if (!Array.isArray(request)) return;
            requests.push(request.map((argument) => argument.toString('latin1')));
          }
        };
        for (const chunk of split(Buffer.concat(pieces.map((one) => one.bytes)), offsets)) {
          reader.push(chunk);
          take(plan.perChunk);
          reader.retain();
          chunk.fill(poisonByte);
        }
        take(Number.POSITIVE_INFINITY);
        expect(requests).to.deep.equal(pieces.flatMap((one) => one.request));
        expect(reader.bufferedBytes).to.equal(0);
      }),
      { numRuns: 300 },
    );
  });

  it('stops reading ahead after a large request and counts the buffered bytes', () => {
    const reader = new RequestReader(maxBulkBytes);
    const long = encodeRequest('SET', 'key', Buffer.alloc(20_000));
    const short = encodeRequest('GET', 'key');
    const bytes = Buffer.concat([short, long, short, short]);
    reader.push(bytes);
    expect(reader.readAhead(10)).to.have.length(2);
    expect(reader.bufferedBytes).to.equal(bytes.length);
    reader.next();
    expect(reader.hasReadAhead).to.equal(true);
    reader.next();
    expect(reader.hasReadAhead).to.equal(false);
    expect(reader.bufferedBytes).to.equal(2 * short.length);
  });

  it('parses the same requests when the input arrives one byte at a time', async () => {
    await fc.assert(
      fc.property(fc.array(piece, { maxLength: 5 }), (pieces) => {
        const bytes = Buffer.concat(pieces.map((one) => one.bytes));
        const singleBytes = [...bytes].map((byte) => Buffer.of(byte));
        expect(read(singleBytes).requests).to.deep.equal(pieces.flatMap((one) => one.request));
      }),
      { numRuns: 50 },
    );
  });

  it('returns the same result for random input however it is split, and never throws', async () => {
    const noise = fc.array(
      fc.oneof(
        fc.constantFrom('*', '$', '\r\n', '\n', '-', '0', '1', '2', '12', '"', "'", ' ', 'a', '\\'),
        fc.constantFrom('*1\r\n', '*2\r\n', '$1\r\na\r\n', '$0\r\n\r\n', '\x00', '\xff'),
      ),
      { maxLength: 40 },
    );
    await fc.assert(
      fc.property(noise, cuts, (parts, offsets) => {
        const bytes = Buffer.from(parts.join(''), 'latin1');
        expect(read(split(bytes, offsets))).to.deep.equal(read([Buffer.from(bytes)]));
      }),
      { numRuns: 1000 },
    );
  });

  it('never overwrites a returned argument as long as its input chunk is unchanged', async () => {
    await fc.assert(
      fc.property(fc.array(piece, { maxLength: 20 }), cuts, (pieces, offsets) => {
        const reader = new RequestReader(maxBulkBytes);
        const returned: Buffer[] = [];
        for (const chunk of split(Buffer.concat(pieces.map((one) => one.bytes)), offsets)) {
          reader.push(chunk);
          for (let request = reader.next(); request !== undefined; request = reader.next()) {
            if (!(request instanceof ProtocolError)) returned.push(...request);
          }
          reader.retain();
        }
        const expected = pieces.flatMap((one) => one.request.flat());
        expect(returned.map((bytes) => bytes.toString('latin1'))).to.deep.equal(expected);
      }),
    );
  });

  const long = '1'.repeat(64 * 1024);
  const invalidInputs: readonly [input: string, reason: string][] = [
    ['*abc\r\n', 'invalid multibulk length'],
    ['*\r\n', 'invalid multibulk length'],
    ['*+1\r\n', 'invalid multibulk length'],
    ['*01\r\n', 'invalid multibulk length'],
    ['*-0\r\n', 'invalid multibulk length'],
    ['* 1\r\n', 'invalid multibulk length'],
    ['*1x\r\n', 'invalid multibulk length'],
    ['*2147483648\r\n', 'invalid multibulk length'],
    ['*99999999999999999999\r\n', 'invalid multibulk length'],
    ['*1\r\n$-1\r\n', 'invalid bulk length'],
    ['*1\r\n$abc\r\n', 'invalid bulk length'],
    ['*1\r\n$\r\n', 'invalid bulk length'],
    ['*1\r\n$03\r\nabc\r\n', 'invalid bulk length'],
    ['*1\r\n$1048577\r\n', 'invalid bulk length'],
    ['*1\r\n:3\r\n', "expected '$', got ':'"],
    ['*1\r\nfoo\r\n', "expected '$', got 'f'"],
    ['*2\r\n$3\r\nGET\r\n*1\r\n', "expected '$', got '*'"],
    [`*${long}`, 'too big mbulk count string'],
    [`*1\r\n$${long}`, 'too big bulk count string'],
    [`x${long}`, 'too big inline request'],
    ['SET "a\r\n', 'unbalanced quotes in request'],
    ["SET 'a\r\n", 'unbalanced quotes in request'],
    ['SET "a"b\r\n', 'unbalanced quotes in request'],
  ];
  for (const [input, reason] of invalidInputs) {
    const shown = input.length > 40 ? `${input.slice(0, 12)}...` : input;
    it(`rejects ${JSON.stringify(shown)}: ${reason}`, () => {
      expect(readText(input)).to.deep.equal({ requests: [], error: `Protocol error: ${reason}` });
    });
  }

  it('stops parsing after a protocol error and keeps reporting the error', () => {
    const reader = new RequestReader(maxBulkBytes);
    const { requests, error } = readText('PING\r\n*x\r\nPING\r\n', reader);
    expect(requests).to.deep.equal([['PING']]);
    expect(readText('PING\r\n', reader)).to.deep.equal({ requests: [], error });
    expect(reader.bufferedBytes).to.be.at.most('PING\r\n'.length);
  });

  it('accepts a bare LF after an inline command but not after a RESP header', () => {
    expect(readText('PING\nECHO x\r\n').requests).to.deep.equal([['PING'], ['ECHO', 'x']]);
    expect(readText('*1\n$4\nPING\n').requests).to.deep.equal([]);
  });

  it('limits an unauthenticated client to 10 arguments of 16384 bytes', () => {
    const allowed = encodeRequest(...new Array(10).fill(Buffer.alloc(16384)));
    expect(read([allowed], unauthenticatedReader()).requests).to.have.length(1);
    expect(readText('*11\r\n', unauthenticatedReader()).error).to.equal(
      'Protocol error: unauthenticated multibulk length',
    );
    expect(readText('*1\r\n$16385\r\n', unauthenticatedReader()).error).to.equal(
      'Protocol error: unauthenticated bulk length',
    );
  });

  it('applies a new bulk length limit immediately', () => {
    const reader = new RequestReader(10);
    reader.maxBulkBytes = 12;
    expect(readText('*1\r\n$12\r\nabcdefghijkl\r\n', reader).requests).to.have.length(1);
  });

  it('does not allocate memory for a declared length of 512 MB or 2147483647 arguments', () => {
    const before = process.memoryUsage().arrayBuffers;
    const readers = Array.from({ length: 100 }, () => new RequestReader(512 * 1024 * 1024));
    for (const reader of readers) {
      expect(readText('*2147483647\r\n$536870912\r\nab', reader).error).to.equal(undefined);
      expect(readText('c', reader).error).to.equal(undefined);
      expect(reader.bufferedBytes).to.equal(3);
    }
    expect(process.memoryUsage().arrayBuffers - before).to.be.below(1024 * 1024);
  });

  it('counts the memory used by the arguments of an incomplete request', () => {
    const reader = new RequestReader(maxBulkBytes);
    reader.push(Buffer.from(`*100000\r\n${'$0\r\n\r\n'.repeat(10_000)}`));
    expect(reader.next()).to.equal(undefined);
    expect(reader.bufferedBytes).to.be.above(10_000 * 64);
  });

  it('keeps memory proportional to the input when it arrives in tiny chunks', () => {
    const argument = '$1\r\na\r\n';
    const reader = new RequestReader(maxBulkBytes);
    reader.push(Buffer.from('*1000\r\n'));
    let request = reader.next();
    for (let count = 0; count < 1000; count += 1) {
      for (const piece of [argument.slice(0, 3), argument.slice(3)]) {
        reader.push(ownedCopy(Buffer.from(piece)));
        request = reader.next();
      }
    }
    const views = request instanceof ProtocolError ? [] : (request ?? []);
    expect(views).to.have.length(1000);
    const buffers = [...new Set(views.map(({ buffer }) => buffer))];
    const heldBytes = buffers.reduce((sum, { byteLength }) => sum + byteLength, 0);
    expect(heldBytes).to.be.below(3 * 1000 * argument.length);
  });

  it('does not retain the buffer of a request after returning it', async () => {
    setFlagsFromString('--expose-gc');
    const collect: () => void = runInNewContext('gc');
    const reader = new RequestReader(maxBulkBytes);
    const request = encodeRequest('SET', 'key', Buffer.alloc(100_000));
    const memoryOfNext = (): WeakRef<ArrayBufferLike> => {
      for (const chunk of [request.subarray(0, 50_000), request.subarray(50_000)]) {
        reader.push(chunk);
        reader.readAhead(10);
        reader.retain();
      }
      const next = reader.next();
      return new WeakRef(Array.isArray(next) ? (next[2] as Buffer).buffer : new ArrayBuffer(1));
    };
    const memory = memoryOfNext();
    expect(memory.deref()?.byteLength).to.be.above(99_999);
    expect(reader.next()).to.equal(undefined);
    await new Promise(setImmediate);
    collect();
    expect(memory.deref()).to.equal(undefined);
  });

  it('holds no bytes once all input has been parsed', () => {
    const reader = new RequestReader(maxBulkBytes);
    readText('PING\r\n*1\r\n$4\r\nPING\r\n', reader);
    expect(reader.bufferedBytes).to.equal(0);
  });

  it('copies each byte of a large bulk string a bounded number of times, however small the chunks', () => {
    const bulkBytes = 500_000;
    const chunkBytes = 10;
    const moved = countCopiedBytes(() => {
      const reader = new RequestReader(maxBulkBytes);
      readText(`*1\r\n$${bulkBytes}\r\n`, reader);
      const chunk = Buffer.alloc(chunkBytes, 'x');
      for (let sent = 0; sent < bulkBytes; sent += chunkBytes) {
        expect(reader.next()).to.equal(undefined);
        reader.push(chunk);
      }
      expect(readText('\r\n', reader).requests[0]?.[0]).to.have.length(bulkBytes);
    });
    expect(moved).to.be.below(4 * bulkBytes);
  });
});

/** Returns the number of bytes that `work` copies with `Buffer.copy` and `Uint8Array.set`. */
function countCopiedBytes(work: () => void): number {
  const { copy } = Buffer.prototype;
  const { set } = Uint8Array.prototype;
  let moved = 0;
  Buffer.prototype.copy = function (this: Buffer, ...args: Parameters<typeof copy>): number {
    const count = copy.apply(this, args);
    moved += count;
    return count;
  };
  Uint8Array.prototype.set = function (source, offset) {
    moved += source.length;
    set.call(this, source, offset);
  };
  try {
    work();
  } finally {
    Buffer.prototype.copy = copy;
    Uint8Array.prototype.set = set;
  }
  return moved;
}
