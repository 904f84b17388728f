import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { maxBorrowedBytes } from '../../../lib/base/bytes.ts';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { elementKey } from '../../../lib/storage/engine/element-keys.ts';
import { dataKey, familyRange } from '../../../lib/storage/engine/keys.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import { BufferedStorage } from '../../../lib/storage/engine/log/buffered-storage.ts';
import {
  captureErrorCode,
  type StorageHarness,
  storageContract,
} from '../../contract/storage-contract.ts';
import { storeContract } from '../../contract/store-contract.ts';
import { SimStorage } from '../../sim/sim-storage.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { silentLog } from '../../support/logs.ts';

async function levelHarness(): Promise<StorageHarness> {
  const directory = await mkdtemp(join(tmpdir(), 'redynamo-'));
  const system = createRealSystem(silentLog);
  const make = () => new BufferedStorage(new LevelStorage(join(directory, 'data'), system), system);
  const storage = make();
  return {
    storage,
    other: make(),
    system,
    run: async (work) => work,
    end: async () => {
      await storage.close();
      await rm(directory, { recursive: true });
    },
  };
}

async function simHarness(): Promise<StorageHarness> {
  const time = new VirtualTime(7);
  const disk = new SimStorage(time.timers(), time.random);
  const system = time.system(() => true);
  const make = () => new BufferedStorage(disk, system, { bufferBytes: 2 ** 12 });
  return {
    storage: make(),
    other: make(),
    system,
    run: (work) => time.run(work),
    end: async () => {},
  };
}

describe('BufferedStorage reads of recent writes', () => {
  it('serves a row from memory after it commits and until it is flushed', async () => {
    const { storage, run } = await simHarness();
    const key = Buffer.from('a');
    const recent = () => storage.recent(key)?.toString();
    await run(storage.open());
    expect(recent()).to.equal(undefined);
    for (const value of ['1', '2', undefined]) {
      const before = recent();
      const written = storage.batch(
        [{ key, row: value === undefined ? value : Buffer.from(value) }],
        false,
      );
      expect(recent()).to.equal(before);
      await run(written);
      expect(recent()).to.equal(value ?? 'deleted');
    }
    await run(storage.compact({ from: key, to: Buffer.from('b') }));
    expect(recent()).to.equal(undefined);
    await run(storage.close());
  });

  it('leaves buffered elements out of a scan of keys', async () => {
    const { storage, run } = await simHarness();
    const meta = dataKey({ slot: 1, hash32: 7, db: 0 }, Buffer.from('k'));
    const keys = [meta, elementKey(meta, 'hash', 'f')];
    const scan = async (skipsElements: boolean) => {
      const cursor = storage.cursor({ ...familyRange('data'), skipsElements });
      const page = await run(cursor.next(10));
      await cursor.close();
      return page.map(({ key }) => key);
    };
    await run(storage.open());
    await run(
      storage.batch(
        keys.map((key) => ({ key, row: Buffer.from('row') })),
        false,
      ),
    );
    expect([await scan(true), await scan(false)]).to.deep.equal([[meta], keys]);
    await run(storage.close());
  });

  it('never returns a buffer view of a row so large that readers would keep it without copying', async () => {
    const time = new VirtualTime(7);
    const disk = new SimStorage(time.timers(), time.random);
    const system = time.system(() => true);
    const storage = new BufferedStorage(disk, system, { bufferBytes: 8 * maxBorrowedBytes });
    const write = (name: string) => {
      const row = Buffer.alloc(maxBorrowedBytes + 1, name);
      return time.run(storage.batch([{ key: Buffer.from(name), row }], false));
    };
    await time.run(storage.open());
    await write('a');
    const retained =
      storage.recent(Buffer.from('a')) ??
      (await time.run(Promise.resolve(storage.get(Buffer.from('a')))));
    for (const name of 'bcdefghijklmnopq') await write(name);
    expect(String(retained).replaceAll('a', '')).to.have.length(0);
    await time.run(storage.close());
  });

  it('fails a read during close instead of returning a missing or stale row', async () => {
    const { storage, run } = await simHarness();
    const key = Buffer.from('a');
    await run(storage.open());
    await run(storage.batch([{ key, row: Buffer.from('1') }], false));
    const closing = storage.close();
    await run(Promise.resolve());
    expect(await run(captureErrorCode(() => storage.get(key)))).to.equal('closed');
    await run(closing);
  });
});

for (const [name, createHarness] of [
  ['BufferedStorage over LevelDB', levelHarness],
  ['BufferedStorage over a simulated disk', simHarness],
] as const) {
  storageContract(name, createHarness);
  storeContract(name, createHarness);
}
