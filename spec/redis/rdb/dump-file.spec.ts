import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { encodeDump, encodeLibraryDump } from '../../../lib/redis/rdb/dump.ts';
import {
  type DumpedKey,
  DumpFileReader,
  DumpFileWriter,
  type DumpPart,
  isOwnDumpFile,
} from '../../../lib/redis/rdb/dump-file.ts';

const bytes = fc.uint8Array({ maxLength: 300 }).map((given) => Buffer.from(given));
const key: fc.Arbitrary<DumpedKey> = fc.record({
  db: fc.integer({ min: 0, max: 300 }),
  key: bytes,
  expireAtMs: fc.oneof(fc.constant(0), fc.integer({ min: 1, max: 2 ** 45 })),
  dump: bytes.map((value) => encodeDump({ type: 'string', bytes: value })),
});
const dataset = fc.array(key, { maxLength: 20 });
const library = encodeLibraryDump([Buffer.from('#!lua name=a\n')]);

function buildFile(keys: readonly DumpedKey[]): Buffer {
  const writer = new DumpFileWriter();
  const header = [writer.header('1.2.3', 1e12), writer.libraries(library)];
  return Buffer.concat([...header, ...keys.map((one) => writer.key(one)), writer.end()]);
}

function read(file: Buffer, pieceBytes = 100): readonly DumpPart[] {
  const reader = new DumpFileReader();
  const parts: DumpPart[] = [];
  for (let at = 0; at < file.length; at += pieceBytes) {
    parts.push(...reader.take(file.subarray(at, at + pieceBytes)));
  }
  return [...parts, ...reader.finish()];
}

describe('RDB file', () => {
  it('round-trips any dataset regardless of how the input is split', () =>
    fc.assert(
      fc.property(dataset, fc.integer({ min: 1, max: 500 }), (keys, pieceBytes) => {
        expect(read(buildFile(keys), pieceBytes)).to.deep.equal([{ library }, ...keys]);
      }),
      { seed: 1 },
    ));

  it('rejects a file that is truncated or has any corrupt byte', () =>
    fc.assert(
      fc.property(dataset, fc.nat(), fc.integer({ min: 1, max: 255 }), (keys, at, by) => {
        const file = buildFile(keys);
        const offset = at % file.length;
        expect(() => read(file.subarray(0, offset)), 'truncated').to.throw(CodecError);
        file[offset] = (file[offset] as number) ^ by;
        expect(() => read(file), 'damaged').to.throw(CodecError);
      }),
      { seed: 1 },
    ));

  it('reads the newest supported Redis and Valkey versions and rejects later ones', () => {
    const readWithHeader = (header: string): (() => readonly DumpPart[]) => {
      const file = buildFile([]);
      file.write(header, 'latin1');
      return () => read(Buffer.concat([file.subarray(0, -8), Buffer.alloc(8)]));
    };
    for (const header of ['REDIS0014', 'VALKEY080']) {
      expect(readWithHeader(header)(), header).to.deep.equal([{ library }]);
    }
    for (const header of ['REDIS0079', 'VALKEY999']) {
      expect(readWithHeader(header), header).to.throw(CodecError, 'unsupported RDB version');
    }
    expect(readWithHeader('VALKYRIES')).to.throw(CodecError, 'not a Redis or Valkey dump');
  });

  it('detects whether a file was written by this server', () => {
    expect(isOwnDumpFile(buildFile([]))).to.equal(true);
    expect(isOwnDumpFile(Buffer.from('REDIS0010\xfa\x09redis-ver\x057.0.0', 'latin1'))).to.equal(
      false,
    );
    expect(isOwnDumpFile(Buffer.from('REDIS'))).to.equal(false);
  });
});
