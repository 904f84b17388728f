/** A short campaign of combinations.ts, which must also reach every stored form. */
import { expect } from 'chai';
import { collectionTypes } from './combination-model.ts';
import { type PlanKind, simulateSeed } from './kinds.ts';

const forms = ['inline', 'rows', 'chunks'].flatMap((form) => [form, `${form} indexed`]);
const bulkCommands = [
  ...['RENAME', 'COPY', 'RESTORE', 'DYN.RESTORE', 'SUNIONSTORE', 'ZUNIONSTORE', 'ZRANGESTORE'],
  ...['SORT', 'HDEL', 'SREM', 'ZREM', 'ZREMRANGEBYRANK', 'LTRIM', 'XTRIM', 'XGROUP'],
];
const packed = ['hash', 'set', 'zset', 'list'].map((type) => `${type} packed`);
const events = ['clean restarts', 'crashes', 'purges', 'evictions'];

/** Runs at least `minRuns` seeds, and further ones until all `wanted` states have been reached. */
async function expectClean(only: PlanKind, minRuns: number, wanted: readonly string[]) {
  const missing = new Set(wanted);
  for (let seed = 1; seed <= minRuns || (missing.size > 0 && seed <= 5 * minRuns); seed += 1) {
    const { failures, counts } = await simulateSeed(seed, only);
    expect(failures, `npm run sim -- --only ${only} --seed ${seed}`).to.deep.equal([]);
    for (const name of counts.keys()) missing.delete(name);
  }
  expect([...missing], 'states that were never reached').to.deep.equal([]);
}

describe('combinations of collection features', () => {
  it('match the model on a single node, for every type in every stored form', () =>
    expectClean('combinations', 50, [
      ...collectionTypes.flatMap((type) => [...forms, 'expired'].map((form) => `${type} ${form}`)),
      ...packed,
      ...bulkCommands.map((name) => `chunks by ${name}`),
      ...events,
      ...['fields expired', 'crashes during a command'],
    ]));

  it('match the model in a ring, for every type in chunks and packs', () =>
    expectClean('combinations-ring', 10, [
      ...collectionTypes.map((type) => `${type} chunks`),
      ...packed,
      ...events,
      'outages',
    ]));
});
