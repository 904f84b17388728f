/**
 * Simulates a cluster of gossip-only nodes in virtual time. Links can break, delay or drop
 * messages, and reconnect one by one. Nodes can be killed, restarted or paused. A paused node's
 * timers and incoming messages wait until it resumes.
 */

import { Deferred, isPromise } from '../../../lib/base/maybe-promise.ts';
import type { System } from '../../../lib/base/runtime/interfaces.ts';
import { Gossip } from '../../../lib/cluster/gossip/gossip.ts';
import type { GossipState, MemberEntry } from '../../../lib/cluster/gossip/member-entry.ts';
import { BusyPeriods } from '../../../lib/cluster/transport/busy-periods.ts';
import { frameHeaderBytes } from '../../../lib/cluster/transport/peer-frames.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import {
  noTraffic,
  type PeerAddress,
  PeerError,
  type PeerId,
  type PeerRequestHandler,
  type PeerTraffic,
  type Transport,
} from '../../../lib/cluster/transport/transport.ts';
import { SeededRandom } from '../../sim/seeded-random.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

export interface GossipHarnessOptions {
  readonly count: number;
  readonly seed?: number;
  /** Probability that a request or reply is dropped. */
  readonly loss?: number;
  /** If true, the failure detector also reports broken links. Otherwise it sees only probes. */
  readonly hints?: boolean;
}

export interface EntryChange {
  readonly at: GossipNode;
  readonly atMs: number;
  readonly entry: MemberEntry;
  readonly before: MemberEntry | undefined;
}

const maxLatencyMs = 5;
/** Maximum time for a healed link to reconnect. */
const maxRedialMs = 1500;
/** Time after which the link to an unresponsive peer is closed. */
const silenceMs = 5000;

export function testNodeId(index: number): PeerId {
  return (index * 2_654_435_761).toString(16).padStart(40, '0').split('').reverse().join('');
}

export function createMemberEntry(index: number, change: Partial<MemberEntry> = {}): MemberEntry {
  const info = {
    name: `node-${index}`,
    host: `10.0.${index >> 8}.${index & 255}`,
    port: 6379,
    peerPort: 16_379,
    zone: `zone-${index % 3}`,
    weight: 1,
  };
  const incarnation = 2 ** 20;
  return {
    id: testNodeId(index),
    incarnation,
    state: 'alive',
    info,
    nonce: index + 1,
    cloneNonces: [],
    ...change,
  };
}

export class GossipHarness {
  readonly time: VirtualTime;
  readonly random: SeededRandom;
  readonly nodes: readonly GossipNode[];
  readonly changes: EntryChange[] = [];
  readonly options: GossipHarnessOptions;
  readonly #byId: ReadonlyMap<PeerId, GossipNode>;
  readonly #broken = new Set<string>();
  messages = 0;
  /** Total bytes sent, including frame headers. */
  bytes = 0;
  loss: number;
  /**
   * Selects node pairs whose messages are dropped silently, without disconnect or reconnect events.
   */
  isMuted: (from: GossipNode, to: GossipNode) => boolean = () => false;

  constructor(options: GossipHarnessOptions) {
    this.options = options;
    this.loss = options.loss ?? 0;
    this.time = new VirtualTime(options.seed ?? 1);
    this.random = this.time.stream('network');
    this.nodes = Array.from({ length: options.count }, (_, index) => new GossipNode(this, index));
    this.#byId = new Map(this.nodes.map((node) => [node.id, node]));
  }

  /** Starts the nodes as if each had loaded the full member list from disk. */
  start(nodes: readonly GossipNode[] = this.nodes): void {
    const known = nodes.map(({ index }) => createMemberEntry(index));
    for (const node of nodes) node.boot(createMemberEntry(node.index), known);
  }

  node(index: number): GossipNode {
    return this.nodes[index] as GossipNode;
  }

  byId(id: PeerId): GossipNode | undefined {
    return this.#byId.get(id);
  }

  get running(): readonly GossipNode[] {
    return this.nodes.filter(({ gossip }) => gossip !== undefined);
  }

  /**
   * Returns the distinct states that the other running nodes report for this node: a single word if
   * they agree.
   */
  view(index: number): string {
    const observers = this.running.filter((node) => node.index !== index);
    return [...new Set(observers.map((node) => node.stateOf(index) ?? 'unknown'))].sort().join(' ');
  }

  /** Advances time until the condition holds. Returns the elapsed time, or Infinity on timeout. */
  async until(condition: () => boolean, limitMs: number, stepMs = 50): Promise<number> {
    for (let waitedMs = 0; waitedMs <= limitMs; waitedMs += stepMs) {
      if (condition()) return waitedMs;
      await this.time.advance(stepMs);
    }
    return Number.POSITIVE_INFINITY;
  }

  isLinked(from: GossipNode, to: GossipNode): boolean {
    if (from.gossip === undefined || to.gossip === undefined) return false;
    return this.#broken.size === 0 || !this.#broken.has(`${from.index}>${to.index}`);
  }

  /**
   * Breaks the links between two groups in both directions. The dialling side notices immediately.
   */
  cut(some: readonly GossipNode[], others: readonly GossipNode[]): void {
    for (const a of some) {
      for (const b of others) {
        if (a === b) continue;
        this.#break(a, b);
        this.#break(b, a);
      }
    }
  }

  /** Restores the links between two groups, each after a random reconnect delay. */
  heal(some: readonly GossipNode[], others: readonly GossipNode[]): void {
    for (const a of some) {
      for (const b of others) {
        if (a === b) continue;
        this.#redial(a, b);
        this.#redial(b, a);
      }
    }
  }

  kill(node: GossipNode): void {
    node.kill();
    for (const other of this.running) {
      other.failCallsTo(node.id);
      this.#broken.add(`${other.index}>${node.index}`);
      this.#broken.add(`${node.index}>${other.index}`);
    }
    if (this.options.hints !== true) return;
    for (const other of this.running) {
      const noticedMs = this.random.unit() * maxLatencyMs;
      this.time.timers().after(noticedMs, () => other.markDown(node.id));
    }
  }

  /** Restarts a node from its persisted state with the next boot epoch. */
  restart(node: GossipNode): void {
    const { incarnation } = node.persisted;
    const nextEpoch = (Math.floor(incarnation / 2 ** 20) + 1) * 2 ** 20;
    const nonce = node.persisted.nonce + 1000;
    node.boot({ ...node.persisted, incarnation: nextEpoch, nonce }, node.disk);
    this.heal([node], this.running);
  }

  /** Simulates SIGSTOP. */
  pause(node: GossipNode): void {
    node.isPaused = true;
    this.time.timers().after(silenceMs, () => {
      if (!node.isPaused) return;
      for (const other of this.running) if (other !== node) this.#break(other, node);
    });
  }

  /**
   * Simulates SIGCONT in Node's event-loop order: timers first, then socket events, including
   * disconnects.
   */
  resume(node: GossipNode): void {
    node.isPaused = false;
    const others = this.running.filter((other) => other !== node);
    const wasDisconnected = others.some((other) => !this.isLinked(other, node));
    node.catchUp();
    if (!wasDisconnected) return;
    for (const other of others) this.#break(node, other);
    this.heal([node], others);
  }

  #break(from: GossipNode, to: GossipNode): void {
    this.#broken.add(`${from.index}>${to.index}`);
    from.failCallsTo(to.id);
    if (this.options.hints === true) from.enter(() => from.markDown(to.id));
  }

  #redial(from: GossipNode, to: GossipNode): void {
    this.time.timers().after(this.random.unit() * maxRedialMs, () => {
      if (from.gossip === undefined || to.gossip === undefined) return;
      if (!this.#broken.delete(`${from.index}>${to.index}`)) return;
      from.enter(() => from.connected(to.id));
    });
  }
}

export class GossipNode implements Transport {
  readonly harness: GossipHarness;
  readonly index: number;
  readonly id: PeerId;
  readonly linkCounts: Transport['linkCounts'] = () => ({ open: 0, plaintext: 0, renewing: 0 });
  readonly sent = { frames: 0, messages: 0 };
  readonly port = 16_379;
  gossip: Gossip | undefined;
  isPaused = false;
  /** Offset added to this node's monotonic clock. */
  aheadMs = 0;
  /** The node's own persisted entry, used on restart. */
  persisted: MemberEntry;
  disk: readonly MemberEntry[] = [];
  layoutMismatches = 0;
  fingerprint: Buffer = Buffer.alloc(8);
  readonly #random: SeededRandom;
  #handlers = new Map<number, PeerRequestHandler>();
  #listeners: ((peer: PeerId, address: PeerAddress) => void)[] = [];
  #missedTimers: (() => void)[] = [];
  #missed: (() => void)[] = [];
  #generation = 0;
  /** Stands in for the failure detector: a peer is down from a failed probe until its next reply. */
  readonly #down = new Set<PeerId>();
  readonly #inFlight = new Map<Deferred<Buffer>, PeerId>();

  constructor(harness: GossipHarness, index: number) {
    this.harness = harness;
    this.index = index;
    this.id = testNodeId(index);
    this.persisted = createMemberEntry(index);
    this.#random = new SeededRandom((harness.options.seed ?? 1) * 10_007 + index);
  }

  boot(self: MemberEntry, known: readonly MemberEntry[] = []): void {
    this.#generation += 1;
    this.persisted = self;
    const gossip = new Gossip(this, this.#system(), {
      self,
      known,
      persistIncarnation: (incarnation) => {
        this.persisted = { ...this.persisted, incarnation };
      },
      fingerprint: () => this.fingerprint,
      onLayoutMismatch: () => {
        this.layoutMismatches += 1;
      },
      onChange: (entry, before) => {
        const atMs = this.harness.time.nowMs;
        this.harness.changes.push({ at: this, atMs, entry, before });
      },
      isMember: () => true,
      isDown: (peer) => this.#down.has(peer),
    });
    this.gossip = gossip;
    gossip.start();
  }

  get running(): Gossip {
    if (this.gossip === undefined) throw new Error('the node is not running');
    return this.gossip;
  }

  kill(): void {
    this.disk = [...this.running.entries()];
    this.running.stop();
    this.gossip = undefined;
    this.isPaused = false;
    this.#generation += 1;
    this.#handlers = new Map();
    this.#listeners = [];
    this.#missed = [];
    this.#missedTimers = [];
    this.#inFlight.clear();
    this.#down.clear();
  }

  stateOf(index: number): GossipState | undefined {
    return this.gossip?.entry(testNodeId(index))?.state;
  }

  enter(run: () => void): void {
    if (this.isPaused) this.#missed.push(run);
    else run();
  }

  catchUp(): void {
    const [timers, others] = [this.#missedTimers, this.#missed];
    [this.#missedTimers, this.#missed] = [[], []];
    for (const run of [...timers, ...others]) run();
  }

  markDown(peer: PeerId): void {
    if (this.#down.has(peer)) return;
    this.#down.add(peer);
    this.gossip?.reportDown(peer);
  }

  connected(peer: PeerId): void {
    this.#down.delete(peer);
    for (const listener of this.#listeners) listener(peer, { host: '', port: 0 });
  }

  /** Fails all in-flight calls to the peer, as when its link breaks. */
  failCallsTo(peer: PeerId): void {
    for (const [response, to] of this.#inFlight) {
      if (to !== peer) continue;
      this.#inFlight.delete(response);
      this.enter(() => response.reject(new PeerError('lost')));
    }
  }

  handle(kind: number, handler: PeerRequestHandler): void {
    this.#handlers.set(kind, handler);
  }

  setGuard(): void {}

  flush(): void {}

  flushLazy(): void {}

  beforeFlush(run: () => void): void {
    run();
  }

  inboundClosed(): Deferred<void> {
    throw new Error('gossip is not expected to call this method');
  }

  call(peer: PeerId, kind: number, body: Buffer, timeoutMs: number): Deferred<Buffer> {
    const { harness } = this;
    const response = new Deferred<Buffer>();
    const to = harness.byId(peer);
    if (to === undefined || !harness.isLinked(this, to)) {
      this.markDown(peer);
      response.reject(new PeerError('unreachable'));
      return response;
    }
    this.#inFlight.set(response, peer);
    const dueAtMs = harness.time.nowMs + timeoutMs;
    const timer = this.#timers().after(timeoutMs, () => {
      this.#inFlight.delete(response);
      // Like the real detector, this one does not blame a peer for a local pause.
      if (kind === peerKinds.gossip && harness.time.nowMs <= dueAtMs) this.markDown(peer);
      response.reject(new PeerError('timeout'));
    });
    this.#deliver(this, to, body, (request) => {
      to.#serve(this.id, kind, request, (served, isRefused) => {
        this.#deliver(to, this, served, (bytes) => {
          timer.cancel();
          this.#down.delete(peer);
          this.#inFlight.delete(response);
          if (isRefused) response.reject(new PeerError('refused', bytes.toString()));
          else response.resolve(bytes);
        });
      });
    });
    return response;
  }

  failPendingCalls(): void {}

  isConnected(peer: PeerId): boolean {
    const to = this.harness.byId(peer);
    return to !== undefined && this.harness.isLinked(this, to);
  }

  onConnected(listener: (peer: PeerId, address: PeerAddress) => void): void {
    this.#listeners.push(listener);
  }

  sendHeartbeat(): void {}

  readonly busy = new BusyPeriods();

  announceBusy(): void {}
  redial(): void {}

  onOutdated(): void {}

  traffic(): PeerTraffic {
    return noTraffic;
  }

  refreshToken(): void {}

  start(): Promise<void> {
    return Promise.resolve();
  }

  stop(): Promise<void> {
    return Promise.resolve();
  }

  dial(): void {}
  resolve(host: string): readonly string[] {
    return [host];
  }
  stopDialling(): void {}
  onDisconnected(): void {}
  onUnreachable(): void {}
  onOwnAddress(): void {}

  #serve(
    from: PeerId,
    kind: number,
    body: Buffer,
    reply: (response: Buffer, isRefused: boolean) => void,
  ): void {
    const handler = this.#handlers.get(kind);
    if (handler === undefined) return;
    try {
      const response = handler({ from, fromHost: '', body, ageMs: 0, sendPart: () => {} });
      if (!isPromise(response)) reply(response, false);
      else response.then((bytes) => reply(bytes, false));
    } catch (error) {
      reply(Buffer.from(String(error)), true);
    }
  }

  /**
   * Delivers a message and then overwrites its buffer, to catch code that retains borrowed bytes.
   */
  #deliver(from: GossipNode, to: GossipNode, body: Buffer, arrive: (body: Buffer) => void): void {
    const { harness } = this;
    harness.messages += 1;
    harness.bytes += body.length + frameHeaderBytes;
    if (harness.loss > 0 && harness.random.chance(harness.loss)) return;
    if (harness.isMuted(from, to)) return;
    const generation = to.#generation;
    const copy = Buffer.from(body);
    harness.time.timers().after(harness.random.unit() * maxLatencyMs, () => {
      to.enter(() => {
        if (to.#generation !== generation || from.gossip === undefined) return;
        arrive(copy);
        copy.fill(0xaa);
      });
    });
  }

  #timers(): System['timers'] {
    const generation = this.#generation;
    return this.harness.time.timersOf({
      enter: (run) => {
        if (this.#generation !== generation) return;
        if (this.isPaused) this.#missedTimers.push(run);
        else run();
      },
    });
  }

  #system(): System {
    const { time } = this.harness;
    const system = time.system();
    const clock = { ...system.clock, monotonicMs: () => time.nowMs + this.aheadMs };
    return { ...system, clock, timers: this.#timers(), random: this.#random };
  }
}
