import { expect } from 'chai';
import { type StorageHarness, storageContract } from '../contract/storage-contract.ts';
import { storeContract } from '../contract/store-contract.ts';
import { SimStorage } from './sim-storage.ts';
import { VirtualTime } from './virtual-time.ts';

async function createHarness(): Promise<StorageHarness> {
  const time = new VirtualTime(1);
  const storage = new SimStorage(time.timers(), time.random);
  return {
    storage,
    other: storage,
    system: time.system(),
    run: (work) => time.run(work),
    end: async () => undefined,
  };
}

storageContract('SimStorage', createHarness);
storeContract('SimStorage', createHarness);

describe('a simulated disk', () => {
  it('copies its current rows and files to a disk that later writes do not affect', async () => {
    const time = new VirtualTime(2);
    const [disk, copy] = [1, 2].map(() => new SimStorage(time.timers(), time.random));
    if (disk === undefined || copy === undefined) throw new Error('expected two disks');
    const [key, later] = [Buffer.from('dkey'), Buffer.from('dlater')];
    await time.run(disk.open());
    await time.run(disk.batch([{ key, row: Buffer.from('row') }], false));
    await time.run(disk.files.write('marker', Buffer.from('nonce'), true));
    copy.copyFrom(disk);
    await time.run(disk.batch([{ key: later, row: Buffer.from('row') }], true));
    expect((await time.run(copy.open())).created).to.equal(false);
    expect([...copy.rows.keys()]).to.deep.equal(['dkey']);
    expect(String(await time.run(copy.files.read('marker')))).to.equal('nonce');
  });
});
