/** Tests agreement on the next layout under crashes, network partitions and competing proposals. */
import { expect } from 'chai';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { IdentityError } from '../../../lib/cluster/membership/identity.ts';
import {
  ConsensusHarness,
  proposalOf,
  type Voter,
  type ConsensusHarness as World,
} from './voters.ts';

const inProgress = 'ERR another change is in progress';
/** The rows in which a node stores its identity and ring. */
const ringRows = ['node', 'identity', 'identity-1', 'ring-0', 'ring-1'];

describe('LayoutConsensus', () => {
  let harness: World;

  async function open(count: number, seed = 1): Promise<readonly Voter[]> {
    harness = new ConsensusHarness(seed, count);
    await harness.open();
    return harness.voters;
  }

  function versions(): readonly number[] {
    return harness.voters.map(({ layout }) => layout.version);
  }

  function weights(): readonly (number | undefined)[] {
    return harness.voters.map(({ layout }) => layout.weights[0]);
  }

  function expectOneOutcome(): void {
    for (const [version, texts] of harness.adopted) {
      expect(texts.size, `layouts of version ${version}`).to.equal(1);
    }
  }

  for (const count of [1, 2, 3, 5]) {
    it(`adopts an uncontested proposal on every member of a ring of ${count}`, async () => {
      const voters = await open(count);
      for (const [index, voter] of voters.entries()) {
        const outcome = voter.propose(proposalOf(voter.layout, 10 + index));
        expect(await harness.time.run(outcome)).to.equal('OK');
        expect(voter.layout.version).to.equal(2 + index);
        await harness.time.advance(50);
        expect(new Set(versions())).to.deep.equal(new Set([2 + index]));
        expect(new Set(weights())).to.deep.equal(new Set([10 + index]));
      }
    });
  }

  it('chooses exactly one of two concurrent proposals', async () => {
    let contested = 0;
    for (let seed = 1; seed <= 30; seed += 1) {
      const [a, b] = (await open(3, seed)) as readonly [Voter, Voter];
      const outcomes = Promise.all([
        a.propose(proposalOf(a.layout, 10)),
        b.propose(proposalOf(b.layout, 20)),
      ]);
      const [first, second] = await harness.time.run(outcomes);
      await harness.time.advance(50);
      expect(new Set(versions())).to.deep.equal(new Set([2]));
      expectOneOutcome();
      expect([first, second].filter((text) => text === 'OK')).to.have.length(1);
      expect(first === 'OK' ? 10 : 20).to.equal(a.layout.weights[0]);
      expect(first === 'OK' ? second : first).to.be.oneOf(['other', inProgress]);
      if (first === 'other' || second === 'other') contested += 1;
    }
    expect(contested).to.be.above(0);
  });

  it('rejects a second concurrent proposal on the same node', async () => {
    const [a] = (await open(3)) as readonly [Voter];
    const first = a.propose(proposalOf(a.layout, 10));
    expect(await harness.time.run(a.propose(proposalOf(a.layout, 20)))).to.equal(inProgress);
    expect(await harness.time.run(first)).to.equal('OK');
  });

  it('rejects a proposal while the proposer or a majority is in a layout change', async () => {
    const [a, b, c] = (await open(3)) as readonly [Voter, Voter, Voter];
    a.isBusy = true;
    expect(await harness.time.run(a.propose(proposalOf(a.layout, 10)))).to.equal(inProgress);
    expect(await harness.time.run(b.propose(proposalOf(b.layout, 10)))).to.equal('OK');
    await harness.time.advance(1000);
    b.isBusy = true;
    expect(await harness.time.run(c.propose(proposalOf(c.layout, 11)))).to.equal(inProgress);
    expect(versions()).to.deep.equal([2, 2, 2]);
  });

  it('fails promptly and changes nothing when no majority is reachable', async () => {
    const [a, b, c] = (await open(3)) as readonly [Voter, Voter, Voter];
    b.crash('process');
    c.crash('process');
    await harness.time.advance(1000);
    const before = harness.time.nowMs;
    const text = 'CLUSTERDOWN need 2 of 3 members to agree, 1 reachable';
    expect(await harness.time.run(a.propose(proposalOf(a.layout, 10)))).to.equal(text);
    expect(harness.time.nowMs - before).to.be.below(1500);
    await b.start();
    await c.start();
    await harness.time.advance(20_000);
    expect(versions()).to.deep.equal([1, 1, 1]);
  });

  it('makes progress only on the majority side of a network partition', async () => {
    const [a, b, c, d, e] = (await open(5)) as readonly Voter[] as [
      Voter,
      Voter,
      Voter,
      Voter,
      Voter,
    ];
    harness.partition([a, b], [c, d, e]);
    const minority = a.propose(proposalOf(a.layout, 10));
    const majority = e.propose(proposalOf(e.layout, 20));
    expect(await harness.time.run(majority)).to.equal('OK');
    const text = 'CLUSTERDOWN need 3 of 5 members to agree, 2 reachable';
    expect(await harness.time.run(minority)).to.equal(text);
    await harness.time.advance(20_000);
    expect(versions()).to.deep.equal([1, 1, 2, 2, 2]);
    harness.network.healAll();
    await harness.time.advance(60_000);
    expect(await harness.time.run(a.propose(proposalOf(a.layout, 30)))).to.equal(inProgress);
    await harness.syncLayouts();
    expect(versions()).to.deep.equal([2, 2, 2, 2, 2]);
    expectOneOutcome();
  });

  it('updates a member that missed the previous layout so that it can vote', async () => {
    const [a, b, c] = (await open(3)) as readonly [Voter, Voter, Voter];
    c.crash('process');
    expect(await harness.time.run(a.propose(proposalOf(a.layout, 10)))).to.equal('OK');
    await harness.time.advance(100);
    await c.start();
    b.crash('process');
    await harness.time.advance(3000);
    expect(c.layout.version).to.equal(1);
    expect(await harness.time.run(a.propose(proposalOf(a.layout, 20)))).to.equal('OK');
    expect(a.ahead).to.include(c.id);
    expect(c.behind).to.include(a.id);
    await harness.time.advance(100);
    expect(c.layout.version).to.equal(3);
  });

  it('fails when too few members have the current layout', async () => {
    const [a, b, c] = (await open(3)) as readonly [Voter, Voter, Voter];
    c.crash('process');
    expect(await harness.time.run(a.propose(proposalOf(a.layout, 10)))).to.equal('OK');
    c.learns = false;
    await c.start();
    b.crash('process');
    await harness.time.advance(3000);
    const text = await harness.time.run(a.propose(proposalOf(a.layout, 20)));
    expect(text).to.match(/^CLUSTERDOWN need 2 of 3 .* do not have the current layout yet/);
  });

  it('rejects a proposal from a non-member', async () => {
    const [a, b] = (await open(3)) as readonly [Voter, Voter];
    b.layout = { ...b.layout, version: 9 };
    for (const voter of harness.voters) {
      const without = { ...voter.layout, version: 9 };
      voter.layout = voter === a ? without : { ...without, members: without.members.slice(1) };
    }
    expect(harness.voters.map(({ id }) => id).sort()[0]).to.equal(a.id);
    expect(await harness.time.run(a.propose(proposalOf(a.layout, 10)))).to.match(/^CLUSTERDOWN/);
    a.layout = b.layout;
    const text = 'ERR this node is not a member of the ring';
    expect(await harness.time.run(a.propose(proposalOf(a.layout, 10)))).to.equal(text);
  });

  it('lets an acceptor complete a ballot after the proposer crashes', async () => {
    let completed = 0;
    for (let seed = 1; seed <= 20; seed += 1) {
      const [a, b, c] = (await open(3, seed)) as readonly [Voter, Voter, Voter];
      const outcome = a.propose(proposalOf(a.layout, 10));
      await harness.time.advance(harness.time.random.below(20));
      a.crash('power');
      await harness.time.advance(20_000);
      await harness.syncLayouts();
      expect(b.layout.version).to.equal(c.layout.version);
      if (b.layout.version === 2) completed += 1;
      await a.start();
      await harness.time.advance(20_000);
      const other = await harness.time.run(b.propose(proposalOf(b.layout, 30)));
      expect(other).to.equal('OK');
      await harness.time.advance(50);
      expect(new Set(versions()).size).to.equal(1);
      expectOneOutcome();
      expect(outcome).to.be.a('promise');
    }
    expect(completed).to.be.within(1, 19);
  });

  it('reports UNCERTAIN if the majority is lost after some members may have accepted', async () => {
    let uncertain = 0;
    for (let seed = 1; seed <= 30; seed += 1) {
      const [a, b, c] = (await open(3, seed)) as readonly [Voter, Voter, Voter];
      const outcome = a.propose(proposalOf(a.layout, 10));
      await harness.time.advance(harness.time.random.below(12));
      b.crash('power');
      c.crash('power');
      const text = await harness.time.run(outcome);
      if (text.startsWith('UNCERTAIN')) uncertain += 1;
      await b.start();
      await c.start();
      await harness.time.advance(30_000);
      await harness.syncLayouts();
      const isAdopted = versions().every((version) => version === 2);
      expect(new Set(versions()).size, text).to.equal(1);
      if (text === 'OK' || text.startsWith('UNCERTAIN')) expect(isAdopted, text).to.equal(true);
      else expect(isAdopted, text).to.equal(false);
    }
    expect(uncertain).to.be.above(0);
  });

  it('recovers a decision from the vote of a member that lost its ring table', async () => {
    const [a, b, c] = (await open(3)) as readonly [Voter, Voter, Voter];
    c.crash('process');
    expect(await harness.time.run(a.propose(proposalOf(a.layout, 10)))).to.equal('OK');
    await harness.time.advance(100);
    a.crash('process');
    b.crash('process');
    for (const row of ringRows) b.disk.drop(row);
    await b.start();
    await c.start();
    await harness.time.advance(3000);
    expect([b.layout.version, c.layout.version]).to.deep.equal([1, 1]);
    expect(await harness.time.run(c.propose(proposalOf(c.layout, 20)))).to.equal('other');
    expect(c.layout.weights[0]).to.equal(10);
  });

  it('does not reopen a version on a member that has voted on a later one', async () => {
    const [a, b, c] = (await open(3)) as readonly [Voter, Voter, Voter];
    c.crash('process');
    for (const weight of [10, 20]) {
      expect(await harness.time.run(a.propose(proposalOf(a.layout, weight)))).to.equal('OK');
      await harness.time.advance(100);
    }
    a.crash('process');
    b.crash('process');
    for (const row of ringRows) b.disk.drop(row);
    await b.start();
    await c.start();
    await harness.time.advance(3000);
    expect([b.layout.version, c.layout.version]).to.deep.equal([1, 1]);
    const text = await harness.time.run(c.propose(proposalOf(c.layout, 30)));
    expect(text).to.equal(inProgress);
    expect(c.behind).to.include(b.id);
    expectOneOutcome();
  });

  it('refuses to start when both copies of the acceptor state are corrupt', async () => {
    const [a] = (await open(3)) as readonly [Voter];
    expect(await harness.time.run(a.propose(proposalOf(a.layout, 10)))).to.equal('OK');
    await harness.time.advance(50);
    a.crash('process');
    a.disk.corrupt('ballot');
    await a.start();
    expect(a.disk.log.join()).to.match(
      /one of the two copies of a metadata row is damaged.*ballot/,
    );
    a.crash('process');
    a.disk.corrupt('ballot');
    a.disk.corrupt('ballot-1');
    let error: unknown;
    try {
      await a.start();
    } catch (caught) {
      error = caught;
    }
    expect(error).to.be.instanceOf(IdentityError);
    expect(String(error)).to.match(/ballot of this node is damaged/);
  });

  it('chooses one layout per version under random proposals, partitions and power failures', async () => {
    let decisions = 0;
    for (let seed = 1; seed <= 40; seed += 1) {
      const count = 2 + (seed % 4);
      const voters = await open(count, seed);
      const { random } = harness.time;
      const pick = (): Voter => harness.voter(random.below(count));
      const outcomes: { readonly weight: number; text: string }[] = [];
      const propose = (voter: Voter, weight: number): void => {
        const outcome = { weight, text: 'open' };
        const { generation } = voter;
        outcomes.push(outcome);
        voter.propose(proposalOf(voter.layout, weight)).then((text) => {
          if (voter.generation === generation) outcome.text = text;
        }, noop);
      };
      for (let event = 1; event <= 25; event += 1) {
        const voter = pick();
        const roll = random.below(10);
        if (roll < 5 && voter.isUp) propose(voter, 100 + event);
        else if (roll < 7 && voter.isUp) voter.crash(roll === 5 ? 'power' : 'process');
        else if (roll === 7) harness.partition([voter, pick()]);
        else if (roll === 8) harness.network.healAll();
        else for (const other of voters) if (!other.isUp) await other.start();
        const shortMs = random.below(12);
        await harness.time.advance(random.below(4) > 0 ? shortMs : random.below(8000));
        expectOneOutcome();
      }
      harness.network.healAll();
      for (const voter of voters) if (!voter.isUp) await voter.start();
      await harness.time.advance(60_000);
      await harness.syncLayouts();
      expect(new Set(versions()).size, `seed ${seed}: ${versions()}`).to.equal(1);
      expectOneOutcome();
      for (const { weight, text } of outcomes) {
        const isAdopted = harness.weights.has(weight);
        if (text === 'OK') expect(isAdopted, `seed ${seed}: ${weight} ${text}`).to.equal(true);
        else if (text !== 'open' && !text.startsWith('UNCERTAIN')) {
          expect(isAdopted, `seed ${seed}: ${weight} ${text}`).to.equal(false);
        }
      }
      const last = harness.voter(0);
      expect(await harness.time.run(last.propose(proposalOf(last.layout, 99)))).to.equal('OK');
      decisions += harness.adopted.size;
    }
    expect(decisions).to.be.above(100);
  });

  it('leaves no timers running after it is stopped', async () => {
    const [a] = (await open(3)) as readonly [Voter];
    const outcome = a.propose(proposalOf(a.layout, 10));
    for (const voter of harness.voters) voter.consensus?.stop();
    for (const voter of harness.voters) await harness.time.run(voter.transport?.stop());
    expect(await harness.time.run(outcome)).to.match(/^(CLUSTERDOWN|ERR|UNCERTAIN)/);
    for (const voter of harness.voters) await harness.time.run(voter.disk.store.close());
    await harness.time.advance(20_000);
    expect(harness.time.eventsPending).to.equal(0);
  });
});
