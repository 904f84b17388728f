/** Tests single-node transactions on a real replica with a simulated disk. */
import { expect } from 'chai';
import fc from 'fast-check';
import { RedisError } from '../../../lib/base/errors.ts';
import type { MaybePromise } from '../../../lib/base/later.ts';
import { siblingKind } from '../../../lib/model/causal/record.ts';
import type { Transaction } from '../../../lib/replication/transactions/unit.ts';
import { ReplicaRig } from '../../storage/replica/replica-rig.ts';
import { LocalBench, locator } from './local-bench.ts';

const accounts = ['a', 'b', 'c', 'd'];

class Bench extends LocalBench {
  /** Moves an amount between two accounts, each of which starts at 100. */
  transfer(
    from: string,
    to: string,
    amount: number,
    known: readonly string[] = [],
  ): MaybePromise<void> {
    return this.unit(known, (unit) => {
      const [source, target] = [balance(unit, from), balance(unit, to)];
      write(unit, from, source - amount);
      write(unit, to, (from === to ? source - amount : target) + amount);
    });
  }

  async total(): Promise<number> {
    const read = (unit: Transaction): number =>
      accounts.reduce((sum, name) => sum + balance(unit, name), 0);
    return await this.rig.run(this.unit([], read));
  }
}

function balance(unit: Transaction, name: string): number {
  const shown = unit.once(() => unit.coordinator.read(0, Buffer.from(name)));
  return shown === undefined ? 100 : Number(shown.bytes.toString());
}

function write(unit: Transaction, name: string, value: number): void {
  const bytes = Buffer.from(String(value));
  unit.once(() =>
    unit.coordinator.update(0, Buffer.from(name), { kind: 'set', bytes, expireAtMs: 0 }),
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
      fc.asyncProperty(fc.array(step, { maxLength: 30 }), fc.integer(), async (steps, seed) => {
        const bench = new Bench(await ReplicaRig.started(seed));
        const open: Promise<unknown>[] = [];
        for (const one of steps) {
          if (one.kind === 'transfer') {
            const { from, to, amount, known } = one;
            const done = bench.transfer(from, to, amount, known);
            open.push(Promise.resolve(done).catch(() => undefined));
          } else if (one.kind === 'wait') await bench.rig.time.advance(5);
          else await bench.rig.crash();
        }
        expect(await bench.total()).to.equal(accounts.length * 100);
        await bench.rig.end();
      }),
      { seed: 30, numRuns: 60 },
    );
  });

  it('commit a flush and thousands of later writes in one batch', async () => {
    const bench = new Bench(await ReplicaRig.started(1));
    const { rig } = bench;
    await rig.time.advance(1000);
    const before = rig.store.batches;
    const renewed = bench.unit([], ({ coordinator }) => {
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
    const bench = new Bench(await ReplicaRig.started(1));
    const names = ['a', 'b'.repeat(127), 'c'.repeat(128), 'd'.repeat(400)];
    for (const count of [1, names.length]) {
      const written = names.slice(0, count).flatMap((key) => [0, 1].map((db) => ({ db, key })));
      const seen = await bench.rig.run(
        bench.unit(names.slice(0, count), ({ coordinator }) => {
          for (const { db, key } of written) {
            const bytes = Buffer.from(`${db}${key}`);
            void coordinator.update(db, Buffer.from(key), { kind: 'set', bytes, expireAtMs: 0 });
          }
          return written.map(({ db, key }) => coordinator.read(db, Buffer.from(key)));
        }),
      );
      const texts = await Promise.all(seen.map(async (shown) => `${(await shown)?.bytes}`));
      expect(texts).to.deep.equal(written.map(({ db, key }) => `${db}${key}`));
    }
    await bench.rig.end();
  });

  it('write nothing when the body throws', async () => {
    const bench = new Bench(await ReplicaRig.started(1));
    const failing = (): MaybePromise<void> =>
      bench.unit([], (unit) => {
        write(unit, 'a', 1);
        throw new RedisError('ERR no');
      });
    let failure: unknown;
    try {
      await bench.rig.run(failing());
    } catch (error) {
      failure = error;
    }
    expect(failure).to.be.instanceOf(RedisError);
    expect(await bench.total()).to.equal(400);
    await bench.rig.end();
  });

  it('reject writes once another node has joined the ring', async () => {
    const bench = new Bench(await ReplicaRig.started(1));
    bench.isAlone = false;
    let text = '';
    try {
      await bench.rig.run(bench.transfer('a', 'b', 1));
    } catch (error) {
      text = String(error);
    }
    expect(text).to.match(/a node joined the ring/);
    await bench.rig.end();
  });

  it('wait for a lock on one of their slots', async () => {
    const bench = new Bench(await ReplicaRig.started(1));
    const order: string[] = [];
    const { slot } = locator.locate(0, Buffer.from('a'));
    const held = bench.gates.withLocks([slot], async () => {
      await bench.rig.time.timers().after(1, () => undefined);
      order.push('holder');
    });
    const moved = Promise.resolve(bench.transfer('b', 'a', 1)).then(() => order.push('unit'));
    await bench.rig.run(Promise.all([held, moved]));
    expect(order).to.deep.equal(['holder', 'unit']);
    await bench.rig.end();
  });

  it('can read thousands of keys when only some are cached', async () => {
    const bench = new Bench(await ReplicaRig.started(1));
    const names = Array.from({ length: 2500 }, (_, at) => `key ${at}`);
    const sum = (unit: Transaction): number =>
      names.reduce((total, one) => total + balance(unit, one), 0);
    const writeAll = (unit: Transaction): void => {
      for (const one of names) write(unit, one, 1);
    };
    await bench.rig.run(bench.unit([], writeAll));
    await bench.rig.crash();
    await bench.rig.run(bench.unit(names.slice(1), () => undefined));
    expect(await bench.rig.run(bench.unit(names, sum))).to.equal(names.length);
    await bench.rig.end();
  });

  it('are not overtaken by a later read while their collection is loading', async () => {
    const bench = new Bench(await ReplicaRig.started(1));
    const key = Buffer.from('a');
    const push = (position: string): MaybePromise<void> =>
      bench.unit(['a'], (unit) => unit.elements(0, key, 'list').add(position, 'item'));
    await bench.rig.run(push('one'));
    await bench.rig.run(bench.coordinator.update(0, key, { kind: 'delete' }));
    await bench.rig.crash();
    await bench.rig.run(bench.coordinator.read(0, key));
    const pushed = push('other');
    const shown = bench.coordinator.read(0, key);
    await bench.rig.run(pushed);
    expect((await bench.rig.run(shown))?.kind).to.equal(siblingKind.collection);
    await bench.rig.end();
  });

  it('run in arrival order even when each has to load an element row', async () => {
    const bench = new Bench(await ReplicaRig.started(1));
    const key = Buffer.from('queue');
    const names = Array.from({ length: 20 }, (_, at) => `item ${100 + at}`);
    const pushAll = (unit: Transaction): void => {
      for (const name of names) unit.elements(0, key, 'list').set(name, '');
    };
    const pop = (unit: Transaction): string | undefined => {
      const items = unit.elements(0, key, 'list');
      const first = items.ranked('name').at(0)?.name;
      if (first !== undefined) items.delete(first);
      return first;
    };
    await bench.rig.run(bench.unit(['queue'], pushAll));
    await bench.rig.crash();
    const popped = names.map(() => bench.unit(['queue'], pop));
    expect(await bench.rig.run(Promise.all(popped))).to.deep.equal(names);
    await bench.rig.end();
  });
});
