import { expect } from 'chai';
import * as fc from 'fast-check';
import type { LockRequest } from '../../../lib/replication/locks/lock-table.ts';
import { LockTable } from '../../../lib/replication/locks/lock-table.ts';
import { outcomeOf } from '../pipeline/pipeline-harness.ts';

const anyLockIds = fc.shuffledSubarray([0, 1, 2, 3, 4]);

describe('LockTable', () => {
  it('grants a request once, exactly when no earlier request needs any of its locks', async () => {
    const anyRequest = fc.record({ lockIds: anyLockIds, releasesAtOnce: fc.boolean() });
    await fc.assert(
      fc.property(
        fc.array(fc.oneof(anyRequest, anyRequest, fc.nat()), { maxLength: 60, size: 'max' }),
        (steps) => {
          const locks = new LockTable();
          const open: LockRequest[] = [];
          const granted = new Set<LockRequest>();
          const isFirst = (request: LockRequest): boolean =>
            request.lockIds.every(
              (id) => open.find(({ lockIds }) => lockIds.includes(id)) === request,
            );
          const release = (request: LockRequest | undefined): void => {
            if (request === undefined) return;
            open.splice(open.indexOf(request), 1);
            locks.release(request);
          };
          const acquire = (lockIds: readonly number[], releasesAtOnce: boolean): void => {
            const onLocked = (): void => {
              expect([isFirst(request), granted.has(request)]).to.deep.equal([true, false]);
              granted.add(request);
              if (releasesAtOnce) release(request);
            };
            const request: LockRequest = { lockIds, awaitedLocks: 0, onLocked };
            open.push(request);
            locks.acquire(request);
          };
          for (const step of steps) {
            const holders = open.filter(isFirst);
            if (typeof step === 'number') release(holders[step % holders.length]);
            else acquire(step.lockIds, step.releasesAtOnce);
            expect(open.map((request) => granted.has(request))).to.deep.equal(open.map(isFirst));
            const [holder, ...waiters] = open.filter(({ lockIds }) => lockIds.includes(0));
            expect(locks.holderOf(0)).to.equal(holder);
            expect(locks.lastWaiterFor(0)).to.equal(waiters.at(-1));
          }
          while (open.length > 0) release(open[0]);
          expect(locks.isEmpty).to.equal(true);
        },
      ),
    );
  });

  it('drains a long queue of synchronous requests without overflowing the stack', async () => {
    const locks = new LockTable();
    const unlock = await locks.lock([1]);
    const order: number[] = [];
    const expected = Array.from({ length: 20_000 }, (_, at) => at);
    for (const at of expected) void locks.inTurn([1], () => order.push(at));
    unlock();
    expect(order).to.deep.equal(expected);
  });

  it('runs a keyspace-wide operation after the current requests, ignoring later ones', async () => {
    const locks = new LockTable();
    const earlier = [locks.lock([1]), locks.lock([2]), locks.lock([2])];
    let hasRun = false;
    const done = locks.afterAll(() => {
      hasRun = true;
    });
    void locks.lock([1, 3]);
    for (const locked of earlier) {
      const unlock = await locked;
      expect(hasRun).to.equal(false);
      unlock();
    }
    await done;
    expect(hasRun).to.equal(true);
  });

  it('releases the locks of an operation that throws', async () => {
    const locks = new LockTable();
    const fail = (): void => {
      throw new Error('failed');
    };
    expect(await outcomeOf(() => locks.inTurn([1], fail))).to.equal('failed');
    expect(locks.isEmpty).to.equal(true);
  });
});
