/**
 * Keeps the members of one region in step. They exchange their ledgers and the progress of their links,
 * from which each derives how far the other regions have come (progress-core.ts).
 */

import { type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import type { RingView } from '../leadership/ring-view.ts';
import { formatPeerAddress } from '../transport/dialler.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import { isTransientError, type PeerAddress, type Transport } from '../transport/transport.ts';
import { decodeMemberStatus, encodeMemberStatus, type MemberStatus } from './member-messages.ts';
import { deliveredUpTo, type LinkProgress, repairNeededFrom } from './progress-core.ts';
import type { RegionState } from './region-state.ts';
import type { RemoteRegion } from './remote-region.ts';

export interface MemberExchangeDeps {
  readonly system: System;
  readonly transport: Transport;
  readonly ring: RingView;
  readonly state: RegionState;
  /** The `region` directive. */
  readonly name: string;
  /** The ledger is stored this often while the ring is linked. */
  readonly savePeriodMs: number;
  address(): PeerAddress;
  remotes(): readonly RemoteRegion[];
  /** The smallest W of any database. */
  minW(): number;
  /** True if this node holds a copy that counts toward W for a member that is up. */
  holdsWritesOfLiveMembers(): MaybePromise<boolean>;
  /** Called several times a second. */
  onRound(): void;
}

/** Well below `settleMs`, so that every hint that outlives that time is noticed. */
const periodMs = 250;
/** A large ring spreads each round of exchanges over several periods. */
const membersPerPeriod = 8;
const timeoutMs = 2000;

export class MemberExchange {
  readonly #deps: MemberExchangeDeps;
  readonly #worker: Worker;
  readonly #statuses = new Map<number, MemberStatus>();
  #startedAtMs = 0;
  #unsettledAtMs = 0;
  #savedAtMs = Number.NEGATIVE_INFINITY;
  #down: readonly number[] = [];
  #conditions = '';
  #next = 0;

  constructor(deps: MemberExchangeDeps) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'region-status', () => this.#round());
  }

  /** Resolves once this node knows of every region that a reachable member knows of. */
  async start(): Promise<void> {
    const { remotes, ring, savePeriodMs, state, transport } = this.#deps;
    state.startClock(savePeriodMs);
    this.#startedAtMs = state.nowMs();
    // Reset the gap timestamps. They came from the system clock, which may be far ahead of ring time.
    for (const remote of remotes()) remote.gapAtMs = this.#startedAtMs;
    transport.handle(peerKinds.regionStatus, ({ from, body }) => {
      this.#receive(ring.numberOf(from) ?? -1, body);
      return encodeMemberStatus(this.#status());
    });
    await this.exchangeWithAll();
    // Read the clock after the exchange, which can move it forward to match a peer's (rule: link time).
    this.#startedAtMs = state.nowMs();
    this.#worker.runEvery(periodMs);
  }

  stop(): Promise<void> {
    return this.#worker.stop();
  }

  /** Returns the number of members, including this one, that now have this node's ledger. */
  async exchangeWithAll(): Promise<number> {
    const answers = await Promise.all(this.#peers().map((member) => this.#exchange(member)));
    return 1 + answers.filter(Boolean).length;
  }

  /** The latest start of any member. */
  get startedAtMs(): number {
    const starts = [...this.#statuses.values()].map(({ startedAtMs }) => startedAtMs);
    return Math.max(this.#startedAtMs, ...starts);
  }

  /** The region ports of the members that this process has heard from. */
  get addresses(): readonly PeerAddress[] {
    const { address, ring } = this.#deps;
    return ring.retained.flatMap((member) =>
      member === ring.self ? address() : (this.#statuses.get(member)?.address ?? []),
    );
  }

  /** Names a member that is down or belongs to no region or another, if there is one. */
  get memberProblem(): string | undefined {
    const { name, ring } = this.#deps;
    for (const member of ring.retained) {
      if (ring.status(member) !== 'up') return `member ${ring.nameOf(member)} is down`;
      if (member !== ring.self && this.#statuses.get(member)?.name !== name)
        return `member ${ring.nameOf(member)} is not configured with region ${name}`;
    }
    return undefined;
  }

  /** See `repairNeededFrom`. */
  repairNeededFromMs(remote: RemoteRegion): number | undefined {
    const reports = this.#reportsOn(remote).filter((report) => report !== undefined);
    return repairNeededFrom(reports, this.#deps.state.marksOf(remote.id).deliveredUpToMs);
  }

  async #round(): Promise<void> {
    const { state, system } = this.#deps;
    const peers = this.#peers();
    this.#deps.onRound();
    for (let sent = 0; sent < Math.min(peers.length, membersPerPeriod); sent += 1) {
      this.#next += 1;
      void this.#exchange(peers[this.#next % peers.length] as number);
    }
    if (state.own === undefined || state.others.length === 0) return;
    this.#advance();
    this.#announceAddresses();
    if (system.clock.monotonicMs() - this.#savedAtMs >= this.#deps.savePeriodMs) {
      this.#savedAtMs = system.clock.monotonicMs();
      state.save().listen(noop, noop);
    }
    if (await this.#deps.holdsWritesOfLiveMembers()) this.#unsettledAtMs = state.nowMs();
  }

  #peers(): readonly number[] {
    const { ring } = this.#deps;
    return ring.retained.filter((member) => member !== ring.self && !ring.isDown(member));
  }

  async #exchange(member: number): Promise<boolean> {
    const { ring, transport } = this.#deps;
    const body = encodeMemberStatus(this.#status());
    try {
      return await transport
        .call(ring.idOf(member), peerKinds.regionStatus, body, timeoutMs)
        .then((reply) => this.#receive(member, reply));
    } catch (error) {
      if (!isTransientError(error)) throw error;
      return false;
    }
  }

  #receive(member: number, body: Buffer): boolean {
    if (body.length === 0) {
      this.#statuses.delete(member);
      return false;
    }
    const status = decodeMemberStatus(body);
    this.#statuses.set(member, status);
    this.#deps.state.merge(status.ledger);
    return true;
  }

  #advance(): void {
    const { remotes, state } = this.#deps;
    this.#observeRing();
    for (const remote of remotes()) {
      const reports = this.#reportsOn(remote);
      if (!reports.every((report) => report !== undefined)) continue;
      const deliveredUpToMs = deliveredUpTo(reports, state.marksOf(remote.id).deliveredUpToMs);
      state.raise(remote.id, { deliveredUpToMs });
    }
  }

  /**
   * A member that fails or leaves takes its stream with it. W members that are out of reach may even
   * acknowledge further writes. A layout change moves records between the members that repair. A
   * change of the lead may advance link time, so that recent writes appear to have settled.
   */
  #observeRing(): void {
    const { minW, remotes, ring, state } = this.#deps;
    const down = ring.retained.filter((member) => this.#isGone(member));
    const conditions = `${ring.oldest} ${ring.readLayout.version} ${ring.version} ${state.leadMs}`;
    const hasChanged =
      conditions !== this.#conditions || down.some((one) => !this.#down.includes(one));
    this.#down = down;
    this.#conditions = conditions;
    if (!hasChanged && down.length < Math.min(minW(), ring.n)) return;
    this.#unsettledAtMs = state.nowMs();
    for (const remote of remotes()) remote.reportGap();
  }

  /** A member that only this node cannot reach may still execute writes. */
  #isGone(member: number): boolean {
    const { ring } = this.#deps;
    return ring.isDown(member) && ring.stateOf(member) === 'down';
  }

  /** Undefined stands for a member that has not reported on this region. */
  #reportsOn(remote: RemoteRegion): readonly (LinkProgress | undefined)[] {
    const { ring } = this.#deps;
    const others = ring.retained.filter((one) => one !== ring.self && !this.#down.includes(one));
    const reportOf = (member: number): LinkProgress | undefined =>
      this.#statuses.get(member)?.links.find(({ id }) => id === remote.id);
    return [this.#progressOf(remote), ...others.map(reportOf)];
  }

  #progressOf(remote: RemoteRegion): LinkProgress {
    return {
      gapAtMs: remote.gapAtMs,
      streamedUpToMs: remote.claimProgress(),
      repairedAtMs: remote.repairedAtMs,
      unsettledAtMs: this.#unsettledAtMs,
    };
  }

  #status(): MemberStatus {
    const { address, name, remotes, state } = this.#deps;
    const links = remotes().map((remote) => ({ id: remote.id, ...this.#progressOf(remote) }));
    const startedAtMs = this.#startedAtMs;
    return { name, address: address(), startedAtMs, ledger: state.ledger, links };
  }

  /** Only the first running member writes the list, because the others may know a different one. */
  #announceAddresses(): void {
    const { ring, state } = this.#deps;
    const { own } = state;
    const peers = this.#peers();
    const isFirst = peers.every((member) => ring.idOf(member) > ring.idOf(ring.self));
    if (own === undefined || own.isRemoved || !isFirst) return;
    if (!peers.every((member) => this.#statuses.has(member))) return;
    const { addresses } = this;
    const namesOf = (list: readonly PeerAddress[]): string =>
      list.map(formatPeerAddress).sort().join();
    if (namesOf(addresses) === namesOf(own.addresses)) return;
    const addressesAtMs = Math.max(state.nowMs(), own.addressesAtMs + 1);
    state.merge({ table: [{ ...own, addresses, addressesAtMs }] });
  }
}
