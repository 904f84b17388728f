/**
 * A harness of simulated members that run only layout consensus. Each can be crashed and restarted,
 * and persists the layouts that it adopts.
 */
import { type MaybePromise, noop } from '../../../lib/base/maybe-promise.ts';
import type { Member } from '../../../lib/cluster/gossip/member.ts';
import type { Proposal } from '../../../lib/cluster/membership/ballot-messages.ts';
import { LayoutConsensus } from '../../../lib/cluster/membership/layout-consensus.ts';
import { loadMembership, saveRing } from '../../../lib/cluster/membership/ring-rows.ts';
import { PeerTransport } from '../../../lib/cluster/transport/peer-transport.ts';
import type { PeerId } from '../../../lib/cluster/transport/transport.ts';
import { createInitialLayout } from '../../../lib/model/ring/claim.ts';
import { encodeLayout, type Layout } from '../../../lib/model/ring/layout.ts';
import { identicalCandidates } from '../../model/ring/arbitraries.ts';
import { SimNetwork } from '../../sim/sim-network.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { peerPort, settings } from './membership-harness.ts';
import { Disk } from './stores.ts';

export const partitions = 16;
const ringKey = Buffer.alloc(32, 7);

export function membersOf(layout: Layout): readonly Member[] {
  return layout.members.map((id) => ({
    id,
    name: id.slice(0, 8),
    host: 'somewhere',
    port: 7000,
    peerPort,
    zone: '',
    weight: 1,
  }));
}

/** Builds a proposal for the next version. `weight` serves only to tell proposals apart. */
export function proposalOf(before: Layout, weight: number, layout: Partial<Layout> = {}): Proposal {
  const id = Buffer.alloc(8);
  id.writeUInt32BE(weight);
  const weights = before.members.map(() => weight);
  const next = { ...before, weights, ...layout, version: before.version + 1 };
  return { id, layout: next, members: membersOf(next) };
}

export class ConsensusHarness {
  readonly time: VirtualTime;
  readonly network: SimNetwork;
  readonly voters: readonly Voter[];
  /**
   * Every encoded layout ever adopted, by version. More than one per version means that consensus
   * failed.
   */
  readonly adopted = new Map<number, Set<string>>();
  /** The identifying weights of all adopted proposals. */
  readonly weights = new Set<number | undefined>();

  constructor(seed: number, count: number) {
    this.time = new VirtualTime(seed);
    this.network = new SimNetwork(this.time.timers(), this.time.stream('network'));
    const layout = createInitialLayout(identicalCandidates(count), partitions, 3);
    this.voters = layout.members.map((id) => new Voter(this, id, layout));
  }

  async open(): Promise<void> {
    for (const voter of this.voters) await voter.start();
    await this.time.advance(1000);
  }

  voter(index: number): Voter {
    const voter = this.voters[index];
    if (voter === undefined) throw new Error(`no voter ${index}`);
    return voter;
  }

  of(id: PeerId): Voter | undefined {
    return this.voters.find((voter) => voter.id === id);
  }

  partition(...halves: readonly (readonly Voter[])[]): void {
    for (const half of halves) {
      for (const voter of half) {
        for (const other of this.voters) {
          if (!half.includes(other)) this.network.cut(voter.host, other.host);
        }
      }
    }
  }

  /** Propagates the newest layout to all voters, as pings would. */
  async syncLayouts(): Promise<void> {
    for (const voter of this.voters) {
      for (const other of this.voters) voter.learnFrom(other);
    }
    await this.time.advance(100);
  }

  recordAdopted(layout: Layout): void {
    const texts = this.adopted.get(layout.version) ?? new Set();
    this.weights.add(layout.weights[0]);
    this.adopted.set(layout.version, texts.add(encodeLayout(layout).toString('hex')));
  }
}

export class Voter {
  readonly id: PeerId;
  readonly disk: Disk;
  readonly #harness: ConsensusHarness;
  readonly #first: Layout;
  layout: Layout;
  isBusy = false;
  isUp = false;
  /** Incremented on every crash. */
  generation = 0;
  /** Peers that this node was found to be behind, or ahead of. */
  readonly behind: PeerId[] = [];
  readonly ahead: PeerId[] = [];
  /** If true, the voter fetches newer layouts from its peers, as a real node does. */
  learns = true;
  consensus: LayoutConsensus | undefined;
  transport: PeerTransport | undefined;

  constructor(harness: ConsensusHarness, id: PeerId, first: Layout) {
    this.id = id;
    this.#harness = harness;
    this.#first = first;
    this.layout = first;
    this.disk = new Disk(harness.time, id);
  }

  get host(): string {
    return this.id.slice(0, 8);
  }

  async start(): Promise<void> {
    const { time, network, voters } = this.#harness;
    await this.disk.open();
    const { store, system } = this.disk;
    const stored = await time.run(loadMembership(store, system));
    this.layout = stored.ring?.layouts[0] ?? this.#first;
    const transport = new PeerTransport(network.sockets(this.host), system, {
      clusterName: 'carts',
      secret: '',
      binds: [this.host],
      port: peerPort,
      maxFrameBytes: 1024 * 1024,
    });
    const consensus = new LayoutConsensus(store, transport, system, {
      self: this.id,
      current: () => ({ layout: this.layout, busy: this.isBusy }),
      onDecided: ({ layout }) => this.#adopt(layout),
      onPeerAhead: (peer) => {
        this.behind.push(peer);
        this.learnFrom(this.#harness.of(peer));
      },
      onPeerBehind: (peer) => {
        this.ahead.push(peer);
        const other = this.#harness.of(peer);
        if (other?.isUp) other.learnFrom(this);
      },
    });
    await time.run(consensus.restore());
    consensus.start();
    await time.run(transport.start(Buffer.from(this.id, 'hex')));
    for (const other of voters) {
      if (other !== this) transport.dial({ host: other.host, port: peerPort });
    }
    this.consensus = consensus;
    this.transport = transport;
    this.isUp = true;
  }

  crash(kind: 'process' | 'power'): void {
    this.isUp = false;
    this.generation += 1;
    this.disk.crash(kind);
    this.#harness.network.crash(this.host);
  }

  /** Resolves with `OK`, `other` if a different proposal was chosen, or the error message. */
  propose(proposal: Proposal): Promise<string> {
    if (this.consensus === undefined) throw new Error('not started');
    return Promise.resolve(this.consensus.propose(proposal)).then(
      ({ id }) => (id.equals(proposal.id) ? 'OK' : 'other'),
      (error: unknown) => (error instanceof Error ? error.message : String(error)),
    );
  }

  learnFrom(other: Voter | undefined): void {
    if (!this.learns || other === undefined || other.layout.version <= this.layout.version) return;
    const adopted = this.#adopt(other.layout);
    Promise.resolve(adopted).then(noop, noop);
  }

  #adopt(layout: Layout): MaybePromise<void> {
    if (layout.version <= this.layout.version) return undefined;
    const identity = { ...settings, nodeId: Buffer.from(this.id, 'hex'), ringKey };
    const members = membersOf(layout);
    const ring = { layouts: [layout], reading: layout.version, pending: [], members };
    const { store, system } = this.disk;
    return saveRing(store, { identity, ring }, system).then(() => {
      this.#harness.recordAdopted(layout);
      if (this.isUp && layout.version > this.layout.version) this.layout = layout;
    });
  }
}
