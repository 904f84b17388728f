/**
 * A harness of simulated machines that run only the bootstrap and membership code. Each has its own
 * disk and can be crashed and restarted. The nodes own partitions but store no user data.
 */

import { runWithCallbacks } from '../../../lib/base/maybe-promise.ts';
import type { System } from '../../../lib/base/runtime/interfaces.ts';
import type { Member } from '../../../lib/cluster/gossip/member.ts';
import type { MemberInfo } from '../../../lib/cluster/gossip/member-info.ts';
import type { Identity, RingSettings } from '../../../lib/cluster/membership/identity.ts';
import { Membership, type PingReport } from '../../../lib/cluster/membership/membership.ts';
import { type JoinedRing, RingBootstrap } from '../../../lib/cluster/membership/ring-bootstrap.ts';
import type { Topology } from '../../../lib/cluster/membership/topology.ts';
import { PeerTransport } from '../../../lib/cluster/transport/peer-transport.ts';
import type { PeerAddress, PeerId } from '../../../lib/cluster/transport/transport.ts';
import type { Layout } from '../../../lib/model/ring/layout.ts';
import { Store } from '../../../lib/storage/engine/store.ts';
import { storeOptions } from '../../contract/store-contract.ts';
import { SimNetwork } from '../../sim/sim-network.ts';
import { SimStorage } from '../../sim/sim-storage.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { silentLog } from '../../support/logs.ts';

export const settings: RingSettings = {
  clusterName: 'carts',
  partitions: 64,
  databases: 16,
  n: 3,
  colocatedPrefixes: '',
};

export interface MembershipTestNodeOptions {
  readonly seeds?: readonly string[];
  readonly bootstrap?: boolean;
  readonly expectedNodes?: number;
  readonly given?: readonly string[];
  readonly settings?: Partial<RingSettings>;
  readonly info?: Partial<MemberInfo>;
  readonly peerPort?: number;
  /** Name or ID of the dead member to replace. */
  readonly replace?: string;
  readonly salvage?: boolean;
  /**
   * If false, the node never finishes bootstrapping its partitions, so a layout change stays in
   * progress.
   */
  readonly bootstrapsPartitions?: boolean;
}

/** One member's view of the ring. */
export interface RingState {
  readonly identity: Identity;
  /** The newest layout. */
  readonly layout: Layout;
  /** The layout's members, in layout order. */
  readonly members: readonly Member[];
  /** Index in `members` of the node whose view this is. */
  readonly self: number;
}

export const peerPort = 17_000;

export class MembershipHarness {
  readonly time: VirtualTime;
  readonly network: SimNetwork;

  constructor(seed: number) {
    this.time = new VirtualTime(seed);
    this.network = new SimNetwork(this.time.timers(), this.time.stream('network'));
  }

  nodes(...hosts: readonly string[]): readonly MembershipTestNode[] {
    return hosts.map((host) => new MembershipTestNode(this, host));
  }

  /** Separates `side` from the rest of `hosts`, replacing any earlier partition. */
  partition(side: readonly string[], hosts: readonly string[]): void {
    this.network.healAll();
    for (const other of hosts.filter((host) => !side.includes(host))) {
      for (const host of side) {
        this.network.cut(host, other);
        this.network.cut(other, host);
      }
    }
  }

  /** Advances time until all the nodes have a ring. Throws after 30 s. */
  async waitForRing(...nodes: readonly MembershipTestNode[]): Promise<readonly RingState[]> {
    for (let waitedMs = 0; waitedMs < 30_000; waitedMs += 100) {
      if (nodes.every(({ joined }) => joined !== undefined)) break;
      await this.time.advance(100);
    }
    return nodes.map((node) => node.ring);
  }

  /** Advances time until the condition holds. Throws on timeout. */
  async until(condition: () => boolean, withinMs = 60_000): Promise<void> {
    for (let waitedMs = 0; !condition(); waitedMs += 100) {
      if (waitedMs > withinMs) throw new Error('timed out waiting for the condition');
      await this.time.advance(100);
    }
  }

  /** Waits until all the nodes use a single layout with `count` members. */
  async waitForStableLayout(
    count: number,
    ...nodes: readonly MembershipTestNode[]
  ): Promise<readonly RingState[]> {
    await this.until(() =>
      nodes.every(
        ({ joined: ring }) =>
          ring?.topology.isChanging === false && ring.topology.newest.members.length === count,
      ),
    );
    return nodes.map((node) => node.ring);
  }
}

export class MembershipTestNode {
  readonly host: string;
  readonly log: string[] = [];
  /** The running process's ring, once it has one. */
  joined: JoinedRing | undefined;
  /** The running process's membership components, once they have started. */
  membership: Membership | undefined;
  /** The error that aborted startup, if any. */
  error: unknown;
  readonly #harness: MembershipHarness;
  readonly #random: ReturnType<VirtualTime['stream']>;
  disk: SimStorage;
  store: Store | undefined;
  transport: PeerTransport | undefined;
  #ringBootstrap: RingBootstrap | undefined;
  #generation = 0;

  constructor(harness: MembershipHarness, host: string) {
    this.#harness = harness;
    this.host = host;
    this.#random = harness.time.stream(host);
    this.disk = this.#newDisk();
  }

  get topology(): Topology {
    const { joined, host, error } = this;
    if (joined === undefined) throw new Error(`${host} has no ring: ${error}`);
    return joined.topology;
  }

  get ring(): RingState {
    const { identity, members, newest: layout, selfId } = this.topology;
    const known = new Map(members.map((member) => [member.id, member]));
    return {
      identity,
      layout,
      members: layout.members.flatMap((id) => known.get(id) ?? []),
      self: layout.members.indexOf(selfId),
    };
  }

  get id(): PeerId {
    return this.topology.selfId;
  }

  /** The error that this node currently returns to clients, if any. */
  get refusal(): string | undefined {
    return (this.#ringBootstrap?.refusal ?? this.membership?.servingState.refusal)?.text;
  }

  /** Starts a process without waiting for it. The outcome appears in `joined` or `error`. */
  start(options: MembershipTestNodeOptions = {}): void {
    const system = this.#system();
    const store = new Store(this.disk, system, storeOptions);
    const transport = new PeerTransport(this.#harness.network.sockets(this.host), system, {
      clusterName: 'carts',
      secret: '',
      binds: [this.host],
      port: options.peerPort ?? peerPort,
      maxFrameBytes: 1024 * 1024,
    });
    const given = options.given ?? [];
    const deps = { system, transport, files: this.disk.files };
    const ringBootstrap = new RingBootstrap(store, deps, {
      settings: { ...settings, ...options.settings },
      isGiven: (directive) => given.includes(directive),
      seeds: (options.seeds ?? []).map(addressOf),
      bootstrap: options.bootstrap ?? false,
      expectedNodes: options.expectedNodes ?? 0,
      replace: options.replace ?? '',
      salvage: options.salvage ?? false,
      listenMs: 0,
      info: {
        name: this.host,
        host: '',
        port: 7000,
        peerPort: 0,
        zone: '',
        weight: 1,
        ...options.info,
      },
    });
    this.store = store;
    this.transport = transport;
    this.#ringBootstrap = ringBootstrap;
    this.error = undefined;
    const generation = this.#generation;
    const isAlive = (): boolean => generation === this.#generation;
    const begin = async (): Promise<void> => {
      const joined = await ringBootstrap.establish(await store.open());
      if (!isAlive()) return;
      this.joined = joined;
      const membership = await createMembership(
        { store, ...deps },
        joined,
        options.bootstrapsPartitions ?? true,
      );
      if (!isAlive()) return;
      this.membership = membership;
      membership.start();
    };
    begin().catch((error: unknown) => {
      if (isAlive()) this.error = error;
    });
  }

  /**
   * Runs DYN.RING JOIN and resolves with `OK` or the error message. After `OK` the caller must
   * restart the node.
   */
  joinAnother(address: string): Promise<string> {
    if (this.#ringBootstrap === undefined) throw new Error(`${this.host} has not been started`);
    return this.#ringBootstrap.joinAnother(addressOf(address)).then(
      () => 'OK',
      (error: unknown) => (error instanceof Error ? error.message : String(error)),
    );
  }

  crash(kind: 'process' | 'power'): void {
    this.#generation += 1;
    this.joined = undefined;
    this.membership = undefined;
    this.#harness.network.crash(this.host);
    this.disk.crash(kind);
  }

  /** Crashes the node and replaces its disk with an empty one. */
  wipe(): void {
    this.crash('power');
    this.disk = this.#newDisk();
  }

  async stop(): Promise<void> {
    this.#ringBootstrap?.stop();
    this.membership?.stop();
    const { time } = this.#harness;
    await time.run(this.transport?.stop());
    await time.run(this.store?.close());
    this.#generation += 1;
    this.joined = undefined;
    this.membership = undefined;
  }

  hasLogged(pattern: RegExp): boolean {
    return this.log.some((line) => pattern.test(line));
  }

  #newDisk(): SimStorage {
    return new SimStorage(this.#harness.time.timers(), this.#random);
  }

  #system(): System {
    const generation = this.#generation;
    const record = (message: string, fields: object = {}): void => {
      if (generation === this.#generation) this.log.push(`${message} ${JSON.stringify(fields)}`);
    };
    return {
      ...this.#harness.time.system(() => generation === this.#generation),
      random: this.#random,
      log: { ...silentLog, notice: record, warning: record },
    };
  }
}

type NodeDeps = Parameters<typeof Membership.create>[0];

/**
 * Creates a `Membership` that marks new partitions as bootstrapped immediately, since there is no
 * data.
 */
async function createMembership(
  deps: NodeDeps,
  joined: JoinedRing,
  bootstrapsPartitions: boolean,
): Promise<Membership> {
  const { topology } = joined;
  const ids: PeerId[] = [];
  const numberOf = (id: PeerId): number => {
    if (!ids.includes(id)) ids.push(id);
    return ids.indexOf(id);
  };
  const { store, system } = deps;
  const membership = await Membership.create(deps, joined, {
    silenceMs: 800,
    ping: () => Buffer.from(JSON.stringify([store.bootNonce, topology.progress])),
    stateVersion: () => 0,
    expectsPings: () => true,
    isUpgraded: () => true,
    onPing: (member, body, sentAfterMs) => {
      const [nonce, progress] = JSON.parse(body.toString()) as [number, PingReport['progress']];
      const disk = { nonce, opened: 0, synced: 0 };
      membership.applyPing(ids[member] ?? '', { disk, isWiped: false, progress, sentAfterMs });
    },
    numberOf,
    onDiskRollback: () => system.log.notice('will be rebuilt'),
    onStateChange: () => {},
  });
  let isBootstrapping = !bootstrapsPartitions;
  const bootstrapPending = (): void => {
    if (isBootstrapping || topology.pending.length === 0) return;
    isBootstrapping = true;
    const finish = (): void => {
      isBootstrapping = false;
    };
    runWithCallbacks(() => topology.markBootstrapped(topology.pending), finish, finish);
  };
  topology.onChange(() => system.timers.soon(bootstrapPending));
  bootstrapPending();
  return membership;
}

/** Parses `host` or `host:port`. */
export function addressOf(text: string): PeerAddress {
  const [host = '', port] = text.split(':');
  return { host, port: port === undefined ? peerPort : Number(port) };
}
