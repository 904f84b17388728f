import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import * as fc from 'fast-check';
import * as form from '../../../lib/commands/stream/stream-format.ts';
import { createStreamId } from '../../../lib/commands/stream/stream-id.ts';
import { root } from '../../support/root.ts';

const id = fc
  .tuple(fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }), fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }))
  .map(([ms, sequence]) => createStreamId(ms, sequence));
const count = fc.maxSafeNat();
const bytes = fc.uint8Array({ maxLength: 300 }).map((given) => Buffer.from(given));
const name = bytes.map((given) => given.toString('latin1'));
/** Names that are prefixes of one another. */
const similarName = fc.constantFrom(
  '',
  '\0',
  'a',
  'ab',
  'b',
  '\xff',
  '\xff\xff',
  'a\x01',
  'a'.repeat(130),
);

describe('stream storage format', () => {
  it('round-trips metadata, groups, consumers, pending entries and entries', async () => {
    await fc.assert(
      fc.property(
        id,
        id,
        count,
        name,
        name,
        fc.array(bytes),
        (a, b, number, one, other, fields) => {
          const metadata = { lastId: a, maxDeletedId: b, removed: number };
          expect(form.decodeStreamMetadata(form.encodeStreamMetadata(metadata))).to.deep.equal(
            metadata,
          );
          for (const entriesRead of [undefined, 0, Math.floor(number / 2)]) {
            const group = { lastId: a, entriesRead };
            expect(form.decodeGroupState(form.encodeGroupState(group))).to.deep.equal(group);
          }
          for (const activeAtMs of [0, number])
            expect(form.decodeConsumer(form.encodeConsumer(number, activeAtMs))).to.deep.equal({
              seenAtMs: number,
              activeAtMs,
            });
          const pending = { id: a, consumer: other, deliveredAtMs: number, deliveries: 7 };
          expect(form.decodePendingEntry(form.encodePendingEntry(one, pending))).to.deep.equal(
            pending,
          );
          const read = form.decodeStreamEntry(form.encodeStreamEntry(a, fields));
          expect(read.map((field) => field.toString('hex'))).to.deep.equal(
            fields.map((field) => field.toString('hex')),
          );
        },
      ),
    );
  });

  it('keeps the element ranges of groups and consumers disjoint, even if their names share a prefix', async () => {
    await fc.assert(
      fc.property(
        similarName,
        similarName,
        similarName,
        similarName,
        id,
        (group, consumer, a, b, at) => {
          const isIn = (prefix: string, text: string): boolean =>
            text >= prefix && text < form.prefixUpperBound(prefix);
          const pending = { id: at, consumer: b, deliveredAtMs: 1, deliveries: 1 };
          expect(isIn(form.groupPendingPrefix(group), form.groupPendingPrefix(a) + at)).to.equal(
            group === a,
          );
          expect(isIn(form.consumerPrefix(group), form.consumerPrefix(a) + b)).to.equal(
            group === a,
          );
          expect(
            isIn(form.consumerPendingPrefix(group, consumer), form.encodePendingEntry(a, pending)),
          ).to.equal(group === a && consumer === b);
          expect(isIn(form.entryPrefix, form.entryElementName(at))).to.equal(true);
          for (const other of [
            form.streamMetadataName,
            form.groupElementName(a),
            form.groupPendingPrefix(a) + at,
          ]) {
            expect(other < form.entryPrefix).to.equal(true);
          }
        },
      ),
      { numRuns: 500 },
    );
  });

  it('wakes blocked clients only when an entry is added or a group is deleted', () => {
    const wakingNames = (exists: boolean): readonly string[] =>
      [
        form.entryElementName(createStreamId(1n, 0n)),
        form.streamMetadataName,
        form.groupElementName('g'),
        form.groupPendingPrefix('g'),
      ].filter((name) =>
        form.wakesBlockedClients({ kind: 'stream', name: Buffer.from(name, 'latin1') }, exists),
      );
    expect(wakingNames(true)).to.deep.equal([form.entryElementName(createStreamId(1n, 0n))]);
    expect(wakingNames(false)).to.deep.equal([form.groupElementName('g')]);
    expect(form.wakesBlockedClients({ kind: 'list', name: Buffer.of(1) }, true)).to.equal(true);
    expect(form.wakesBlockedClients({ kind: 'list', name: Buffer.of(1) }, false)).to.equal(false);
  });

  it('reads and writes version 1 of origins, delivery histories and metadata deltas', () => {
    const fixture = JSON.parse(
      readFileSync(`${root}/spec/fixtures/stream-elements-v1.json`, 'utf8'),
    );
    const stored = (field: string): string => Buffer.from(fixture[field], 'hex').toString('latin1');
    const last = createStreamId(3n, 4n);
    const origin = { writer: 258, after: createStreamId(1n, 2n) };
    const fields = [Buffer.from('f'), Buffer.from('v')];
    const history = { startId: origin.after, ranges: [{ ...origin, last }] };
    const group = { lastId: last, entriesRead: 1, history };
    expect(form.decodeEntryOrigin(stored('entry'))).to.deep.equal(origin);
    expect(form.decodeStreamEntry(stored('entry'))).to.deep.equal(fields);
    expect(form.encodeStreamEntry(last, fields, origin)).to.equal(stored('entry'));
    expect(form.decodeGroupState(stored('group'))).to.deep.equal(group);
    expect(form.encodeGroupState(group)).to.equal(stored('group'));
    expect(form.metadataDeltaName(258)).to.equal(stored('deltaName'));
    const nextVersion = [...stored('group')].with(24, '\x02').join('');
    expect(() => form.decodeGroupState(nextVersion)).to.throw('format of a later release');
  });

  it('rejects an element written in the format of a later release', () => {
    expect(() => form.decodeStreamEntry('\x7fabc')).to.throw('uses the format of a later release');
  });

  it('encodes elements in the documented, backward-compatible byte layout', () => {
    const first = createStreamId(1n, 2n);
    const hex = (text: string): string => Buffer.from(text, 'latin1').toString('hex');
    const idHex = '00000000000000010000000000000002';
    const zero = '0'.repeat(32);
    const seven = '00000000000007';
    const metadata = { lastId: first, maxDeletedId: createStreamId(0n, 0n), removed: 7 };
    const pending = { id: first, consumer: 'c', deliveredAtMs: 7, deliveries: 7 };
    expect(hex(form.streamMetadataName)).to.equal('01');
    expect(hex(form.encodeStreamMetadata(metadata))).to.equal(`01${idHex}${zero}${seven}`);
    expect(hex(form.groupElementName('g'))).to.equal('0267');
    expect(hex(form.encodeGroupState({ lastId: first, entriesRead: 6 }))).to.equal(
      `02${idHex}${seven}`,
    );
    expect(hex(`${form.consumerPrefix('g')}c`)).to.equal('03016763');
    expect(hex(form.encodeConsumer(7))).to.equal(`03${seven}`);
    expect(hex(form.groupPendingPrefix('g') + first)).to.equal(`040167${idHex}`);
    expect(hex(form.encodePendingEntry('g', pending))).to.equal(
      `0401670163${idHex}${seven}${seven}`,
    );
    expect(hex(form.entryElementName(first))).to.equal(`80${idHex}`);
    const fields = [Buffer.from('f'), Buffer.from('vw')];
    expect(hex(form.encodeStreamEntry(first, fields))).to.equal(
      '80000000000001' + '0166' + '027677',
    );
  });
});
