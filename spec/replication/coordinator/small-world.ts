/**
 * A harness for testing replication and data movement. It runs a few nodes with storage, layouts
 * and peer handlers, connected by direct calls. Tests assign the layouts; there is no gossip or
 * consensus.
 */

import { emptyBytes } from '../../../lib/base/bytes.ts';
import { RedisError, StoreError } from '../../../lib/base/errors.ts';
import { Deferred, runWithCallbacks } from '../../../lib/base/later.ts';
import { AdmissionController } from '../../../lib/base/runtime/admission-controller.ts';
import { WaitTracker } from '../../../lib/base/runtime/long-waits.ts';
import type { Member } from '../../../lib/cluster/gossip/member.ts';
import { localCapabilities } from '../../../lib/cluster/leadership/capabilities.ts';
import { RerouteQueue } from '../../../lib/cluster/leadership/hold-back.ts';
import { RingView } from '../../../lib/cluster/leadership/ring-view.ts';
import { InFlight } from '../../../lib/cluster/leadership/under-way.ts';
import { loadMembership } from '../../../lib/cluster/membership/ring-rows.ts';
import { Topology } from '../../../lib/cluster/membership/topology.ts';
import {
  PeerError,
  type PeerId,
  type PeerRequest,
  type PeerRequestHandler,
  type Transport,
} from '../../../lib/cluster/transport/transport.ts';
import { emptyRecord, mergeRecords, type Record } from '../../../lib/model/causal/record.ts';
import { type MembershipChange, nextLayout } from '../../../lib/model/ring/changes.ts';
import { createInitialLayout, type MemberCandidate } from '../../../lib/model/ring/claim.ts';
import type { Layout } from '../../../lib/model/ring/layout.ts';
import { slotCount } from '../../../lib/model/ring/slots.ts';
import { DamageTracker } from '../../../lib/replication/coordinator/common/damage.ts';
import { TimeoutQueue } from '../../../lib/replication/coordinator/common/delay-line.ts';
import { ExpiryBarrier } from '../../../lib/replication/coordinator/common/expiries.ts';
import { SlotLocks } from '../../../lib/replication/coordinator/common/gates.ts';
import { OperationCounts } from '../../../lib/replication/coordinator/common/operation-counts.ts';
import type { OperationSettings } from '../../../lib/replication/coordinator/common/parts.ts';
import { Throttle } from '../../../lib/replication/coordinator/common/throttle.ts';
import { UnreplicatedTransactions } from '../../../lib/replication/coordinator/common/undelivered.ts';
import { PeerService } from '../../../lib/replication/coordinator/peer-service.ts';
import { DigestReads } from '../../../lib/replication/coordinator/reads/digest-reads.ts';
import { ElementReads } from '../../../lib/replication/coordinator/reads/element-reads.ts';
import type { RingCoordinatorDeps } from '../../../lib/replication/coordinator/ring-coordinator.ts';
import { WriteCoordinator } from '../../../lib/replication/coordinator/writes/write-coordinator.ts';
import { PartitionBootstrap } from '../../../lib/replication/handoff/filling.ts';
import { HintedHandoff } from '../../../lib/replication/handoff/handoff.ts';
import { PartitionCleanup } from '../../../lib/replication/handoff/offload.ts';
import { TransferService } from '../../../lib/replication/handoff/transfers.ts';
import { KeyLocator, type RecordKey } from '../../../lib/storage/records/place.ts';
import { RecordPages } from '../../../lib/storage/replica/record-pages.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { ReplicaRig } from '../../storage/replica/replica-rig.ts';

const partitions = 16;
const ringKey = Buffer.alloc(32, 7);
const wayMs = 1;
const pingMs = 100;

/** Returns the id of the node whose name is the given hex digit. */
export function idOf(name: string): PeerId {
  return name.repeat(40);
}

export function candidate(name: string): MemberCandidate {
  return { id: idOf(name), weight: 1, zone: '' };
}

export const join = (name: string): MembershipChange => ({
  kind: 'join',
  candidate: candidate(name),
});

function memberOf(id: PeerId): Member {
  const address = { host: id.slice(0, 1), port: 1, peerPort: 1 };
  return { id, name: id.slice(0, 1), zone: '', weight: 1, ...address };
}

export class SmallWorld {
  readonly time: VirtualTime;
  readonly n: number;
  readonly w: number;
  readonly nodes = new Map<PeerId, SmallNode>();
  readonly down = new Set<PeerId>();
  /** Members reported as having higher latency. */
  readonly far = new Set<PeerId>();
  /** Maximum clock skew between members. */
  spreadMs = 10;
  /** A log of all handled requests. */
  readonly handled: [from: PeerId, to: PeerId, kind: number][] = [];

  private constructor(seed: number, quorum: { n: number; w: number }) {
    this.time = new VirtualTime(seed);
    this.n = quorum.n;
    this.w = quorum.w;
    this.time.timers().every(pingMs, () => this.#pingAll());
  }

  /** Creates a stable ring with one member for each character of `names`. */
  static async of(seed: number, names: string, quorum = { n: 3, w: 2 }): Promise<SmallWorld> {
    const world = new SmallWorld(seed, quorum);
    const layout = createInitialLayout([...names].map(candidate), partitions, quorum.n);
    for (const name of names) await world.#add(name, layout);
    return world;
  }

  node(name: string): SmallNode {
    const node = this.nodes.get(idOf(name));
    if (node === undefined) throw new Error(`unknown node ${name}`);
    return node;
  }

  /** Starts a node that knows the layout but owns no partitions. */
  async come(name: string): Promise<void> {
    const [any] = this.nodes.values();
    if (any === undefined) throw new Error('the ring is empty');
    await this.#add(name, any.topology.newest);
  }

  next(...changes: readonly MembershipChange[]): Layout {
    const newest = [...this.nodes.values()].map(({ topology }) => topology.newest);
    newest.sort((a, b) => b.version - a.version);
    return nextLayout(newest[0] as Layout, changes, this.n);
  }

  /** Makes the named nodes adopt `layout`, or all nodes if `names` is omitted. */
  async adopt(layout: Layout, names?: string): Promise<void> {
    const members = layout.members.map(memberOf);
    for (const node of this.nodes.values()) {
      if (names === undefined || names.includes(node.name)) {
        await this.time.run(node.topology.adopt(layout, members));
      }
    }
  }

  /** Advances time until `condition` is true. Throws after `withinMs`. */
  async until(isSo: () => boolean, withinMs = 60_000): Promise<void> {
    for (let waitedMs = 0; !isSo(); waitedMs += pingMs) {
      if (waitedMs > withinMs) throw new Error('timed out waiting for the condition');
      await this.time.advance(pingMs);
    }
  }

  isAtRest(): boolean {
    return [...this.nodes.values()].every(
      ({ topology, offload }) => !topology.isChanging && !offload.pending,
    );
  }

  /** Returns the merge of all nodes' records for a key. */
  async wholeOf(place: RecordKey): Promise<Record> {
    let whole = emptyRecord;
    for (const { rig } of this.nodes.values()) {
      whole = mergeRecords(whole, await this.time.run(rig.replica.readRecord(place)));
    }
    return whole;
  }

  async end(): Promise<void> {
    const { nodes, time } = this;
    for (const { filling, offload, handoff, rig } of nodes.values()) {
      await time.run(Promise.all([filling.stop(), offload.stop(), handoff.stop()]));
      await rig.end();
    }
  }

  async #add(name: string, layout: Layout): Promise<void> {
    const rig = await ReplicaRig.started(0, this.time);
    await this.time.run(loadMembership(rig.store, this.time.system()));
    this.nodes.set(idOf(name), new SmallNode(this, name, rig, layout));
  }

  /** Exchanges layout change progress among all nodes that are up. */
  #pingAll(): void {
    const there = [...this.nodes.values()].filter(({ id }) => !this.down.has(id));
    for (const { topology, id } of there) {
      for (const other of there) {
        if (other.id !== id) topology.recordProgress(other.id, other.topology.progress);
      }
    }
  }
}

export class SmallNode {
  readonly id: PeerId;
  readonly name: string;
  readonly rig: ReplicaRig;
  readonly topology: Topology;
  readonly parts: RingCoordinatorDeps;
  readonly filling: PartitionBootstrap;
  readonly offload: PartitionCleanup;
  readonly handoff: HintedHandoff;
  readonly operations: WriteCoordinator;
  readonly handlers = new Map<number, PeerRequestHandler>();

  constructor(world: SmallWorld, name: string, rig: ReplicaRig, layout: Layout) {
    this.name = name;
    this.id = idOf(name);
    this.rig = rig;
    const system = world.time.system();
    const identity = {
      nodeId: Buffer.from(this.id, 'hex'),
      ringKey,
      clusterName: 'carts',
      partitions,
      databases: 3,
      n: world.n,
    };
    const members = layout.members.map(memberOf);
    const ring = { layouts: [layout], reading: layout.version, pending: [], members };
    const topology = new Topology(rig.store, system, { identity, ring });
    this.topology = topology;
    const view = new RingView(topology, {
      health: {
        status: (member) => (world.down.has(view.idOf(member)) ? 'down' : 'up'),
        latencyMs: (member) => (world.far.has(view.idOf(member)) ? 2 : 1),
      },
      acceptsWrites: () => true,
      gossipStatus: () => 'up',
      capabilities: () => localCapabilities,
      isCoordinating: () => true,
    });
    const underWay = new InFlight();
    const longWaits = new WaitTracker(system.clock);
    const settings: OperationSettings = {
      timeoutMs: 500,
      strict: false,
      limits: { maxStringBytes: 1e6, siblingLimit: 100 },
      quorum: () => ({ n: world.n, r: world.w, w: world.w, configuredW: world.w }),
    };
    this.parts = {
      system,
      store: rig.store,
      transport: transportOf(world, this),
      ring: view,
      replica: rig.replica,
      hints: rig.hints,
      scanner: rig.scanner,
      trees: rig.trees,
      locator: new KeyLocator(ringKey),
      counts: new OperationCounts(),
      mac: (bytes) => system.hashes.hmacSha256(ringKey, bytes),
      newestStamp: () => rig.clock.last,
      catchUp: (member) => {
        const newest = world.nodes.get(view.idOf(member))?.topology.newest ?? layout;
        return topology.adopt(newest, newest.members.map(memberOf));
      },
      settings: () => settings,
      background: new AdmissionController(system),
      longWaits,
      throttle: new Throttle(system.clock, {
        max: 100,
        deadlineMs: () => 500,
        inFlight: underWay,
        longWaits,
      }),
      inFlight: underWay,
      decisions: new InFlight(),
      unreplicated: new UnreplicatedTransactions(),
      expiries: new ExpiryBarrier(system, () => world.spreadMs),
      damage: new DamageTracker(rig.store),
      lastMessages: { hasRecentDisconnect: false, allDrained: undefined },
      terms: { hasRecentStart: false, hasChangedSince: () => false, hasChangedWithin: () => false },
      leadership: {
        isServing: true,
        isServingSoon: true,
        grantsLeases: true,
        isChanging: false,
        run: (operation) => operation(),
        lostLeadershipSince: () => false,
        stalledSince: () => false,
        heartbeat: () => undefined,
        onHeartbeat: () => () => undefined,
        mayHaveBeenRetried: (heldMs = 0) => heldMs > 600,
      },
      rerouteQueue: new RerouteQueue({
        system,
        coordinatorOf: (slot) => this.parts.ring.coordinatorOf(slot),
        layout: () => this.parts.ring.oldest,
        expectsCoordinator: () => false,
        isChanging: () => this.parts.leadership.isChanging,
        isResuming: () => false,
        timeoutMs: () => 500,
      }),
      hedge: new TimeoutQueue(system, () => 80),
      deadline: new TimeoutQueue(system, () => 500),
    };
    const old = () => topology.oldest;
    this.filling = new PartitionBootstrap(this.parts, {
      pending: () => topology.pending,
      markBootstrapped: (filled) => topology.markBootstrapped(filled),
      sourcesOf: (partition) => {
        const { n, members: ids, owners } = old();
        const row = Array.from(owners.subarray(partition * n, (partition + 1) * n));
        return row.map((owner) => view.numberOf(ids[owner] ?? '') ?? -1);
      },
      needed: () => old().n - world.w + 1,
    });
    this.offload = new PartitionCleanup(this.parts, {
      mayDrop: () => !topology.isChanging,
      heldByAll: async () => new Set(),
    });
    this.handoff = new HintedHandoff(this.parts, () => false);
    const checkAllowed = (): void => undefined;
    this.operations = new WriteCoordinator(
      this.parts,
      new DigestReads(this.parts),
      new ElementReads(this.parts),
      new SlotLocks(),
    );
    new PeerService(this.parts, this.operations, new SlotLocks(), { checkAllowed }).start();
    new TransferService(this.parts, {
      mayHaveStaleDisk: () => false,
      barrier: () => undefined,
    }).start();
    this.filling.start();
    this.offload.start();
    this.handoff.start();
  }

  owns(place: RecordKey): boolean {
    return this.parts.ring.isOwner(place.slot);
  }

  read(place: RecordKey): Promise<Record> {
    return this.rig.run(this.rig.replica.readRecord(place));
  }

  absorb(place: RecordKey, record: Record): Promise<Record> {
    return this.rig.run(this.rig.replica.merge(place, record));
  }

  /** Returns the storage keys of all records on this node. */
  async stored(): Promise<readonly Buffer[]> {
    const pages = new RecordPages(this.rig.replica, this.rig.store);
    const slots = { from: 0, to: slotCount };
    const page = await this.rig.run(pages.page(undefined, slots, { bytes: 1e9, rows: 1e9 }));
    return page.records.map(({ recordKey: place }) => place.storageKey);
  }
}

/** Creates a transport with a fixed one-way latency. Calls fail if either node is down. */
function transportOf(world: SmallWorld, node: SmallNode): Transport {
  const timers = world.time.timers();
  const isCut = (peer: PeerId): boolean => world.down.has(node.id) || world.down.has(peer);
  const call = (peer: PeerId, kind: number, body: Buffer): Deferred<Buffer> => {
    const answer = new Deferred<Buffer>();
    const handler = world.nodes.get(peer)?.handlers.get(kind);
    if (handler === undefined || isCut(peer)) {
      answer.reject(new PeerError('unreachable'));
      return answer;
    }
    const back = (tell: () => void): void => {
      timers.after(wayMs, () => (isCut(peer) ? answer.reject(new PeerError('lost')) : tell()));
    };
    const request = { from: node.id, fromHost: node.name, ageMs: 0 };
    timers.after(wayMs, () => {
      if (isCut(peer)) {
        answer.reject(new PeerError('lost'));
        return;
      }
      world.handled.push([node.id, peer, kind]);
      runWithCallbacks(
        () => served(handler, { ...request, body: Buffer.from(body) }),
        (bytes) => back(() => answer.resolve(bytes)),
        (error) => back(() => answer.reject(refusal(error))),
      );
    });
    return answer;
  };
  return {
    port: 1,
    start: async () => undefined,
    stop: async () => undefined,
    handle: (kind, handler) => node.handlers.set(kind, handler),
    dial: () => undefined,
    stopDialling: () => undefined,
    call,
    beforeFlush: timers.soon,
    flush: () => {},
    failPendingCalls: () => undefined,
    isConnected: (peer) => !isCut(peer),
    sendHeartbeat: () => undefined,
    redial: () => undefined,
    receiveCount: () => 0,
    inboundClosed: () => new Deferred(),
    onConnected: () => undefined,
    onDisconnected: () => undefined,
    onUnreachable: () => undefined,
    onOwnAddress: () => undefined,
    resolve: (host) => [host],
  };
}

/** Calls the handler, then overwrites the request buffer, which is valid for only one tick. */
function served(handler: PeerRequestHandler, request: PeerRequest): ReturnType<PeerRequestHandler> {
  const answer = handler(request);
  request.body.fill(0xdd);
  return answer ?? emptyBytes;
}

function refusal(error: unknown): unknown {
  if (error instanceof RedisError) return new PeerError('refused', error.message);
  if (error instanceof StoreError) return new PeerError('refused', `STORE ${error.code}`);
  return error;
}
