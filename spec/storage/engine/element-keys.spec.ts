import { expect } from 'chai';
import * as fc from 'fast-check';
import { StoreError } from '../../../lib/base/errors.ts';
import {
  collectionKeyOf,
  type ElementKind,
  elementKey,
  elementKinds,
  elementRange,
  isElementKey,
  parseElementKey,
} from '../../../lib/storage/engine/element-keys.ts';
import {
  dataKey,
  keySuccessor,
  nodeMetadataKey,
  parseDataKey,
} from '../../../lib/storage/engine/keys.ts';
import type { KeyRange } from '../../../lib/storage/engine/storage.ts';

/** Generates names from a small alphabet, so that one is often a prefix of another. */
const bytesUpTo = (maxLength: number) =>
  fc
    .array(fc.constantFrom(0, 1, 2, 0x7f, 0xfe, 0xff), { maxLength })
    .map((array) => Buffer.from(array));
const name = fc.oneof(bytesUpTo(3), bytesUpTo(200));
const kind = fc.constantFrom(...(Object.keys(elementKinds) as ElementKind[]));
const location = fc.record({
  slot: fc.constantFrom(0, 1, 16383),
  hash32: fc.constantFrom(0, 1, 2 ** 32 - 1),
  db: fc.constantFrom(0, 1, 255),
});
const collectionKey = fc.tuple(location, name).map(([where, key]) => dataKey(where, key));
const inside = (key: Buffer, { from, to }: KeyRange): boolean =>
  Buffer.compare(from, key) <= 0 && Buffer.compare(key, to) < 0;

describe('element key encoding', () => {
  it('round-trips the collection key, element kind and element name', async () => {
    await fc.assert(
      fc.property(location, name, kind, name, (where, key, of, element) => {
        const parentKey = dataKey(where, key);
        const encoded = elementKey(parentKey, of, element);
        expect(parseElementKey(encoded)).to.deep.equal({ kind: of, name: element });
        expect(parseDataKey(encoded)).to.deep.include({ ...where, key });
        expect(collectionKeyOf(encoded).equals(parentKey)).to.equal(true);
        expect([isElementKey(encoded), isElementKey(parentKey)]).to.deep.equal([true, false]);
      }),
    );
  });

  it('places an element only in the key range of its own collection and kind', async () => {
    await fc.assert(
      fc.property(
        collectionKey,
        collectionKey,
        kind,
        kind,
        name,
        (one, other, of, queriedKind, element) => {
          const encoded = elementKey(one, of, element);
          const isOwn = one.equals(other);
          expect(inside(encoded, elementRange(other))).to.equal(isOwn);
          expect(inside(encoded, elementRange(other, queriedKind))).to.equal(
            isOwn && of === queriedKind,
          );
          expect(inside(other, elementRange(one))).to.equal(false);
        },
      ),
    );
  });

  it('sorts element keys bytewise by element name', async () => {
    await fc.assert(
      fc.property(collectionKey, kind, name, name, (of, which, a, b) => {
        const order = Buffer.compare(a, b);
        const encoded = elementKey(of, which, a);
        expect(Buffer.compare(encoded, elementKey(of, which, b))).to.equal(order);
        expect(inside(encoded, elementRange(of, which, { from: b }))).to.equal(order >= 0);
        expect(inside(encoded, elementRange(of, which, { from: keySuccessor(b) }))).to.equal(
          order > 0,
        );
        expect(inside(encoded, elementRange(of, which, { to: b }))).to.equal(order < 0);
      }),
    );
  });

  it('encodes element keys in the documented on-disk format', () => {
    const of = dataKey({ slot: 0x0102, hash32: 0x0a0b0c0d, db: 5 }, Buffer.from('kk'));
    const encoded = Object.keys(elementKinds).map((each) =>
      elementKey(of, each as ElementKind, Buffer.from('n')).toString('hex', of.length),
    );
    expect(encoded).to.deep.equal(['016e', '026e', '036e', '046e', '056e', '076e']);
  });

  it('rejects a malformed element key as corrupt', () => {
    const of = dataKey({ slot: 1, hash32: 2, db: 3 }, Buffer.from('key'));
    for (const bad of [
      of,
      Buffer.concat([of, Buffer.of(99)]),
      nodeMetadataKey('a name long enough'),
    ]) {
      expect(() => parseElementKey(bad)).to.throw(StoreError);
    }
  });
});
