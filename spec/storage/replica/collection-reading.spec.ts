import { expect } from 'chai';
import { noop } from '../../../lib/base/later.ts';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import { elementKinds } from '../../../lib/storage/engine/element-keys.ts';
import { noActors } from '../../../lib/storage/records/actor-rule.ts';
import { elementRecordKey } from '../../../lib/storage/records/place.ts';
import { computeRecordStatus } from '../../../lib/storage/records/standing.ts';
import { encodeRecordRow } from '../../../lib/storage/records/stored-record.ts';
import { Collection } from '../../../lib/storage/replica/collections/collection.ts';
import { CollectionLoader } from '../../../lib/storage/replica/collections/collection-reading.ts';
import { placeOf, ReplicaRig } from './replica-rig.ts';

describe('CollectionLoader', () => {
  it('applies writes made during a load incrementally and in order', async () => {
    const rig = await ReplicaRig.started(1);
    const head = placeOf('hash');
    const collection = new Collection(0);
    const fields = collection.of(elementKinds.hash);
    let stamp = 0;
    const write = (name: string, value: string): void => {
      stamp += 1;
      const place = elementRecordKey(head, 'hash', name);
      const dot = { actor: 8, stamp };
      const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from(value))] };
      const stored = { ...computeRecordStatus(record, 0), localActors: noActors, record };
      const row = encodeRecordRow(place.storageKey, stored, rig.time.system().hashes.crc32);
      reading.elementChanged(place, row, undefined);
    };
    let takenInSteps = 0;
    const runInSlices = async (steps: Iterable<void>): Promise<void> => {
      for (const _ of steps) {
        takenInSteps = fields.size;
        if (takenInSteps === 2000) for (const name of ['0', '2999']) write(name, 'later');
      }
    };
    const ports = { runInSlices, onLargeLoad: noop, onCorruption: noop };
    const reading = new CollectionLoader(rig.store, ports, head, collection);
    const read = reading.read([]);
    for (let name = 0; name < 3000; name += 1) write(`${name}`, 'first');
    expect(await rig.run(read)).to.equal(collection);
    expect(takenInSteps).to.equal(3000);
    const values = ['0', '1', '2999'].map((name) => fields.get(name));
    expect(values).to.deep.equal(['later', 'first', 'later']);
    await rig.end();
  });
});
