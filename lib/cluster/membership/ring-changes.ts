import { isUnavailable, RedisError } from '../../base/errors.ts';
import { Deferred } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { Layout } from '../../model/ring/layout.ts';
import {
  type MembershipChange,
  nextLayout,
  planTransfers,
  type TransferPlan,
} from '../../model/ring/layout-changes.ts';
import type { Member, PeerStatus } from '../gossip/member.ts';
import type { PeerId } from '../transport/transport.ts';
import { type Proposal, proposalIdBytes } from './ballot-messages.ts';
import type { LayoutConsensus } from './layout-consensus.ts';
import { changeInProgressError } from './proposer.ts';
import type { Topology } from './topology.ts';

export interface RingChangesDeps {
  readonly system: System;
  readonly topology: Topology;
  readonly consensus: LayoutConsensus;
  /** The member's status according to the local failure detector, which reacts within a second. */
  status(id: PeerId): PeerStatus;
  /** The member's status according to gossip. */
  gossipStatus(id: PeerId): PeerStatus;
}

export class RingChanges {
  readonly #deps: RingChangesDeps;

  constructor(deps: RingChangesDeps) {
    this.#deps = deps;
  }

  /** True if a layout change is in progress and is not blocked by a dead member. */
  get isBusy(): boolean {
    const { topology, gossipStatus } = this.#deps;
    if (!topology.isChanging) return false;
    const needed = topology.layouts.flatMap(({ members }) => members);
    const isDead = (id: PeerId): boolean => !topology.isRemoved(id) && gossipStatus(id) === 'down';
    return !needed.some(isDead);
  }

  /**
   * Proposes that a member leave. Like `weight` and `remove`, resolves once the change is agreed
   * and rejects with a `RedisError`.
   */
  leave(node: string): Deferred<void> {
    return this.#change(() => ({ kind: 'leave', id: this.#memberOf(node).id }));
  }

  weight(node: string, weight: number): Deferred<void> {
    return this.#change(() => ({ kind: 'weight', id: this.#memberOf(node).id, weight }));
  }

  /** Removes a dead member. With `force`, does so even if no majority is reachable. */
  remove(node: string, force: boolean): Deferred<void> {
    const change = (): MembershipChange => {
      const { id, name } = this.#removableOf(node);
      if (id === this.#deps.topology.selfId || this.#deps.gossipStatus(id) !== 'down') {
        throw new RedisError(`ERR ${name} is alive: use DYN.RING LEAVE, or stop it first`);
      }
      return { kind: 'remove', id };
    };
    const agreed = this.#change(change);
    if (!force) return agreed;
    return agreed.then(undefined, (error: unknown) => {
      if (!isUnavailable(error)) throw error;
      const { topology, system } = this.#deps;
      const { layout, members } = this.#proposal([change()]);
      system.log.warning('removing a member without a majority', { node });
      return topology.adopt(layout, members);
    });
  }

  /**
   * Computes the partition moves that a change would cause. Throws a `RedisError` if the change is
   * invalid.
   */
  plan(change: PlannedChange): TransferPlan {
    const { newest } = this.#deps.topology;
    return planTransfers(newest, this.#layoutAfter([this.#resolveChange(change)]));
  }

  #resolveChange(change: PlannedChange): MembershipChange {
    if (change.kind === 'remove') return { ...change, id: this.#removableOf(change.node).id };
    if (change.kind !== 'join') return { ...change, id: this.#memberOf(change.node).id };
    const { hashes } = this.#deps.system;
    const id = hashes.sha256(Buffer.from(change.name)).subarray(0, 20).toString('hex');
    return { kind: 'join', candidate: { id, weight: change.weight, zone: change.zone } };
  }

  #memberOf(node: string): Member {
    const member = this.findMember(node, (id) => this.#deps.topology.isActive(id));
    if (member === undefined) throw new RedisError(`ERR no member is called '${node}'`);
    return member;
  }

  /** Finds the node to remove, preferring one that died while leaving over an active member. */
  #removableOf(node: string): Member {
    return this.findMember(node, (id) => this.diedWhileLeaving(id)) ?? this.#memberOf(node);
  }

  /**
   * Finds the node with this name or ID among those that pass `filter`. Throws if several match.
   */
  findMember(node: string, filter: (id: PeerId) => boolean): Member | undefined {
    const { members } = this.#deps.topology;
    const found = members.filter(({ id, name }) => (id === node || name === node) && filter(id));
    if (found.length < 2) return found[0];
    const ids = found.map(({ id }) => id).join(', ');
    throw new RedisError(
      `ERR several members are called '${node}': specify one by its ID (${ids})`,
    );
  }

  /** True if the node is no longer in any layout but died before announcing that it had left. */
  diedWhileLeaving(id: PeerId): boolean {
    const { topology, gossipStatus } = this.#deps;
    return topology.isKnown(id) && !topology.isActive(id) && gossipStatus(id) === 'down';
  }

  #change(make: () => MembershipChange): Deferred<void> {
    return this.agree(() => [make()], []);
  }

  /**
   * Proposes the changes and resolves once they are agreed. `newMembers` describes any joining
   * nodes.
   */
  agree(make: () => readonly MembershipChange[], newMembers: readonly Member[]): Deferred<void> {
    const { consensus } = this.#deps;
    const refused = new Deferred<void>();
    try {
      const changes = make();
      if (this.isBusy) throw new RedisError(changeInProgressError);
      // Removals and replacements are allowed while members are down, because several may be dead
      // at once.
      const onlyRemoves = changes.every(({ kind }) => kind === 'remove' || kind === 'replace');
      if (!onlyRemoves) this.refuseWhileDown();
      const proposal = this.#proposal(changes, newMembers);
      return consensus.propose(proposal).then((decided) => {
        if (!decided.id.equals(proposal.id)) throw new RedisError(changeInProgressError);
      });
    } catch (error) {
      refused.reject(error);
      return refused;
    }
  }

  /** Throws if any member is down, because a layout change could not complete without it. */
  refuseWhileDown(): void {
    const { topology, status } = this.#deps;
    for (const { id, name } of topology.members) {
      const isNeeded = topology.isActive(id) && id !== topology.selfId;
      if (!isNeeded || status(id) !== 'down') continue;
      throw new RedisError(
        `CLUSTERDOWN ${name} is down: start, replace (--replace-node ${name}) or remove it first`,
      );
    }
  }

  #proposal(changes: readonly MembershipChange[], newMembers: readonly Member[] = []): Proposal {
    const { system, topology } = this.#deps;
    const layout = this.#layoutAfter(changes);
    const byId = new Map([...topology.members, ...newMembers].map((member) => [member.id, member]));
    const members = layout.members.flatMap((id, index) => {
      const member = byId.get(id);
      return member === undefined ? [] : { ...member, weight: layout.weights[index] ?? 1 };
    });
    return { id: system.random.bytes(proposalIdBytes), layout, members };
  }

  #layoutAfter(changes: readonly MembershipChange[]): Layout {
    const { newest, identity } = this.#deps.topology;
    try {
      return nextLayout(newest, changes, identity.n);
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      throw new RedisError(`ERR ${error.message}`);
    }
  }
}

/** A change to be previewed by DYN.RING PLAN. `node` is a member's name or ID. */
export type PlannedChange =
  | { readonly kind: 'leave' | 'remove'; readonly node: string }
  | { readonly kind: 'weight'; readonly node: string; readonly weight: number }
  | {
      readonly kind: 'join';
      readonly name: string;
      readonly weight: number;
      readonly zone: string;
    };
