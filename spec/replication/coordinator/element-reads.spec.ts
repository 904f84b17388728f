import { expect } from 'chai';
import { addListener, Deferred, noop } from '../../../lib/base/later.ts';
import { PeerError, type Transport } from '../../../lib/cluster/transport/transport.ts';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { coordinatorKinds } from '../../../lib/replication/coordinator/common/peer-kinds.ts';
import { ElementReads } from '../../../lib/replication/coordinator/reads/element-reads.ts';
import { elementRecordKey, type RecordKey } from '../../../lib/storage/records/place.ts';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { idOf, SmallWorld } from './small-world.ts';

function elementsOf(head: RecordKey, count: number): { recordKey: RecordKey; record: Record }[] {
  return Array.from({ length: count }, (_, n) => {
    const dot = { actor: 1, stamp: n + 1 };
    const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.alloc(400))] };
    return { recordKey: elementRecordKey(head, 'set', Buffer.from(`${n}`)), record };
  });
}

describe('synchronizing a collection from another owner', () => {
  it('shares one paged transfer among concurrent callers', async () => {
    const world = await SmallWorld.of(3, 'ab', { n: 2, w: 1 });
    const head = placeOf('large');
    const elements = elementsOf(head, 3000);
    const { replica } = world.node('b').parts;
    await world.time.run(Promise.resolve(replica.staging.merge(elements, noop, idOf('a'))));
    const { parts } = world.node('a');
    const reads = new ElementReads(parts);
    const asked = (): number =>
      world.handled.filter(([, , kind]) => kind === coordinatorKinds.elements).length;

    const answers: Promise<boolean>[] = [];
    for (let count = 0; count < 10; count += 1) {
      answers.push(Promise.resolve(reads.confirm(head, 2)));
      await world.time.advance(3);
    }
    const areSame = await world.time.run(Promise.all(answers));
    expect(areSame, 'elements changed and the metadata record has not been reread').to.not.include(
      true,
    );
    const pages = 3;
    expect(asked()).to.be.at.most(2 * pages + answers.length);

    const before = asked();
    reads.markMetaRead(head);
    expect(await world.time.run(Promise.resolve(reads.confirm(head, 2)))).to.equal(true);
    expect(asked()).to.equal(before + 1);
    const last = await world.time.run(
      Promise.resolve(parts.replica.readRecord(elements.at(-1)?.recordKey ?? head)),
    );
    expect(last.vv).to.deep.equal(elements.at(-1)?.record.vv);
    await world.end();
  });

  it('completes while elements change on the peer, and fetches those changes in the next sync', async () => {
    const world = await SmallWorld.of(3, 'ab', { n: 2, w: 1 });
    const head = placeOf('large');
    const elements = elementsOf(head, 3000);
    const { staging } = world.node('b').parts.replica;
    const absorb = (of: typeof elements) => staging.merge(of, noop, idOf('c'));
    await world.time.run(Promise.resolve(absorb(elements)));
    const { parts } = world.node('a');
    const reads = new ElementReads(parts);

    let isRead = false;
    Promise.resolve(reads.confirm(head, 2)).then(() => {
      isRead = true;
    }, noop);
    let changed = elements.slice(0, 0);
    for (let stamp = 10_000; !isRead && stamp < 10_200; stamp += 1) {
      changed = elements.slice(0, 1).map(({ recordKey: place, record }) => {
        const dot = { actor: 1, stamp };
        return {
          recordKey: place,
          record: { ...record, vv: [dot], siblings: [plainSibling(dot, Buffer.from('new'))] },
        };
      });
      await world.time.run(Promise.resolve(absorb(changed)));
      await world.time.advance(1);
    }
    expect(isRead).to.equal(true);
    expect(await world.time.run(Promise.resolve(reads.confirm(head, 2)))).to.equal(false);
    const [last] = changed;
    const held = await world.time.run(
      Promise.resolve(parts.replica.readRecord(last?.recordKey ?? head)),
    );
    expect(held.vv).to.deep.equal(last?.record.vv);
    await world.end();
  });

  it('transfers no elements when the slot hashes match', async () => {
    const world = await SmallWorld.of(3, 'ab', { n: 2, w: 1 });
    const head = placeOf('large');
    const elements = elementsOf(head, 3000);
    for (const name of ['a', 'b']) {
      const { staging } = world.node(name).parts.replica;
      await world.time.run(Promise.resolve(staging.merge(elements, noop, idOf('a'))));
    }
    const reads = new ElementReads(world.node('a').parts);
    await world.time.run(Promise.resolve(reads.confirm(head, 2)));
    const asked = world.handled.filter(([, , kind]) => kind === coordinatorKinds.elements);
    expect(asked).to.have.length(1);
    await world.end();
  });

  it('fails as soon as too few owners remain to reach the quorum', async () => {
    const world = await SmallWorld.of(3, 'abc');
    const { parts } = world.node('a');
    const timers = world.time.timers();
    const call: Transport['call'] = (peer, ...request) => {
      const answer = new Deferred<Buffer>();
      if (peer === idOf('b')) answer.reject(new PeerError('lost'));
      else timers.after(500, () => addListener(parts.transport.call(peer, ...request), answer));
      return answer;
    };
    const reads = new ElementReads({ ...parts, transport: { ...parts.transport, call } });
    let answer = 'none';
    const note = (outcome: unknown): void => {
      answer = String(outcome);
    };
    Promise.resolve(reads.confirm(placeOf('large'), 3)).then(note, note);
    await world.time.advance(5000);
    expect(answer).to.match(/need 3 replicas, 2 reachable/);
    await world.end();
  });
});
