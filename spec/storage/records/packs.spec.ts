import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { mergeRecords, plainSibling, siblingKind } from '../../../lib/model/causal/record.ts';
import { decodeRecord, encodeRecord } from '../../../lib/model/causal/record-codec.ts';
import { elementKinds } from '../../../lib/storage/engine/element-keys.ts';
import {
  activeSnapshots,
  encodeCollectionMeta,
} from '../../../lib/storage/records/base-snapshots.ts';
import { activePacks, packedRecord } from '../../../lib/storage/records/packed-elements.ts';
import { createPack, type Pack, PackCursor } from '../../../lib/storage/records/packs.ts';

const { hash, set } = elementKinds;
const dotOf = (actor: number) => ({ actor, timestamp: 1000 + actor });
const fields = [
  { name: 'z', value: '1' },
  { name: '', value: '\xff'.repeat(200) },
  { name: 'a', value: '' },
];
const packs = [
  createPack(dotOf(2), hash, fields),
  createPack(dotOf(3), hash, [{ name: 'z', value: '2' }]),
];
const bytes = encodeCollectionMeta(hash, [dotOf(4)], packs);
const record = {
  vv: [dotOf(1)],
  siblings: [{ ...plainSibling(dotOf(1), bytes), kind: siblingKind.collection }],
};

function elementsOf(pack: Pack) {
  const elements: typeof fields = [];
  for (const cursor = new PackCursor(pack); cursor.next();)
    elements.push({ name: cursor.name, value: cursor.value });
  return elements;
}

describe('packs', () => {
  it('are stored in record format 3, beside snapshots', () => {
    const hex = readFileSync(
      new URL('../../fixtures/packed-record-v3', import.meta.url),
      'utf8',
    ).trim();
    const stored = decodeRecord(Buffer.from(hex, 'hex'));
    expect(hex.slice(0, 2)).to.equal('03');
    expect(activePacks(stored).map(elementsOf)).to.deep.equal([
      fields,
      [{ name: 'z', value: '2' }],
    ]);
    expect(activeSnapshots(stored)).to.deep.equal([dotOf(4)]);
    expect(encodeRecord(record).toString('hex')).to.equal(hex);
  });

  it('have no effect once they are dissolved, even after a merge with an older copy', () => {
    const hex = readFileSync(new URL('../../fixtures/dissolved-pack-v1', import.meta.url), 'utf8');
    const stored = decodeRecord(Buffer.from(hex.trim(), 'hex'));
    for (const one of [stored, mergeRecords(record, stored)])
      expect(activePacks(one).map(({ dot }) => dot)).to.deep.equal([dotOf(3)]);
  });

  it('are rejected in an earlier format', () => {
    const encoded = Buffer.from(encodeRecord(record));
    encoded[0] = 2;
    expect(() => decodeRecord(encoded)).to.throw(CodecError);
  });

  it('stand for concurrent writes of an element that several of them have', () => {
    const valuesOf = (kind: number, name: string) =>
      packedRecord(packs, kind, name).siblings.map((one) => `${one.bytes}`);
    expect(valuesOf(hash, 'z')).to.have.members(['1', '2']);
    expect(valuesOf(hash, 'a')).to.deep.equal(['']);
    expect(valuesOf(hash, 'b')).to.deep.equal([]);
    expect(valuesOf(set, 'z')).to.deep.equal([]);
  });

  it('are dead once the key covers them, or its database is flushed', () => {
    expect(activePacks({ ...record, vv: [dotOf(1), dotOf(2)] })).to.deep.equal([packs[1]]);
    expect(activePacks(record, dotOf(2).timestamp)).to.deep.equal([packs[1]]);
  });
});
