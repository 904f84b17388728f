import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { crc64Of } from '../../../lib/redis/rdb/crc64.ts';
import { decodeDump, encodeDump, isValidDump } from '../../../lib/redis/rdb/dump.ts';
import { ListpackWriter } from '../../../lib/redis/rdb/listpack-writer.ts';
import { type EntryId, lowestEntryId, type RdbValue } from '../../../lib/redis/rdb/value.ts';
import { dumpPayload, rdbString } from './old-encodings.ts';

const text = fc.oneof(
  fc.string({ maxLength: 70 }).map((found) => Buffer.from(found).toString('latin1')),
  fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }).map(String),
  fc.constantFrom('', '-0', '007', '\0\xff', 'x'.repeat(5000), 'y'.repeat(20_000)),
);
const nonEmpty = { minLength: 1, maxLength: 20 };
const id: fc.Arbitrary<EntryId> = fc
  .uint8Array({ minLength: 16, maxLength: 16 })
  .map((bytes) => Buffer.from(bytes).toString('latin1'));
const names = fc.uniqueArray(text, nonEmpty);
const instant = fc.integer({ min: 0, max: 2 ** 45 });

const stream: fc.Arbitrary<RdbValue> = fc
  .record({
    ids: fc.uniqueArray(id, { maxLength: 20 }),
    fields: fc.array(fc.array(text, { minLength: 1, maxLength: 3 }), nonEmpty),
    groups: fc.uniqueArray(text, { maxLength: 3 }),
    consumers: fc.uniqueArray(text, { minLength: 1, maxLength: 3 }),
    pending: fc.uniqueArray(id, { maxLength: 5 }),
    deliveredAtMs: instant,
    removed: fc.nat(1000),
    entriesRead: fc.option(fc.nat(), { nil: undefined }),
  })
  .map((given) => {
    const ids = given.ids.toSorted();
    const entries = ids.map((one, at) => {
      const fields = given.fields[at % given.fields.length] ?? [];
      return { id: one, fields: fields.flatMap((field) => [field, `${at}`]).map(bytes) };
    });
    return {
      type: 'stream',
      entries,
      lastId: ids.at(-1) ?? lowestEntryId,
      maxDeletedId: ids[0] ?? lowestEntryId,
      entriesAdded: ids.length + given.removed,
      groups: given.groups.map((name) => ({
        name,
        lastId: ids[0] ?? lowestEntryId,
        entriesRead: given.entriesRead,
        consumers: given.consumers.map((one) => ({
          name: one,
          seenAtMs: given.deliveredAtMs,
        })),
        // Pending entries are decoded grouped by consumer, so use a single consumer.
        pending: given.pending.map((one) => ({
          id: one,
          consumer: given.consumers[0] ?? '',
          deliveredAtMs: given.deliveredAtMs,
          deliveries: given.removed,
        })),
      })),
    };
  });

const value: fc.Arbitrary<RdbValue> = fc.oneof(
  text.map((found) => ({ type: 'string', bytes: bytes(found) }) as const),
  fc.array(text, nonEmpty).map((items) => ({ type: 'list', items }) as const),
  names.map((members) => ({ type: 'set', members }) as const),
  names.map((all) => ({ type: 'hash', fields: all.map((name) => [name, name] as const) }) as const),
  fc.tuple(names, fc.double({ noNaN: true })).map(([all, score]) => {
    return {
      type: 'sortedSet',
      members: all.map((name, at) => [name, score + at] as const),
    } as const;
  }),
  stream,
);

function bytes(found: string): Buffer {
  return Buffer.from(found, 'latin1');
}

describe('DUMP payload', () => {
  it('computes the same CRC-64 as Redis', () => {
    expect(crc64Of(Buffer.from('123456789')).toString('hex')).to.equal('cad9b8c414d9c6e9');
  });

  it('round-trips values of every type', async () => {
    await fc.assert(
      fc.property(value, (before) => {
        const dump = encodeDump(before);
        expect(isValidDump(dump)).to.equal(true);
        expect(decodeDump(dump)).to.deep.equal(before);
      }),
      { numRuns: 300 },
    );
  });

  it('detects truncation and any single corrupt byte', async () => {
    await fc.assert(
      fc.property(value, fc.nat(), fc.integer({ min: 1, max: 255 }), (before, offset, change) => {
        const dump = encodeDump(before);
        const at = offset % dump.length;
        expect(isValidDump(dump.subarray(0, at))).to.equal(false);
        dump[at] = (dump[at] ?? 0) ^ change;
        expect(isValidDump(dump)).to.equal(false);
      }),
      { numRuns: 200 },
    );
  });

  it('fails only with a CodecError on a malformed body with a valid checksum', async () => {
    const types = fc.constantFrom(0, 1, 2, 3, 4, 5, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 21);
    const damaged = fc.tuple(value, fc.nat(), fc.nat(255)).map(([before, offset, byte]) => {
      const body = encodeDump(before).subarray(1, -10);
      if (body.length > 0) body[offset % body.length] = byte;
      return body;
    });
    const body = fc.oneof(fc.uint8Array({ maxLength: 40 }).map(Buffer.from), damaged);
    await fc.assert(
      fc.property(types, body, (type, found) => {
        try {
          decodeDump(dumpPayload(type, Buffer.from(found)));
        } catch (error) {
          if (!(error instanceof CodecError)) throw error;
        }
      }),
      { numRuns: 3000 },
    );
  });

  it('reads the Redis 7.2 encodings for listpack sets and stream consumer active times', () => {
    const set = new ListpackWriter()
      .string(Buffer.from('a'))
      .integer(-5)
      .integer(2 ** 40)
      .done();
    const members = ['a', '-5', String(2 ** 40)];
    expect(decodeDump(dumpPayload(20, rdbString(set), 11))).to.deep.equal({ type: 'set', members });
    const group = [1, 1, 0x67, 0, 0, 0, 0, 1, 1, 0x63, ...Array(16).fill(0), 0];
    const dump = dumpPayload(21, Buffer.from([0, 0, 5, 6, 0, 0, 0, 0, 9, ...group]), 11);
    expect(decodeDump(dump)).to.deep.equal({
      type: 'stream',
      entries: [],
      lastId: `${'\0'.repeat(7)}\x05${'\0'.repeat(7)}\x06`,
      maxDeletedId: lowestEntryId,
      entriesAdded: 9,
      groups: [
        {
          name: 'g',
          lastId: lowestEntryId,
          entriesRead: 0,
          pending: [],
          consumers: [{ name: 'c', seenAtMs: 0 }],
        },
      ],
    });
  });

  /**
   * A stream with two entries: 1-1 was delivered to a consumer, and the other was added by an
   * idempotent producer.
   */
  const latestStream = (pending: string): Buffer =>
    Buffer.from(
      'GwEQAAAAAAAAAAEAAAAAAAAAATU1AAAAEQACAQABAQGBYQIAAQIBAAEAAQEBBAEAAfQoPuCfogEAAAnf/wIBAYFrAo' +
        `F2AgYB/wKBAAABop/gPikAAQEAAAIBAWcBAQEBAAAAAAAAAAEAAAAAAAAAA${pending}`,
      'base64',
    );

  it('clamps out-of-range times and counts in a stream so that it can be dumped again', () => {
    for (const [given, clamped] of [
      [-1, 0],
      [2 ** 62, Number.MAX_SAFE_INTEGER],
    ] as const) {
      const streamWith = (number: number): RdbValue => {
        const delivery = { deliveredAtMs: number, deliveries: Math.max(0, number) };
        const pending = [{ id: lowestEntryId, consumer: 'c', ...delivery }];
        const consumers = [{ name: 'c', seenAtMs: number }];
        const groups = [{ name: 'g', lastId: lowestEntryId, entriesRead: 0, pending, consumers }];
        const ids = { lastId: lowestEntryId, maxDeletedId: lowestEntryId };
        return { type: 'stream', entries: [], ...ids, entriesAdded: 0, groups };
      };
      expect(decodeDump(encodeDump(streamWith(given)))).to.deep.equal(streamWith(clamped));
    }
  });

  it('reads a stream written by Redis 8.8', () => {
    const dump = latestStream(
      'Sk+4J+iAQAAAQEBYyk+4J+iAQAAKT7gn6IBAAABAAAAAAAAAAEAAAAAAAAAAQBAZEBkAQFwAQFpgQAAAaKf4D4pAAEA' +
        'DgAr11gq1DDtkA==',
    );
    expect(isValidDump(dump)).to.equal(true);
    const value = decodeDump(dump);
    expect(value).to.deep.include({ type: 'stream', entriesAdded: 2 });
    expect(value).to.have.nested.property('entries.length', 2);
    expect(value).to.have.nested.property('groups[0].pending[0].consumer', 'c');
  });

  it('names the unsupported type in the error', () => {
    for (const [type, what] of [
      [7, 'module type AAAAAAAAA'],
      [28, 'array'],
      [99, 'the unknown type 99'],
    ] as const) {
      expect(() => decodeDump(dumpPayload(type, Buffer.alloc(9)))).to.throw(CodecError, what);
    }
  });

  it('keeps entries that XNACK released pending, under an unnamed consumer', () => {
    const dump = latestStream(
      'QAAAAAAAAAAAQEBYyk+4J+iAQAAKT7gn6IBAAAAAQAAAAAAAAABAAAAAAAAAAFAZEBkAQFwAQFpgQAAAaKf4D4pAAEA' +
        'DgAai1k7SaGt/w==',
    );
    expect(isValidDump(dump)).to.equal(true);
    expect(decodeDump(dump)).to.have.nested.property('groups[0].pending[0].consumer', '');
  });
});
