/** Tests a ring of three in which one member crashes just after sending a message. */
import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { andThen, noop } from '../../../lib/base/maybe-promise.ts';
import { FailedPeerDrain } from '../../../lib/cluster/leadership/peer-drain.ts';
import { Node } from '../../contract/transport-contract.ts';
import {
  createSimTransportHarness,
  hostOf,
  type SimTransportHarness,
} from '../transport/sim-harness.ts';

const commitKind = 2;

interface Member extends Node {
  drain: FailedPeerDrain;
  readonly received: string[];
}

async function ring(harness: SimTransportHarness): Promise<readonly [Member, Member, Member]> {
  const members = [0, 1, 2].map((index) =>
    Object.assign(new Node(harness.machine(index)), { received: [] as string[] }),
  ) as unknown as [Member, Member, Member];
  for (const member of members) {
    const { transport, received, machine } = member;
    transport.handle(commitKind, ({ body }) => {
      received.push(body.toString());
      return emptyBytes;
    });
    member.drain = new FailedPeerDrain({
      system: machine.system,
      transport,
      others: () => members.map(({ peerId }) => peerId).filter((id) => transport.isConnected(id)),
    });
    member.drain.start();
    await harness.run(transport.start(member.id));
  }
  for (const from of members) {
    for (const to of members) {
      if (from === to) continue;
      from.transport.dial(to.address);
      await harness.run(from.connected(to));
    }
  }
  return members;
}

describe('FailedPeerDrain', () => {
  for (const [held, where] of [
    [1, 'at the coordinator'],
    [2, 'at another member'],
  ] as const) {
    it(`delays writes until the last messages of a crashed member have arrived ${where}`, async () => {
      const harness = createSimTransportHarness();
      const [dying, coordinator, other] = await ring(harness);
      harness.network.hold(hostOf(0), hostOf(held));
      for (const to of [coordinator, other]) {
        const call = dying.transport.call(to.peerId, commitKind, Buffer.from('last'), 1000);
        call.listen(noop, noop);
      }
      await harness.time.advance(1);
      await harness.run(dying.transport.stop());
      await harness.time.advance(5);
      expect(coordinator.drain.hasRecentDisconnect).to.equal(true);
      const received = andThen(coordinator.drain.allDrained, () => [
        ...coordinator.received,
        ...other.received,
      ]);
      await harness.time.advance(20);
      harness.network.release(hostOf(0), hostOf(held));
      expect(await harness.run(received)).to.deep.equal(['last', 'last']);
    });
  }
});
