/** Assembles the links of a node that has a `region`, and carries out the operator's commands on them. */

import { RedisError } from '../../base/errors.ts';
import { encodeLossless } from '../../base/lossless-utf8.ts';
import { type MaybePromise, noop } from '../../base/maybe-promise.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import { ringTagOf } from '../../cluster/membership/introduction.ts';
import { majorityOf } from '../../cluster/membership/paxos.ts';
import type { Refusal } from '../../cluster/membership/serving-state.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { PubSub } from '../../cluster/pubsub/pubsub.ts';
import type { LinkNetwork } from '../../cluster/regions/link-network.ts';
import { MemberExchange } from '../../cluster/regions/member-exchange.ts';
import { RegionAdmission } from '../../cluster/regions/region-admission.ts';
import { type LocalRegion, RegionLinks } from '../../cluster/regions/region-links.ts';
import type { RegionState } from '../../cluster/regions/region-state.ts';
import type { RemoteRegion } from '../../cluster/regions/remote-region.ts';
import { asRemoved } from '../../cluster/regions/table-core.ts';
import type { RegionReport, RegionsReport } from '../../cluster/status/ring-report.ts';
import { isTransientError, type PeerAddress } from '../../cluster/transport/transport.ts';
import type { RegionDeps } from '../../commands/core/deps.ts';
import type { SharedReaping } from '../../replication/antientropy/reaper-deps.ts';
import { ReaperRelay } from '../../replication/regions/reaper-relay.ts';
import { RecentPurges } from '../../replication/regions/recent-purges.ts';
import { RegionChannels, type RegionMessage } from '../../replication/regions/region-channels.ts';
import type {
  RegionReplication,
  RegionReplicationDeps,
} from '../../replication/regions/region-replication.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { Config } from '../config/config.ts';
import { minWriteQuorum } from './ring-settings.ts';

export interface RegionsDeps
  extends Omit<
    RegionReplicationDeps,
    'links' | 'linkTimeMs' | 'maxBacklogBytes' | 'neededFromMs' | 'onMerged' | 'purges'
  > {
  readonly config: Config;
  readonly topology: Topology;
  readonly pubsub: PubSub;
  readonly network: LinkNetwork;
  readonly state: RegionState;
  readonly replication: RegionReplication;
  /** Throws a `RedisError` if this node must not store records. */
  requireService(): void;
  /** The nodes that may hold data, as in `ReaperRing`. */
  holders(): readonly string[];
  isLayoutStable(): boolean;
  /** See `RingClock.spreadMs`. */
  clockSpreadMs(): number;
}

const joining: Refusal = {
  scope: 'everything',
  text: 'LOADING this region is receiving the data of the other regions',
};
const removed: Refusal = {
  scope: 'writes',
  text: 'CLUSTERDOWN this region has been removed, so the others would not receive its writes',
};
const outdated: Refusal = {
  scope: 'writes',
  text: 'CLUSTERDOWN this region was restored from outdated disks, so the others refuse its writes',
};

/** Counts toward the 9 s shutdown limit. */
const maxDrainMs = 1000;
const waitPollMs = 50;
/** A link whose progress is older than this has fallen back to repairs. */
const streamingLagMs = 5000;

export class Regions implements RegionDeps {
  readonly reaping: SharedReaping;
  /** Called for each key that another region has changed, on its coordinator. */
  onMerged: (records: readonly { readonly recordKey: RecordKey }[]) => void = noop;
  isImporting: () => boolean = () => false;
  readonly #deps: RegionsDeps;
  readonly #name: string;
  readonly #links: RegionLinks;
  readonly #members: MemberExchange;
  readonly #admission: RegionAdmission;
  readonly #channels: RegionChannels;
  readonly #purges: RecentPurges;
  #blockedSinceMs: number | undefined;
  #isStopped = false;

  constructor(deps: RegionsDeps) {
    const { config, graceMs, network, ring, state, system, topology, transport } = deps;
    const name = config.text('region');
    const local = this.#describeLocalRegion(deps);
    this.#deps = deps;
    this.#name = name;
    this.#links = new RegionLinks({ system, network, state, local });
    this.#members = new MemberExchange({
      ...{ system, transport, ring, state, name },
      savePeriodMs: graceMs / 4,
      address: () => this.#address(),
      remotes: () => this.#links.remotes,
      minW: () => minWriteQuorum(config, topology.identity.n),
      holdsWritesOfLiveMembers: () => this.#holdsWritesOfLiveMembers(),
      onRound: () => this.#trackReaping(),
    });
    this.#admission = new RegionAdmission({
      ...{ system, network, state, name, ringTag: local.ringTag },
      identity: () => topology.identity,
      addresses: () => this.#members.addresses,
      obstacle: () => (this.isImporting() ? 'an import is running' : this.#members.memberProblem),
    });
    this.#channels = new RegionChannels(this.#links);
    this.#purges = new RecentPurges(system.clock);
    this.reaping = new ReaperRelay({
      ...{ state, graceMs, links: this.#links, purges: this.#purges },
      reapToken: local.reapToken,
    });
  }

  /** Call before the write path starts. */
  start(): void {
    const { config, pubsub, replica, replication, state } = this.#deps;
    replication.start({
      ...this.#deps,
      links: this.#links,
      purges: this.#purges,
      linkTimeMs: () => state.nowMs(),
      maxBacklogBytes: () => config.number('region-backlog-bytes'),
      neededFromMs: (remote) => this.#members.repairNeededFromMs(remote),
      onMerged: (records) => this.onMerged(records),
    });
    const configure = (): void => {
      const patterns = config.text('region-channels').split(' ').filter(Boolean);
      this.#channels.patterns = patterns.map((pattern) => encodeLossless(pattern));
      replica.pruneCandidates.regions = 1 + state.others.length;
    };
    config.onChange('region-channels', configure);
    state.onChange(configure);
    configure();
    this.#channels.start(pubsub);
  }

  /** Learns the list of regions from the members that are up. Call before this node coordinates. */
  async connect(): Promise<void> {
    await this.#members.start();
    this.#links.start();
    this.#admission.start();
  }

  /** Call after the last write, while the ring's transport is still open. */
  async stop(): Promise<void> {
    const { network, replication } = this.#deps;
    this.#isStopped = true;
    await replication.drain(maxDrainMs);
    const workers = [this.#links, this.#admission, this.#members, replication];
    const stopped = Promise.all(workers.map((worker) => worker.stop()));
    await network.stop();
    await stopped;
  }

  /** Why clients must not use this region, if there is a reason. */
  get refusal(): Refusal | undefined {
    const { state } = this.#deps;
    if (state.own?.isRemoved === true)
      return state.isFilled ? removed : { ...removed, scope: 'everything' };
    if (!state.isFilled) return joining;
    for (const remote of this.#links.remotes) if (remote.outdated === 'this') return outdated;
    return undefined;
  }

  get isLinked(): boolean {
    return this.#deps.state.isLinked;
  }

  get hasNumber(): boolean {
    return this.#deps.state.own !== undefined;
  }

  get completeUpToMs(): number {
    const { state } = this.#deps;
    return state.toRingTime(state.completeUpToMs);
  }

  /** True if this region may lack writes of the others that are older than a few seconds. */
  get isBehind(): boolean {
    const { state } = this.#deps;
    return state.gaplessUpToMs < state.nowMs() - streamingLagMs;
  }

  publish(message: RegionMessage): void {
    this.#channels.forward(message);
  }

  report(): RegionsReport {
    const { state, system } = this.#deps;
    const own = state.own?.isRemoved === true ? 'removed' : state.isFilled ? 'active' : 'joining';
    const blocker = this.#reapingBlocker();
    const sinceMs = blocker === undefined ? undefined : this.#blockedSinceMs;
    return {
      name: this.#name,
      state: this.refusal === outdated ? 'outdated' : own,
      detail: state.own === undefined ? this.#admission.lastRefusal : '',
      reapingBlocker: blocker ?? '',
      reapingBlockedMs:
        sinceMs === undefined ? 0 : Math.floor(system.clock.monotonicMs() - sinceMs),
      messagesDropped: this.#channels.dropped,
      others: this.#links.remotes.map((remote) => this.#describe(remote)),
    };
  }

  async wait(timeoutMs: number, isCancelled: () => boolean): Promise<readonly string[]> {
    const { state, system } = this.#deps;
    if (state.own?.isRemoved === true) throw new RedisError('ERR this region has been removed');
    let since = { leadMs: state.leadMs, atMs: state.nowMs() };
    const endMs =
      timeoutMs === 0 ? Number.POSITIVE_INFINITY : system.clock.monotonicMs() + timeoutMs;
    for (;;) {
      // Reset the target if link time has jumped forward, or earlier progress could satisfy the wait.
      if (state.leadMs !== since.leadMs) since = { leadMs: state.leadMs, atMs: state.nowMs() };
      const aheadMs = this.#links.remotes.map((one) => one.clockOffsetMs + one.roundTripMs);
      const targetMs = since.atMs + Math.max(0, ...aheadMs) + waitPollMs;
      const behind = this.#links.remotes
        .filter(({ heard }) => (heard?.completeUpToMs ?? 0) < targetMs)
        .map(({ name }) => name);
      if (state.completeUpToMs < targetMs) behind.unshift(this.#name);
      const hasEnded = this.#isStopped || isCancelled() || system.clock.monotonicMs() >= endMs;
      if (behind.length === 0 || hasEnded) return behind;
      await sleepFor(system.timers, waitPollMs);
    }
  }

  async remove(name: string): Promise<void> {
    const { ring, state } = this.#deps;
    if (state.own?.isRemoved === true) throw new RedisError('ERR this region has been removed');
    if (name === this.#name)
      throw new RedisError('ERR a region cannot remove itself; run the command in another region');
    const region =
      state.others.find((one) => one.name === name) ?? state.table.find((one) => one.name === name);
    if (region === undefined) throw new RedisError('ERR no region has this name');
    const needed = majorityOf(ring.retained.length);
    const reachable = ring.countUp(ring.retained);
    if (reachable < needed)
      throw new RedisError(
        `CLUSTERDOWN need ${needed} members, ${reachable} reachable; nothing was changed`,
      );
    state.merge({ table: [asRemoved(region)] });
    await state.save();
    const confirmed = await this.#members.exchangeWithAll();
    if (confirmed < needed)
      throw new RedisError(`UNCERTAIN acknowledged by ${confirmed} of ${needed} members`);
  }

  #describe(remote: RemoteRegion): RegionReport {
    const { replication, state, system } = this.#deps;
    const { deliveredUpToMs, receivedUpToMs } = state.marksOf(remote.id);
    const pair = state.table.filter(({ id }) => id === remote.id || id === state.selfId);
    const linkedAtMs = Math.max(...pair.map(({ admittedAtMs }) => admittedAtMs));
    const nowMs = state.nowMs();
    const lagMs = Number.isFinite(remote.receivedAtMs)
      ? Math.ceil(system.clock.monotonicMs() - remote.receivedAtMs)
      : nowMs - (receivedUpToMs || linkedAtMs);
    const deliveryLagMs = Math.max(0, nowMs - (deliveredUpToMs || linkedAtMs));
    return {
      name: remote.name,
      state: this.#stateOf(remote, Math.max(lagMs, deliveryLagMs)),
      detail: remote.isUp ? '' : remote.error,
      lagMs: Math.max(0, lagMs),
      deliveryLagMs,
      backlogBytes: replication.backlogBytes(remote),
      gaps: remote.gaps,
      repairSlots: remote.repairSlots,
      roundTripMs: remote.roundTripMs,
      clockOffsetMs: remote.clockOffsetMs,
    };
  }

  #stateOf(remote: RemoteRegion, lagMs: number): RegionReport['state'] {
    if (remote.outdated !== undefined) return 'refused';
    if (!remote.isUp) return 'unreachable';
    if (remote.heard?.isFilled !== true || !this.#deps.state.isFilled) return 'joining';
    const hasGap = this.#members.repairNeededFromMs(remote) !== undefined;
    return hasGap || lagMs > streamingLagMs ? 'repairing' : 'streaming';
  }

  #reapingBlocker(): string | undefined {
    return this.isLinked ? this.#links.reapingBlocker : undefined;
  }

  #trackReaping(): void {
    if (this.#reapingBlocker() === undefined) this.#blockedSinceMs = undefined;
    else this.#blockedSinceMs ??= this.#deps.system.clock.monotonicMs();
  }

  #address(): PeerAddress {
    const { config, network, ring } = this.#deps;
    return {
      host: config.text('region-announce-host') || (ring.members[ring.self]?.host ?? ''),
      port: config.number('region-announce-port') || network.transport.port,
    };
  }

  #holdsWritesOfLiveMembers(): MaybePromise<boolean> {
    const { hints, ring } = this.#deps;
    if (hints.loadBearing === 0) return false;
    const isLive = (target: Buffer): boolean => {
      const member = ring.numberOf(target.toString('hex'));
      return member === undefined || !ring.retained.includes(member) || !ring.isDown(member);
    };
    return hints.targets().then(
      (targets) => targets.some(isLive),
      (error: unknown) => isTransientError(error) || Promise.reject(error),
    );
  }

  #describeLocalRegion(deps: RegionsDeps): LocalRegion {
    const { holders, isLayoutStable, replica, requireService, ring, system, topology } = deps;
    return {
      ringTag: ringTagOf(topology.identity.ringKey, system.hashes),
      rank: () => Math.max(0, ring.retained.indexOf(ring.self)),
      requireService: () => {
        requireService();
        if (2 * ring.countUp(ring.retained) < ring.retained.length)
          throw new RedisError('ERR most members of the region are down');
      },
      startedAtMs: () => this.#members.startedAtMs,
      clockSpreadMs: deps.clockSpreadMs,
      reapToken: () =>
        system.hashes
          .sha256(Buffer.from(`${ring.version} ${holders().toSorted()}`))
          .readUIntBE(0, 6),
      reapingObstacle: () =>
        this.#members.memberProblem ?? (isLayoutStable() ? undefined : 'the layout is changing'),
      flushed: () => replica.flushed.toArray(),
      observeFlush: (db, timestamp) => replica.observeFlush(db, timestamp),
    };
  }
}
