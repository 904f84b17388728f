import { expect } from 'chai';
import type { Record } from '../../../lib/model/causal/record.ts';
import { prunableDots } from '../../../lib/model/causal/record.ts';
import { ReplicaHarness, recordKeyOf, setMutation } from './replica-harness.ts';

const recordKey = recordKeyOf('busy');
const forMs = 1000;

/** Writes the key across five restarts, so that its version vector has five actors. */
async function writeAcrossRestarts(harness: ReplicaHarness): Promise<Record> {
  for (let run = 0; run < 5; run += 1) {
    await harness.run(harness.replica.mutate(recordKey, setMutation(`${run}`)));
    await harness.crash();
  }
  return harness.run(harness.replica.readRecord(recordKey));
}

const actorsOf = async (harness: ReplicaHarness): Promise<number> =>
  (await harness.run(harness.replica.readRecord(recordKey))).vv.length;

describe('version vector pruning', () => {
  it('prunes retired actors despite an intervening write and keeps the value', async () => {
    const harness = await ReplicaHarness.started(1);
    const past = prunableDots(await writeAcrossRestarts(harness));
    expect(past).to.have.length(4);
    await harness.run(harness.replica.mutate(recordKey, setMutation('new')));
    await harness.run(harness.replica.maintenance.pruneActors(recordKey, past, forMs));
    expect(await actorsOf(harness)).to.equal(2);
    expect((await harness.run(harness.replica.readVisible(recordKey)))?.bytes.toString()).to.equal(
      'new',
    );
    await harness.end();
  });

  it('strips pruned actors from incoming records until the grace period ends', async () => {
    const harness = await ReplicaHarness.started(2);
    const before = await writeAcrossRestarts(harness);
    const past = prunableDots(before);
    await harness.run(harness.replica.maintenance.pruneActors(recordKey, past, forMs));
    await harness.run(harness.replica.merge(recordKey, before));
    expect(await actorsOf(harness)).to.equal(1);
    await harness.run(harness.replica.mutate(recordKey, setMutation('new')));
    await harness.run(harness.replica.merge(recordKey, before));
    expect(await actorsOf(harness)).to.equal(2);
    expect((await harness.run(harness.replica.readVisible(recordKey)))?.bytes.toString()).to.equal(
      'new',
    );
    await harness.time.advance(forMs);
    await harness.run(harness.replica.merge(recordKey, before));
    expect(await actorsOf(harness)).to.equal(6);
    await harness.end();
  });

  it('strips pruned actors from the records of a replicated transaction', async () => {
    const harness = await ReplicaHarness.started(4);
    const record = await writeAcrossRestarts(harness);
    await harness.run(
      harness.replica.maintenance.pruneActors(recordKey, prunableDots(record), forMs),
    );
    await harness.run(
      harness.replica.staging.merge([{ recordKey, record }], () => undefined, 'another'),
    );
    expect(await actorsOf(harness)).to.equal(1);
    await harness.end();
  });

  it('does not strip actors pruned for one key from other keys', async () => {
    const harness = await ReplicaHarness.started(3);
    const before = await writeAcrossRestarts(harness);
    await harness.run(
      harness.replica.maintenance.pruneActors(recordKey, prunableDots(before), forMs),
    );
    await harness.run(harness.replica.merge(recordKeyOf('other'), before));
    expect((await harness.run(harness.replica.readRecord(recordKeyOf('other')))).vv).to.have.length(
      5,
    );
    await harness.end();
  });
});
