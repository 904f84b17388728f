/**
 * Maintains this node's links to the other regions: it finds a gateway in each, exchanges heartbeats
 * with it, and decides whose requests this node accepts as a gateway.
 */

import { withoutPrefix } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { isTransientError, type PeerId, type PeerRequest } from '../transport/transport.ts';
import { decodeHeartbeat, encodeHeartbeat, type Heartbeat, linkKinds } from './link-messages.ts';
import type { LinkNetwork } from './link-network.ts';
import type { RegionState } from './region-state.ts';
import { RemoteRegion } from './remote-region.ts';

/** The parts of this node's own ring that heartbeats describe. */
export interface LocalRegion {
  readonly ringTag: Buffer;
  /** This node's position among the members, which spreads them over the gateways. */
  rank(): number;
  /** Throws a `RedisError` if this node cannot act as a gateway. */
  requireService(): void;
  startedAtMs(): number;
  /** See `RingClock.spreadMs`. */
  clockSpreadMs(): number;
  reapToken(): number;
  /** Why this ring cannot take part in reaping, or undefined if it can. */
  reapingObstacle(): string | undefined;
  flushed(): readonly Timestamp[];
  observeFlush(db: number, timestamp: Timestamp): void;
}

export interface RegionLinksDeps {
  readonly system: System;
  readonly network: LinkNetwork;
  readonly state: RegionState;
  readonly local: LocalRegion;
}

export const heartbeatMs = 250;
const heartbeatTimeoutMs = 30_000;
/** A process that has sent no heartbeat for this long is forgotten. */
const sessionMs = 120_000;

export class RegionLinks {
  readonly #deps: RegionLinksDeps;
  readonly #worker: Worker;
  readonly #listeners: (() => void)[] = [];
  /** The region of each process whose heartbeat this node has accepted. */
  readonly #sessions = new Map<PeerId, { readonly id: number; readonly atMs: number }>();
  /** The regions that have a heartbeat in flight. */
  readonly #awaited = new Set<RemoteRegion>();
  #remotes: readonly RemoteRegion[] = [];

  constructor(deps: RegionLinksDeps) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'region-heartbeats', () => this.#sendHeartbeats());
    deps.state.onChange(() => this.#refresh());
    this.#refresh();
  }

  /** Empty if this region has been removed. */
  get remotes(): readonly RemoteRegion[] {
    return this.#remotes;
  }

  /** Calls the listener after `remotes` has changed. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener);
  }

  start(): void {
    this.#deps.network.transport.handle(linkKinds.heartbeat, (request) => this.#answer(request));
    this.#worker.runEvery(heartbeatMs);
  }

  stop(): Promise<void> {
    return this.#worker.stop();
  }

  /** Registers a handler that only linked regions may call. */
  handle(kind: number, handler: (request: PeerRequest) => MaybePromise<Buffer>): void {
    const { local, network } = this.#deps;
    network.transport.handle(kind, (request) => {
      const remote = this.#find(this.#sessions.get(request.from)?.id);
      if (remote === undefined || remote.outdated !== undefined)
        throw new RedisError('ERR the sender does not belong to a linked region');
      local.requireService();
      return handler(request);
    });
  }

  /** Why this region cannot take part in reaping, or undefined if it can. */
  get reapingObstacle(): string | undefined {
    const { local, state } = this.#deps;
    if (state.own?.isRemoved === true) return 'this region has been removed';
    if (!state.isFilled) return 'the region is still joining';
    const down = this.#remotes.find(({ isUp }) => !isUp);
    if (down !== undefined) return `region ${down.name} is unreachable`;
    const skewed = this.#remotes.find(({ isClockOff }) => isClockOff);
    if (skewed !== undefined) return `the clock of region ${skewed.name} is more than a second off`;
    return local.reapingObstacle();
  }

  /** Why nothing is reaped in any region, or undefined if reaping proceeds. */
  get reapingBlocker(): string | undefined {
    const blocked = this.#remotes.find(({ heard }) => heard?.obstacle);
    return this.reapingObstacle ?? (blocked && `in ${blocked.name}, ${blocked.heard?.obstacle}`);
  }

  #find(id: number | undefined): RemoteRegion | undefined {
    return this.#remotes.find((remote) => remote.id === id);
  }

  #refresh(): void {
    const { network, state } = this.#deps;
    const others = state.own?.isRemoved === false ? state.others : [];
    // Force a repair: a removed region's last writes may have reached only some of the other regions.
    for (const remote of this.#remotes) remote.reportGap();
    this.#remotes = others.map(
      (region) =>
        this.#find(region.id) ?? new RemoteRegion(region, network.transport, () => state.nowMs()),
    );
    for (const listener of this.#listeners) listener();
  }

  #sendHeartbeats(): void {
    const { network, state, system } = this.#deps;
    const known = state.own?.isRemoved === true ? [] : state.others;
    const seeds = state.own === undefined && !state.isFilled ? network.seeds : [];
    network.dialOnly([...seeds, ...known.flatMap(({ addresses }) => addresses)]);
    for (const remote of this.#remotes) if (!this.#awaited.has(remote)) void this.#beat(remote);
    const forgottenMs = system.clock.monotonicMs() - sessionMs;
    for (const [peer, { atMs }] of this.#sessions)
      if (atMs < forgottenMs) this.#sessions.delete(peer);
  }

  async #beat(remote: RemoteRegion): Promise<void> {
    const { network, state, system } = this.#deps;
    const peer = remote.isUp ? remote.gateway : this.#chooseGateway(remote);
    if (peer === undefined) {
      this.#fail(remote, 'no member is reachable');
      return;
    }
    const [sent, { failures }] = [this.#heartbeatFor(remote.id), remote];
    const sentAtMs = system.clock.monotonicMs();
    this.#awaited.add(remote);
    try {
      const body = encodeHeartbeat(sent);
      const beat = await network.transport
        .call(peer, linkKinds.heartbeat, body, heartbeatTimeoutMs)
        .then(decodeHeartbeat);
      const roundTripMs = Math.ceil(system.clock.monotonicMs() - sentAtMs);
      const aheadMs = beat.nowMs - system.clock.wallMs();
      if (!this.#accept(beat)) throw new RedisError(`ERR ${describeRefusal(remote)}`);
      // Translate the region's progress to local clocks. The reply was created after the request was
      // sent, so subtracting its age from the send time never overstates that progress.
      const ageMs = beat.nowMs + beat.leadMs - beat.deliveredUpToMs;
      const receivedUpToMs = Math.min(beat.deliveredUpToMs, sent.nowMs + sent.leadMs - ageMs);
      state.raise(remote.id, { receivedUpToMs });
      if (beat.deliveredUpToMs > 0)
        remote.receivedAtMs = Math.max(remote.receivedAtMs, sentAtMs - ageMs);
      remote.roundTripMs = roundTripMs;
      remote.clockOffsetMs = Math.max(0, aheadMs) + Math.min(0, aheadMs + roundTripMs);
      if (remote.failures !== failures) return;
      if (remote.error !== '') system.log.notice('a region is reachable', { region: remote.name });
      remote.gateway = peer;
      remote.error = '';
    } catch (error) {
      if (!isTransientError(error)) throw error;
      this.#fail(
        remote,
        error.message.startsWith('ERR ') ? withoutPrefix(error.message) : error.message,
      );
    } finally {
      this.#awaited.delete(remote);
    }
  }

  #fail(remote: RemoteRegion, reason: string): void {
    if (remote.gateway !== undefined && !this.#worker.isStopped)
      this.#deps.system.log.warning('lost the link to a region', { region: remote.name, reason });
    remote.dropGateway(reason);
  }

  #chooseGateway({ id, failures }: RemoteRegion): PeerId | undefined {
    const { local, network, state } = this.#deps;
    const addresses = state.others.find((region) => region.id === id)?.addresses ?? [];
    const connected = network.connectedAmong(addresses);
    return connected[(local.rank() + failures) % connected.length];
  }

  #answer({ from, body }: PeerRequest): Buffer {
    const { local, system } = this.#deps;
    local.requireService();
    const beat = decodeHeartbeat(body);
    if (this.#accept(beat))
      this.#sessions.set(from, { id: beat.from, atMs: system.clock.monotonicMs() });
    // A sender that is refused learns the reason from the reply.
    return encodeHeartbeat(this.#heartbeatFor(beat.from));
  }

  /** Returns false if the two regions must not exchange data. */
  #accept(beat: Heartbeat): boolean {
    const { local, state } = this.#deps;
    if (!beat.ringTag.equals(local.ringTag) || beat.to !== state.selfId)
      throw new RedisError('ERR the node at this address belongs to another ring');
    if (state.table.some(({ id, isRemoved }) => isRemoved && id === beat.from)) return false;
    const outdated = this.#findOutdated(beat);
    if (outdated !== 'other') state.merge({ table: beat.table, leadMs: beat.leadMs });
    const remote = this.#find(beat.from);
    if (remote === undefined) return false;
    remote.outdated = outdated;
    if (outdated !== undefined) return false;
    if (beat.startedAtMs > (remote.heard?.startedAtMs ?? 0)) remote.reportGap();
    remote.heard = beat;
    for (const [db, timestamp] of beat.flushed.entries()) local.observeFlush(db, timestamp);
    state.merge({ purgedUpToMs: beat.purgedUpToMs });
    state.raise(remote.id, { contactAtMs: state.nowMs() });
    return true;
  }

  /** Reaping needs recent contact between all regions, so one that remembers none has lost that time. */
  #findOutdated({
    from,
    to,
    table,
    contactAtMs,
    purgedUpToMs,
  }: Heartbeat): RemoteRegion['outdated'] {
    const { state } = this.#deps;
    const pair = [...table, ...state.table].filter(({ id }) => id === from || id === to);
    const linkedAtMs = Math.max(0, ...pair.map(({ admittedAtMs }) => admittedAtMs));
    if (Math.max(contactAtMs, linkedAtMs) < state.ledger.purgedUpToMs) return 'other';
    return Math.max(state.marksOf(from).contactAtMs, linkedAtMs) < purgedUpToMs
      ? 'this'
      : undefined;
  }

  #heartbeatFor(to: number): Heartbeat {
    const { local, state, system } = this.#deps;
    const { contactAtMs, deliveredUpToMs: markMs } = state.marksOf(to);
    // Another member may have recorded this progress, so subtract the maximum clock skew in the ring.
    const deliveredUpToMs = Math.max(0, markMs - local.clockSpreadMs());
    const [{ leadMs }, nowMs] = [state, system.clock.wallMs()];
    return {
      ...{ ringTag: local.ringTag, from: state.selfId, to, table: state.table, nowMs, leadMs },
      ...{ deliveredUpToMs, contactAtMs, startedAtMs: local.startedAtMs() },
      completeUpToMs: Math.min(nowMs + leadMs, state.completeUpToMs),
      purgedUpToMs: state.ledger.purgedUpToMs,
      isFilled: state.isFilled,
      reapToken: local.reapToken(),
      obstacle: this.reapingObstacle ?? '',
      flushed: local.flushed(),
    };
  }
}

function describeRefusal({ outdated }: RemoteRegion): string {
  if (outdated === undefined) return 'one of the two regions has been removed';
  const subject = outdated === 'this' ? 'this region' : 'it';
  return `${subject} was restored from disks that may hold deleted data, and must be removed`;
}
