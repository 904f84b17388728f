import { expect } from 'chai';
import type { Record } from '../../../lib/model/causal/record.ts';
import { prunableDots } from '../../../lib/model/causal/record.ts';
import { placeOf, ReplicaRig, setting } from './replica-rig.ts';

const place = placeOf('busy');
const forMs = 1000;

/** Writes the key across five restarts, so that its version vector has five actors. */
async function crowded(rig: ReplicaRig): Promise<Record> {
  for (let run = 0; run < 5; run += 1) {
    await rig.run(rig.replica.mutate(place, setting(`${run}`)));
    await rig.crash();
  }
  return rig.run(rig.replica.readRecord(place));
}

const actorsOf = async (rig: ReplicaRig): Promise<number> =>
  (await rig.run(rig.replica.readRecord(place))).vv.length;

describe('version vector pruning', () => {
  it('prunes retired actors despite an intervening write and keeps the value', async () => {
    const rig = await ReplicaRig.started(1);
    const past = prunableDots(await crowded(rig));
    expect(past).to.have.length(4);
    await rig.run(rig.replica.mutate(place, setting('new')));
    await rig.run(rig.replica.maintenance.pruneActors(place, past, forMs));
    expect(await actorsOf(rig)).to.equal(2);
    expect((await rig.run(rig.replica.readVisible(place)))?.bytes.toString()).to.equal('new');
    await rig.end();
  });

  it('strips pruned actors from incoming records until the grace period ends', async () => {
    const rig = await ReplicaRig.started(2);
    const before = await crowded(rig);
    const past = prunableDots(before);
    await rig.run(rig.replica.maintenance.pruneActors(place, past, forMs));
    await rig.run(rig.replica.merge(place, before));
    expect(await actorsOf(rig)).to.equal(1);
    await rig.run(rig.replica.mutate(place, setting('new')));
    await rig.run(rig.replica.merge(place, before));
    expect(await actorsOf(rig)).to.equal(2);
    expect((await rig.run(rig.replica.readVisible(place)))?.bytes.toString()).to.equal('new');
    await rig.time.advance(forMs);
    await rig.run(rig.replica.merge(place, before));
    expect(await actorsOf(rig)).to.equal(6);
    await rig.end();
  });

  it('strips pruned actors from the records of a replicated transaction', async () => {
    const rig = await ReplicaRig.started(4);
    const record = await crowded(rig);
    await rig.run(rig.replica.maintenance.pruneActors(place, prunableDots(record), forMs));
    await rig.run(
      rig.replica.staging.merge([{ recordKey: place, record }], () => undefined, 'another'),
    );
    expect(await actorsOf(rig)).to.equal(1);
    await rig.end();
  });

  it('does not strip actors pruned for one key from other keys', async () => {
    const rig = await ReplicaRig.started(3);
    const before = await crowded(rig);
    await rig.run(rig.replica.maintenance.pruneActors(place, prunableDots(before), forMs));
    await rig.run(rig.replica.merge(placeOf('other'), before));
    expect((await rig.run(rig.replica.readRecord(placeOf('other')))).vv).to.have.length(5);
    await rig.end();
  });
});
