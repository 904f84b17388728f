/**
 * Tests that Paxos chooses at most one value despite crashes and lost, duplicated or delayed
 * messages.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  type Acceptor,
  type Ballot,
  freshAcceptor,
  handleAccept,
  handlePrepare,
  isHigherBallot,
  majorityOf,
  noBallot,
  ProposerCore,
  type Vote,
} from '../../../lib/cluster/membership/paxos.ts';

type Core = ProposerCore<string>;

interface Message {
  readonly core: Core;
  readonly to: string;
  readonly deliver: () => void;
}

/**
 * A model cluster in which every node is both proposer and acceptor. Acceptor state survives
 * crashes.
 */
class PaxosModel {
  readonly nodes: readonly string[];
  readonly acceptors = new Map<string, Acceptor<string>>();
  readonly proposers = new Map<string, Core>();
  /** The acceptors that voted for each ballot and value. */
  readonly #accepted = new Map<string, Set<string>>();
  readonly chosen = new Set<string>();
  messages: Message[] = [];

  constructor(count: number) {
    this.nodes = Array.from({ length: count }, (_, index) => index.toString(16).repeat(40));
    for (const node of this.nodes) this.acceptors.set(node, freshAcceptor);
  }

  acceptor(node: string): Acceptor<string> {
    return this.acceptors.get(node) ?? freshAcceptor;
  }

  /** Starts a ballot. Like the real proposer, it obtains its own promise first. */
  propose(node: string, value: string): void {
    const round = this.acceptor(node).promised.round + 1;
    const core: Core = new ProposerCore(this.nodes.length, { round, node }, value);
    this.proposers.set(node, core);
    this.#prepare(core, node);
    if (core.isAccepting) this.#sendAccepts(core);
    else
      for (const to of this.nodes)
        if (to !== node) this.#send(core, to, () => this.#prepare(core, to));
  }

  crash(node: string): void {
    this.proposers.delete(node);
  }

  #send(core: Core, to: string, deliver: () => void): void {
    this.messages.push({ core, to, deliver });
  }

  #prepare(core: Core, to: string): void {
    const before = this.acceptor(to);
    const next = handlePrepare(before, core.ballot);
    if (next !== undefined) this.acceptors.set(to, next);
    const reply = (): void => {
      if (next === undefined) core.refused(to);
      else core.promised(to, before.accepted);
    };
    if (to === core.ballot.node) reply();
    else this.#send(core, core.ballot.node, () => this.#step(core, reply));
  }

  /** Delivers a reply, unless the proposer has since crashed or started another ballot. */
  #step(core: Core, reply: () => void): void {
    if (this.proposers.get(core.ballot.node) !== core) return;
    const { isAccepting } = core;
    reply();
    if (!isAccepting && core.isAccepting) this.#sendAccepts(core);
    if (core.isChosen) expect(this.chosen).to.include(core.value);
  }

  #sendAccepts(core: Core): void {
    const vote = { ballot: core.ballot, value: core.value };
    for (const to of this.nodes) this.#send(core, to, () => this.#accept(core, to, vote));
  }

  #accept(core: Core, to: string, vote: Vote<string>): void {
    const next = handleAccept(this.acceptor(to), vote);
    if (next !== undefined) {
      this.acceptors.set(to, next);
      this.#recordVote(to, vote);
    }
    this.#send(core, core.ballot.node, () =>
      this.#step(core, () => {
        if (next === undefined) core.refused(to);
        else core.accepted(to);
      }),
    );
  }

  #recordVote(node: string, { ballot, value }: Vote<string>): void {
    const name = `${ballot.round} ${ballot.node} ${value}`;
    const voters = this.#accepted.get(name) ?? new Set();
    this.#accepted.set(name, voters.add(node));
    if (voters.size >= majorityOf(this.nodes.length)) this.chosen.add(value);
    expect([...this.chosen], 'chosen').to.have.length.at.most(1);
  }

  deliver(at: number, isDuplicated: boolean): void {
    const index = at % Math.max(1, this.messages.length);
    const message = this.messages[index];
    if (message === undefined) return;
    if (!isDuplicated) this.messages.splice(index, 1);
    message.deliver();
  }

  lose(at: number): void {
    this.messages.splice(at % Math.max(1, this.messages.length), 1);
  }
}

/** Weighted random events. */
const events = fc.oneof(
  { weight: 20, arbitrary: fc.record({ what: fc.constant('deliver' as const), at: fc.nat(999) }) },
  { weight: 3, arbitrary: fc.record({ what: fc.constant('repeat' as const), at: fc.nat(999) }) },
  { weight: 3, arbitrary: fc.record({ what: fc.constant('lose' as const), at: fc.nat(999) }) },
  { weight: 2, arbitrary: fc.record({ what: fc.constant('propose' as const), at: fc.nat(999) }) },
  { weight: 1, arbitrary: fc.record({ what: fc.constant('crash' as const), at: fc.nat(999) }) },
);

const ballots: fc.Arbitrary<Ballot> = fc.record({
  round: fc.integer({ min: 1, max: 4 }),
  node: fc.constantFrom('a'.repeat(40), 'b'.repeat(40), 'c'.repeat(40)),
});

describe('single-decree Paxos', () => {
  it('chooses at most one value under any interleaving', async () => {
    let decisions = 0;
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 5 }),
        fc.array(events, { minLength: 100, maxLength: 400, size: 'max' }),
        (count, steps) => {
          const model = new PaxosModel(count);
          for (const [index, { what, at }] of steps.entries()) {
            const node = model.nodes[at % count] ?? '';
            if (what === 'deliver') model.deliver(at, false);
            else if (what === 'repeat') model.deliver(at, true);
            else if (what === 'lose') model.lose(at);
            else if (what === 'crash') model.crash(node);
            else model.propose(node, `value ${index}`);
          }
          decisions += model.chosen.size;
        },
      ),
      { numRuns: 1000 },
    );
    expect(decisions).to.be.above(200);
  });

  it('reaches a decision once faults stop, and preserves any value already chosen', async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 5 }),
        fc.array(events, { maxLength: 150, size: 'max' }),
        (count, steps) => {
          const model = new PaxosModel(count);
          for (const [index, { what, at }] of steps.entries()) {
            if (what === 'propose') model.propose(model.nodes[at % count] ?? '', `${index}`);
            else if (what === 'lose') model.lose(at);
            else model.deliver(at, false);
          }
          model.messages = [];
          const [proposer = ''] = model.nodes;
          for (
            let ballot = 0;
            ballot < 20 && !model.proposers.get(proposer)?.isChosen;
            ballot += 1
          ) {
            model.propose(proposer, 'the last');
            while (model.messages.length > 0) model.deliver(0, false);
          }
          expect(model.proposers.get(proposer)?.isChosen).to.equal(true);
          expect([...model.chosen]).to.deep.equal([model.proposers.get(proposer)?.value]);
        },
      ),
      { numRuns: 200 },
    );
  });

  it('orders ballots totally, with noBallot lowest', async () => {
    await fc.assert(
      fc.property(ballots, ballots, (a, b) => {
        const isSame = a.round === b.round && a.node === b.node;
        expect([isHigherBallot(a, b), isHigherBallot(b, a), isSame].filter(Boolean)).to.have.length(
          1,
        );
        expect(isHigherBallot(a, noBallot)).to.equal(true);
      }),
    );
  });

  it('treats accepting a ballot as also promising it', () => {
    const [low, high] = [1, 2].map((round) => ({ round, node: 'a'.repeat(40) })) as [
      Ballot,
      Ballot,
    ];
    const acceptor = handleAccept<string>(freshAcceptor, { ballot: high, value: 'high' });
    expect(acceptor?.promised).to.deep.equal(high);
    expect(handleAccept(acceptor ?? freshAcceptor, { ballot: low, value: 'low' })).to.equal(
      undefined,
    );
    expect(handlePrepare(acceptor ?? freshAcceptor, low)).to.equal(undefined);
  });

  it('counts each acceptor once', () => {
    const core = new ProposerCore(5, { round: 1, node: 'a'.repeat(40) }, 'wanted');
    for (const acceptor of ['a', 'a', 'b', 'b']) core.promised(acceptor, undefined);
    expect(core.isAccepting).to.equal(false);
    for (const acceptor of ['d', 'd', 'd']) core.refused(acceptor);
    expect(core.phase).to.equal('preparing');
    core.promised('c', undefined);
    expect(core.isAccepting).to.equal(true);
  });

  it('fails as soon as no majority can agree', () => {
    const core = new ProposerCore(4, { round: 1, node: 'a'.repeat(40) }, 'wanted');
    core.refused('a');
    expect(core.phase).to.equal('preparing');
    core.refused('b');
    expect(core.phase).to.equal('failed');
    core.promised('c', undefined);
    core.promised('d', undefined);
    core.promised('b', undefined);
    expect(core.phase).to.equal('failed');
  });
});
