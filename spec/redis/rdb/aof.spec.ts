import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { parseManifest } from '../../../lib/commands/load/aof-manifest.ts';
import { AofReader } from '../../../lib/redis/rdb/aof-reader.ts';
import { DumpFileReader } from '../../../lib/redis/rdb/dump-file.ts';
import { encodeRequest } from '../../support/raw-client.ts';
import { root } from '../../support/root.ts';

const word = fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes));
const command = fc.array(word, { minLength: 2, maxLength: 4 });

/** Encodes multiple commands as a transaction, and an empty list as an annotation. */
function encode(commands: readonly Buffer[][]): Buffer {
  if (commands.length === 0) return Buffer.from('#TS:1700000000\r\n');
  const requests = commands.length > 1 ? [['MULTI'], ...commands, ['exec']] : commands;
  return Buffer.concat(requests.map((args) => encodeRequest(...args)));
}

async function fuzz(valid: Buffer, parse: (bytes: Buffer) => unknown): Promise<void> {
  const edits = fc.array(fc.tuple(fc.nat(valid.length - 1), fc.nat(255)), { maxLength: 4 });
  await fc.assert(
    fc.property(edits, (changes) => {
      const damaged = Buffer.from(valid);
      for (const [at, byte] of changes) damaged[at] = byte;
      try {
        parse(damaged);
      } catch (error) {
        expect(error).to.be.instanceOf(CodecError);
      }
    }),
    { numRuns: 300 },
  );
}

describe('AofReader', () => {
  it('yields exactly the complete commands and transactions, wherever the file is cut', () =>
    fc.assert(
      fc.property(
        fc.array(fc.array(command, { maxLength: 3 })),
        fc.nat(),
        fc.integer({ min: 1, max: 99 }),
        (groups, cut, step) => {
          const whole = Buffer.concat(groups.map(encode));
          const file = whole.subarray(0, cut % (whole.length + 1));
          const reader = new AofReader();
          const found: (readonly Buffer[])[] = [];
          for (let at = 0; at < file.length; at += step) {
            for (const { args } of reader.take(file.subarray(at, at + step))) found.push(args);
          }
          const bytesOf = (count: number) =>
            Buffer.concat(groups.slice(0, count).map(encode)).length;
          const complete = groups.filter((_, at) => bytesOf(at + 1) <= file.length);
          expect(found).to.deep.equal(complete.flat());
          expect(reader.incompleteBytes).to.equal(file.length - bytesOf(complete.length));
        },
      ),
    ));

  it('rejects malformed commands', () => {
    for (const text of ['SET a 1\r\n', '*0\r\n', '*1\r\n$-1\r\n', '*1\r\n$1\r\nab\r\n', '\0\0']) {
      expect(() => [...new AofReader().take(Buffer.from(text))], text).to.throw(CodecError);
    }
  });

  it('fails only with a CodecError on damaged input', async () => {
    const set = ['SET', 'key', 'value'].map((text) => Buffer.from(text));
    await fuzz(Buffer.concat([encode([]), encode([set, set])]), (bytes) => [
      ...new AofReader().take(bytes),
    ]);
  });
});

describe('parseManifest', () => {
  const manifest = Buffer.from(
    '# note\nfile old seq 1 type h\ntype i seq 2 file "a \\xc3\\xa0" startoffset 0\nfile b seq 2 type b\n',
  );

  it('lists the base first, unquotes names and omits history', () => {
    expect(parseManifest(manifest)).to.deep.equal(['b', 'a à']);
  });

  it('rejects paths, a second base, unordered files and incomplete lines', () => {
    for (const text of [
      '',
      'file ../a seq 1 type b',
      'file a seq 1 type b\nfile b seq 2 type b',
      'file a seq 2 type i\nfile b seq 1 type i',
      'file a seq 1',
    ]) {
      expect(() => parseManifest(Buffer.from(text)), text).to.throw(CodecError);
    }
  });

  it('fails only with a CodecError on damaged input', () => fuzz(manifest, parseManifest));
});

describe('DumpFileReader', () => {
  for (const server of ['redis-8.8', 'valkey-9.1']) {
    it(`fails only with a CodecError on a damaged dump of ${server}`, async () => {
      const file = readFileSync(join(root, 'spec/redis/rdb/fixtures', server, 'dump/dump.rdb'));
      await fuzz(file, (bytes) => [...new DumpFileReader().take(bytes)]);
    });
  }
});
