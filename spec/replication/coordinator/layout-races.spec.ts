/** Requests that race with a layout change. Each test fixes the order of the events. */
import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { Deferred } from '../../../lib/base/later.ts';
import type { PeerRequest } from '../../../lib/cluster/transport/transport.ts';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import { SlotLocks } from '../../../lib/replication/coordinator/common/gates.ts';
import { scanRing } from '../../../lib/replication/coordinator/ring-scan.ts';
import { encodeForward } from '../../../lib/replication/coordinator/writes/forward-messages.ts';
import { ForwardService } from '../../../lib/replication/coordinator/writes/forward-service.ts';
import { Replication } from '../../../lib/replication/coordinator/writes/replication.ts';
import type { RecordKey } from '../../../lib/storage/records/place.ts';
import { failureOf } from '../../contract/storage-contract.ts';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { idOf, join, type SmallNode, SmallWorld } from './small-world.ts';

const dot = { actor: 1, stamp: 1 };
const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('value'))] };
const places = Array.from({ length: 30 }, (_, at) => placeOf(`key${at}`));

describe('during a layout change', () => {
  let world: SmallWorld;

  beforeEach(async () => {
    world = await SmallWorld.of(1, 'abc');
    await world.come('d');
  });
  afterEach(() => world.end());

  async function corruptForeignRecords(node: SmallNode): Promise<readonly RecordKey[]> {
    await world.until(() => world.isAtRest());
    const foreign = places.filter((place) => !node.owns(place));
    for (const place of foreign) {
      await node.absorb(place, record);
      expect(node.rig.disk.flipBit((key) => key.equals(place.storageKey))).to.not.equal(undefined);
    }
    node.rig.replica.rows.clearCache();
    return foreign;
  }

  it('a transaction waits for an earlier write that the change has delayed', async () => {
    const { parts, operations } = world.node('a');
    const place = placeOf('counter');
    let isDisputed = true;
    Object.defineProperty(parts.ring, 'isDisputed', { get: () => isDisputed });
    parts.ring.isDisputedFor = () => isDisputed;
    const changed = new Deferred<void>();
    parts.ring.nextChange = () => changed;
    const write = operations.update(
      place,
      { kind: 'increment', by: 1n },
      { w: 1, r: 1 },
      undefined,
    );
    const mayStart = new Deferred<void>();
    mayStart.resolveWith(() => operations.settled([place]));
    await world.time.advance(50);
    expect(mayStart.pending).to.equal(true);
    isDisputed = false;
    changed.resolve();
    await world.time.run(write);
    expect(mayStart.pending).to.equal(false);
  });

  it('a fallback that becomes an owner stores its write instead of sending it to itself', async () => {
    const { parts } = world.node('d');
    const needs = { w: 2, reportUnseen: false, onBehalfOf: parts.ring.numberOf(idOf('a')) ?? 0 };
    // With one owner down, the writes wait for the fallback's own commit.
    world.down.add(idOf('b'));
    const writes = places.map((place) => Replication.start(parts, place, record, needs));
    await world.adopt(world.next(join('d')));
    world.down.clear();
    for (const write of writes) write.resolve();
    await world.time.run(Promise.allSettled(writes.map(({ outcome }) => outcome)));
    await world.time.advance(10);
    expect(world.handled.filter(([from, to]) => from === to)).to.deep.equal([]);
  });

  it('a former owner drops corrupt records, which would fail its scans', async () => {
    const node = world.node('a');
    await world.adopt(world.next(join('d')));
    const moved = await corruptForeignRecords(node);
    await world.time.advance(70_000);
    expect(moved).to.have.length.above(0);
    const left = moved.filter(({ storageKey }) =>
      node.rig.disk.rows.has(storageKey.toString('latin1')),
    );
    expect(left).to.have.length(0);
  });

  it('a forwarded write is refused if its layout cannot be fetched', async () => {
    const { parts, operations } = world.node('a');
    const catchUp = (): never => {
      throw new Error('the link is down');
    };
    const service = new ForwardService({ ...parts, catchUp }, operations, new SlotLocks());
    const body = encodeForward(
      { recordKey: placeOf('key'), layout: parts.ring.version + 1, flushStamp: 0 },
      { timeoutMs: 1000, w: 2, r: 2 },
      { op: 'update', update: { kind: 'delete' }, context: undefined },
    );
    const execute = async () => service.execute({ from: idOf('b'), ageMs: 0, body } as PeerRequest);
    const error = await world.time.run(failureOf(execute()));
    expect(error)
      .to.be.instanceOf(RedisError)
      .with.property('message')
      .that.matches(/^CLUSTERDOWN .*layout/);
  });

  it('a restarted scan keeps its original deadline', async () => {
    const { parts } = world.node('a');
    const answer = new Deferred<Buffer>();
    const timeoutsMs: number[] = [];
    const call: typeof parts.transport.call = (_peer, _kind, _body, timeoutMs) => {
      timeoutsMs.push(timeoutMs);
      return answer;
    };
    const transport = { ...parts.transport, call };
    const scan = failureOf(scanRing({ ...parts, transport }, { db: 0, from: 0, count: 10 }));
    await world.adopt(world.next(join('d')));
    await world.until(() => world.isAtRest());
    answer.reject(new Error('no answer'));
    await world.time.run(scan);
    expect(timeoutsMs.at(-1)).to.be.below(timeoutsMs[0] ?? 0);
  });
});
