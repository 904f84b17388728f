import { expect } from 'chai';
import { noChaos } from './chaos-transport.ts';
import { createPlan } from './plan.ts';
import type { SimPlan } from './plan-types.ts';
import { formatPlanTable, shrink } from './shrink.ts';

/**
 * Fails if the plan has operations 3 and 17: with I1 if it also has a crash, otherwise with I22.
 */
function fakeSimulate({
  operations,
  actions,
}: SimPlan): Promise<{ readonly failures: readonly string[] }> {
  const has = (id: number): boolean => operations.some((operation) => operation.id === id);
  const crashes = actions.some(({ fault }) => fault.kind === 'crash');
  const failure = !has(3) || !has(17) ? [] : crashes ? ['I1: lost'] : ['I22: silent'];
  return Promise.resolve({ failures: failure });
}

function planWithCrash(): SimPlan {
  for (let seed = 1; ; seed += 1) {
    const plan = createPlan(seed);
    const crashes = plan.actions.filter(({ fault }) => fault.kind === 'crash');
    if (crashes.length > 0 && plan.operations.length > 20) return plan;
  }
}

describe('shrink', () => {
  it('keeps only the operations and faults needed to violate the same invariant', async () => {
    const shrunk = await shrink(planWithCrash(), fakeSimulate);
    expect(shrunk?.plan.operations.map(({ id }) => id)).to.deep.equal([3, 17]);
    expect(shrunk?.plan.actions.map(({ fault }) => fault.kind)).to.deep.equal(['crash']);
    expect(shrunk?.plan.chaos).to.equal(noChaos);
  });

  it('returns undefined for a plan that passes', async () => {
    expect(await shrink({ ...planWithCrash(), operations: [] }, fakeSimulate)).to.equal(undefined);
  });

  it('prints operations and faults in a table with one column per node', async () => {
    const shrunk = await shrink(planWithCrash(), fakeSimulate);
    if (shrunk === undefined) throw new Error('expected the plan to fail');
    const lines = formatPlanTable(shrunk.plan).split('\n');
    expect(lines[0]).to.match(/ms {2}n1 .*n2/);
    expect(lines.length).to.equal(4);
    expect(lines.join('\n')).to.match(/#17/).and.to.match(/CRASH/);
  });
});
