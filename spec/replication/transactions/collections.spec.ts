/** Tests collections on a real replica with a simulated disk. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { maxPackedElements } from '../../../lib/storage/records/packs.ts';
import { DeadElementCleaner } from '../../../lib/storage/replica/dead-element-cleaner.ts';
import { removeFlushedRecords } from '../../../lib/storage/replica/flushed-records.ts';
import { ReplicaHarness, recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { LocalTransactionHarness } from './local-harness.ts';

const key = Buffer.from('cart');

class CartHarness extends LocalTransactionHarness {
  put(fields: Readonly<Record<string, string>>): Promise<number> {
    return this.harness.run(
      this.transaction(['cart'], (txn) => {
        const cart = txn.elements(0, key, 'hash');
        for (const [name, value] of Object.entries(fields)) cart.set(name, value);
        return cart.size;
      }),
    );
  }

  readAll(): Promise<Readonly<Record<string, string>>> {
    return this.harness.run(
      this.transaction(['cart'], (txn) => {
        const cart = txn.elements(0, key, 'hash');
        return Object.fromEntries([...cart].map(({ name, value }) => [name, value]));
      }),
    );
  }

  async delete(): Promise<void> {
    await this.harness.run(this.coordinator.update(0, key, { kind: 'delete' }));
  }

  async flush(): Promise<void> {
    await this.harness.run(this.harness.replica.flush([0]));
  }

  /** This method and the next do the sweeper's background work. */
  async removeFlushed(): Promise<void> {
    const { replica, store } = this.harness;
    await this.harness.run(removeFlushedRecords(replica, store, true, () => false));
  }

  async removeDead(): Promise<void> {
    const dead = new DeadElementCleaner(
      this.harness.replica,
      this.harness.store,
      this.harness.time.system(),
      () => true,
    );
    await this.harness.run(
      dead.removeAll(
        () => false,
        () => undefined,
      ),
    );
  }
}

function createFields(count: number, text = 'v'): Record<string, string> {
  return Object.fromEntries(Array.from({ length: count }, (_, at) => [`f${at}`, `${text}${at}`]));
}

describe('collection elements', () => {
  let carts: CartHarness;
  beforeEach(async () => {
    carts = new CartHarness(await ReplicaHarness.started(1));
  });
  afterEach(() => carts.harness.end());

  it('keep their acknowledged values after a power failure', async () => {
    expect(await carts.put(createFields(300))).to.equal(300);
    expect(await carts.put({ f7: 'new', more: 'x' })).to.equal(301);
    await carts.harness.crash('power');
    expect(await carts.readAll()).to.deep.equal({ ...createFields(300), f7: 'new', more: 'x' });
  });

  it('are deleted with a single write, and their rows are reclaimed later', async () => {
    await carts.put(createFields(600));
    const { batches } = carts.harness.store;
    await carts.delete();
    expect(carts.harness.store.batches).to.equal(batches + 1);
    expect(await carts.readAll()).to.deep.equal({});
    expect(carts.harness.store.records).to.equal(601 - maxPackedElements);
    await carts.removeDead();
    expect(carts.harness.store.records).to.equal(1);
  });

  it('do not reappear when their key is recreated, before or after their rows are reclaimed', async () => {
    await carts.put(createFields(600, 'old'));
    await carts.delete();
    await carts.put({ f3: 'new' });
    await carts.harness.crash('process');
    expect(await carts.readAll()).to.deep.equal({ f3: 'new' });
    await carts.removeDead();
    await carts.harness.crash('process');
    expect(await carts.readAll()).to.deep.equal({ f3: 'new' });
  });

  it('are not scanned for on disk when their key is recreated after a flush', async () => {
    for (const isRemoved of [false, true]) {
      await carts.put(createFields(5, 'old'));
      await carts.flush();
      if (isRemoved) await carts.removeFlushed();
      const { store } = carts.harness;
      let searches = 0;
      const { cursor } = store;
      store.cursor = (range) => {
        searches += 1;
        return cursor.call(store, range);
      };
      await carts.put({ f3: 'new' });
      expect(await carts.readAll()).to.deep.equal({ f3: 'new' });
      store.cursor = cursor;
      expect(searches).to.equal(0);
    }
  });

  it('match a model after any sequence of writes, deletes, flushes, sweeps and crashes', async () => {
    const field = fc.constantFrom('a', 'b', 'c');
    const step = fc.oneof(
      { weight: 4, arbitrary: field.map((name) => ({ name })) },
      fc.constantFrom('delete', 'flush', 'removeFlushed', 'removeDead', 'crash'),
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 25 }), async (steps) => {
        const fresh = new CartHarness(await ReplicaHarness.started(2));
        let model: Record<string, string> = {};
        for (const [at, one] of steps.entries()) {
          if (typeof one === 'object') {
            model = { ...model, [one.name]: `${at}` };
            await fresh.put({ [one.name]: `${at}` });
          } else if (one === 'crash') await fresh.harness.crash('power');
          else await fresh[one as 'delete' | 'flush' | 'removeFlushed' | 'removeDead']();
          if (one === 'delete' || one === 'flush') model = {};
          expect(await fresh.readAll()).to.deep.equal(model);
        }
        await fresh.harness.end();
      }),
      { numRuns: 150, seed: 5 },
    );
  });

  it('remain usable by a transaction that evicts them by opening other collections', async () => {
    await carts.put({ a: '1' });
    const { collections } = carts.harness.replica.elements;
    const others = Object.keys(createFields(1000));
    const work = carts.transaction(['cart', ...others], (txn) => {
      for (const name of others) txn.elements(0, Buffer.from(name), 'hash');
      const isEvicted = collections.peek(recordKeyOf('cart')) === undefined;
      const cart = txn.elements(0, key, 'hash');
      cart.set('b', '2');
      return { isEvicted, size: cart.size };
    });
    expect(await carts.harness.run(work)).to.deep.equal({ isEvicted: true, size: 2 });
    expect(await carts.readAll()).to.deep.equal({ a: '1', b: '2' });
  });

  it('are loaded together for a transaction that needs many large collections', async () => {
    const names = Array.from({ length: 9 }, (_, at) => `large ${at}`);
    const large = 'v'.repeat(200_000);
    const sizes = (shouldWrite: boolean): Promise<readonly number[]> =>
      carts.harness.run(
        carts.transaction(names, (txn) =>
          names.map((name) => {
            const elements = txn.elements(0, Buffer.from(name), 'hash');
            if (shouldWrite) elements.set('field', large);
            return elements.size;
          }),
        ),
      );
    await sizes(true);
    await carts.harness.crash('process');
    expect(await sizes(false)).to.deep.equal(names.map(() => 1));
  });

  it('are rolled back in memory when their transaction fails', async () => {
    await carts.put({ a: '1', b: '2' });
    const failing = async (): Promise<void> =>
      carts.transaction(['cart'], (txn) => {
        const cart = txn.elements(0, key, 'hash');
        cart.delete('a');
        cart.set('b', '3');
        cart.set('c', '4');
        cart.delete('b');
        cart.delete('c');
        expect(cart.size).to.equal(0);
        throw new Error('on purpose');
      });
    const outcome = await carts.harness.run(failing().then(() => 'stored', String));
    expect(outcome).to.equal('Error: on purpose');
    expect(await carts.readAll()).to.deep.equal({ a: '1', b: '2' });
  });

  it('do not appear as keys in counts and scans', async () => {
    await carts.put(createFields(50));
    expect(await carts.harness.run(carts.coordinator.counts(0))).to.deep.equal({
      keys: 1,
      expires: 0,
    });
    const page = await carts.harness.run(carts.coordinator.scan(0, 0n, 1000));
    expect(page.keys.map(String)).to.deep.equal(['cart']);
    expect(carts.harness.replica.elements.isCollection(recordKeyOf('cart'))).to.equal(true);
  });
});
