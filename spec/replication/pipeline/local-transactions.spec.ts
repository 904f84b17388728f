/** Tests single-node transactions on a real replica with a simulated disk. */

import { expect } from 'chai';
import * as fc from 'fast-check';
import { RedisError } from '../../../lib/base/errors.ts';
import type { MaybePromise } from '../../../lib/base/maybe-promise.ts';
import { siblingKind } from '../../../lib/model/causal/record.ts';
import { keyLockId } from '../../../lib/replication/locks/lock-table.ts';
import type { Transaction } from '../../../lib/replication/transactions/transaction.ts';
import { ReplicaHarness } from '../../storage/replica/replica-harness.ts';
import { LocalTransactionHarness, locator } from '../transactions/local-harness.ts';
import { outcomeOf } from './pipeline-harness.ts';

const accounts = ['a', 'b', 'c', 'd'];

class BankHarness extends LocalTransactionHarness {
  /** Moves an amount between two accounts, each of which starts at 100. */
  transfer(
    from: string,
    to: string,
    amount: number,
    known: readonly string[] = [],
  ): MaybePromise<void> {
    return this.transaction(known, (txn) => {
      const [source, target] = [balance(txn, from), balance(txn, to)];
      write(txn, from, source - amount);
      write(txn, to, (from === to ? source - amount : target) + amount);
    });
  }

  lock(name: string): PromiseLike<() => void> {
    return this.locks.lock([keyLockId(locator.hashOf(Buffer.from(name)))]);
  }

  async total(): Promise<number> {
    const read = (txn: Transaction): number =>
      accounts.reduce((sum, name) => sum + balance(txn, name), 0);
    return await this.harness.run(this.transaction([], read));
  }
}

function balance(txn: Transaction, name: string): number {
  const result = txn.once(() => txn.coordinator.read(0, Buffer.from(name)));
  return result === undefined ? 100 : Number(result.bytes.toString());
}

function write(txn: Transaction, name: string, value: number): void {
  const bytes = Buffer.from(String(value));
  txn.once(() =>
    txn.coordinator.update(0, Buffer.from(name), { kind: 'set', bytes, expireAtMs: 0 }),
  );
}

const name = fc.constantFrom(...accounts);
const step = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      kind: fc.constant('transfer' as const),
      from: name,
      to: name,
      amount: fc.integer({ min: 1, max: 50 }),
      known: fc.subarray(accounts),
    }),
  },
  fc.constant({ kind: 'crash' as const }),
  fc.constant({ kind: 'wait' as const }),
);

describe('single-node transactions', () => {
  it('preserve the total balance across crashes, whichever keys are cached', async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 30 }), fc.integer(), async (steps, seed) => {
        const harness = new BankHarness(await ReplicaHarness.started(seed));
        const open: Promise<unknown>[] = [];
        for (const one of steps) {
          if (one.kind === 'transfer') {
            const { from, to, amount, known } = one;
            const done = harness.transfer(from, to, amount, known);
            open.push(Promise.resolve(done).catch(() => undefined));
          } else if (one.kind === 'wait') await harness.harness.time.advance(5);
          else await harness.harness.crash();
        }
        expect(await harness.total()).to.equal(accounts.length * 100);
        await harness.harness.end();
      }),
      { seed: 30, numRuns: 60 },
    );
  });

  it('commit a flush and thousands of later writes in one batch', async () => {
    const harness = new BankHarness(await ReplicaHarness.started(1));
    const { harness: rig } = harness;
    await rig.time.advance(1000);
    const before = rig.store.batches;
    const renewed = harness.transaction([], ({ coordinator }) => {
      void coordinator.flush([0]);
      for (let at = 0; at < 3000; at += 1) {
        const update = { kind: 'set', bytes: Buffer.from('v'), expireAtMs: 0 } as const;
        void coordinator.update(0, Buffer.from(`k${at}`), update);
      }
    });
    await rig.run(renewed);
    expect(rig.store.batches - before).to.equal(1);
    await rig.end();
  });

  it('distinguish keys with the same name in different databases, for any key count and length', async () => {
    const harness = new BankHarness(await ReplicaHarness.started(1));
    const names = ['a', 'b'.repeat(127), 'c'.repeat(128), 'd'.repeat(400)];
    for (const count of [1, names.length]) {
      const written = names.slice(0, count).flatMap((key) => [0, 1].map((db) => ({ db, key })));
      const seen = await harness.harness.run(
        harness.transaction(names.slice(0, count), ({ coordinator }) => {
          for (const { db, key } of written) {
            const bytes = Buffer.from(`${db}${key}`);
            void coordinator.update(db, Buffer.from(key), { kind: 'set', bytes, expireAtMs: 0 });
          }
          return written.map(({ db, key }) => coordinator.read(db, Buffer.from(key)));
        }),
      );
      const texts = await Promise.all(seen.map(async (result) => `${(await result)?.bytes}`));
      expect(texts).to.deep.equal(written.map(({ db, key }) => `${db}${key}`));
    }
    await harness.harness.end();
  });

  it('write nothing when the body throws', async () => {
    const harness = new BankHarness(await ReplicaHarness.started(1));
    const failing = (): MaybePromise<void> =>
      harness.transaction([], (txn) => {
        write(txn, 'a', 1);
        throw new RedisError('ERR no');
      });
    let failure: unknown;
    try {
      await harness.harness.run(failing());
    } catch (error) {
      failure = error;
    }
    expect(failure).to.be.instanceOf(RedisError);
    expect(await harness.total()).to.equal(400);
    await harness.harness.end();
  });

  it('reject writes once another node has joined the ring', async () => {
    const harness = new BankHarness(await ReplicaHarness.started(1));
    const unlock = await harness.lock('a');
    const outcome = outcomeOf(() => harness.transfer('a', 'b', 1));
    harness.isSingleNode = false;
    unlock();
    expect(await harness.harness.run(outcome)).to.match(/a node joined the ring/);
    await harness.harness.end();
  });

  it('wait for a lock on a key that they discover', async () => {
    const harness = new BankHarness(await ReplicaHarness.started(1));
    const order: string[] = [];
    const unlock = await harness.lock('a');
    const moved = Promise.resolve(harness.transfer('b', 'a', 1)).then(() => order.push('unit'));
    await harness.harness.time.advance(1000);
    order.push('holder');
    unlock();
    await harness.harness.run(moved);
    expect(order).to.deep.equal(['holder', 'unit']);
    await harness.harness.end();
  });

  it('can read thousands of keys when only some are cached', async () => {
    const harness = new BankHarness(await ReplicaHarness.started(1));
    const names = Array.from({ length: 2500 }, (_, at) => `key ${at}`);
    const sum = (txn: Transaction): number =>
      names.reduce((total, one) => total + balance(txn, one), 0);
    const writeAll = (txn: Transaction): void => {
      for (const one of names) write(txn, one, 1);
    };
    await harness.harness.run(harness.transaction([], writeAll));
    await harness.harness.crash();
    await harness.harness.run(harness.transaction(names.slice(1), () => undefined));
    expect(await harness.harness.run(harness.transaction(names, sum))).to.equal(names.length);
    await harness.harness.end();
  });

  it('are not overtaken by a later read while their collection is loading', async () => {
    const harness = new BankHarness(await ReplicaHarness.started(1));
    const key = Buffer.from('a');
    const push = (position: string): MaybePromise<void> =>
      harness.transaction(['a'], (txn) => txn.elements(0, key, 'list').add(position, 'item'));
    await harness.harness.run(push('one'));
    await harness.harness.run(harness.coordinator.update(0, key, { kind: 'delete' }));
    await harness.harness.crash();
    await harness.harness.run(harness.coordinator.read(0, key));
    const pushed = push('other');
    const result = harness.coordinator.read(0, key);
    await harness.harness.run(pushed);
    expect((await harness.harness.run(result))?.kind).to.equal(siblingKind.collection);
    await harness.harness.end();
  });

  it('run in arrival order even when each has to load an element row', async () => {
    const harness = new BankHarness(await ReplicaHarness.started(1));
    const key = Buffer.from('queue');
    const names = Array.from({ length: 20 }, (_, at) => `item ${100 + at}`);
    const pushAll = (txn: Transaction): void => {
      for (const name of names) txn.elements(0, key, 'list').set(name, '');
    };
    const pop = (txn: Transaction): string | undefined => {
      const items = txn.elements(0, key, 'list');
      const first = items.ranked('name').at(0)?.name;
      if (first !== undefined) items.delete(first);
      return first;
    };
    await harness.harness.run(harness.transaction(['queue'], pushAll));
    await harness.harness.crash();
    const popped = names.map(() => harness.transaction(['queue'], pop));
    expect(await harness.harness.run(Promise.all(popped))).to.deep.equal(names);
    await harness.harness.end();
  });
});
