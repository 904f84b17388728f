/**
 * Lets nodes into the ring that want to join; they ask until they are members.
 *
 * Requests that come close together become one change (`ring-changes.ts`): they are gathered at one
 * member, the first by id that is up, for a moment. Which member that is makes no difference to
 * correctness, because a ballot decides; it only saves proposers from getting in each other's way.
 *
 * A node with the name of a dead member takes its place; with the name of a living one it is
 * refused.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import type { Deferred, Later } from '../../base/later.ts';
import type { Timer } from '../../base/runtime/ports.ts';
import type { Change } from '../../model/ring/changes.ts';
import type { Member } from '../gossip/member.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import { checkAgainst, IdentityError } from './identity.ts';
import { encodeJoin, type JoinRequest } from './introduction.ts';
import { membershipKinds } from './peer-kinds.ts';
import type { RingChanges, RingChangesPorts } from './ring-changes.ts';

export interface JoiningPorts extends Omit<RingChangesPorts, 'ballots'> {
  readonly transport: Transport;
  readonly changes: RingChanges;
  /** False: this node certainly has none. */
  mayHoldCollections(): boolean;
}

interface Candidate {
  readonly member: Member;
  /** Id of the dead member whose place it takes. */
  readonly replaces: PeerId | undefined;
  readonly sinceMs: number;
  askedAtMs: number;
}

const tickMs = 100;
/** A change starts when no further node has asked for so long, */
const quietMs = 1000;
/** or when the first one has waited for so long. */
const gatherMs = 3000;
const retryMs = 500;
/** A candidate that has not asked for so long is forgotten; candidates ask every second. */
const forgetMs = 5000;
const forwardTimeoutMs = 1000;

export class Joining {
  readonly #ports: JoiningPorts;
  readonly #candidates = new Map<PeerId, Candidate>();
  #timer: Timer | undefined;
  #lastNewMs = 0;
  /** No new attempt before this moment, after a refusal. */
  #notBeforeMs = 0;
  #lastReason = '';
  #letting = false;

  constructor(ports: JoiningPorts) {
    this.#ports = ports;
  }

  start(): void {
    const { system, topology } = this.#ports;
    // A candidate that became a member is done, even if it leaves again at once.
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
   * Handles the request of a node that wants to join. Answers at once: with `ERR ...` if the node
   * will never be admitted, with another error if it is not admitted yet. `fromHost`: the host of
   * the sender, for a node that does not know its own.
   */
  joins(request: JoinRequest, from: PeerId, fromHost: string): Later<Buffer> {
    const { topology, transport, changes } = this.#ports;
    if (topology.isActive(request.id)) return emptyBytes;
    this.#refuseStranger(request);
    if (from === request.id && !request.knowsCollections && this.#ports.mayHoldCollections()) {
      throw new RedisError('BUSY the ring may hold collections, which this version cannot keep');
    }
    const replaces = this.#replacedBy(request);
    // It asks again every second, and its operator reads in its own log what it waits for.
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
          throw new RedisError(`BUSY the member that lets nodes in: ${error.message}`);
        },
      );
    }
    return emptyBytes;
  }

  #refuseStranger({ id, settings, given }: JoinRequest): void {
    const { topology } = this.#ports;
    if (topology.isRemoved(id)) {
      throw new RedisError('ERR this node was removed from its ring: start it empty');
    }
    try {
      checkAgainst(topology.identity, settings, (name) => given.includes(name));
    } catch (error) {
      if (!(error instanceof IdentityError)) throw error;
      throw new RedisError(`ERR ${error.message}`);
    }
  }

  /** The dead member that the node replaces, by its directive or by its name. */
  #replacedBy({ id, replace, facts }: JoinRequest): PeerId | undefined {
    const { topology, verdict, gossiped, changes } = this.#ports;
    const wanted = replace || facts.name;
    const isOther = (one: PeerId): boolean => one !== id && topology.isActive(one);
    const member =
      changes.called(wanted, isOther) ??
      changes.called(wanted, (one) => one !== id && changes.isDeadLeaver(one));
    if (member === undefined) {
      // One that waits may have been let in for a member that was removed meanwhile.
      if (replace === '' || this.#candidates.has(id)) return undefined;
      throw new RedisError(`ERR no member is called '${replace}'`);
    }
    if (gossiped(member.id) === 'down') return member.id;
    const isGone = verdict(member.id) === 'down' && member.id !== topology.selfId;
    if (isGone) throw new RedisError(`BUSY whether ${member.name} is dead is not certain yet`);
    throw new RedisError(
      replace === ''
        ? `ERR a living member is called ${member.name}`
        : `ERR ${member.name} is alive: it cannot be replaced`,
    );
  }

  #note(member: Member, replaces: PeerId | undefined): void {
    const nowMs = this.#nowMs;
    const known = this.#candidates.get(member.id);
    if (known === undefined) {
      this.#lastNewMs = nowMs;
      const { name, host, peerPort } = member;
      this.#ports.system.log.notice('a node asks to join', { name, host, peerPort });
    }
    const sinceMs = known?.sinceMs ?? nowMs;
    this.#candidates.set(member.id, { member, replaces, sinceMs, askedAtMs: nowMs });
  }

  /** The first member by id that is up. */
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
          system.log.notice('nodes that ask to join have to wait', { reason });
        }
        over(reason);
        this.#notBeforeMs = this.#nowMs + retryMs;
      },
    );
  }

  /** Nodes that replace a dead member come first, because a running change may wait for that. */
  #nextIn(): readonly Candidate[] {
    const all = [...this.#candidates.values()];
    const substitutes = all.filter(({ replaces }) => replaces !== undefined);
    return substitutes.length > 0 ? substitutes : all;
  }

  #propose(candidates: readonly Candidate[]): Deferred<void> {
    const { newest } = this.#ports.topology;
    const changes = candidates.flatMap(({ member, replaces }): readonly Change[] => {
      const { id, weight, zone } = member;
      const candidate = { id, weight, zone };
      if (replaces === undefined) return [{ kind: 'join', candidate }];
      if (newest.members.includes(replaces)) return [{ kind: 'replace', id: replaces, candidate }];
      // The member was leaving when it died, so its places belong to others already.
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
