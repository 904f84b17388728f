/** Contract tests that every `Storage` implementation must pass. */
import { expect } from 'chai';
import { StoreError } from '../../lib/base/errors.ts';
import type { System } from '../../lib/base/runtime/interfaces.ts';
import type { Cursor, RowChange, Storage, StorageEntry } from '../../lib/storage/engine/storage.ts';
import { SimFiles } from '../sim/sim-files.ts';

export interface StorageHarness {
  readonly storage: Storage;
  /** A second handle to the same data, as another process would have. */
  readonly other: Storage;
  readonly system: System;
  /** Awaits `work`, advancing the clock if time is simulated. */
  run<T>(work: PromiseLike<T> | T): Promise<T>;
  end(): Promise<void>;
}

export const put = (key: string, row: string): RowChange => ({
  key: Buffer.from(key, 'latin1'),
  row: Buffer.from(row),
});

export const remove = (key: string): RowChange => ({
  key: Buffer.from(key, 'latin1'),
  row: undefined,
});

export async function captureError(work: PromiseLike<unknown>): Promise<unknown> {
  try {
    await work;
  } catch (error) {
    return error;
  }
  return undefined;
}

export async function captureErrorCode(
  work: () => PromiseLike<unknown> | unknown,
): Promise<string> {
  const failure = await captureError((async () => work())());
  return failure instanceof StoreError ? failure.code : String(failure);
}

const text = (entries: readonly StorageEntry[]): string =>
  entries.map(({ key, value }) => `${key.toString('latin1')}=${value}`).join(' ');

async function readAll(cursor: Cursor, count = 2): Promise<string> {
  const entries: StorageEntry[] = [];
  for (;;) {
    const page = await cursor.next(count);
    if (page.length === 0) break;
    expect(page.length).to.be.at.most(count);
    entries.push(...page);
  }
  await cursor.close();
  return text(entries);
}

export function storageContract(name: string, make: () => Promise<StorageHarness>): void {
  describe(`Storage contract: ${name}`, () => {
    let harness: StorageHarness;
    let storage: Storage;
    const range = { from: Buffer.from('a'), to: Buffer.from('e') };
    const read = async (key: string): Promise<string | undefined> => {
      const row = (await harness.run(storage.get(Buffer.from(key))))?.toString();
      const recent = storage.recent(Buffer.from(key));
      if (recent !== undefined) expect(row ?? 'deleted').to.equal(recent.toString());
      return row;
    };

    beforeEach(async () => {
      harness = await make();
      storage = harness.storage;
    });
    afterEach(() => harness.end());

    it('reports whether the storage is new and retains data across a close', async () => {
      expect(await harness.run(storage.open())).to.deep.include({ created: true, dropped: [] });
      await harness.run(storage.batch([put('a', '1')], false));
      await harness.run(storage.close());
      await harness.run(storage.close());
      expect(await harness.run(storage.open())).to.deep.include({ created: false, dropped: [] });
      expect(await read('a')).to.equal('1');
    });

    it('locks the storage against a second process', async () => {
      await harness.run(storage.open());
      expect(await harness.run(captureErrorCode(() => harness.other.open()))).to.equal('locked');
      await harness.run(storage.close());
      await harness.run(harness.other.open());
      await harness.run(harness.other.close());
    });

    it('rejects all operations while the storage is closed', async () => {
      const closed = (work: () => PromiseLike<unknown> | unknown) =>
        harness.run(captureErrorCode(work));
      expect(await closed(() => storage.get(Buffer.from('a')))).to.equal('closed');
      expect(await closed(() => storage.batch([put('a', '1')], false))).to.equal('closed');
      expect(await closed(() => storage.cursor(range))).to.equal('closed');
      expect(await closed(() => storage.snapshot())).to.equal('closed');
    });

    it('applies all changes of a batch in order', async () => {
      await harness.run(storage.open());
      await harness.run(
        storage.batch(
          [put('a', '1'), put('b', '1'), remove('a'), put('b', '2'), remove('x'), put('x', '3')],
          true,
        ),
      );
      expect(await read('a')).to.equal(undefined);
      expect(await read('b')).to.equal('2');
      expect(await read('x')).to.equal('3');
    });

    it('accepts batches while a sync is in progress', async () => {
      await harness.run(storage.open());
      await harness.run(storage.batch([put('a', '1')], false));
      const synced = storage.sync();
      await harness.run(storage.batch([put('b', '1')], false));
      await harness.run(synced);
      expect(await harness.run(readAll(storage.cursor(range)))).to.equal('a=1 b=1');
    });

    it('does not share key or value buffers with the caller', async () => {
      await harness.run(storage.open());
      const change = put('a', 'before');
      const written = storage.batch([change], false);
      change.key.fill(0);
      change.row?.fill(0);
      await harness.run(written);
      const found = await harness.run(storage.get(Buffer.from('a')));
      expect(found?.toString()).to.equal('before');
      found?.fill(0);
      expect(await read('a')).to.equal('before');
    });

    it('distinguishes empty rows from missing rows', async () => {
      await harness.run(storage.open());
      await harness.run(storage.batch([put('a', '')], false));
      expect(await read('a')).to.equal('');
      expect(await read('b')).to.equal(undefined);
    });

    it('iterates keys in byte order in both directions, excluding the upper bound', async () => {
      await harness.run(storage.open());
      const keys = ['d', 'a', 'a\xff', 'b', 'e', 'a\x00', '\x80'];
      await harness.run(
        storage.batch(
          keys.map((key) => put(key, '1')),
          false,
        ),
      );
      expect(await harness.run(readAll(storage.cursor(range)))).to.equal(
        'a=1 a\x00=1 a\xff=1 b=1 d=1',
      );
      expect(await harness.run(readAll(storage.cursor({ ...range, reverse: true })))).to.equal(
        'd=1 b=1 a\xff=1 a\x00=1 a=1',
      );
      expect(await harness.run(readAll(storage.cursor({ ...range, keysOnly: true })))).to.equal(
        'a= a\x00= a\xff= b= d=',
      );
    });

    it('isolates cursors and snapshots from later writes', async () => {
      await harness.run(storage.open());
      await harness.run(storage.batch([put('a', '1'), put('b', '1')], false));
      const cursor = storage.cursor(range);
      const snapshot = storage.snapshot();
      await harness.run(storage.batch([remove('a'), put('b', '2'), put('c', '2')], false));
      expect(await harness.run(readAll(cursor, 1))).to.equal('a=1 b=1');
      expect(await harness.run(readAll(snapshot.cursor(range)))).to.equal('a=1 b=1');
      expect((await harness.run(snapshot.get(Buffer.from('a'))))?.toString()).to.equal('1');
      expect(await harness.run(snapshot.get(Buffer.from('c')))).to.equal(undefined);
      await harness.run(snapshot.close());
      expect(await harness.run(readAll(storage.cursor(range)))).to.equal('b=2 c=2');
    });

    it('preserves current data and open snapshots across a compaction', async () => {
      await harness.run(storage.open());
      await harness.run(storage.batch([put('a', '1'), put('b', '1'), put('c', '1')], false));
      const snapshot = storage.snapshot();
      await harness.run(storage.batch([remove('a'), put('b', '2')], false));
      await harness.run(storage.compact({ from: Buffer.from('a'), to: Buffer.from('c') }));
      expect(await harness.run(readAll(storage.cursor(range)))).to.equal('b=2 c=1');
      expect(await harness.run(readAll(snapshot.cursor(range)))).to.equal('a=1 b=1 c=1');
      await harness.run(snapshot.close());
    });

    it('fails open cursors and snapshots with `closed` after the storage is closed', async () => {
      await harness.run(storage.open());
      await harness.run(storage.batch([put('a', '1')], false));
      const cursor = storage.cursor(range);
      const snapshot = storage.snapshot();
      await harness.run(storage.close());
      expect(await harness.run(captureErrorCode(() => cursor.next(1)))).to.equal('closed');
      expect(await harness.run(captureErrorCode(() => snapshot.get(Buffer.from('a'))))).to.equal(
        'closed',
      );
      await harness.run(cursor.close());
      await harness.run(snapshot.close());
    });

    it('overwrites and removes auxiliary files', async () => {
      await harness.run(storage.open());
      const { files } = storage;
      expect(await harness.run(files.read('name'))).to.equal(undefined);
      await harness.run(files.write('name', Buffer.from('a longer content'), true));
      await harness.run(files.write('name', Buffer.from('short'), false));
      await harness.run(files.sync('name'));
      expect((await harness.run(files.read('name')))?.toString()).to.equal('short');
      await harness.run(files.remove('name'));
      await harness.run(files.remove('name'));
      expect(await harness.run(files.read('name'))).to.equal(undefined);
    });

    it('replaces the destination when renaming a file', async () => {
      await harness.run(storage.open());
      const { files } = storage;
      await harness.run(files.write('old', Buffer.from('old'), true));
      await harness.run(files.write('new', Buffer.from('newer'), true));
      await harness.run(files.rename('new', 'old'));
      const pieces: string[] = [];
      const read = async (): Promise<void> => {
        for await (const piece of files.readChunks('old', 3)) pieces.push(piece.toString());
      };
      await harness.run(read());
      expect(pieces).to.deep.equal(['new', 'er']);
      expect(await harness.run(files.read('new'))).to.equal(undefined);
    });

    it('reserves the requested space once, and again after it was freed', async () => {
      await harness.run(storage.open());
      const { files } = storage;
      // The simulated disk counts reserved space without storing its contents.
      const usedBytes = async (): Promise<number> =>
        files instanceof SimFiles
          ? files.bytes
          : ((await harness.run(files.read('room')))?.length ?? 0);
      const before = await usedBytes();
      for (const free of ['remove', 'release'] as const) {
        for (const bytes of [100_000, 100_000, 150_000]) {
          await harness.run(files.reserve('room', bytes));
          expect(await usedBytes()).to.equal(before + bytes);
        }
        await harness.run(files[free]('room'));
        expect(await usedBytes(), free).to.equal(before);
      }
    });
  });
}
