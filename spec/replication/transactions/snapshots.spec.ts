/**
 * Tests changes to collections stored as chunked snapshots, on a real replica with a simulated
 * disk.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { writeSnapshotSync } from '../../../lib/commands/collections/snapshot-writes.ts';
import { ChunkWriter, defaultChunkBytes } from '../../../lib/model/collections/chunks.ts';
import { Elements } from '../../../lib/model/collections/elements.ts';
import type { Transaction } from '../../../lib/replication/transactions/transaction.ts';
import { elementKinds } from '../../../lib/storage/engine/element-keys.ts';
import { elementRecordKey } from '../../../lib/storage/records/record-key.ts';
import { DeadElementCleaner } from '../../../lib/storage/replica/dead-element-cleaner.ts';
import { ReplicaHarness } from '../../storage/replica/replica-harness.ts';
import { LocalTransactionHarness, locator } from './local-harness.ts';

type Fields = Readonly<Record<string, string>>;

const key = Buffer.from('cart');
const hourMs = 3_600_000;

class CartHarness extends LocalTransactionHarness {
  cart<T>(body: (txn: Transaction) => T): Promise<T> {
    return this.harness.run(this.transaction(['cart'], body));
  }

  set(name: string, value: string): Promise<unknown> {
    return this.cart((txn) => txn.elements(0, key, 'hash').set(name, value));
  }

  remove(name: string): Promise<unknown> {
    return this.cart((txn) => txn.elements(0, key, 'hash').delete(name));
  }

  async delete(): Promise<void> {
    await this.harness.run(this.coordinator.update(0, key, { kind: 'delete' }));
  }

  /**
   * Stores a snapshot's chunks. Returns a function that installs the snapshot and reports whether
   * it succeeded.
   */
  async prepare(fields: Fields): Promise<() => Promise<boolean>> {
    const snapshot = await this.cart((txn) => txn.elements(0, key, 'hash').newSnapshotId());
    const writer = new ChunkWriter(elementKinds.hash);
    for (const [name, value] of Object.entries(fields)) writer.add(name, value);
    writer.end();
    const chunks = writer.take();
    await this.harness.run(
      this.transaction([], (txn) => txn.storeChunks(0, key, { snapshot, first: 0, chunks })),
    );
    return () =>
      this.cart((txn) => {
        const elements = new Elements();
        for (const [name, value] of Object.entries(fields)) elements.put(name, value);
        void txn.coordinator.update(0, key, { kind: 'delete' });
        return txn.elements(0, key, 'hash').fill(snapshot, elements);
      });
  }

  async fill(fields: Fields): Promise<void> {
    expect(await (await this.prepare(fields))()).to.equal(true);
  }

  readAll(): Promise<Fields> {
    return this.cart((txn) => {
      const cart = txn.elements(0, key, 'hash');
      return Object.fromEntries([...cart].map(({ name, value }) => [name, value]));
    });
  }

  /** Does the sweeper's background work. */
  async removeDead(): Promise<void> {
    const dead = new DeadElementCleaner(
      this.harness.replica,
      this.harness.store,
      this.harness.time.system(),
      () => true,
    );
    const isStopped = (): boolean => false;
    await this.harness.run(dead.removeAll(isStopped, () => undefined));
  }
}

function createFields(count: number, text = 'v'): Fields {
  return Object.fromEntries(Array.from({ length: count }, (_, at) => [`f${at}`, `${text}${at}`]));
}

describe('a collection snapshot', () => {
  let carts: CartHarness;
  beforeEach(async () => {
    carts = new CartHarness(await ReplicaHarness.started(1));
  });
  afterEach(() => carts.harness.end());

  it('survives a crash together with later changes', async () => {
    await carts.fill(createFields(9000));
    expect(carts.harness.store.records).to.be.below(10);
    await carts.set('f7', 'new');
    await carts.set('more', 'x');
    await carts.remove('f8');
    const { f8: _, ...others } = createFields(9000);
    const changed = { ...others, f7: 'new', more: 'x' };
    expect(await carts.readAll()).to.deep.equal(changed);
    await carts.harness.crash('power');
    expect(await carts.readAll()).to.deep.equal(changed);
  });

  it('is invisible until installed, and survives the deletion of the previous collection', async () => {
    await carts.set('old', '1');
    const install = await carts.prepare(createFields(3000));
    expect(await carts.readAll()).to.deep.equal({ old: '1' });
    await carts.harness.crash('power');
    expect(await carts.readAll()).to.deep.equal({ old: '1' });
    await carts.delete();
    await carts.removeDead();
    expect(await carts.readAll()).to.deep.equal({});
    expect(await install()).to.equal(true);
    await carts.harness.crash('power');
    expect(await carts.readAll()).to.deep.equal(createFields(3000));
  });

  it('loads completely while a row of the previous generation is being deleted', async () => {
    await carts.set('f1', 'old');
    await carts.fill(createFields(3));
    const { elements, maintenance } = carts.harness.replica;
    elements.collections.invalidateAll();
    const row = elementRecordKey(locator.locate(0, key), 'hash', Buffer.from('f1'));
    const deleted = maintenance.remove(row);
    expect(await carts.readAll()).to.deep.equal(createFields(3));
    await carts.harness.run(deleted);
  });

  it('loads completely while its commit is in flight', async () => {
    await carts.set('old', '1');
    await carts.delete();
    const stored = carts.transaction(['cart'], (txn) =>
      writeSnapshotSync(
        txn,
        { db: 0, key },
        txn.elements(0, key, 'hash'),
        Object.entries(createFields(3)),
        defaultChunkBytes,
      ),
    );
    carts.harness.replica.elements.collections.invalidateAll();
    expect(await carts.readAll()).to.deep.equal(createFields(3));
    await carts.harness.run(stored);
  });

  it('cannot be installed after a newer snapshot or a flush', async () => {
    const install = await carts.prepare(createFields(10));
    await carts.fill(createFields(20));
    await carts.delete();
    expect(await install()).to.equal(false);
    const installAgain = await carts.prepare(createFields(10));
    await carts.harness.run(carts.harness.replica.flush([0]));
    expect(await installAgain()).to.equal(false);
  });

  it('cannot be installed after its chunks and the tombstone of its key were purged', async () => {
    const install = await carts.prepare(createFields(10));
    await carts.fill(createFields(20));
    await carts.delete();
    await carts.removeDead();
    await carts.harness.run(carts.harness.replica.maintenance.remove(locator.locate(0, key)));
    expect(await install()).to.equal(false);
  });

  it('has its chunks reclaimed when it is deleted or never installed', async () => {
    await carts.fill(createFields(9000));
    await carts.delete();
    await carts.removeDead();
    expect(carts.harness.store.records).to.equal(1);
    await carts.prepare(createFields(9000));
    await carts.harness.crash('process');
    await carts.harness.time.advance(hourMs / 2);
    await carts.removeDead();
    expect(carts.harness.store.records).to.be.above(1);
    await carts.harness.time.advance(2 * hourMs);
    await carts.removeDead();
    expect(carts.harness.store.records).to.equal(1);
  });

  it('is reclaimed after a crash if it was never installed, even if its key is live', async () => {
    await carts.set('own', '1');
    await carts.prepare(createFields(9000));
    await carts.harness.crash('process');
    await carts.harness.time.advance(2.5 * hourMs);
    await carts.removeDead();
    expect(carts.harness.store.records).to.equal(1);
    expect(await carts.readAll()).to.deep.equal({ own: '1' });
  });

  it('matches a model after any sequence of writes, deletes, sweeps and crashes', async () => {
    const name = fc.constantFrom('a', 'b', 'c', 'd');
    const fields = fc.dictionary(name, fc.constantFrom('1', '2'), { minKeys: 1 });
    const step = fc.oneof(
      fc.record({ kind: fc.constant('fill' as const), fields }),
      fc.record({ kind: fc.constant('set' as const), name, value: fc.constantFrom('3', '4') }),
      fc.record({ kind: fc.constant('remove' as const), name }),
      fc.record({ kind: fc.constantFrom('delete', 'crash', 'removeDead', 'wait') }),
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 12 }), async (steps) => {
        await carts.delete();
        let expected: Fields = {};
        for (const one of steps) {
          if ('fields' in one) {
            await carts.fill(one.fields);
            expected = { ...one.fields };
          } else if ('value' in one) {
            await carts.set(one.name, one.value);
            expected = { ...expected, [one.name]: one.value };
          } else if ('name' in one) {
            await carts.remove(one.name);
            expected = Object.fromEntries(
              Object.entries(expected).filter(([name]) => name !== one.name),
            );
          } else if (one.kind === 'delete') {
            await carts.delete();
            expected = {};
          } else if (one.kind === 'crash') await carts.harness.crash('power');
          else if (one.kind === 'removeDead') await carts.removeDead();
          else await carts.harness.time.advance(1000);
          expect(await carts.readAll()).to.deep.equal(expected);
        }
      }),
      { numRuns: 150 },
    );
  });
});
