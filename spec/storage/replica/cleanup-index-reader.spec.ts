import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { cleanupIndexKey, cleanupIndexTime } from '../../../lib/storage/engine/keys.ts';
import type { KeyRange } from '../../../lib/storage/engine/storage.ts';
import type { Store } from '../../../lib/storage/engine/store.ts';
import { CleanupIndexReader } from '../../../lib/storage/replica/cleanup-index-reader.ts';
import { recordKeyOf } from './replica-harness.ts';

const rowsCount = 2500;

describe('CleanupIndexReader', () => {
  it('visits due entries in time order without holding a cursor open', async () => {
    const keys = Array.from({ length: rowsCount }, (_, index) =>
      cleanupIndexKey('expired', 1000 + index, recordKeyOf(`key:${index}`).storageKey),
    );
    let open = 0;
    const cursor = ({ from, to }: KeyRange) => {
      const rest = keys.filter((key) => key.compare(from) >= 0 && key.compare(to) < 0);
      open += 1;
      return {
        next: async (count: number) =>
          rest.splice(0, count).map((key) => ({ key, value: emptyBytes })),
        close: async () => {
          open -= 1;
        },
      };
    };
    const seen: Buffer[] = [];
    await new CleanupIndexReader({ cursor } as unknown as Store, 'expired', 1000).forEachDue(
      5000,
      async (some) => {
        expect(open).to.equal(0);
        seen.push(...some);
        return true;
      },
    );
    expect(seen).to.deep.equal(keys);
  });
});

describe('CleanupIndexReader with a look-ahead', () => {
  let times: number[];
  let cursors: number;
  let onRead: () => void;
  let reader: CleanupIndexReader;
  const { storageKey } = recordKeyOf('key');

  function cursor({ from, to }: KeyRange) {
    cursors += 1;
    const rest = times
      .map((atMs) => cleanupIndexKey('expires', atMs, storageKey))
      .filter((key) => key.compare(from) >= 0 && key.compare(to) < 0);
    return {
      next: async (count: number) => {
        onRead();
        return rest.splice(0, count).map((key) => ({ key, value: emptyBytes }));
      },
      close: async () => {},
    };
  }

  function add(atMs: number): void {
    times.push(atMs);
    reader.onAdded(atMs);
  }

  /** Returns the times of the entries that were visited. */
  async function sweep(nowMs: number): Promise<number[]> {
    const seen: number[] = [];
    await reader.forEachDue(nowMs, async (keys) => {
      seen.push(...keys.map(cleanupIndexTime));
      return true;
    });
    return seen;
  }

  beforeEach(() => {
    times = [];
    cursors = 0;
    onRead = () => {};
    reader = new CleanupIndexReader({ cursor } as unknown as Store, 'expires', 60_000, 5000);
  });

  it('opens no cursor until the next entry is due', async () => {
    times = [3000];
    await sweep(1000);
    cursors = 0;
    for (let nowMs = 1100; nowMs < 3000; nowMs += 100) await sweep(nowMs);
    expect(cursors).to.equal(0);
    expect(await sweep(3000)).to.deep.equal([3000]);
  });

  it('visits an entry that was added after the look-ahead as soon as it is due', async () => {
    await sweep(1000);
    add(1150);
    expect(await sweep(1100)).to.deep.equal([]);
    expect(await sweep(1200)).to.deep.equal([1150]);
  });

  it('visits an entry that was added during the look-ahead', async () => {
    onRead = () => {
      if (cursors === 2 && times.length === 0) add(1050);
    };
    await sweep(1000);
    expect(await sweep(1100)).to.deep.equal([1050]);
  });

  it('visits an unreported entry once the look-ahead has passed', async () => {
    await sweep(1000);
    times = [2000];
    expect(await sweep(6000)).to.deep.equal([2000]);
  });

  it('skips nothing after a failed look-ahead', async () => {
    times = [1050];
    onRead = () => {
      if (cursors === 2) throw new Error('unreadable');
    };
    expect(await sweep(1000).catch(({ message }) => message)).to.equal('unreadable');
    expect(await sweep(1100)).to.deep.equal([1050]);
  });

  it('reads the index again when the clock has stepped back', async () => {
    await sweep(9000);
    times = [2050];
    await sweep(2000);
    expect(await sweep(2100)).to.deep.equal([2050]);
  });
});
