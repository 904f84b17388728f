import { expect } from 'chai';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { executeOn } from '../pipeline/pipeline-harness.ts';
import { joinChange, nodeIdOf, ReplicationHarness } from '../replication-harness.ts';

describe('writes while nodes are joining', () => {
  it('complete without delay while the new members are still starting', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const layout = harness.next(joinChange('d'), joinChange('e'));
    for (const name of 'de') {
      await harness.addNode(name);
      harness.down.add(nodeIdOf(name));
    }
    const recordKeys = Array.from({ length: 40 }, (_, index) => recordKeyOf(`k${index}`, 0));
    const write = async (text: string): Promise<void> => {
      const update = { kind: 'set', bytes: Buffer.from(text), expireAtMs: 0 } as const;
      for (const [index, recordKey] of recordKeys.entries()) {
        const node = harness.node('abc'[index % 3] ?? 'a');
        const startedAtMs = harness.time.nowMs;
        await harness.time.run(executeOn(node, recordKey, update));
        expect(harness.time.nowMs - startedAtMs).to.be.below(20);
      }
    };
    await write('before');
    await harness.adopt(layout, 'abc');
    await write('during');
    harness.down.clear();
    await harness.adopt(layout, 'de');
    await harness.until(() => harness.isStable());
    for (const recordKey of recordKeys) {
      for (const node of harness.nodes.values()) {
        const values = (await node.read(recordKey)).siblings.map(({ bytes }) => String(bytes));
        expect(values).to.deep.equal(node.owns(recordKey) ? ['during'] : []);
      }
    }
    await harness.end();
  });
});
