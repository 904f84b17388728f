import { expect } from 'chai';
import {
  emptyRecord,
  putSibling,
  type Record,
  removeSiblings,
} from '../../../lib/model/causal/record.ts';
import { countRingKeys, scanRing } from '../../../lib/replication/scans/ring-scan.ts';
import { parseDataKey } from '../../../lib/storage/engine/keys.ts';
import type { RecordKey } from '../../../lib/storage/records/record-key.ts';
import { siblingForDot } from '../../model/causal/arbitraries.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { joinChange, ReplicationHarness } from '../replication-harness.ts';

const recordKeys = Array.from({ length: 30 }, (_, index) => recordKeyOf(`k${index}`));
const nameOf = ({ storageKey }: RecordKey): string => String(parseDataKey(storageKey).key);
const value: Record = putSibling(emptyRecord, [], siblingForDot({ actor: 1, timestamp: 5 }));

async function scanKeys(harness: ReplicationHarness, name: string): Promise<readonly string[]> {
  const { deps } = harness.node(name);
  const keys: string[] = [];
  let from = 0;
  do {
    const page = await harness.time.run(scanRing(deps, { db: 0, from, count: 4 }));
    keys.push(...page.keys.map(String));
    from = Number(page.cursor);
  } while (from !== 0);
  return keys.sort();
}

describe('ring-wide SCAN', () => {
  it('returns all keys before, during and after a layout change', async () => {
    const harness = await ReplicationHarness.of(1, 'abc', { n: 2, w: 2 });
    for (const recordKey of recordKeys) {
      for (const node of harness.nodes.values()) {
        if (node.owns(recordKey)) await node.mergeRecord(recordKey, value);
      }
    }
    const expected = recordKeys.map(nameOf).sort();
    const layoutCounts: number[] = [];
    const checkAllNodes = async (): Promise<void> => {
      for (const { name, deps } of harness.nodes.values()) {
        expect(await scanKeys(harness, name)).to.deep.equal(expected);
        layoutCounts.push(deps.ring.layouts.length);
      }
    };
    await checkAllNodes();
    await harness.addNode('d');
    const layout = harness.next(joinChange('d'));
    await harness.adopt(layout, 'abd');
    for (let round = 0; round < 10; round += 1) {
      await checkAllNodes();
      await harness.time.advance(37);
      if (round === 4) await harness.adopt(layout);
    }
    await harness.until(() => harness.isStable());
    await checkAllNodes();
    expect(new Set(layoutCounts)).to.deep.equal(new Set([1, 2]));
    const counts = await harness.time.run(countRingKeys(harness.node('d').deps, 0));
    expect(counts).to.include({ keys: recordKeys.length, expires: 0 });
    await harness.end();
  });

  it('returns the newest state of keys on which the owners disagree', async () => {
    const harness = await ReplicationHarness.of(3, 'abc', { n: 3, w: 2 });
    const deleted = removeSiblings(value, value.vv);
    // By position modulo 3: live everywhere, deleted except on c, and not yet written on a.
    for (const [at, recordKey] of recordKeys.entries()) {
      for (const name of 'abc') {
        const node = harness.node(name);
        if (at % 3 === 2 && name === 'a') continue;
        await node.mergeRecord(recordKey, at % 3 === 1 && name !== 'c' ? deleted : value);
      }
    }
    const expected = recordKeys.filter((_, at) => at % 3 !== 1).map(nameOf);
    expect(await scanKeys(harness, 'c')).to.deep.equal(expected.sort());
    await harness.end();
  });

  it('fills a page only with live keys that have the prefix', async () => {
    const harness = await ReplicationHarness.of(4, 'abc', { n: 3, w: 2 });
    const deleted = removeSiblings(value, value.vv);
    for (const [at, recordKey] of recordKeys.entries())
      for (const node of harness.nodes.values())
        await node.mergeRecord(recordKey, at < 26 ? deleted : value);
    const scan = async (count: number, prefix?: Buffer) => {
      const request = { db: 0, from: 0, count, prefix };
      const { cursor, keys } = await harness.time.run(scanRing(harness.node('a').deps, request));
      return [cursor, ...keys.map(String).sort()];
    };
    expect(await scan(5)).to.deep.equal([0n, 'k26', 'k27', 'k28', 'k29']);
    expect(await scan(2, Buffer.from('k27'))).to.deep.equal([0n, 'k27']);
    await harness.end();
  });

  it('ignores entries from a member that does not own the slot', async () => {
    const harness = await ReplicationHarness.of(2, 'abcd', { n: 2, w: 2 });
    const held = recordKeys.filter((recordKey) => !harness.node('a').owns(recordKey));
    for (const recordKey of held) {
      const deleted = removeSiblings(value, value.vv);
      for (const node of harness.nodes.values()) {
        if (node.owns(recordKey)) await node.mergeRecord(recordKey, deleted);
      }
      // A leftover record that the non-owner has not dropped, newer than anything on the owners.
      const stray = {
        ...siblingForDot({ actor: 2, timestamp: 9 }),
        kind: 1 as const,
        expireAtMs: 0,
      };
      await harness
        .node('a')
        .mergeRecord(recordKey, putSibling(emptyRecord, [], { ...stray, order: 9 }));
    }
    expect(await harness.node('a').stored()).to.have.length(held.length);
    expect(await scanKeys(harness, 'a')).to.deep.equal([]);
    await harness.end();
  });
});
