/** A short campaign of combinations.ts, which must also reach every stored form. */
import { expect } from 'chai';
import { collectionTypes } from './combination-model.ts';
import { simulateSeed } from './kinds.ts';

const forms = ['inline', 'rows', 'chunks'].flatMap((form) => [form, `${form} indexed`]);
const bulkCommands = [
  ...['RENAME', 'COPY', 'RESTORE', 'DYN.RESTORE', 'SUNIONSTORE', 'ZUNIONSTORE', 'ZRANGESTORE'],
  ...['SORT', 'HDEL', 'SREM', 'ZREM', 'ZREMRANGEBYRANK', 'LTRIM', 'XTRIM'],
];
const events = ['clean restarts', 'crashes', 'purges', 'evictions'];

describe('combinations of collection features', () => {
  async function reachedBy(only: 'combinations' | 'combinations-ring', runs: number) {
    const reached = new Set<string>();
    for (let seed = 1; seed <= runs; seed += 1) {
      const { failures, counts } = await simulateSeed(seed, only);
      expect(failures, `npm run sim -- --only ${only} --seed ${seed}`).to.deep.equal([]);
      for (const name of counts.keys()) reached.add(name);
    }
    return [...reached];
  }

  it('match the model on a single node, for every type in every stored form', async () => {
    expect(await reachedBy('combinations', 100)).to.include.members([
      ...collectionTypes.flatMap((type) => [...forms, 'expired'].map((form) => `${type} ${form}`)),
      ...bulkCommands.map((name) => `chunks by ${name}`),
      ...events,
      ...['fields expired', 'crashes during a command'],
    ]);
  });

  it('match the model in a ring, for every type in chunks with an index', async () => {
    expect(await reachedBy('combinations-ring', 20)).to.include.members([
      ...collectionTypes.flatMap((type) => [`${type} chunks`, `${type} chunks indexed`]),
      ...events,
      'outages',
    ]);
  });
});
