import { expect } from 'chai';
import { addListener, Deferred, noop } from '../../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { PeerError, type Transport } from '../../../lib/cluster/transport/transport.ts';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { ElementReads } from '../../../lib/replication/reads/element-reads.ts';
import { elementRecordKey, type RecordKey } from '../../../lib/storage/records/record-key.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { nodeIdOf, ReplicationHarness } from '../replication-harness.ts';

function createElements(
  meta: RecordKey,
  count: number,
): { recordKey: RecordKey; record: Record }[] {
  return Array.from({ length: count }, (_, n) => {
    const dot = { actor: 1, timestamp: n + 1 };
    const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.alloc(400))] };
    return { recordKey: elementRecordKey(meta, 'set', Buffer.from(`${n}`)), record };
  });
}

describe('synchronizing a collection from another owner', () => {
  it('shares one paged transfer among concurrent callers', async () => {
    const harness = await ReplicationHarness.of(3, 'ab', { n: 2, w: 1 });
    const meta = recordKeyOf('large');
    const elements = createElements(meta, 3000);
    const { replica } = harness.node('b').deps;
    await harness.time.run(Promise.resolve(replica.staging.merge(elements, noop, nodeIdOf('a'))));
    const { deps } = harness.node('a');
    const reads = new ElementReads(deps);
    const requests = (): number =>
      harness.handled.filter(([, , kind]) => kind === peerKinds.elements).length;

    const results: Promise<boolean>[] = [];
    for (let count = 0; count < 10; count += 1) {
      results.push(Promise.resolve(reads.confirm(meta, 2)));
      await harness.time.advance(3);
    }
    const areSame = await harness.time.run(Promise.all(results));
    expect(areSame, 'elements changed and the metadata record has not been reread').to.not.include(
      true,
    );
    const pages = 3;
    expect(requests()).to.be.at.most(2 * pages + results.length);

    const before = requests();
    reads.markMetaRead(meta);
    expect(await harness.time.run(Promise.resolve(reads.confirm(meta, 2)))).to.equal(true);
    expect(requests()).to.equal(before + 1);
    const last = await harness.time.run(
      Promise.resolve(deps.replica.readRecord(elements.at(-1)?.recordKey ?? meta)),
    );
    expect(last.vv).to.deep.equal(elements.at(-1)?.record.vv);
    await harness.end();
  });

  it('completes while elements change on the peer, and fetches those changes in the next sync', async () => {
    const harness = await ReplicationHarness.of(3, 'ab', { n: 2, w: 1 });
    const meta = recordKeyOf('large');
    const elements = createElements(meta, 3000);
    const { staging } = harness.node('b').deps.replica;
    const mergeRecord = (of: typeof elements) => staging.merge(of, noop, nodeIdOf('c'));
    await harness.time.run(Promise.resolve(mergeRecord(elements)));
    const { deps } = harness.node('a');
    const reads = new ElementReads(deps);

    let isRead = false;
    Promise.resolve(reads.confirm(meta, 2)).then(() => {
      isRead = true;
    }, noop);
    let changed = elements.slice(0, 0);
    for (let timestamp = 10_000; !isRead && timestamp < 10_200; timestamp += 1) {
      changed = elements.slice(0, 1).map(({ recordKey, record }) => {
        const dot = { actor: 1, timestamp };
        return {
          recordKey,
          record: { ...record, vv: [dot], siblings: [plainSibling(dot, Buffer.from('new'))] },
        };
      });
      await harness.time.run(Promise.resolve(mergeRecord(changed)));
      await harness.time.advance(1);
    }
    expect(isRead).to.equal(true);
    expect(await harness.time.run(Promise.resolve(reads.confirm(meta, 2)))).to.equal(false);
    const [last] = changed;
    const held = await harness.time.run(
      Promise.resolve(deps.replica.readRecord(last?.recordKey ?? meta)),
    );
    expect(held.vv).to.deep.equal(last?.record.vv);
    await harness.end();
  });

  it('transfers no elements when the slot hashes match', async () => {
    const harness = await ReplicationHarness.of(3, 'ab', { n: 2, w: 1 });
    const meta = recordKeyOf('large');
    const elements = createElements(meta, 3000);
    for (const name of ['a', 'b']) {
      const { staging } = harness.node(name).deps.replica;
      await harness.time.run(Promise.resolve(staging.merge(elements, noop, nodeIdOf('a'))));
    }
    const reads = new ElementReads(harness.node('a').deps);
    await harness.time.run(Promise.resolve(reads.confirm(meta, 2)));
    const requests = harness.handled.filter(([, , kind]) => kind === peerKinds.elements);
    expect(requests).to.have.length(1);
    await harness.end();
  });

  it('fails as soon as too few owners remain to reach the quorum', async () => {
    const harness = await ReplicationHarness.of(3, 'abc');
    const { deps } = harness.node('a');
    const timers = harness.time.timers();
    const call: Transport['call'] = (peer, ...request) => {
      const result = new Deferred<Buffer>();
      if (peer === nodeIdOf('b')) result.reject(new PeerError('lost'));
      else timers.after(500, () => addListener(deps.transport.call(peer, ...request), result));
      return result;
    };
    const reads = new ElementReads({ ...deps, transport: { ...deps.transport, call } });
    let result = 'none';
    const recordOutcome = (outcome: unknown): void => {
      result = String(outcome);
    };
    Promise.resolve(reads.confirm(recordKeyOf('large'), 3)).then(recordOutcome, recordOutcome);
    await harness.time.advance(5000);
    expect(result).to.match(/need 3 replicas, 2 reachable/);
    await harness.end();
  });
});
