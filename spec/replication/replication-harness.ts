/**
 * A harness for testing replication and data movement. It runs a few nodes with storage, layouts
 * and peer handlers, connected by direct calls. Tests assign the layouts; there is no gossip or
 * consensus.
 */

import { emptyBytes } from '../../lib/base/bytes.ts';
import { RedisError, StoreError } from '../../lib/base/errors.ts';
import { Deferred, noop, runWithCallbacks } from '../../lib/base/maybe-promise.ts';
import { AdmissionController } from '../../lib/base/runtime/admission-controller.ts';
import { WaitTracker } from '../../lib/base/runtime/wait-tracker.ts';
import type { Member } from '../../lib/cluster/gossip/member.ts';
import {
  baselineCapabilities,
  localCapabilities,
} from '../../lib/cluster/leadership/capabilities.ts';
import { InFlight } from '../../lib/cluster/leadership/in-flight.ts';
import { RerouteQueue } from '../../lib/cluster/leadership/reroute-queue.ts';
import { RingView } from '../../lib/cluster/leadership/ring-view.ts';
import { loadMembership } from '../../lib/cluster/membership/ring-rows.ts';
import { Topology } from '../../lib/cluster/membership/topology.ts';
import { BusyPeriods } from '../../lib/cluster/transport/busy-periods.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import {
  noTraffic,
  PeerError,
  type PeerId,
  type PeerRequest,
  type PeerRequestHandler,
  type Transport,
} from '../../lib/cluster/transport/transport.ts';
import { emptyRecord, mergeRecords, type Record } from '../../lib/model/causal/record.ts';
import { createInitialLayout, type MemberCandidate } from '../../lib/model/ring/claim.ts';
import type { Layout } from '../../lib/model/ring/layout.ts';
import { type MembershipChange, nextLayout } from '../../lib/model/ring/layout-changes.ts';
import { slotCount } from '../../lib/model/ring/slots.ts';
import type { ReplicationComponents } from '../../lib/replication/frontend/components.ts';
import { HintedHandoff } from '../../lib/replication/handoff/hinted-handoff.ts';
import { PartitionBootstrap } from '../../lib/replication/handoff/partition-bootstrap.ts';
import { PartitionCleanup } from '../../lib/replication/handoff/partition-cleanup.ts';
import { TransferService } from '../../lib/replication/handoff/transfer-service.ts';
import { TimeoutQueue } from '../../lib/replication/messaging/timeout-queue.ts';
import { OperationCounts } from '../../lib/replication/operations/operation-counts.ts';
import { AcceptorStore } from '../../lib/replication/ordered/acceptor-store.ts';
import { Failover } from '../../lib/replication/ordered/failover.ts';
import { Throttle } from '../../lib/replication/pipeline/admit/throttle.ts';
import type { RunCommands } from '../../lib/replication/pipeline/route/forward-service.ts';
import { DamageTracker } from '../../lib/replication/quorum/damage-tracker.ts';
import type { OperationSettings } from '../../lib/replication/quorum/deps.ts';
import { ExpiryBarrier } from '../../lib/replication/quorum/expiry-barrier.ts';
import { PendingCommits } from '../../lib/replication/quorum/pending-commits.ts';
import { SloppyWriteTracker } from '../../lib/replication/quorum/sloppy-write-tracker.ts';
import { SpareCopies } from '../../lib/replication/quorum/spare-copies.ts';
import { UnfencedWrites } from '../../lib/replication/quorum/unfenced-writes.ts';
import { UnreplicatedTransactions } from '../../lib/replication/quorum/unreplicated-transactions.ts';
import { Operations } from '../../lib/server/node/operations.ts';
import { KeyLocator, type RecordKey } from '../../lib/storage/records/record-key.ts';
import { RecordPages } from '../../lib/storage/replica/record-pages.ts';
import { VirtualTime } from '../sim/virtual-time.ts';
import { ReplicaHarness } from '../storage/replica/replica-harness.ts';

const partitions = 16;
const ringKey = Buffer.alloc(32, 7);
const oneWayMs = 1;
const pingMs = 100;

/** Returns the id of the node whose name is the given hex digit. */
export function nodeIdOf(name: string): PeerId {
  return name.repeat(40);
}

export function candidate(name: string): MemberCandidate {
  return { id: nodeIdOf(name), weight: 1, zone: '' };
}

export const joinChange = (name: string): MembershipChange => ({
  kind: 'join',
  candidate: candidate(name),
});

function memberOf(id: PeerId): Member {
  const address = { host: id.slice(0, 1), port: 1, peerPort: 1 };
  return { id, name: id.slice(0, 1), zone: '', weight: 1, ...address };
}

export class ReplicationHarness {
  readonly time: VirtualTime;
  readonly n: number;
  readonly w: number;
  readonly nodes = new Map<PeerId, ReplicationTestNode>();
  readonly down = new Set<PeerId>();
  /** Members reported as having higher latency. */
  readonly slow = new Set<PeerId>();
  /** If set, peers claim to run 0.3.0, so that requests use direct commit whatever their quorums. */
  isUnfenced = false;
  /** Maximum clock skew between members. */
  skewMs = 10;
  /** A log of all handled requests. */
  readonly handled: [from: PeerId, to: PeerId, kind: number][] = [];

  private constructor(seed: number, quorum: { n: number; w: number }) {
    this.time = new VirtualTime(seed);
    this.n = quorum.n;
    this.w = quorum.w;
    this.time.timers().every(pingMs, () => this.#pingAll());
  }

  /** Creates a stable ring with one member for each character of `names`. */
  static async of(
    seed: number,
    names: string,
    quorum = { n: 3, w: 2 },
  ): Promise<ReplicationHarness> {
    const harness = new ReplicationHarness(seed, quorum);
    const layout = createInitialLayout([...names].map(candidate), partitions, quorum.n);
    for (const name of names) await harness.#add(name, layout);
    return harness;
  }

  node(name: string): ReplicationTestNode {
    const node = this.nodes.get(nodeIdOf(name));
    if (node === undefined) throw new Error(`unknown node ${name}`);
    return node;
  }

  /** Starts a node that knows the layout but owns no partitions. */
  async addNode(name: string): Promise<void> {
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
  async until(condition: () => boolean, withinMs = 60_000): Promise<void> {
    for (let waitedMs = 0; !condition(); waitedMs += pingMs) {
      if (waitedMs > withinMs) throw new Error('timed out waiting for the condition');
      await this.time.advance(pingMs);
    }
  }

  isStable(): boolean {
    return [...this.nodes.values()].every(
      ({ topology, offload }) => !topology.isChanging && !offload.pending,
    );
  }

  /** Returns the merge of all nodes' records for a key. */
  async mergedRecord(recordKey: RecordKey): Promise<Record> {
    let merged = emptyRecord;
    for (const { replicaHarness } of this.nodes.values()) {
      merged = mergeRecords(
        merged,
        await this.time.run(replicaHarness.replica.readRecord(recordKey)),
      );
    }
    return merged;
  }

  async end(): Promise<void> {
    const { nodes, time } = this;
    for (const { bootstrap, offload, handoff, replicaHarness } of nodes.values()) {
      await time.run(Promise.all([bootstrap.stop(), offload.stop(), handoff.stop()]));
      await replicaHarness.end();
    }
  }

  async #add(name: string, layout: Layout): Promise<void> {
    const replicaHarness = await ReplicaHarness.started(0, this.time);
    await this.time.run(loadMembership(replicaHarness.store, this.time.system()));
    this.nodes.set(nodeIdOf(name), new ReplicationTestNode(this, name, replicaHarness, layout));
  }

  /** Exchanges layout change progress among all nodes that are up. */
  #pingAll(): void {
    const live = [...this.nodes.values()].filter(({ id }) => !this.down.has(id));
    for (const { topology, id } of live) {
      for (const other of live) {
        if (other.id !== id) topology.recordProgress(other.id, other.topology.progress);
      }
    }
  }
}

export class ReplicationTestNode {
  readonly id: PeerId;
  readonly name: string;
  readonly replicaHarness: ReplicaHarness;
  readonly topology: Topology;
  readonly deps: ReplicationComponents;
  readonly bootstrap: PartitionBootstrap;
  readonly offload: PartitionCleanup;
  readonly handoff: HintedHandoff;
  readonly operations: Operations;
  /** Executes forwarded commands. By default it echoes them. */
  runCommands: RunCommands = (commands) => commands;
  readonly handlers = new Map<number, PeerRequestHandler>();

  constructor(
    harness: ReplicationHarness,
    name: string,
    replicaHarness: ReplicaHarness,
    layout: Layout,
  ) {
    this.name = name;
    this.id = nodeIdOf(name);
    this.replicaHarness = replicaHarness;
    const system = harness.time.system();
    const identity = {
      nodeId: Buffer.from(this.id, 'hex'),
      ringKey,
      clusterName: 'carts',
      partitions,
      databases: 3,
      n: harness.n,
      colocatedPrefixes: '',
    };
    const members = layout.members.map(memberOf);
    const ring = { layouts: [layout], reading: layout.version, pending: [], members };
    const topology = new Topology(replicaHarness.store, system, { identity, ring });
    this.topology = topology;
    const view = new RingView(topology, {
      health: {
        status: (member) => (harness.down.has(view.idOf(member)) ? 'down' : 'up'),
        latencyMs: (member) => (harness.slow.has(view.idOf(member)) ? 2 : 1),
      },
      acceptsWrites: () => true,
      gossipStatus: () => 'up',
      capabilities: () => (harness.isUnfenced ? baselineCapabilities : localCapabilities),
      isCoordinating: () => true,
    });
    const inFlight = new InFlight();
    const longWaits = new WaitTracker(system.clock);
    const settings: OperationSettings = {
      timeoutMs: 500,
      hasMemoryLimit: false,
      limits: { maxStringBytes: 1e6, siblingLimit: 100 },
      quorum: () => ({
        n: harness.n,
        r: harness.w,
        w: harness.w,
        configuredW: harness.w,
        strict: false,
        sloppyIncrements: false,
        sloppyReads: false,
      }),
    };
    const transport = createTransport(harness, this);
    this.deps = {
      system,
      store: replicaHarness.store,
      transport,
      ring: view,
      replica: replicaHarness.replica,
      hints: replicaHarness.hints,
      regions: undefined,
      sloppyWrites: new SloppyWriteTracker(replicaHarness.hints, view),
      scanner: replicaHarness.scanner,
      trees: replicaHarness.trees,
      locator: new KeyLocator(ringKey),
      counts: new OperationCounts(),
      mac: (bytes) => system.hashes.hmacSha256(ringKey, bytes),
      newestTimestamp: () => replicaHarness.clock.last,
      catchUp: (member) => {
        const newest = harness.nodes.get(view.idOf(member))?.topology.newest ?? layout;
        return topology.adopt(newest, newest.members.map(memberOf));
      },
      settings: () => settings,
      background: new AdmissionController(system),
      longWaits,
      throttle: new Throttle(system, {
        max: 100,
        deadlineMs: () => 500,
        inFlight,
        longWaits,
      }),
      inFlight,
      decisions: new InFlight(),
      forwardedTransactions: new InFlight(),
      spareCopies: new SpareCopies({ ring: view, settings: () => settings, system, transport }),
      pendingCommits: new PendingCommits(),
      unfenced: new UnfencedWrites(),
      unreplicated: new UnreplicatedTransactions(),
      expiries: new ExpiryBarrier(system, () => harness.skewMs),
      damage: new DamageTracker(replicaHarness.store),
      lastMessages: { hasRecentDisconnect: false, allDrained: undefined },
      acceptorStore: new AcceptorStore(replicaHarness.store, system, new Map()),
      failover: new Failover({
        health: {
          hasSilentPeer: false,
          isReturning: false,
          isSilent: () => false,
          isSteady: (member) => !view.isDown(member),
          maySeemSilent: () => false,
          onSilent: () => undefined,
        },
        ring: view,
        settings: () => settings,
        system,
        transport,
      }),
      fullDisks: { isFull: () => false },
      terms: { changes: 0, hasRecentStart: false, hasChangedWithin: () => false },
      leadership: {
        isServing: true,
        grantsLeases: true,
        changes: 0,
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
        layout: () => this.deps.ring.oldest,
        expectsCoordinator: () => false,
        isChanging: () => this.deps.leadership.isChanging,
        isResuming: () => false,
        cutoffMs: () => system.clock.monotonicMs() - 500,
      }),
      hedge: new TimeoutQueue(system, () => 80),
      deadline: new TimeoutQueue(system, () => 500),
    };
    const old = () => topology.oldest;
    this.bootstrap = new PartitionBootstrap(this.deps, {
      pending: () => topology.pending,
      markBootstrapped: (filled) => topology.markBootstrapped(filled),
      sourcesOf: (partition) => {
        const { n, members: ids, owners } = old();
        const row = Array.from(owners.subarray(partition * n, (partition + 1) * n));
        return row.map((owner) => view.numberOf(ids[owner] ?? '') ?? -1);
      },
      needed: () => old().n - harness.w + 1,
    });
    this.offload = new PartitionCleanup(this.deps, {
      mayDrop: () => !topology.isChanging,
      heldByAll: async () => new Set(),
    });
    this.handoff = new HintedHandoff(this.deps, () => false);
    this.operations = new Operations(this.deps, {
      topology,
      fetchSlot: () => undefined,
      ownSlots: undefined,
      requireService: noop,
    });
    this.operations.start({
      runCommands: (...request) => this.runCommands(...request),
      runOperation: () => null,
    });
    new TransferService(this.deps, {
      mayHaveStaleDisk: () => false,
      barrier: () => undefined,
    }).start();
    this.bootstrap.start();
    this.offload.start();
    this.handoff.start();
  }

  owns(recordKey: RecordKey): boolean {
    return this.deps.ring.isOwner(recordKey.slot);
  }

  read(recordKey: RecordKey): Promise<Record> {
    return this.replicaHarness.run(this.replicaHarness.replica.readRecord(recordKey));
  }

  mergeRecord(recordKey: RecordKey, record: Record): Promise<Record> {
    return this.replicaHarness.run(this.replicaHarness.replica.merge(recordKey, record));
  }

  /** Returns the storage keys of all records on this node. */
  async stored(): Promise<readonly Buffer[]> {
    const pages = new RecordPages(this.replicaHarness.replica, this.replicaHarness.store);
    const slots = { from: 0, to: slotCount };
    const page = await this.replicaHarness.run(
      pages.page(undefined, slots, { bytes: 1e9, rows: 1e9 }),
    );
    return page.records.map(({ recordKey }) => recordKey.storageKey);
  }
}

/** Creates a transport with a fixed one-way latency. Calls fail if either node is down. */
function createTransport(harness: ReplicationHarness, node: ReplicationTestNode): Transport {
  const timers = harness.time.timers();
  const isUnreachable = (peer: PeerId): boolean =>
    harness.down.has(node.id) || harness.down.has(peer);
  const call: Transport['call'] = (peer, kind, body, timeoutMs, onPart) => {
    const response = new Deferred<Buffer>();
    const handler = harness.nodes.get(peer)?.handlers.get(kind);
    if (handler === undefined || isUnreachable(peer)) {
      response.reject(new PeerError('unreachable'));
      return response;
    }
    // Only an election has no deadline of its own.
    if (kind === peerKinds.consensus)
      timers.after(timeoutMs, () => response.reject(new PeerError('timeout')));
    const respond = (deliver: () => void): void => {
      timers.after(oneWayMs, () =>
        isUnreachable(peer) ? response.reject(new PeerError('lost')) : deliver(),
      );
    };
    const sendPart = (part: Buffer): void =>
      respond(() => {
        if (response.pending) onPart?.(part);
      });
    const request = { from: node.id, fromHost: node.name, ageMs: 0, sendPart };
    timers.after(oneWayMs, () => {
      if (isUnreachable(peer)) {
        response.reject(new PeerError('lost'));
        return;
      }
      harness.handled.push([node.id, peer, kind]);
      runWithCallbacks(
        () => invokeHandler(handler, { ...request, body: Buffer.from(body) }),
        (bytes) => respond(() => response.resolve(bytes)),
        (error) => respond(() => response.reject(toPeerError(error))),
      );
    });
    return response;
  };
  return {
    port: 1,
    start: async () => undefined,
    stop: async () => undefined,
    handle: (kind, handler) => node.handlers.set(kind, handler),
    setGuard: () => undefined,
    dial: () => undefined,
    stopDialling: () => undefined,
    call,
    beforeFlush: timers.soon,
    flush: () => {},
    flushLazy: () => {},
    failPendingCalls: () => undefined,
    isConnected: (peer) => !isUnreachable(peer),
    sendHeartbeat: () => undefined,
    announceBusy: () => undefined,
    busy: new BusyPeriods(),
    redial: () => undefined,
    linkCounts: () => ({ open: 0, plaintext: 0, renewing: 0 }),
    sent: { frames: 0, messages: 0 },
    onOutdated: () => undefined,
    traffic: () => noTraffic,
    refreshToken: () => {},
    inboundClosed: () => new Deferred(),
    onConnected: () => undefined,
    onDisconnected: () => undefined,
    onUnreachable: () => undefined,
    onOwnAddress: () => undefined,
    resolve: (host) => [host],
  };
}

/** Calls the handler, then overwrites the request buffer, which is valid for only one tick. */
function invokeHandler(
  handler: PeerRequestHandler,
  request: PeerRequest,
): ReturnType<PeerRequestHandler> {
  const response = handler(request);
  request.body.fill(0xdd);
  return response ?? emptyBytes;
}

function toPeerError(error: unknown): unknown {
  if (error instanceof RedisError) return new PeerError('refused', error.message);
  if (error instanceof StoreError) return new PeerError('refused', `STORE ${error.code}`);
  return error;
}
