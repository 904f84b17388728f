/** Schedules in which proposals on slots with different owners are recovered (rule: proposal recovery). */

import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { Deferred, noop } from '../../../lib/base/maybe-promise.ts';
import { Acceptor } from '../../../lib/replication/ordered/acceptor.ts';
import { AcceptorCore } from '../../../lib/replication/ordered/acceptor-core.ts';
import type { OrderedRequest } from '../../../lib/replication/ordered/ordered-messages.ts';
import { encodePayload } from '../../../lib/replication/ordered/payload.ts';
import { Proposer } from '../../../lib/replication/ordered/proposer.ts';
import type { CallResult } from '../../../lib/replication/ordered/round.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

type Reach = Partial<Record<OrderedRequest['op'], readonly number[]>>;

/** Five nodes. Each step names the nodes that its requests reach; by default they reach all. */
function createNodes(owners: readonly (readonly number[])[]) {
  const time = new VirtualTime(1);
  const system = time.system();
  const voters = owners.map((set) => [set]);
  const applied = new Map<string, Set<number>>();
  let reach: Reach = {};
  const nodes = [0, 1, 2, 3, 4].map((self) => {
    const acceptor = new Acceptor(
      {
        clock: system.clock,
        log: { reserve: noop, add: noop, remove: noop },
        trees: { complete: true, slot: () => ({ low: 0, high: 0 }) },
        layout: () => 1,
        mayHaveLost: () => false,
        hide: noop,
        apply: ({ transactions }) => {
          const name = transactions.toString();
          applied.set(name, new Set(applied.get(name)).add(self));
        },
      },
      { core: new AcceptorCore(owners.length, 0), proposals: [] },
    );
    const proposer = new Proposer({
      ...{ self, system, acceptor },
      layout: () => 1,
      votersOf: (slot) => voters[slot] ?? [],
      canRecoverSeparately: () => true,
      hasQuorum: () => true,
      spareCopies: { choosePromptOwner: () => undefined, expediteOwn: noop },
      isSyncSlow: () => false,
      nearest: (members, asked) => members.find((member) => !asked.includes(member)),
      call: (member, request) => call(self, member, request),
      settle: (member, id) => acceptors[member]?.settle(id),
    });
    return { acceptor, proposer };
  });
  const acceptors = nodes.map(({ acceptor }) => acceptor);
  function call(from: number, to: number, request: OrderedRequest): Deferred<CallResult> {
    const result = new Deferred<CallResult>();
    if (reach[request.op]?.includes(to) === false) result.resolve({ status: 'silent' });
    else
      result.resolveWith(() =>
        (acceptors[to] as Acceptor).handle({ settled: [], request }, from, 0),
      );
    return result;
  }
  const at = (node: number) => nodes[node] as (typeof nodes)[number];
  const elect = async (node: number, slots: readonly number[], limits: Reach) => {
    reach = limits;
    const request = { slots, retriedSlots: [], lookUps: [], lookBackMs: 0 };
    // The first attempts may only learn that their ballots are too low.
    const attempt = () => at(node).proposer.elect(request);
    return (await time.run(attempt().catch(attempt).catch(attempt))).claim;
  };
  return {
    elect,
    holders: (name: string) => [...(applied.get(name) ?? [])],
    async propose(name: string, node: number, slots: readonly number[], limits: Reach) {
      const claim = await elect(node, slots, limits);
      const id = system.random.u48();
      const transactions = Buffer.from(name);
      const payload = encodePayload({ id, receipts: emptyBytes, pops: emptyBytes, transactions });
      const proposal = { ...claim, id, hiddenSlots: [], payload };
      await time.run(at(node).proposer.propose(proposal, 0, noop).then(noop, noop));
    },
    async recoverHeld(node: number, limits: Reach) {
      reach = limits;
      const { acceptor, proposer } = at(node);
      await time.run(proposer.complete(acceptor.held.values()).catch(noop));
    },
  };
}

describe('the recovery of proposals', () => {
  it('keeps a chosen proposal whose failed recovery is superseded on a slot of another proposal', async () => {
    const ring = createNodes([
      [0, 1, 2],
      [0, 3, 4],
    ]);
    await ring.propose('chosen', 4, [0], { learn: [2] });
    expect(ring.holders('chosen')).to.deep.equal([2]);
    await ring.propose('lost', 1, [1], { accept: [0] });
    await ring.recoverHeld(0, { prepare: [0, 1, 3], accept: [0], recover: [0] });
    await ring.propose('later', 3, [1], { prepare: [3, 4] });
    expect(ring.holders('later')).to.have.members([0, 3, 4]);

    await ring.elect(1, [0], { prepare: [0, 1] });
    expect(ring.holders('chosen')).to.include.members([0, 1, 2]);
    expect(ring.holders('lost')).to.deep.equal([]);
  });

  it('recovers only the later of two proposals whose common slot has other owners than their holders', async () => {
    const ring = createNodes([
      [0, 1, 2],
      [0, 1, 3],
      [2, 3, 4],
    ]);
    await ring.propose('earlier', 4, [0, 2], { accept: [0] });
    await ring.propose('later', 4, [1, 2], { prepare: [1, 2, 3, 4], accept: [1] });

    await ring.elect(0, [0], { prepare: [0, 1, 3, 4] });
    expect(ring.holders('earlier')).to.deep.equal([]);
    expect(ring.holders('later')).to.include.members([2, 3, 4]);
  });
});
