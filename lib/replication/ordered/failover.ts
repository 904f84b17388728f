/**
 * Routes ordered requests around a coordinator that has fallen silent, well before it is marked
 * down. A wrong guess costs only an election (rule: fencing).
 *
 * If another owner still hears the coordinator, only a link is broken. Requests then go to that
 * owner, which leases their keys, so that two nodes do not keep preempting each other.
 *
 *   request    node id (20)
 *   response   u8 1 if the receiver hears that node
 */

import { Deferred, noop } from '../../base/maybe-promise.ts';
import { TransientMap } from '../../base/transient-map.ts';
import { majorityOf } from '../../cluster/membership/paxos.ts';
import type { PeerHealth } from '../../cluster/membership/peer-health.ts';
import { failedPeerCall } from '../../cluster/transport/dialler.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { PeerError } from '../../cluster/transport/transport.ts';
import { callMember } from '../messaging/outbox.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';
import type { Coordinators } from '../quorum/routes.ts';

const askPeriodMs = 200;
const avoidMs = 500;

interface Witness {
  hears: boolean;
  askedAtMs: number;
}

export interface FailoverDeps extends PeerCallDeps {
  readonly health: Pick<
    PeerHealth,
    'hasSilentPeer' | 'isReturning' | 'isSilent' | 'isSteady' | 'maySeemSilent' | 'onSilent'
  >;
}

export class Failover implements Coordinators {
  readonly areFenced = true;
  readonly #deps: FailoverDeps;
  readonly #avoided = new Set<number>();
  /** Cached reachability reports, keyed by the reporting member and its target. */
  readonly #witnesses = new Map<string, Witness>();
  readonly #calls = new TransientMap<Deferred<Buffer>, number>();

  constructor(deps: FailoverDeps) {
    this.#deps = deps;
  }

  start(): void {
    const { health, ring, transport } = this.#deps;
    health.onSilent((member) => this.#onSilent(member));
    transport.handle(peerKinds.hears, ({ body }) => {
      const member = ring.numberOf(body.toString('hex'));
      return Buffer.of(Number(member !== undefined && this.isResponsive(member)));
    });
  }

  onSilent(listener: (member: number) => void): void {
    this.#deps.health.onSilent(listener);
  }

  isResponsive(member: number): boolean {
    const { health, ring } = this.#deps;
    return (
      ring.acceptsWrites(member) &&
      !health.isSilent(member) &&
      (this.#avoided.size === 0 || !this.#avoided.has(member))
    );
  }

  /** A request that is sent while most owners are silent would probably end with an unknown outcome. */
  isInDoubt(slot: number): boolean {
    const { health, ring } = this.#deps;
    return health.hasSilentPeer && this.#needsSilentMember(slot, ring.ownersOf(slot));
  }

  /**
   * True while this node is losing or regaining contact with the ring. The owners that it misses may then
   * have a majority, and a fallback that seems up may be out of reach.
   */
  isSloppyQuorumInDoubt(slot: number): boolean {
    const { health, ring } = this.#deps;
    const owners = ring.ownersOf(slot);
    const fallbacks = ring.fallbacksOf(slot);
    if (fallbacks.length === 0 || ring.countUp(owners) >= majorityOf(owners.length)) return false;
    if (health.isReturning) return true;
    return health.hasSilentPeer && this.#needsSilentMember(slot, [...owners, ...fallbacks]);
  }

  /** True if enough of the members are up for a majority's worth of copies, but too few respond. */
  #needsSilentMember(slot: number, members: readonly number[]): boolean {
    const { health, ring } = this.#deps;
    let silent = 0;
    for (const member of members) if (health.isSilent(member) && !ring.isDown(member)) silent += 1;
    const spare = ring.countUp(members) - majorityOf(ring.ownersOf(slot).length);
    return spare >= 0 && silent > spare;
  }

  /** True if nothing suggests that another owner has taken the slot over from this node. */
  isUncontested(slot: number, nowMs: number): boolean {
    const { health, ring } = this.#deps;
    for (const owner of ring.coordinatorsOf(slot))
      if (owner !== ring.self && !health.isSteady(owner, nowMs)) return false;
    return this.#avoided.size === 0;
  }

  /**
   * True if the sender of a request may have given up on this node. The age of a request counts from
   * the last reply that its sender had received, so it includes the silence.
   */
  mayBeAbandoned(ageMs: number): boolean {
    return this.#deps.health.maySeemSilent(ageMs);
  }

  /** Bypasses a member that responds, but cannot commit. */
  avoid(member: number): void {
    if (this.#avoided.has(member)) return;
    this.#avoided.add(member);
    this.#deps.system.timers.after(avoidMs, () => this.#avoided.delete(member));
  }

  /** The member that holds the slot's lock for ordered requests. */
  coordinatorOf(slot: number): number | undefined {
    const { ring } = this.#deps;
    for (const owner of ring.coordinatorsOf(slot))
      if (this.isResponsive(owner) && ring.isCoordinating(owner)) return owner;
    return ring.coordinatorOf(slot);
  }

  /** The member to which ordered requests on the slot are sent. */
  executorOf(slot: number): number | undefined {
    const { ring } = this.#deps;
    const owners = ring.coordinatorsOf(slot);
    const coordinator = this.coordinatorOf(slot);
    if (coordinator === owners[0]) return coordinator;
    const preferred = owners.find((owner) => ring.isCoordinating(owner));
    if (preferred === undefined || preferred === coordinator || preferred === ring.self)
      return coordinator;
    const relays = (owner: number): boolean =>
      owner !== ring.self && this.isResponsive(owner) && this.#hears(owner, preferred);
    return owners.find(relays) ?? coordinator;
  }

  /** Returns a call that also fails when the member that was chosen for the slot is silent. */
  watch(member: number, slot: number, call: Deferred<Buffer>): Deferred<Buffer> {
    // If the member is already silent, fail over now, unless no other owner can take the slot.
    if (this.#deps.health.isSilent(member))
      return this.coordinatorOf(slot) === member ? call : failedPeerCall('timeout');
    const watched = new Deferred<Buffer>();
    const forget = (): void => void this.#calls.delete(watched);
    this.#calls.set(watched, member);
    watched.listen(forget, forget);
    call.listen(
      (reply) => watched.resolve(reply),
      (error) => watched.reject(error),
    );
    return watched;
  }

  /**
   * Returns whether `member` can reach `other`, from a cache that is refreshed in the background.
   */
  #hears(member: number, other: number): boolean {
    const { ring, settings, system } = this.#deps;
    const name = `${member} ${other}`;
    const nowMs = system.clock.monotonicMs();
    const witness = this.#witnesses.get(name) ?? {
      hears: false,
      askedAtMs: nowMs - askPeriodMs / 2,
    };
    this.#witnesses.set(name, witness);
    if (nowMs - witness.askedAtMs >= askPeriodMs) {
      witness.askedAtMs = nowMs;
      const message = { kind: peerKinds.hears, body: ring.idBytesOf(other) };
      callMember(this.#deps, member, message, settings().timeoutMs).listen((reply) => {
        witness.hears = reply[0] === 1;
      }, noop);
    }
    return witness.hears;
  }

  #onSilent(silent: number): void {
    // Reports from an earlier outage no longer apply.
    for (const member of this.#deps.ring.others) this.#witnesses.delete(`${member} ${silent}`);
    for (const [call, member] of this.#calls.entries())
      if (member === silent) call.reject(new PeerError('timeout'));
  }
}
