import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { maxBatchRows } from '../../../lib/storage/engine/batch-row.ts';
import { batchKey } from '../../../lib/storage/engine/keys.ts';
import { chooseSizeScale } from '../../../lib/storage/engine/level/level-sizes.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import { silentLog } from '../../support/logs.ts';
import { until } from '../../support/ring-process.ts';
import { createTempDirectory } from '../../support/server-process.ts';

const [mb, gb] = [2 ** 20, 2 ** 30];

describe("the sizes of LevelDB's memtable and tables", () => {
  it('grow with the cache, up to a limit', () => {
    const scales = [1, 127, 160, 256, 512, 8192].map((size) =>
      chooseSizeScale(size * mb, 1000 * gb),
    );
    expect(scales).to.deep.equal([1, 1, 2, 4, 8, 8]);
  });

  it('stay small on a small disk', () => {
    expect([0, 7, 9, 32].map((size) => chooseSizeScale(gb, size * gb))).to.deep.equal([1, 1, 2, 8]);
  });

  it('do not let a log hold more batches than the batch rows cover', async () => {
    const directory = createTempDirectory();
    const engine = new LevelStorage(directory, createRealSystem(silentLog), { cacheBytes: gb });
    engine.files.freeBytes = async () => 1000 * gb;
    const hasTable = () =>
      readdirSync(join(directory, 'level')).some((name) => name.endsWith('.ldb'));
    const write = (first: number, length: number) =>
      engine.batch(
        Array.from({ length }, (_, at) => ({ key: batchKey(first + at), row: Buffer.of(1) })),
        false,
      );
    try {
      await engine.open();
      await write(1, maxBatchRows / 4);
      expect([engine.sizeScale, hasTable()]).to.deep.equal([8, false]);
      await write(maxBatchRows / 4 + 1, maxBatchRows / 4);
      await until('the log has become a table', async () => hasTable());
    } finally {
      await engine.close();
      rmSync(directory, { recursive: true });
    }
  });
});
