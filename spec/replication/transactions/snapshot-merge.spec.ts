/**
 * Tests two owners separated by a network partition. A collection written as a snapshot must
 * converge to the same state as if each element had been written individually.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { siblingKind } from '../../../lib/model/causal/record.ts';
import { ChunkWriter } from '../../../lib/model/collections/chunks.ts';
import { Elements } from '../../../lib/model/collections/elements.ts';
import type { VisibleValue } from '../../../lib/model/strings/update.ts';
import type { UpdateResult } from '../../../lib/replication/operations/coordinator.ts';
import type { Transaction } from '../../../lib/replication/transactions/transaction.ts';
import { elementKinds } from '../../../lib/storage/engine/element-keys.ts';
import { dataRange } from '../../../lib/storage/engine/keys.ts';
import { parseRecordKey } from '../../../lib/storage/records/record-key.ts';
import { readRecord } from '../../../lib/storage/records/stored-record.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { ReplicaHarness } from '../../storage/replica/replica-harness.ts';
import { LocalTransactionHarness } from './local-harness.ts';

type Fields = Readonly<Record<string, string>>;

const key = Buffer.from('cart');
const farFutureMs = 2 ** 42;

class Owner extends LocalTransactionHarness {
  /** The other owner may hold copies of elements that this node removes. */
  protected override readonly holdsOnlyCopy = false;

  cart<T>(body: (txn: Transaction) => T): Promise<T> {
    return this.harness.run(this.transaction(['cart'], body));
  }

  set(name: string, value: string): Promise<unknown> {
    return this.cart((txn) => txn.elements(0, key, 'hash').set(name, value));
  }

  remove(name: string): Promise<unknown> {
    return this.cart((txn) => txn.elements(0, key, 'hash').delete(name));
  }

  replace(fields: Fields, asSnapshot: boolean): Promise<unknown> {
    return this.cart((txn) => {
      void txn.coordinator.update(0, key, { kind: 'delete' });
      const cart = txn.elements(0, key, 'hash');
      if (!asSnapshot) {
        for (const [name, value] of Object.entries(fields)) cart.set(name, value);
        return;
      }
      const writer = new ChunkWriter(elementKinds.hash);
      const elements = new Elements();
      for (const [name, value] of Object.entries(fields)) {
        writer.add(name, value);
        elements.put(name, value);
      }
      writer.end();
      const snapshot = cart.newSnapshotId();
      txn.storeChunks(0, key, { snapshot, first: 0, chunks: writer.take() });
      cart.fill(snapshot, elements);
    });
  }

  async delete(): Promise<void> {
    await this.harness.run(this.coordinator.update(0, key, { kind: 'delete' }));
  }

  async expire(expireAtMs: number): Promise<void> {
    const condition = { nx: false, xx: false, gt: false, lt: false };
    await this.harness.run(
      this.coordinator.update(0, key, { kind: 'expire', expireAtMs, condition }),
    );
  }

  async syncFrom(other: Owner): Promise<void> {
    await this.mergeFrom(other);
    await this.cart((txn) => txn.reconcile(0, key));
  }

  /** Like `syncFrom`, but does not recreate a deleted key for elements that survived the delete. */
  async mergeFrom({ harness }: Owner): Promise<void> {
    const cursor = harness.store.cursor(dataRange());
    const rows = await this.harness.run(cursor.next(1000));
    await this.harness.run(cursor.close());
    const incoming = rows.map(({ key, value }) => ({
      recordKey: parseRecordKey(Buffer.from(key)),
      record: readRecord(Buffer.from(value)),
    }));
    await this.harness.run(this.harness.replica.staging.merge(incoming, noop, 'other'));
  }

  contents(): Promise<Fields> {
    return this.cart((txn) => {
      const cart = txn.elements(0, key, 'hash');
      return Object.fromEntries([...cart].map(({ name, value }) => [name, value]).sort());
    });
  }
}

const name = fc.constantFrom('a', 'b', 'c');
const value = fc.constantFrom('1', '2');
const change = fc.oneof(
  fc.record({ fields: fc.dictionary(name, value, { minKeys: 1 }) }),
  fc.record({ name, value }),
  fc.record({ name, value }),
  fc.record({ name }),
  fc.record({ name }),
  fc.constantFrom({ expireAtMs: farFutureMs }, { expireAtMs: 2 * farFutureMs }),
  fc.constant({}),
);
const step = fc.oneof(
  { weight: 4, arbitrary: fc.record({ at: fc.constantFrom(0, 1), change }) },
  { weight: 1, arbitrary: fc.constant('meet' as const) },
);
type Step = typeof step extends fc.Arbitrary<infer S> ? S : never;

async function runSteps(steps: readonly Step[], asSnapshot: boolean): Promise<readonly Fields[]> {
  const time = new VirtualTime(1);
  const owners = [
    new Owner(await ReplicaHarness.started(1, time)),
    new Owner(await ReplicaHarness.started(2, time)),
  ] as const;
  const contents: Fields[] = [];
  const heal = async (): Promise<void> => {
    for (const at of [0, 1, 0, 1])
      await owners[at === 0 ? 0 : 1].syncFrom(owners[at === 0 ? 1 : 0]);
    const [local, remote] = [await owners[0].contents(), await owners[1].contents()];
    expect(local).to.deep.equal(remote);
    contents.push(local);
  };
  for (const one of steps) {
    await time.advance(100);
    if (one === 'meet') {
      await heal();
      continue;
    }
    const owner = owners[one.at === 0 ? 0 : 1];
    const { change } = one;
    if ('fields' in change) await owner.replace(change.fields, asSnapshot);
    else if ('value' in change) await owner.set(change.name, change.value);
    else if ('name' in change) await owner.remove(change.name);
    else if ('expireAtMs' in change) await owner.expire(change.expireAtMs);
    else await owner.delete();
  }
  await heal();
  for (const owner of owners) await owner.harness.end();
  return contents;
}

describe('a collection snapshot during a network partition', () => {
  it('converges to the same state as individually written elements', async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 14 }), async (steps) => {
        expect(await runSteps(steps, true)).to.deep.equal(await runSteps(steps, false));
      }),
      { numRuns: 150 },
    );
  });
});

describe('elements added concurrently with a delete on another owner', () => {
  let owners: readonly [Owner, Owner];
  beforeEach(async () => {
    const time = new VirtualTime(1);
    owners = [
      new Owner(await ReplicaHarness.started(1, time)),
      new Owner(await ReplicaHarness.started(2, time)),
    ];
    const [local, remote] = owners;
    await local.set('a', '1');
    await remote.mergeFrom(local);
    await remote.set('b', '2');
    await local.delete();
    await local.mergeFrom(remote);
  });
  afterEach(async () => {
    for (const owner of owners) await owner.harness.end();
  });

  it('are removed by a delete in a transaction that has read them', async () => {
    const [local] = owners;
    const deleted = await local.cart((txn) => {
      const names = [...txn.elements(0, key, 'hash')].map(({ name }) => name);
      const { applied } = txn.coordinator.update(0, key, { kind: 'delete' }) as UpdateResult;
      return { names, applied };
    });
    expect(deleted).to.deep.equal({ names: ['b'], applied: true });
    expect(await local.contents()).to.deep.equal({});
  });

  it('make their key exist in a transaction that has read them', async () => {
    const [local] = owners;
    const kind = await local.cart((txn) => {
      expect(txn.elements(0, key, 'hash').size).to.equal(1);
      return (txn.coordinator.read(0, key) as VisibleValue | undefined)?.kind;
    });
    expect(kind).to.equal(siblingKind.collection);
  });
});
