import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { ClassicLevel } from 'classic-level';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import { type StorageHarness, storageContract } from '../../contract/storage-contract.ts';
import { storeContract } from '../../contract/store-contract.ts';
import { silentLog } from '../../support/logs.ts';

async function levelHarness(): Promise<StorageHarness & { readonly directory: string }> {
  const directory = await mkdtemp(join(tmpdir(), 'redynamo-'));
  const system = createRealSystem(silentLog);
  const storage = new LevelStorage(join(directory, 'data'), system);
  return {
    directory,
    storage,
    other: new LevelStorage(join(directory, 'data'), system),
    system,
    run: async (work) => work,
    end: async () => {
      await storage.close();
      await rm(directory, { recursive: true });
    },
  };
}

storageContract('LevelStorage', levelHarness);
storeContract('LevelStorage', levelHarness);

describe('LevelStorage on a slow disk', () => {
  it('reads asynchronously from a slow disk unless the read is urgent', async () => {
    const { directory, system, end } = await levelHarness();
    let nowMs = 0;
    const clock = { wallMs: () => 0, cpuMs: () => 0, monotonicMs: () => nowMs++ };
    const storage = new LevelStorage(join(directory, 'slow'), { ...system, clock });
    const key = Buffer.from('key');
    try {
      await storage.open();
      await storage.batch([{ key, row: key }], false);
      const usual = Array.from({ length: 20 }, () => storage.get(key));
      const urgent = Array.from({ length: 20 }, () => storage.get(key, true));
      await Promise.all(usual);
      expect(usual.at(-1)).to.be.a('promise');
      expect(urgent).to.deep.equal(Array(20).fill(key));
    } finally {
      await storage.close();
      await end();
    }
  });
});

describe('LevelStorage with empty rows', () => {
  it('stores an empty row as one byte to avoid a memory leak in the LevelDB binding', async () => {
    const harness = await levelHarness();
    const key = Buffer.from('a');
    await harness.storage.open();
    await harness.storage.batch([{ key, row: Buffer.alloc(0) }], false);
    expect(await harness.storage.get(key)).to.have.length(0);
    const { directory } = harness;
    await harness.storage.close();
    const level = new ClassicLevel<Buffer, Buffer>(join(directory, 'data', 'level'), {
      keyEncoding: 'buffer',
      valueEncoding: 'buffer',
    });
    expect(await level.get(key)).to.have.length(1);
    await level.close();
    await harness.end();
  });
});
