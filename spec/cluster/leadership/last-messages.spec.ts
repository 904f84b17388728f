/** Tests a ring of three in which one member crashes just after sending a message. */
import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { andThen, noop } from '../../../lib/base/later.ts';
import { FailedPeerDrain } from '../../../lib/cluster/leadership/last-messages.ts';
import { Node } from '../../contract/transport-contract.ts';
import { hostOf, type SimRig, simRig } from '../transport/sim-rig.ts';

const commitKind = 2;

interface Member extends Node {
  lastMessages: FailedPeerDrain;
  readonly heard: string[];
}

async function ring(rig: SimRig): Promise<readonly [Member, Member, Member]> {
  const members = [0, 1, 2].map((index) =>
    Object.assign(new Node(rig.machine(index)), { heard: [] as string[] }),
  ) as unknown as [Member, Member, Member];
  for (const member of members) {
    const { transport, heard, machine } = member;
    transport.handle(commitKind, ({ body }) => {
      heard.push(body.toString());
      return emptyBytes;
    });
    member.lastMessages = new FailedPeerDrain({
      system: machine.system,
      transport,
      others: () => members.map(({ peerId }) => peerId).filter((id) => transport.isConnected(id)),
    });
    member.lastMessages.start();
    await rig.run(transport.start(member.id));
  }
  for (const from of members) {
    for (const to of members) {
      if (from === to) continue;
      from.transport.dial(to.address);
      await rig.run(from.connected(to));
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
      const rig = simRig();
      const [dying, deciding, other] = await ring(rig);
      rig.network.hold(hostOf(0), hostOf(held));
      for (const to of [deciding, other]) {
        const call = dying.transport.call(to.peerId, commitKind, Buffer.from('last'), 1000);
        call.listen(noop, noop);
      }
      await rig.time.advance(1);
      await rig.run(dying.transport.stop());
      await rig.time.advance(5);
      expect(deciding.lastMessages.hasRecentDisconnect).to.equal(true);
      const heard = andThen(deciding.lastMessages.allDrained, () => [
        ...deciding.heard,
        ...other.heard,
      ]);
      await rig.time.advance(20);
      rig.network.release(hostOf(0), hostOf(held));
      expect(await rig.run(heard)).to.deep.equal(['last', 'last']);
    });
  }
});
