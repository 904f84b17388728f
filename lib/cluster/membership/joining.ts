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
import type { Deferred, MaybePromise } from '../../base/later.ts';
import type { Timer } from '../../base/runtime/ports.ts';
import type { MembershipChange } from '../../model/ring/changes.ts';
import type { Member } from '../gossip/member.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import { checkAgainst, IdentityError } from './identity.ts';
import { encodeJoin, type JoinRequest } from './introduction.ts';
import { membershipKinds } from './peer-kinds.ts';
import type { RingChanges, RingChangesPorts } from './ring-changes.ts';

export interface JoiningPorts extends Omit<RingChangesPorts, 'ballots'> {
  readonly transport: Transport;
  readonly changes: RingChanges;
  /** Returns false only if this node definitely stores no collections. */
  mayHoldCollections(): boolean;
}

interface Candidate {
  readonly member: Member;
  /** ID of the dead member that this candidate replaces. */
  readonly replaces: PeerId | undefined;
  readonly sinceMs: number;
  askedAtMs: number;
}

const tickMs = 100;
/** A batch of joins is proposed once no new candidate has appeared for this long. */
const quietMs = 1000;
/** Maximum time that the first candidate waits for others to join its batch. */
const gatherMs = 3000;
const retryMs = 500;
/** A candidate expires after this long without a request. Candidates retry every second. */
const forgetMs = 5000;
const forwardTimeoutMs = 1000;

export class Joining {
  readonly #ports: JoiningPorts;
  readonly #candidates = new Map<PeerId, Candidate>();
  #timer: Timer | undefined;
  #lastNewMs = 0;
  /** Earliest time for the next proposal after a failed one. */
  #notBeforeMs = 0;
  #lastReason = '';
  #letting = false;

  constructor(ports: JoiningPorts) {
    this.#ports = ports;
  }

  start(): void {
    const { system, topology } = this.#ports;
    // Drop a candidate as soon as it becomes a member, so that it is not readmitted if it leaves
    // right away.
    topology.onChange(() => {
      for (const id of this.#candidates.keys()) {
        if (topology.isActive(id)) this.#candidates.delete(id);
      }
    });
    this.#timer = system.timers.every(tickMs, () => this.#letIn());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /**
   * Handles a join request without waiting for the layout change. An ERR reply is permanent; any
   * other error means that the node should retry. `fromHost` is used if the node does not know its
   * own host.
   */
  joins(request: JoinRequest, from: PeerId, fromHost: string): MaybePromise<Buffer> {
    const { topology, transport, changes } = this.#ports;
    if (topology.isActive(request.id)) return emptyBytes;
    this.#refuseStranger(request);
    if (from === request.id && !request.knowsCollections && this.#ports.mayHoldCollections()) {
      throw new RedisError(
        'BUSY the ring may hold collections, which this version cannot store; upgrade the ' +
          'joining node',
      );
    }
    const replaces = this.#replacedBy(request);
    // The joining node retries every second and logs this error for its operator.
    if (replaces === undefined) {
      if (changes.isBusy) throw new RedisError('BUSY another change is in progress');
      changes.refuseWhileDown();
    }
    const host = request.facts.host || fromHost.replace(/^::ffff:/, '');
    const facts = { ...request.facts, host };
    this.#note({ id: request.id, ...facts }, replaces);
    const proposer = this.#proposer();
    if (from === request.id && proposer !== topology.selfId) {
      const body = encodeJoin({ ...request, facts });
      return transport.call(proposer, membershipKinds.join, body, forwardTimeoutMs).then(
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

  #refuseStranger({ id, settings, given }: JoinRequest): void {
    const { topology } = this.#ports;
    if (topology.isRemoved(id)) {
      throw new RedisError(
        'ERR this node was removed from its ring: restart it with an empty data directory',
      );
    }
    try {
      checkAgainst(topology.identity, settings, (name) => given.includes(name));
    } catch (error) {
      if (!(error instanceof IdentityError)) throw error;
      throw new RedisError(`ERR ${error.message}`);
    }
  }

  /**
   * Returns the dead member that the node replaces, as identified by `replace-node` or by the
   * node's own name.
   */
  #replacedBy({ id, replace, facts }: JoinRequest): PeerId | undefined {
    const { topology, verdict, gossiped, changes } = this.#ports;
    const wanted = replace || facts.name;
    const isOther = (one: PeerId): boolean => one !== id && topology.isActive(one);
    const member =
      changes.called(wanted, isOther) ??
      changes.called(wanted, (one) => one !== id && changes.isDeadLeaver(one));
    if (member === undefined) {
      // The member that a waiting candidate was going to replace may have been removed meanwhile.
      if (replace === '' || this.#candidates.has(id)) return undefined;
      throw new RedisError(`ERR no member is called '${replace}'`);
    }
    if (gossiped(member.id) === 'down') return member.id;
    const isGone = verdict(member.id) === 'down' && member.id !== topology.selfId;
    if (isGone)
      throw new RedisError(`BUSY ${member.name} is unreachable but not yet confirmed down`);
    throw new RedisError(
      replace === ''
        ? `ERR a live member is already named ${member.name}`
        : `ERR ${member.name} is alive: it cannot be replaced`,
    );
  }

  #note(member: Member, replaces: PeerId | undefined): void {
    const nowMs = this.#nowMs;
    const known = this.#candidates.get(member.id);
    if (known === undefined) {
      this.#lastNewMs = nowMs;
      const { name, host, peerPort } = member;
      this.#ports.system.log.notice('received a join request', { name, host, peerPort });
    }
    const sinceMs = known?.sinceMs ?? nowMs;
    this.#candidates.set(member.id, { member, replaces, sinceMs, askedAtMs: nowMs });
  }

  /** Returns the live member with the lowest ID. */
  #proposer(): PeerId {
    const { topology, verdict } = this.#ports;
    const isUp = (id: PeerId): boolean => id === topology.selfId || verdict(id) === 'up';
    return topology.newest.members.find(isUp) ?? topology.selfId;
  }

  #letIn(): void {
    const { topology, system, changes } = this.#ports;
    const nowMs = this.#nowMs;
    for (const [id, { askedAtMs }] of this.#candidates) {
      if (nowMs - askedAtMs > forgetMs) this.#candidates.delete(id);
    }
    if (this.#letting || changes.isBusy || this.#proposer() !== topology.selfId) return;
    const candidates = this.#nextIn();
    const firstMs = Math.min(...candidates.map(({ sinceMs }) => sinceMs));
    const isDue = nowMs - this.#lastNewMs >= quietMs || nowMs - firstMs >= gatherMs;
    if (candidates.length === 0 || !isDue || nowMs < this.#notBeforeMs) return;
    this.#letting = true;
    const over = (reason: string): void => {
      this.#letting = false;
      this.#lastReason = reason;
    };
    this.#propose(candidates).listen(
      () => over(''),
      (error) => {
        const reason = error instanceof Error ? error.message : String(error);
        if (reason !== this.#lastReason) {
          system.log.notice('cannot admit the joining nodes yet', { reason });
        }
        over(reason);
        this.#notBeforeMs = this.#nowMs + retryMs;
      },
    );
  }

  /**
   * Returns the next batch to admit. Replacements go first, because a layout change may be blocked
   * on the dead member.
   */
  #nextIn(): readonly Candidate[] {
    const all = [...this.#candidates.values()];
    const substitutes = all.filter(({ replaces }) => replaces !== undefined);
    return substitutes.length > 0 ? substitutes : all;
  }

  #propose(candidates: readonly Candidate[]): Deferred<void> {
    const { newest } = this.#ports.topology;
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
    const news = candidates.map(({ member }) => member);
    return this.#ports.changes.agree(() => changes, news);
  }

  get #nowMs(): number {
    return this.#ports.system.clock.monotonicMs();
  }
}
