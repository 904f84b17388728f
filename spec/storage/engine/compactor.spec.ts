import { expect } from 'chai';
import { StoreError } from '../../../lib/base/errors.ts';
import { sleepFor } from '../../../lib/base/runtime/interfaces.ts';
import { Compactor } from '../../../lib/storage/engine/compactor.ts';
import { familyRange } from '../../../lib/storage/engine/keys.ts';
import type { KeyRange } from '../../../lib/storage/engine/storage.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const mb = 1024 * 1024;

/** Creates a compactor over fake storage. The first compactions throw the errors in `failures`. */
function createHarness({
  failures = [] as StoreError[],
  pieceMs = 10,
  disk = { isFull: false, isScanning: false },
} = {}): {
  compactor: Compactor;
  ranges: KeyRange[];
  time: VirtualTime;
} {
  const time = new VirtualTime(1);
  const system = time.system(() => true);
  const ranges: KeyRange[] = [];
  const compact = async (range: KeyRange): Promise<void> => {
    await sleepFor(system.timers, pieceMs);
    const failure = failures.shift();
    if (failure !== undefined) throw failure;
    ranges.push(range);
  };
  const storage = { compact, consolidate: async () => {}, sizeBytes: async () => 100 * mb };
  const background = { slice: async () => {} };
  const compactor = new Compactor(storage, system, {
    background,
    sizeBytes: () => 100 * mb,
    isDiskFull: () => disk.isFull,
    isScanning: () => disk.isScanning,
    touch: async () => {},
  });
  system.timers.every(20, () => compactor.poll());
  return { compactor, ranges, time };
}

describe('Compactor', () => {
  it('compacts once an eighth of the data has been deleted', async () => {
    const { compactor, ranges, time } = createHarness();
    for (let at = 0; at < 11; at += 1) compactor.count(mb, 0);
    await time.advance(100);
    expect(ranges).to.deep.equal([]);
    compactor.count(2 * mb, 0);
    await time.advance(100);
    expect(ranges.length).to.equal(4);
  });

  it('does not compact while new rows keep replacing deleted ones', async () => {
    const { compactor, ranges, time } = createHarness();
    for (let at = 0; at < 1000; at += 1) {
      compactor.count(mb, 0);
      compactor.count(0, mb);
      await time.advance(10);
    }
    expect(ranges).to.deep.equal([]);
  });

  it('compacts a small amount of garbage once deletes have stopped', async () => {
    const { compactor, ranges, time } = createHarness();
    compactor.count(2 * mb, 0);
    await time.advance(4000);
    expect(ranges).to.deep.equal([]);
    await time.advance(7000);
    expect(ranges.length).to.equal(4);
  });

  it('compacts again when more rows were deleted during a long compaction', async () => {
    const { compactor, ranges, time } = createHarness({ pieceMs: 3000 });
    compactor.count(50 * mb, 0);
    await time.advance(100);
    compactor.count(40 * mb, 0);
    await time.advance(60_000);
    expect(ranges.length).to.equal(8);
  });

  it('compacts after same-size overwrites have stopped', async () => {
    const { compactor, ranges, time } = createHarness();
    compactor.count(50 * mb, 50 * mb);
    await time.advance(11_000);
    expect(ranges.length).to.equal(4);
  });

  it('compacts hints as well as records', async () => {
    const { compactor, ranges, time } = createHarness();
    compactor.count(50 * mb, 0);
    await time.advance(100);
    expect(ranges.at(-1)?.to.compare(familyRange('hint').to)).to.equal(1);
  });

  it('compacts on a full disk as soon as no scan holds a snapshot', async () => {
    const disk = { isFull: true, isScanning: true };
    const { compactor, ranges, time } = createHarness({ disk });
    compactor.count(mb, mb);
    await time.advance(1000);
    expect(ranges).to.deep.equal([]);
    disk.isScanning = false;
    await time.advance(200);
    expect(ranges.length).to.equal(4);
  });

  it('retries a compaction that failed because the disk was full', async () => {
    const { compactor, ranges, time } = createHarness({
      failures: [new StoreError('full'), new StoreError('closed')],
    });
    compactor.count(50 * mb, 0);
    await time.advance(9000);
    expect(ranges).to.deep.equal([]);
    await time.advance(3000);
    expect(ranges.length).to.equal(4);
  });
});
