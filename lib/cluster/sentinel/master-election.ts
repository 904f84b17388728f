/**
 * Runs the rules of election-core.ts among the members that have a Sentinel port. They exchange
 * their status periodically and after every change. Nothing is stored: a restarted node learns the
 * master from its peers.
 */

import { emptyBytes } from '../../base/bytes.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import type { SlotMapMember } from '../../model/ring/slot-map.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import { isTransientError, type PeerId, type Transport } from '../transport/transport.ts';
import {
  isMasterAvailable,
  newerNomination,
  nominateSuccessor,
  noNomination,
  type Vote,
  type Votes,
} from './election-core.ts';
import {
  decodeSentinelStatus,
  encodeSentinelStatus,
  type SentinelPorts,
  type SentinelStatus,
} from './sentinel-status.ts';

const exchangePeriodMs = 200;
/** Also bounds the time that a handover adds to a shutdown. */
const exchangeTimeoutMs = 500;

export interface SentinelMember extends SlotMapMember {
  readonly isSelf: boolean;
  /** The member can serve clients. */
  readonly isAvailable: boolean;
  /** Undefined unless the member is known to have a Sentinel port. */
  readonly ports: SentinelPorts | undefined;
}

/** The ring as this node presents it to Sentinel clients. */
export interface SentinelView {
  readonly epoch: number;
  /** The latest master, even if it is unavailable. Undefined if no member has been nominated. */
  readonly master: SentinelMember | undefined;
  readonly members: readonly SentinelMember[];
}

export interface MasterElectionDeps {
  readonly system: System;
  readonly transport: Transport;
  readonly selfId: PeerId;
  readonly ports: SentinelPorts;
  members(): readonly SlotMapMember[];
  isUp(id: PeerId): boolean;
  /** True if this node is fit to be the master. */
  canServe(): boolean;
}

/** Tells peers that this node has no Sentinel port. */
export function abstainFromElection(transport: Transport): void {
  transport.handle(peerKinds.sentinelStatus, () => emptyBytes);
}

export class MasterElection {
  readonly #worker: Worker;
  readonly #deps: MasterElectionDeps;
  readonly #run: number;
  /** The peers that have answered since they were last down. Undefined for one that abstains. */
  readonly #statuses = new Map<PeerId, SentinelStatus | undefined>();
  /** Unlike its status, a member's ports are remembered while it is down. */
  readonly #ports = new Map<PeerId, SentinelPorts | undefined>();
  readonly #listeners: ((view: SentinelView) => void)[] = [];
  #nomination = noNomination;
  #sequence = 0;
  #announcedVote = '';
  #isCandidate = false;
  #view: SentinelView = { epoch: 0, master: undefined, members: [] };

  constructor(deps: MasterElectionDeps) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'sentinel-election', () => void this.#announce());
    this.#run = deps.system.random.u48();
    this.#ports.set(deps.selfId, deps.ports);
    deps.transport.handle(peerKinds.sentinelStatus, ({ from, body }) => {
      this.#receive(from, decodeSentinelStatus(body));
      return this.#encodeStatus();
    });
  }

  get view(): SentinelView {
    return this.#view;
  }

  /** Calls the listener after every `update`, whether or not the view has changed. */
  onUpdate(listener: (view: SentinelView) => void): void {
    this.#listeners.push(listener);
  }

  /** Makes this node a candidate. Call it once the node accepts connections. */
  async start(): Promise<void> {
    this.#isCandidate = true;
    this.#worker.runEvery(exchangePeriodMs);
    await this.#announce();
  }

  /** Withdraws this node, and resolves once its peers name another master. Idempotent. */
  async stop(): Promise<void> {
    if (!this.#isCandidate) return;
    this.#isCandidate = false;
    await this.#announce();
    this.#worker.suspend();
  }

  /** Replaces the master even if it is available. Resolves to false if there is no successor. */
  async failOver(): Promise<boolean> {
    const successor = nominateSuccessor(this.#nomination, this.#votes());
    if (successor === undefined) return false;
    this.#nomination = successor;
    await this.#announce();
    return true;
  }

  /** Reacts to a change in the members or their health. */
  update(): void {
    if (!this.#worker.isScheduled) return;
    this.#elect();
    if (JSON.stringify(this.#ownVote()) !== this.#announcedVote) void this.#announce();
  }

  #elect(): void {
    const peers = this.#reachablePeers();
    for (const id of this.#statuses.keys()) if (!peers.includes(id)) this.#statuses.delete(id);
    const votes = this.#votes();
    // A peer that has not answered yet may know of a master.
    const hasHeardAll = peers.every((id) => this.#statuses.has(id));
    if (hasHeardAll && !isMasterAvailable(this.#nomination, votes)) {
      this.#nomination = nominateSuccessor(this.#nomination, votes) ?? this.#nomination;
    }
    this.#view = this.#buildView();
    for (const listener of this.#listeners) listener(this.#view);
  }

  async #announce(): Promise<void> {
    this.#elect();
    this.#announcedVote = JSON.stringify(this.#ownVote());
    const body = this.#encodeStatus();
    await Promise.all(this.#reachablePeers().map((id) => this.#exchange(id, body)));
  }

  async #exchange(id: PeerId, body: Buffer): Promise<void> {
    try {
      const status = await this.#deps.transport
        .call(id, peerKinds.sentinelStatus, body, exchangeTimeoutMs)
        .then((reply) => (reply.length === 0 ? undefined : decodeSentinelStatus(reply)));
      this.#receive(id, status);
    } catch (error) {
      // The next exchange retries, and the failure detector decides whether the peer is down.
      if (!isTransientError(error)) throw error;
    }
  }

  #receive(from: PeerId, status: SentinelStatus | undefined): void {
    const known = this.#statuses.get(from);
    if (status !== undefined) {
      if (known?.run === status.run && known.sequence >= status.sequence) return;
      this.#nomination = newerNomination(this.#nomination, status);
    }
    this.#statuses.set(from, status);
    this.#ports.set(from, status?.ports);
    this.update();
  }

  #reachablePeers(): readonly PeerId[] {
    const { selfId, members, isUp } = this.#deps;
    return members()
      .map(({ id }) => id)
      .filter((id) => id !== selfId && isUp(id));
  }

  #ownVote(): Vote {
    const { epoch, masterId } = this.#nomination;
    const isEligible = this.#isCandidate && this.#deps.canServe();
    const seesMaster =
      masterId === this.#deps.selfId
        ? isEligible
        : this.#statuses.get(masterId)?.isEligible === true;
    return { epoch, masterId, isEligible, seesMaster };
  }

  #votes(): Votes {
    const votes = new Map([[this.#deps.selfId, this.#ownVote()]]);
    for (const [id, status] of this.#statuses) if (status !== undefined) votes.set(id, status);
    return votes;
  }

  #encodeStatus(): Buffer {
    this.#sequence += 1;
    const { ports } = this.#deps;
    return encodeSentinelStatus({
      ...this.#ownVote(),
      run: this.#run,
      sequence: this.#sequence,
      ports,
    });
  }

  #buildView(): SentinelView {
    const { selfId, isUp } = this.#deps;
    const { epoch, masterId } = this.#nomination;
    const votes = this.#votes();
    const isAvailable = ({ id, state }: SlotMapMember): boolean => {
      if (id === masterId) return isMasterAvailable(this.#nomination, votes);
      const abstains = this.#statuses.has(id);
      return votes.get(id)?.isEligible ?? (abstains && isUp(id) && state === 'up');
    };
    const members = this.#deps.members().map((member) => ({
      ...member,
      isSelf: member.id === selfId,
      isAvailable: isAvailable(member),
      ports: this.#ports.get(member.id),
    }));
    return { epoch, master: members.find(({ id }) => id === masterId), members };
  }
}
