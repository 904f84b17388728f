import { expect } from 'chai';
import { noChaos } from './chaos-transport.ts';
import { type Plan, planOf } from './plan.ts';
import { shrink, spaceTimeTable } from './shrink.ts';

/**
 * Fails if the plan has operations 3 and 17: with I1 if it also has a crash, otherwise with I22.
 */
function judge({ operations, actions }: Plan): Promise<{ readonly failures: readonly string[] }> {
  const has = (id: number): boolean => operations.some((operation) => operation.id === id);
  const crashes = actions.some(({ fault }) => fault.kind === 'crash');
  const failure = !has(3) || !has(17) ? [] : crashes ? ['I1: lost'] : ['I22: silent'];
  return Promise.resolve({ failures: failure });
}

function planWithCrash(): Plan {
  for (let seed = 1; ; seed += 1) {
    const plan = planOf(seed);
    const crashes = plan.actions.filter(({ fault }) => fault.kind === 'crash');
    if (crashes.length > 0 && plan.operations.length > 20) return plan;
  }
}

describe('shrink', () => {
  it('keeps only the operations and faults needed to violate the same invariant', async () => {
    const small = await shrink(planWithCrash(), judge);
    expect(small?.plan.operations.map(({ id }) => id)).to.deep.equal([3, 17]);
    expect(small?.plan.actions.map(({ fault }) => fault.kind)).to.deep.equal(['crash']);
    expect(small?.plan.chaos).to.equal(noChaos);
  });

  it('returns undefined for a plan that passes', async () => {
    expect(await shrink({ ...planWithCrash(), operations: [] }, judge)).to.equal(undefined);
  });

  it('prints operations and faults in a table with one column per node', async () => {
    const small = await shrink(planWithCrash(), judge);
    if (small === undefined) throw new Error('expected the plan to fail');
    const lines = spaceTimeTable(small.plan).split('\n');
    expect(lines[0]).to.match(/ms {2}n1 .*n2/);
    expect(lines.length).to.equal(4);
    expect(lines.join('\n')).to.match(/#17/).and.to.match(/CRASH/);
  });
});
