/**
 * Runs the server's acceptors and proposers without the rest of a node, which allows far harsher
 * schedules. All nodes compete to increment overlapping sets of slots, while messages are lost,
 * repeated and reordered and processes crash. The slots have the same or different owners. Each
 * version of a slot must have only one author.
 */

import { emptyBytes } from '../../lib/base/bytes.ts';
import type { MaybePromise } from '../../lib/base/maybe-promise.ts';
import { andThen, Deferred, noop } from '../../lib/base/maybe-promise.ts';
import { sleepFor } from '../../lib/base/runtime/interfaces.ts';
import type { AcceptorDeps } from '../../lib/replication/ordered/acceptor.ts';
import { Acceptor } from '../../lib/replication/ordered/acceptor.ts';
import type { Claim } from '../../lib/replication/ordered/acceptor-core.ts';
import { AcceptorCore, type Proposal } from '../../lib/replication/ordered/acceptor-core.ts';
import type { OwnerSets } from '../../lib/replication/ordered/election-core.ts';
import type {
  OrderedMessage,
  OrderedResponse,
} from '../../lib/replication/ordered/ordered-messages.ts';
import {
  decodeOrderedMessage,
  decodeOrderedResponse,
  encodeOrderedMessage,
  encodeOrderedResponse,
} from '../../lib/replication/ordered/ordered-messages.ts';
import { encodePayload } from '../../lib/replication/ordered/payload.ts';
import { noLookUps, Proposer } from '../../lib/replication/ordered/proposer.ts';
import type { CallResult } from '../../lib/replication/ordered/round.ts';
import { RoundFailure } from '../../lib/replication/ordered/round.ts';
import { SlotHoldings } from '../../lib/replication/ordered/slot-holdings.ts';
import type { SeededRandom } from './seeded-random.ts';
import { randomStream } from './seeded-random.ts';
import type { SimOutcome } from './simulate.ts';
import { VirtualTime } from './virtual-time.ts';

const allSlots = [0, 1, 2, 3];
const attemptsPerNode = 25;
const callTimeoutMs = 60;

type Write = readonly [slot: number, version: number];

class Model {
  readonly time: VirtualTime;
  readonly random: SeededRandom;
  readonly nodes: readonly ModelNode[];
  /** The owners of each slot. */
  readonly voters: readonly OwnerSets[];
  readonly failures: string[] = [];
  /** The proposal that has written each version of each slot. */
  readonly authors = new Map<string, number>();
  readonly acknowledged = allSlots.map(() => 0);
  readonly #lossRate: number;

  constructor(seed: number) {
    this.time = new VirtualTime(seed, { shuffled: true });
    this.random = randomStream(seed, 'consensus');
    this.#lossRate = this.random.pick([0, 0.1, 0.3]);
    const members = [...new Array(this.random.pick([2, 3, 3, 5, 5, 5])).keys()];
    const everyone = [members];
    const hasGroups = members.length === 5 && this.random.chance(0.8);
    this.voters = allSlots.map(() =>
      hasGroups ? [this.random.shuffled(members).slice(0, 3)] : everyone,
    );
    this.nodes = members.map((member) => new ModelNode(this, member));
  }

  readonly votersOf = (slot: number): OwnerSets => this.voters[slot] ?? [];

  /** Returns the slot's newest version on a random majority of its owners. */
  readQuorum(slot: number): number {
    const [owners = []] = this.votersOf(slot);
    const majority = this.random.shuffled(owners).slice(0, owners.length / 2 + 1);
    return Math.max(...majority.map((owner) => this.nodes[owner]?.versions[slot] ?? 0));
  }

  send(from: number, to: number, message: OrderedMessage): Deferred<CallResult> {
    const timers = this.time.timers();
    const result = new Deferred<CallResult>();
    const travel = (arrive: () => void): void => {
      if (from === to) arrive();
      else if (!this.nodes[to]?.isCutOff && !this.random.chance(this.#lossRate))
        timers.after(this.random.unit() * this.random.pick([1, 1, 10, 80]), arrive);
    };
    const body = encodeOrderedMessage(message);
    const handle = (): void => {
      const response = this.nodes[to]?.acceptor.handle(
        decodeOrderedMessage(body),
        from,
        0,
      ) as MaybePromise<OrderedResponse>;
      void andThen(andThen(response, encodeOrderedResponse), (bytes) =>
        travel(() => result.resolve(decodeOrderedResponse(bytes))),
      );
    };
    travel(handle);
    if (from !== to && this.random.chance(0.05)) travel(handle);
    timers.after(callTimeoutMs, () => result.resolve({ status: 'silent' }));
    return result;
  }
}

class ModelNode {
  readonly versions = allSlots.map(() => 0);
  isCutOff = false;
  acceptor!: Acceptor;
  #proposer!: Proposer;
  #holdings!: SlotHoldings;
  readonly #model: Model;
  readonly #self: number;
  readonly #logged = new Map<number, Proposal>();
  #ceiling = 0;

  constructor(model: Model, self: number) {
    this.#model = model;
    this.#self = self;
    this.restart();
  }

  /** Keeps only what the acceptor has logged. */
  restart(): void {
    const [model, self] = [this.#model, this.#self];
    const system = { ...model.time.system(), random: model.random };
    const core = new AcceptorCore(allSlots.length, this.#ceiling);
    if (this.acceptor)
      for (const slot of allSlots) core.restore(slot, this.acceptor.core.accepted(slot));
    const deps: AcceptorDeps = {
      clock: system.clock,
      log: {
        reserve: (ballot) => {
          this.#ceiling = Math.max(this.#ceiling, ballot);
        },
        add: (proposals) => {
          for (const proposal of proposals) this.#logged.set(proposal.id, proposal);
        },
        remove: ({ id }) => void this.#logged.delete(id),
      },
      trees: { complete: true, slot: (slot) => ({ low: this.versions[slot] ?? 0, high: 0 }) },
      layout: () => 1,
      mayHaveLost: () => false,
      hide: noop,
      apply: ({ id, transactions }) => this.#apply(id, JSON.parse(transactions.toString())),
    };
    const acceptor = new Acceptor(deps, { core, proposals: [...this.#logged.values()] });
    const send = (member: number, message: OrderedMessage): Deferred<CallResult> =>
      model
        .send(
          self,
          member,
          this.acceptor === acceptor ? message : { settled: [], request: { op: 'settle' } },
        )
        .then((result) => (this.acceptor === acceptor ? result : { status: 'silent' }));
    this.acceptor = acceptor;
    this.#proposer = new Proposer({
      ...{ self, system, acceptor },
      layout: () => 1,
      votersOf: model.votersOf,
      canRecoverSeparately: () => true,
      hasQuorum: () => true,
      spareCopies: { choosePromptOwner: () => undefined, expediteOwn: noop },
      isSyncSlow: () => model.random.chance(0.2),
      nearest: (members, asked) =>
        model.random.shuffled(members).find((member) => !asked.includes(member)),
      call: (member, request) => send(member, { settled: [], request }),
      settle: (member, id) => void send(member, { settled: [id], request: { op: 'settle' } }),
    });
    this.#holdings = new SlotHoldings({
      fetchSlot: () => undefined,
      clock: system.clock,
      proposer: this.#proposer,
      votersOf: model.votersOf,
      generation: () => 0,
    });
  }

  async run(): Promise<void> {
    const { nodes, random, time } = this.#model;
    const paceMs = random.pick([2, 30, 200]);
    for (let attempt = 0; attempt < attemptsPerNode; attempt += 1) {
      this.isCutOff = random.chance(0.2);
      await sleepFor(time.timers(), random.unit() * paceMs);
      this.isCutOff = false;
      if (random.chance(0.05)) random.pick(nodes).restart();
      const slots = random.shuffled(allSlots).slice(0, random.between(1, 2));
      try {
        await (random.chance(0.1)
          ? this.#proposer.complete(this.acceptor.held.values())
          : this.#transact(slots));
      } catch (error) {
        if (!(error instanceof RoundFailure)) throw error;
        this.#holdings.release(slots);
      }
    }
  }

  async #transact(slots: readonly number[]): Promise<void> {
    const { acknowledged, failures, random } = this.#model;
    const [proposer, holdings] = [this.#proposer, this.#holdings];
    const before = [...acknowledged];
    const ballots = slots.map((slot) => holdings.ballotOf(slot));
    const missing = slots.filter((_, at) => ballots[at] === 0);
    if (missing.length > 0) {
      const election = await proposer.elect({ ...noLookUps, slots: missing });
      holdings.record(election, election.votes.get(this.#self), 0);
      for (const [at, slot] of missing.entries())
        ballots[slots.indexOf(slot)] = election.claim.ballots[at] ?? 0;
    }
    const claim: Claim = { layout: 1, slots, ballots };
    const read = (slot: number): number =>
      holdings.isComplete(slot) && this.#owns(slot)
        ? (this.versions[slot] ?? 0)
        : this.#model.readQuorum(slot);
    const writes = slots.map((slot): Write => [slot, 1 + read(slot)]);
    if (random.chance(0.25)) {
      await proposer.confirm(claim);
      if (writes.some(([slot, next]) => next <= (before[slot] ?? 0)))
        failures.push('a confirmed read was stale');
      return;
    }
    const id = random.u48();
    const payload = encodePayload({
      id,
      receipts: emptyBytes,
      pops: emptyBytes,
      transactions: Buffer.from(JSON.stringify(writes)),
    });
    await proposer.propose({ ...claim, id, hiddenSlots: [], payload }, 0, noop);
    for (const [slot, version] of writes)
      acknowledged[slot] = Math.max(version, acknowledged[slot] ?? 0);
  }

  #apply(id: number, writes: readonly Write[]): void {
    const { authors, failures } = this.#model;
    for (const [slot, version] of writes) {
      const name = `version ${version} of slot ${slot}`;
      if ((authors.get(name) ?? id) !== id) failures.push(`two proposals have written ${name}`);
      authors.set(name, id);
      if (this.#owns(slot)) this.versions[slot] = Math.max(version, this.versions[slot] ?? 0);
    }
  }

  #owns(slot: number): boolean {
    return this.#model.votersOf(slot).some((owners) => owners.includes(this.#self));
  }
}

export async function simulateConsensus(seed: number): Promise<SimOutcome> {
  const { authors, failures, nodes, time } = new Model(seed);
  const startMs = time.nowMs;
  await time.run(Promise.all(nodes.map((node) => node.run())));
  const counts = new Map([['versions written', authors.size]]);
  return {
    seed,
    failures,
    counts,
    trace: [],
    hash: String([...authors.values()].at(-1)),
    events: time.eventsRun,
    virtualMs: time.nowMs - startMs,
  };
}
