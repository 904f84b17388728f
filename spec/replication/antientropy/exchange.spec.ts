/** Tests anti-entropy between two owners whose replicas of a large collection differ. */
import { expect } from 'chai';
import { noop } from '../../../lib/base/later.ts';
import type { Transport } from '../../../lib/cluster/transport/transport.ts';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { AntiEntropyExchange } from '../../../lib/replication/antientropy/exchange.ts';
import { ExchangeService } from '../../../lib/replication/antientropy/exchange-service.ts';
import { LeafReader } from '../../../lib/replication/antientropy/leaf-reader.ts';
import type { AntiEntropyDeps } from '../../../lib/replication/antientropy/sync-ports.ts';
import {
  repairCorruptRecord,
  syncRecordWithPeer,
} from '../../../lib/replication/coordinator/writes/record-trade.ts';
import { elementRecordKey, type RecordKey } from '../../../lib/storage/records/place.ts';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { idOf, SmallWorld } from '../coordinator/small-world.ts';

const partitions = 16;
const all = Array.from({ length: partitions }, (_, at) => at);

interface Held {
  readonly recordKey: RecordKey;
  readonly record: Record;
}

function elementsOf(head: RecordKey, count: number, writes = 1): Held[] {
  return Array.from({ length: count }, (_, n) => {
    const dot = { actor: 1, stamp: writes * count + n };
    const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('x'))] };
    const name = Buffer.from(String(n).padStart(5, '0'));
    return { recordKey: elementRecordKey(head, 'set', name), record };
  });
}

/** Appends the size of each response that the node receives to `responseSizes`. */
function portsOf(
  world: SmallWorld,
  name: string,
  answers: number[],
  knowsStretches: boolean,
): AntiEntropyDeps {
  const { parts, rig } = world.node(name);
  const { trees } = rig;
  const { store, replica, system, transport, background } = parts;
  const call: Transport['call'] = (...request) => {
    const answer = transport.call(...request);
    answer.listen((body) => answers.push(body.length), noop);
    return answer;
  };
  return {
    ...{ system, background, trees },
    transport: { ...transport, call, handle: transport.handle },
    reader: new LeafReader(store, replica, trees, system.clock),
    counts: { exchanges: 0, recordsSent: 0, recordsRepaired: 0 },
    ring: {
      version: 1,
      partitions,
      coOwners: [idOf(name === 'a' ? 'b' : 'a')],
      sharedWith: () => all,
      isUp: () => true,
      supportsSegments: () => knowsStretches,
    },
    requireMember: noop,
    syncRecord: (peer, place) => syncRecordWithPeer(parts, parts.ring.numberOf(peer) ?? -1, place),
    repair: (place) => repairCorruptRecord(parts, place),
  };
}

describe('anti-entropy exchange', () => {
  for (const [title, knowsStretches, answerMost] of [
    ['segment by segment', true, 400_000],
    ['in one response, as release 5394cea does', false, Number.POSITIVE_INFINITY],
  ] as const) {
    it(`synchronizes a large collection ${title}`, async () => {
      const world = await SmallWorld.of(3, 'ab', { n: 2, w: 2 });
      const head = placeOf('large');
      const held = elementsOf(head, 11_000);
      const newer = elementsOf(head, 11_000, 2);
      const copies = {
        a: held.map((one, at) => (at < 300 || at >= 305 ? one : newer[at])).slice(0, 7000),
        b: held.map((one, at) => (at < 4000 || at >= 4020 ? one : newer[at])).slice(1500),
      };
      for (const name of ['a', 'b'] as const) {
        const { staging } = world.node(name).parts.replica;
        const own = copies[name].filter((one, at) => one !== undefined && at % 1000 !== 7);
        await world.time.run(Promise.resolve(staging.merge(own as Held[], noop, idOf('c'))));
      }
      await world.time.advance(5000);
      const answers: number[] = [];
      new ExchangeService(portsOf(world, 'b', [], knowsStretches)).start();
      const exchange = new AntiEntropyExchange(
        portsOf(world, 'a', answers, knowsStretches),
        idOf('b'),
      );
      expect(await world.time.run(exchange.run())).to.equal('clean');
      const [a, b] = ['a', 'b'].map((name) => world.node(name).parts.trees.slot(head.slot));
      expect(a).to.deep.equal(b);
      expect(Math.max(...answers)).to.be.lessThan(answerMost);
      expect(await world.time.run(exchange.run()), 'second exchange').to.equal('clean');
      await world.end();
    });
  }
});
