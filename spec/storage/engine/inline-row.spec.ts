import { expect } from 'chai';
import {
  childKey,
  damagedSuffix,
  decodeInlineRow,
  encodeInlineRow,
  replaceInline,
} from '../../../lib/storage/engine/inline/inline-row.ts';
import { SeededRandom } from '../../sim/seeded-random.ts';

describe('replacing elements of an inline row', () => {
  const parent = Buffer.from('parent');
  // The names `f1` and `f10` share a prefix, and `f1` and `f11` share an ending.
  const suffixOf = (field: number) => `\x01f${field}`;
  const change = (field: number, row?: Buffer) => ({ key: childKey(parent, suffixOf(field)), row });
  const elementsOf = (length: number) =>
    new Map(Array.from({ length }, (_, at) => [suffixOf(at), Buffer.from(`value ${at}`)]));
  const value = Buffer.from('new');

  it('gives the same bytes as encoding the changed elements', () => {
    for (let seed = 1; seed <= 300; seed += 1) {
      const random = new SeededRandom(seed);
      const elements = elementsOf(1 + random.below(20));
      const row = encodeInlineRow(elements);
      const changes = Array.from({ length: 1 + random.below(6) }, (_, at) => {
        const field = random.below(elements.size);
        const next = Buffer.alloc(random.below(300), at);
        elements.set(suffixOf(field), next);
        return change(field, next);
      });
      expect(replaceInline(row, parent, changes), `seed ${seed}`).to.deep.equal(
        encodeInlineRow(elements),
      );
    }
  });

  it('declines changes that add or delete an element', () => {
    const row = encodeInlineRow(elementsOf(3));
    for (const other of [change(3, value), change(1), change(0)])
      expect(replaceInline(row, parent, [change(0, value), other])).to.equal(undefined);
  });

  it('declines an unparsable row or agrees with the decoder, whichever bit is flipped', () => {
    const intact = encodeInlineRow(elementsOf(4));
    for (let bit = 0; bit < 8 * intact.length; bit += 1) {
      const row = Buffer.from(intact);
      row.writeUInt8(row.readUInt8(bit >> 3) ^ (1 << (bit & 7)), bit >> 3);
      const elements = decodeInlineRow(row);
      const isReplaceable = elements.has(suffixOf(1)) && !elements.has(damagedSuffix);
      const replaced = replaceInline(row, parent, [change(1, value)]);
      expect(replaced && decodeInlineRow(replaced), `bit ${bit}`).to.deep.equal(
        isReplaceable ? elements.set(suffixOf(1), value) : undefined,
      );
    }
  });
});
