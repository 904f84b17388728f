import { expect } from 'chai';
import * as fc from 'fast-check';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { mergeRecords, type Record } from '../../../lib/model/causal/record.ts';
import type { RecordKey } from '../../../lib/storage/records/record-key.ts';
import { smallRecord } from '../../model/causal/arbitraries.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { joinChange, nodeIdOf, ReplicationHarness } from '../replication-harness.ts';

const nonEmptyRecord = smallRecord().filter(({ vv }) => vv.length > 0);
const [value] = await fc.sample(
  nonEmptyRecord.filter(({ siblings }) => siblings.length > 1),
  { numRuns: 1, seed: 3 },
);
const record: Record = value ?? { vv: [], siblings: [] };

/** Stores each record on only W of its owners. */
async function writeToQuorum(
  harness: ReplicationHarness,
  records: readonly Record[],
): Promise<readonly RecordKey[]> {
  const recordKeys = records.map((_, index) => recordKeyOf(`k${index % 20}`, index % 3));
  for (const [index, recordKey] of recordKeys.entries()) {
    const owners = [...harness.nodes.values()].filter((node) => node.owns(recordKey));
    const skipped = owners.length > harness.w ? index % owners.length : -1;
    for (const [at, owner] of owners.entries()) {
      if (at !== skipped) await owner.mergeRecord(recordKey, records[index] ?? record);
    }
  }
  return recordKeys;
}

describe('partition bootstrap', () => {
  it('gives a new owner every write that any old owner has', async () => {
    await fc.assert(
      fc.property(
        fc.nat(1e6),
        fc.constantFrom('a', 'ab', 'abc', 'abcde'),
        fc.array(nonEmptyRecord, { minLength: 1, maxLength: 40 }),
        async (seed, names, records) => {
          const n = Math.min(3, names.length);
          const harness = await ReplicationHarness.of(seed, names, { n: 3, w: Math.min(2, n) });
          const recordKeys = await writeToQuorum(harness, records);
          const mergedRecords = new Map<string, Record>();
          for (const recordKey of recordKeys)
            mergedRecords.set(recordKey.id, await harness.mergedRecord(recordKey));
          await harness.addNode('f');
          await harness.adopt(harness.next(joinChange('f')));
          await harness.until(() => harness.isStable());
          const newcomer = harness.node('f');
          expect(newcomer.topology.pending).to.deep.equal([]);
          for (const recordKey of recordKeys) {
            const held = await newcomer.read(recordKey);
            const merged = mergedRecords.get(recordKey.id);
            if (newcomer.owns(recordKey)) expect(held).to.deep.equal(merged);
            else expect(held.vv).to.deep.equal([]);
            expect(await harness.mergedRecord(recordKey)).to.deep.equal(merged);
          }
          await harness.end();
        },
      ),
      { numRuns: 15 },
    );
  });

  it('waits until N - W + 1 old owners are available', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    await writeToQuorum(harness, [record]);
    await harness.addNode('d');
    const layout = harness.next(joinChange('d'));
    harness.down.add(nodeIdOf('a')).add(nodeIdOf('b'));
    await harness.adopt(layout, 'cd');
    const { topology } = harness.node('d');
    await harness.time.advance(5000);
    expect(topology.pending).not.to.deep.equal([]);
    expect(topology.progress.complete).to.equal(1);
    // A node that comes back cannot serve as a source until it has adopted the new layout.
    harness.down.delete(nodeIdOf('b'));
    await harness.time.advance(5000);
    expect(topology.pending).not.to.deep.equal([]);
    await harness.adopt(layout, 'b');
    await harness.until(() => topology.pending.length === 0);
    const requests = harness.handled.filter(([from, , kind]) => {
      return from === nodeIdOf('d') && kind === peerKinds.transfer;
    });
    expect(new Set(requests.map(([, to]) => to))).to.deep.equal(
      new Set([nodeIdOf('b'), nodeIdOf('c')]),
    );
    await harness.end();
  });

  it('initially waits for every live old owner, since one may hold writes that the others lack', async () => {
    const harness = await ReplicationHarness.of(2, 'abc');
    // The write reached W through a hint, so only this owner has it.
    const recordKey = recordKeyOf('sloppy');
    await harness.node('c').mergeRecord(recordKey, record);
    await harness.addNode('d');
    const layout = harness.next(joinChange('d'));
    await harness.adopt(layout, 'abd');
    await harness.time.advance(1000);
    expect(harness.node('d').topology.pending).not.to.deep.equal([]);
    await harness.adopt(layout, 'c');
    await harness.until(() => harness.node('d').topology.pending.length === 0);
    const held = await harness.node('d').read(recordKey);
    if (harness.node('d').deps.ring.owns(2, recordKey.slot)) expect(held).to.deep.equal(record);
    await harness.end();
  });

  it('resumes a transfer at the same page after the source was briefly unreachable', async () => {
    const harness = await ReplicationHarness.of(4, 'a', { n: 3, w: 1 });
    const old = harness.node('a');
    const recordKeys = Array.from({ length: 1500 }, (_, index) => recordKeyOf(`{one}${index}`));
    for (const recordKey of recordKeys) await old.mergeRecord(recordKey, record);
    await harness.addNode('d');
    await harness.adopt(harness.next(joinChange('d')));
    const pages = (): number =>
      harness.handled.filter(([, , kind]) => kind === peerKinds.transfer).length;
    while (pages() < 8) await harness.time.advance(1);
    expect(harness.node('d').topology.pending).not.to.deep.equal([]);
    harness.down.add(nodeIdOf('a'));
    await harness.time.advance(2000);
    harness.down.delete(nodeIdOf('a'));
    const { topology } = harness.node('d');
    await harness.until(() => topology.pending.length === 0);
    expect(pages()).to.be.within(12, 14);
    for (const recordKey of recordKeys)
      expect(await harness.node('d').read(recordKey)).to.deep.equal(record);
    await harness.end();
  });

  it('skips slots that an earlier source has already transferred', async () => {
    const pagesFor = async (count: number): Promise<number> => {
      const harness = await ReplicationHarness.of(5, 'abc');
      for (let index = 0; index < count; index += 1) {
        const recordKey = recordKeyOf(`{one}${index}`);
        for (const node of harness.nodes.values()) await node.mergeRecord(recordKey, record);
      }
      await harness.addNode('d');
      await harness.adopt(harness.next(joinChange('d')));
      await harness.until(() => harness.node('d').topology.pending.length === 0);
      await harness.end();
      return harness.handled.filter(([, , kind]) => kind === peerKinds.transfer).length;
    };
    const rowsPerPage = 128;
    expect((await pagesFor(5 * rowsPerPage - 1)) - (await pagesFor(0))).to.equal(4);
  });

  it('copies unfinished partitions again after a disk write fails', async () => {
    const harness = await ReplicationHarness.of(3, 'ab', { n: 3, w: 2 });
    const recordKeys = await writeToQuorum(
      harness,
      await fc.sample(nonEmptyRecord, { numRuns: 30, seed: 3 }),
    );
    await harness.addNode('d');
    const { replicaHarness, topology } = harness.node('d');
    await harness.adopt(harness.next(joinChange('d')));
    replicaHarness.disk.failBatches = 1;
    await harness.until(() => topology.pending.length === 0);
    for (const recordKey of recordKeys) {
      const old = [
        await harness.node('a').read(recordKey),
        await harness.node('b').read(recordKey),
      ] as const;
      expect(await harness.node('d').read(recordKey)).to.deep.equal(mergeRecords(...old));
    }
    await harness.end();
  });
});
