/**
 * A harness of simulated machines that run only the bootstrap and membership code. Each has its own
 * disk and can be crashed and restarted. The nodes own partitions but store no user data.
 */
import { runWithCallbacks } from '../../../lib/base/later.ts';
import type { System } from '../../../lib/base/runtime/ports.ts';
import type { Member } from '../../../lib/cluster/gossip/member.ts';
import type { MemberInfo } from '../../../lib/cluster/gossip/member-facts.ts';
import { type JoinedRing, RingBootstrap } from '../../../lib/cluster/membership/founding.ts';
import type { Identity, RingSettings } from '../../../lib/cluster/membership/identity.ts';
import { Membership, type PingReport } from '../../../lib/cluster/membership/membership.ts';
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
};

export interface SiteOptions {
  readonly seeds?: readonly string[];
  readonly bootstrap?: boolean;
  readonly expectedNodes?: number;
  readonly given?: readonly string[];
  readonly settings?: Partial<RingSettings>;
  readonly facts?: Partial<MemberInfo>;
  readonly peerPort?: number;
  /** Name or ID of the dead member to replace. */
  readonly replace?: string;
  readonly salvage?: boolean;
  /**
   * If false, the node never finishes bootstrapping its partitions, so a layout change stays in
   * progress.
   */
  readonly fills?: boolean;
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

export class World {
  readonly time: VirtualTime;
  readonly network: SimNetwork;

  constructor(seed: number) {
    this.time = new VirtualTime(seed);
    this.network = new SimNetwork(this.time.timers(), this.time.stream('network'));
  }

  sites(...hosts: readonly string[]): readonly Site[] {
    return hosts.map((host) => new Site(this, host));
  }

  /** Separates `side` from the rest of `hosts`, replacing any earlier partition. */
  partition(side: readonly string[], hosts: readonly string[]): void {
    this.network.mendAll();
    for (const other of hosts.filter((host) => !side.includes(host))) {
      for (const host of side) {
        this.network.cut(host, other);
        this.network.cut(other, host);
      }
    }
  }

  /** Advances time until all the nodes have a ring. Throws after 30 s. */
  async settled(...sites: readonly Site[]): Promise<readonly RingState[]> {
    for (let waitedMs = 0; waitedMs < 30_000; waitedMs += 100) {
      if (sites.every(({ belonging }) => belonging !== undefined)) break;
      await this.time.advance(100);
    }
    return sites.map((site) => site.ring);
  }

  /** Advances time until the condition holds. Throws on timeout. */
  async until(isSo: () => boolean, withinMs = 60_000): Promise<void> {
    for (let waitedMs = 0; !isSo(); waitedMs += 100) {
      if (waitedMs > withinMs) throw new Error('timed out waiting for the condition');
      await this.time.advance(100);
    }
  }

  /** Waits until all the nodes use a single layout with `count` members. */
  async rest(count: number, ...sites: readonly Site[]): Promise<readonly RingState[]> {
    await this.until(() =>
      sites.every(
        ({ belonging: there }) =>
          there?.topology.isChanging === false && there.topology.newest.members.length === count,
      ),
    );
    return sites.map((site) => site.ring);
  }
}

export class Site {
  readonly host: string;
  readonly log: string[] = [];
  /** The running process's ring, once it has one. */
  belonging: JoinedRing | undefined;
  /** The running process's membership components, once they have started. */
  membership: Membership | undefined;
  /** The error that aborted startup, if any. */
  error: unknown;
  readonly #world: World;
  readonly #random: ReturnType<VirtualTime['stream']>;
  disk: SimStorage;
  store: Store | undefined;
  transport: PeerTransport | undefined;
  #founding: RingBootstrap | undefined;
  #life = 0;

  constructor(world: World, host: string) {
    this.#world = world;
    this.host = host;
    this.#random = world.time.stream(host);
    this.disk = this.#newDisk();
  }

  get topology(): Topology {
    const { belonging, host, error } = this;
    if (belonging === undefined) throw new Error(`${host} has no ring: ${error}`);
    return belonging.topology;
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
    return (this.#founding?.refusal ?? this.membership?.servingState.refusal)?.text;
  }

  /** Starts a process without waiting for it. The outcome appears in `joined` or `error`. */
  start(options: SiteOptions = {}): void {
    const system = this.#system();
    const store = new Store(this.disk, system, storeOptions);
    const transport = new PeerTransport(this.#world.network.sockets(this.host), system, {
      clusterName: 'carts',
      secret: '',
      binds: [this.host],
      port: options.peerPort ?? peerPort,
      maxFrameBytes: 1024 * 1024,
    });
    const given = options.given ?? [];
    const ports = { system, transport, files: this.disk.files };
    const founding = new RingBootstrap(store, ports, {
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
        ...options.facts,
      },
    });
    this.store = store;
    this.transport = transport;
    this.#founding = founding;
    this.error = undefined;
    const life = this.#life;
    const isAlive = (): boolean => life === this.#life;
    const begin = async (): Promise<void> => {
      const belonging = await founding.establish(await store.open());
      if (!isAlive()) return;
      this.belonging = belonging;
      const membership = await memberOf({ store, ...ports }, belonging, options.fills ?? true);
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
    if (this.#founding === undefined) throw new Error(`${this.host} has not been started`);
    return this.#founding.joinAnother(addressOf(address)).then(
      () => 'OK',
      (error: unknown) => (error instanceof Error ? error.message : String(error)),
    );
  }

  crash(kind: 'process' | 'power'): void {
    this.#life += 1;
    this.belonging = undefined;
    this.membership = undefined;
    this.#world.network.crash(this.host);
    this.disk.crash(kind);
  }

  /** Crashes the node and replaces its disk with an empty one. */
  wipe(): void {
    this.crash('power');
    this.disk = this.#newDisk();
  }

  async stop(): Promise<void> {
    this.#founding?.stop();
    this.membership?.stop();
    const { time } = this.#world;
    await time.run(this.transport?.stop());
    await time.run(this.store?.close());
    this.#life += 1;
    this.belonging = undefined;
    this.membership = undefined;
  }

  said(pattern: RegExp): boolean {
    return this.log.some((line) => pattern.test(line));
  }

  #newDisk(): SimStorage {
    return new SimStorage(this.#world.time.timers(), this.#random);
  }

  #system(): System {
    const life = this.#life;
    const say = (message: string, fields: object = {}): void => {
      if (life === this.#life) this.log.push(`${message} ${JSON.stringify(fields)}`);
    };
    return {
      ...this.#world.time.system(() => life === this.#life),
      random: this.#random,
      log: { ...silentLog, notice: say, warning: say },
    };
  }
}

type NodePorts = Parameters<typeof Membership.create>[0];

/**
 * Creates a `Membership` that marks new partitions as bootstrapped immediately, since there is no
 * data.
 */
async function memberOf(
  ports: NodePorts,
  belonging: JoinedRing,
  fills: boolean,
): Promise<Membership> {
  const { topology } = belonging;
  const ids: PeerId[] = [];
  const numberOf = (id: PeerId): number => {
    if (!ids.includes(id)) ids.push(id);
    return ids.indexOf(id);
  };
  const { store, system } = ports;
  const membership = await Membership.create(ports, belonging, {
    silenceMs: 800,
    ping: () => Buffer.from(JSON.stringify([store.bootNonce, topology.progress])),
    beforePingReply: () => undefined,
    onPing: (member, body, sentAfterMs) => {
      const [nonce, trackers] = JSON.parse(body.toString()) as [number, PingReport['progress']];
      const disk = { nonce, opened: 0, synced: 0 };
      membership.applyPing(ids[member] ?? '', {
        disk,
        isWiped: false,
        progress: trackers,
        sentAfterMs,
      });
    },
    numberOf,
    onDiskRollback: () => system.log.notice('will be rebuilt'),
    onStateChange: () => {},
    mayHoldCollections: () => false,
  });
  let isFilling = !fills;
  const fill = (): void => {
    if (isFilling || topology.pending.length === 0) return;
    isFilling = true;
    const over = (): void => {
      isFilling = false;
    };
    runWithCallbacks(() => topology.markBootstrapped(topology.pending), over, over);
  };
  topology.onChange(() => system.timers.soon(fill));
  fill();
  return membership;
}

/** Parses `host` or `host:port`. */
export function addressOf(text: string): PeerAddress {
  const [host = '', port] = text.split(':');
  return { host, port: port === undefined ? peerPort : Number(port) };
}
