/**
 * Admits new nodes to the ring. A joining node repeats its request until it is a member.
 *
 * Requests that arrive close together are batched into one layout change (`ring-changes.ts`) by the
 * live member with the lowest ID. Correctness does not depend on that choice, because Paxos
 * decides; it only avoids competing proposers.
 *
 * A node that has the name of a dead member replaces it. A node that has the name of a live member
 * is rejected.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import type { Deferred, MaybePromise } from '../../base/maybe-promise.ts';
import { Worker } from '../../base/runtime/worker.ts';
import type { MembershipChange } from '../../model/ring/layout-changes.ts';
import type { Member } from '../gossip/member.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import { checkRingSettings, IdentityError } from './identity.ts';
import { encodeJoinRequest, type JoinRequest } from './introduction.ts';
import type { RingChanges, RingChangesDeps } from './ring-changes.ts';

export interface JoinAdmissionDeps extends Omit<RingChangesDeps, 'consensus'> {
  readonly transport: Transport;
  readonly changes: RingChanges;
  /** True if the ring may hold data that 0.3.0 cannot read. */
  isUpgraded(): boolean;
}

interface Candidate {
  readonly member: Member;
  /** ID of the dead member that this candidate replaces. */
  readonly replaces: PeerId | undefined;
  readonly sinceMs: number;
  requestedAtMs: number;
}

const tickMs = 100;
/** A batch of joins is proposed once no new candidate has appeared for this long. */
const quietMs = 1000;
/** Maximum time that the first candidate waits for others to join its batch. */
const maxBatchDelayMs = 3000;
const retryMs = 500;
/** A candidate expires after this long without a request. Candidates retry every second. */
const candidateTtlMs = 5000;
const forwardTimeoutMs = 1000;

export class JoinAdmission {
  readonly #worker: Worker;
  readonly #deps: JoinAdmissionDeps;
  readonly #candidates = new Map<PeerId, Candidate>();
  #lastNewMs = 0;
  /** Earliest time for the next proposal after a failed one. */
  #notBeforeMs = 0;
  #lastReason = '';

  constructor(deps: JoinAdmissionDeps) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'join-admission', () => this.#admitPending());
  }

  start(): void {
    const { topology } = this.#deps;
    // Drop a candidate as soon as it becomes a member, so that it is not readmitted if it leaves
    // right away.
    topology.onChange(() => {
      for (const id of this.#candidates.keys()) {
        if (topology.isActive(id)) this.#candidates.delete(id);
      }
    });
    this.#worker.runEvery(tickMs);
  }

  stop(): void {
    void this.#worker.stop();
  }

  /**
   * Handles a join request without waiting for the layout change. An ERR reply is permanent; any
   * other error means that the node should retry. `fromHost` is used if the node does not know its
   * own host.
   */
  handleJoin(request: JoinRequest, from: PeerId, fromHost: string): MaybePromise<Buffer> {
    const { topology, transport, changes } = this.#deps;
    if (topology.isActive(request.id)) return emptyBytes;
    this.#validateRequest(request);
    const replaces = this.#replacedBy(request);
    // The joining node retries every second and logs this error for its operator.
    if (replaces === undefined) {
      if (changes.isBusy) throw new RedisError('BUSY another change is in progress');
      changes.refuseWhileDown();
    }
    const host = request.info.host || fromHost.replace(/^::ffff:/, '');
    const info = { ...request.info, host };
    this.#addCandidate({ id: request.id, ...info }, replaces);
    const proposer = this.#proposer();
    if (from === request.id && proposer !== topology.selfId) {
      // The settings have been checked, and a proposer that runs 0.3.0 does not know them all.
      const body = encodeJoinRequest({ ...request, info, given: [] });
      return transport.call(proposer, peerKinds.joinRing, body, forwardTimeoutMs).then(
        () => emptyBytes,
        (error: unknown) => {
          if (!(error instanceof PeerError)) throw error;
          if (error.code === 'refused') throw error.toRedisError();
          throw new RedisError(
            `BUSY cannot forward the join request to the admitting member: ${error.message}`,
          );
        },
      );
    }
    return emptyBytes;
  }

  #validateRequest({ id, settings, given, isOutdated }: JoinRequest): void {
    const { topology } = this.#deps;
    if (isOutdated && (topology.placement.hasPatterns || this.#deps.isUpgraded()))
      throw new RedisError('ERR this ring runs version 0.4.0 or later: upgrade the joining node');
    if (topology.isRemoved(id)) {
      throw new RedisError(
        'ERR this node was removed from its ring: restart it with an empty data directory',
      );
    }
    try {
      checkRingSettings(topology.identity, settings, (name) => given.includes(name));
    } catch (error) {
      if (!(error instanceof IdentityError)) throw error;
      throw new RedisError(`ERR ${error.message}`);
    }
  }

  /**
   * Returns the dead member that the node replaces, as identified by `replace-node` or by the
   * node's own name.
   */
  #replacedBy({ id, replace, info }: JoinRequest): PeerId | undefined {
    const { topology, status, gossipStatus, changes } = this.#deps;
    const wanted = replace || info.name;
    const isOther = (other: PeerId): boolean => other !== id && topology.isActive(other);
    const member =
      changes.findMember(wanted, isOther) ??
      changes.findMember(wanted, (other) => other !== id && changes.diedWhileLeaving(other));
    if (member === undefined) {
      // The member that a waiting candidate was going to replace may have been removed meanwhile.
      if (replace === '' || this.#candidates.has(id)) return undefined;
      throw new RedisError(`ERR no member is called '${replace}'`);
    }
    if (gossipStatus(member.id) === 'down') return member.id;
    const isUnreachable = status(member.id) === 'down' && member.id !== topology.selfId;
    if (isUnreachable)
      throw new RedisError(`BUSY ${member.name} is unreachable but not yet confirmed down`);
    throw new RedisError(
      replace === ''
        ? `ERR a live member is already named ${member.name}`
        : `ERR ${member.name} is alive: it cannot be replaced`,
    );
  }

  #addCandidate(member: Member, replaces: PeerId | undefined): void {
    const nowMs = this.#nowMs;
    const known = this.#candidates.get(member.id);
    if (known === undefined) {
      this.#lastNewMs = nowMs;
      const { name, host, peerPort } = member;
      this.#deps.system.log.notice('received a join request', { name, host, peerPort });
    }
    const sinceMs = known?.sinceMs ?? nowMs;
    this.#candidates.set(member.id, { member, replaces, sinceMs, requestedAtMs: nowMs });
  }

  /** Returns the live member with the lowest ID. */
  #proposer(): PeerId {
    const { topology, status } = this.#deps;
    const isUp = (id: PeerId): boolean => id === topology.selfId || status(id) === 'up';
    return topology.newest.members.find(isUp) ?? topology.selfId;
  }

  #admitPending(): PromiseLike<void> | undefined {
    const { topology, system, changes } = this.#deps;
    const nowMs = this.#nowMs;
    for (const [id, { requestedAtMs }] of this.#candidates) {
      if (nowMs - requestedAtMs > candidateTtlMs) this.#candidates.delete(id);
    }
    if (changes.isBusy || this.#proposer() !== topology.selfId) return undefined;
    const candidates = this.#nextBatch();
    const firstMs = Math.min(...candidates.map(({ sinceMs }) => sinceMs));
    const isDue = nowMs - this.#lastNewMs >= quietMs || nowMs - firstMs >= maxBatchDelayMs;
    if (candidates.length === 0 || !isDue || nowMs < this.#notBeforeMs) return undefined;
    return this.#propose(candidates).then(
      () => {
        this.#lastReason = '';
      },
      (error) => {
        const reason = error instanceof Error ? error.message : String(error);
        if (reason !== this.#lastReason) {
          system.log.notice('cannot admit the joining nodes yet', { reason });
        }
        this.#lastReason = reason;
        this.#worker.reportFailure(reason);
        this.#notBeforeMs = this.#nowMs + retryMs;
      },
    );
  }

  /**
   * Returns the next batch to admit. Replacements go first, because a layout change may be blocked
   * on the dead member.
   */
  #nextBatch(): readonly Candidate[] {
    const all = [...this.#candidates.values()];
    const replacements = all.filter(({ replaces }) => replaces !== undefined);
    return replacements.length > 0 ? replacements : all;
  }

  #propose(candidates: readonly Candidate[]): Deferred<void> {
    const { newest } = this.#deps.topology;
    const changes = candidates.flatMap(({ member, replaces }): readonly MembershipChange[] => {
      const { id, weight, zone } = member;
      const candidate = { id, weight, zone };
      if (replaces === undefined) return [{ kind: 'join', candidate }];
      if (newest.members.includes(replaces)) return [{ kind: 'replace', id: replaces, candidate }];
      // The member died while leaving, so its partitions have already been reassigned.
      return [
        { kind: 'remove', id: replaces },
        { kind: 'join', candidate },
      ];
    });
    const newMembers = candidates.map(({ member }) => member);
    return this.#deps.changes.agree(() => changes, newMembers);
  }

  get #nowMs(): number {
    return this.#deps.system.clock.monotonicMs();
  }
}
