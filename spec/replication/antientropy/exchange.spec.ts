/** Tests anti-entropy between two owners whose replicas of a large collection differ. */

import { expect } from 'chai';
import { noop } from '../../../lib/base/maybe-promise.ts';
import type { Transport } from '../../../lib/cluster/transport/transport.ts';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import type { AntiEntropyDeps } from '../../../lib/replication/antientropy/anti-entropy-deps.ts';
import { AntiEntropyExchange } from '../../../lib/replication/antientropy/exchange.ts';
import { ExchangeService } from '../../../lib/replication/antientropy/exchange-service.ts';
import { LeafReader } from '../../../lib/replication/antientropy/leaf-reader.ts';
import {
  repairCorruptRecord,
  syncRecordWithPeer,
} from '../../../lib/replication/reads/record-repair.ts';
import { elementRecordKey, type RecordKey } from '../../../lib/storage/records/record-key.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { nodeIdOf, ReplicationHarness } from '../replication-harness.ts';

const partitions = 16;
const all = Array.from({ length: partitions }, (_, at) => at);

interface StoredElement {
  readonly recordKey: RecordKey;
  readonly record: Record;
}

function createElements(meta: RecordKey, count: number, writes = 1): StoredElement[] {
  return Array.from({ length: count }, (_, n) => {
    const dot = { actor: 1, timestamp: writes * count + n };
    const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('x'))] };
    const name = Buffer.from(String(n).padStart(5, '0'));
    return { recordKey: elementRecordKey(meta, 'set', name), record };
  });
}

/** Appends the size of each response that the node receives to `responseSizes`. */
function createDeps(
  harness: ReplicationHarness,
  name: string,
  responseSizes: number[],
): AntiEntropyDeps {
  const { deps, replicaHarness } = harness.node(name);
  const { trees } = replicaHarness;
  const { store, replica, system, transport, background } = deps;
  const call: Transport['call'] = (...request) => {
    const response = transport.call(...request);
    response.listen((body) => responseSizes.push(body.length), noop);
    return response;
  };
  return {
    ...{ system, background, trees },
    transport: { ...transport, call, handle: transport.handle },
    reader: new LeafReader(store, replica, trees, system.clock),
    counts: { exchanges: 0, recordsSent: 0, recordsRepaired: 0 },
    ring: {
      version: 1,
      partitions,
      coOwners: [nodeIdOf(name === 'a' ? 'b' : 'a')],
      sharedWith: () => all,
      isUp: () => true,
    },
    requireVerifiedDisk: noop,
    syncRecord: (peer, recordKey) =>
      syncRecordWithPeer(deps, deps.ring.numberOf(peer) ?? -1, recordKey),
    repair: (recordKey) => repairCorruptRecord(deps, recordKey),
  };
}

describe('anti-entropy exchange', () => {
  it('synchronizes a large collection segment by segment', async () => {
    const harness = await ReplicationHarness.of(3, 'ab', { n: 2, w: 2 });
    const meta = recordKeyOf('large');
    const held = createElements(meta, 11_000);
    const newer = createElements(meta, 11_000, 2);
    const copies = {
      a: held.map((one, at) => (at < 300 || at >= 305 ? one : newer[at])).slice(0, 7000),
      b: held.map((one, at) => (at < 4000 || at >= 4020 ? one : newer[at])).slice(1500),
    };
    for (const name of ['a', 'b'] as const) {
      const { staging } = harness.node(name).deps.replica;
      const own = copies[name].filter((one, at) => one !== undefined && at % 1000 !== 7);
      await harness.time.run(
        Promise.resolve(staging.merge(own as StoredElement[], noop, nodeIdOf('c'))),
      );
    }
    await harness.time.advance(5000);
    const responseSizes: number[] = [];
    new ExchangeService(createDeps(harness, 'b', [])).start();
    const exchange = new AntiEntropyExchange(
      createDeps(harness, 'a', responseSizes),
      nodeIdOf('b'),
    );
    expect(await harness.time.run(exchange.run())).to.equal('clean');
    const [a, b] = ['a', 'b'].map((name) => harness.node(name).deps.trees.slot(meta.slot));
    expect(a).to.deep.equal(b);
    expect(Math.max(...responseSizes)).to.be.lessThan(400_000);
    expect(await harness.time.run(exchange.run()), 'second exchange').to.equal('clean');
    await harness.end();
  });
});
