import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { Elements } from '../../../lib/model/collections/elements.ts';
import {
  defaultSegmentLimits,
  findGeneration,
  SegmentedString,
  SegmentReader,
} from '../../../lib/model/strings/segments.ts';

class Store extends Elements {
  constructor() {
    super({ primaryOrder: 'name', sortKeyOf: () => undefined });
  }

  add(name: string, value: string): void {
    this.put(name, value);
  }
}

function create(store: Store, timestamp: number, segmentBytesLog2 = 2): SegmentedString {
  const limits = { ...defaultSegmentLimits, segmentBytesLog2 };
  return SegmentedString.create(store, { actor: 7, timestamp }, limits, noop);
}

function textOf(store: Store): string | undefined {
  const generation = findGeneration(store);
  const reader = generation && new SegmentReader(store, generation, noop);
  return reader?.read(0, reader.length).toString('latin1');
}

describe('a string in segments', () => {
  it('reads like a buffer to which the same writes were applied', async () => {
    const writes = fc.array(fc.tuple(fc.nat(60), fc.uint8Array({ minLength: 1, maxLength: 20 })));
    await fc.assert(
      fc.property(writes, fc.nat(4), fc.nat(80), fc.nat(80), (all, log2, from, count) => {
        const store = new Store();
        const segments = create(store, 1, log2);
        const expected = Buffer.alloc(80);
        let length = 0;
        for (const [offset, bytes] of all) {
          segments.write(offset, Buffer.from(bytes));
          expected.set(bytes, offset);
          length = Math.max(length, offset + bytes.length);
        }
        expect(textOf(store)).to.equal(expected.toString('latin1', 0, length));
        const [start, end] = [Math.min(from, length), Math.min(from + count, length)];
        expect(segments.read(start, end)).to.deep.equal(expected.subarray(start, end));
      }),
    );
  });

  it('stores nothing for the zeros that pad it', () => {
    const store = new Store();
    create(store, 1, 12).write(2 ** 29 - 1, Buffer.from('x'));
    expect(store.size).to.equal(2);
  });

  it('shows only the highest generation that has its anchor', () => {
    const store = new Store();
    create(store, 1).write(0, Buffer.from('the first, long value'));
    create(store, 2).write(0, Buffer.from('second'));
    for (const expected of ['second', 'the first, long value']) {
      expect(textOf(store)).to.equal(expected);
      store.remove(findGeneration(store)?.name ?? '');
    }
    expect(textOf(store)).to.equal(undefined);
  });

  it('keeps the stored form of version 1, and rejects other versions', () => {
    const fixture = new URL('../../fixtures/string-segments-v1.json', import.meta.url);
    const stored = JSON.parse(readFileSync(fixture, 'utf8')) as Record<string, string>;
    const store = new Store();
    const text = (hex: string): string => Buffer.from(hex, 'hex').toString('latin1');
    for (const [name, value] of Object.entries(stored)) store.put(text(name), text(value));
    expect(textOf(store)).to.equal('ab\0\0\0\0\0\0\0cd');
    const written = new Store();
    const segments = create(written, 258);
    segments.write(0, Buffer.from('ab'));
    segments.write(9, Buffer.from('cd'));
    const pairsOf = (all: Store) => [...all].map(({ name, value }) => [name, value]);
    expect(pairsOf(written)).to.deep.equal(pairsOf(store));
    store.put(findGeneration(store)?.name ?? '', '\x02\x02');
    expect(() => textOf(store)).to.throw('unknown version 2');
  });
});
