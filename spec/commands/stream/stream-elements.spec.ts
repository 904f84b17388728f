import { expect } from 'chai';
import fc from 'fast-check';
import * as form from '../../../lib/commands/stream/stream-elements.ts';
import { idOf } from '../../../lib/commands/stream/stream-id.ts';

const id = fc
  .tuple(fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }), fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }))
  .map(([ms, sequence]) => idOf(ms, sequence));
const count = fc.maxSafeNat();
const bytes = fc.uint8Array({ maxLength: 300 }).map((given) => Buffer.from(given));
const name = bytes.map((given) => given.toString('latin1'));
/** Names that are prefixes of one another. */
const closeName = fc.constantFrom(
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
  it('round-trips metadata, groups, consumers, pending entries and entries', () => {
    fc.assert(
      fc.property(
        id,
        id,
        count,
        name,
        name,
        fc.array(bytes),
        (a, b, number, one, other, fields) => {
          const facts = { lastId: a, maxDeletedId: b, removed: number };
          expect(form.readFacts(form.factsValue(facts))).to.deep.equal(facts);
          for (const entriesRead of [undefined, 0, Math.floor(number / 2)]) {
            const group = { lastId: a, entriesRead };
            expect(form.readGroup(form.groupValue(group))).to.deep.equal(group);
          }
          expect(form.readConsumer(form.consumerValue(number))).to.equal(number);
          const pending = { id: a, consumer: other, deliveredAtMs: number, deliveries: 7 };
          expect(form.readPending(form.pendingValue(one, pending))).to.deep.equal(pending);
          const read = form.readEntry(form.entryValue(a, fields));
          expect(read.map((field) => field.toString('hex'))).to.deep.equal(
            fields.map((field) => field.toString('hex')),
          );
        },
      ),
    );
  });

  it('keeps the element ranges of groups and consumers disjoint, even if their names share a prefix', () => {
    fc.assert(
      fc.property(closeName, closeName, closeName, closeName, id, (group, consumer, a, b, at) => {
        const isIn = (prefix: string, text: string): boolean =>
          text >= prefix && text < form.behind(prefix);
        const pending = { id: at, consumer: b, deliveredAtMs: 1, deliveries: 1 };
        expect(isIn(form.pendingOf(group), form.pendingOf(a) + at)).to.equal(group === a);
        expect(isIn(form.consumersOf(group), form.consumersOf(a) + b)).to.equal(group === a);
        expect(
          isIn(form.pendingOfConsumer(group, consumer), form.pendingValue(a, pending)),
        ).to.equal(group === a && consumer === b);
        expect(isIn(form.entries, form.entryName(at))).to.equal(true);
        for (const other of [form.factsName, form.groupName(a), form.pendingOf(a) + at]) {
          expect(other < form.entries).to.equal(true);
        }
      }),
      { numRuns: 500 },
    );
  });

  it('wakes blocked clients only when an entry is added or a group is deleted', () => {
    const awaited = (isThere: boolean): readonly string[] =>
      [
        form.entryName(idOf(1n, 0n)),
        form.factsName,
        form.groupName('g'),
        form.pendingOf('g'),
      ].filter((name) =>
        form.isAwaited({ kind: 'stream', name: Buffer.from(name, 'latin1') }, isThere),
      );
    expect(awaited(true)).to.deep.equal([form.entryName(idOf(1n, 0n))]);
    expect(awaited(false)).to.deep.equal([form.groupName('g')]);
    expect(form.isAwaited({ kind: 'list', name: Buffer.of(1) }, true)).to.equal(true);
    expect(form.isAwaited({ kind: 'list', name: Buffer.of(1) }, false)).to.equal(false);
  });

  it('rejects an element written in the format of a later release', () => {
    expect(() => form.readEntry('\x7fabc')).to.throw('uses the format of a later release');
  });

  it('encodes elements in the documented, backward-compatible byte layout', () => {
    const first = idOf(1n, 2n);
    const hex = (text: string): string => Buffer.from(text, 'latin1').toString('hex');
    const idHex = '00000000000000010000000000000002';
    const zero = '0'.repeat(32);
    const seven = '00000000000007';
    const facts = { lastId: first, maxDeletedId: idOf(0n, 0n), removed: 7 };
    const pending = { id: first, consumer: 'c', deliveredAtMs: 7, deliveries: 7 };
    expect(hex(form.factsName)).to.equal('01');
    expect(hex(form.factsValue(facts))).to.equal(`01${idHex}${zero}${seven}`);
    expect(hex(form.groupName('g'))).to.equal('0267');
    expect(hex(form.groupValue({ lastId: first, entriesRead: 6 }))).to.equal(`02${idHex}${seven}`);
    expect(hex(`${form.consumersOf('g')}c`)).to.equal('03016763');
    expect(hex(form.consumerValue(7))).to.equal(`03${seven}`);
    expect(hex(form.pendingOf('g') + first)).to.equal(`040167${idHex}`);
    expect(hex(form.pendingValue('g', pending))).to.equal(`0401670163${idHex}${seven}${seven}`);
    expect(hex(form.entryName(first))).to.equal(`80${idHex}`);
    const fields = [Buffer.from('f'), Buffer.from('vw')];
    expect(hex(form.entryValue(first, fields))).to.equal('80000000000001' + '0166' + '027677');
  });
});
