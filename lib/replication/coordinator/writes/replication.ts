/**
 * One write on its way to its N owners (Dynamo 4.5, 4.6). It goes to all of them at once; W durable
 * answers from distinct nodes are enough for the client, the rest finish behind it. The share of an
 * owner that is down, refuses or stays silent goes to the next fallback as a hint that names it,
 * which counts toward W (sloppy quorum). Without a fallback, and always under `quorum-strict`, this
 * node keeps a courtesy hint instead, which never counts.
 *
 * While a layout is being changed the owners are those of both, and W hold it in each (rule: layout
 * change). A write that was under way when this node heard of the next layout, or of which a
 * replica said so, goes to the new owners too before it is done.
 *
 * Nothing here draws a dot or decides a value: what is sent is the record that the coordinating
 * replica made, and sending it twice changes nothing.
 */
import type { RedisError } from '../../../base/errors.ts';
import { Deferred, type Later, nothing, outcomeOf } from '../../../base/later.ts';
import type { AdmissionController } from '../../../base/runtime/admission-controller.ts';
import type { Record } from '../../../model/causal/record.ts';
import { decodeRecord } from '../../../model/causal/record-codec.ts';
import type { Waiter } from '../../../storage/engine/write-batch.ts';
import type { Place } from '../../../storage/records/place.ts';
import type { HintKind } from '../../../storage/records/standing.ts';
import type { HintStore } from '../../../storage/replica/hint-store.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { timeoutFor } from '../common/deadlines.ts';
import type { DelayLine, Wait, Waiting } from '../common/delay-line.ts';
import { isStale, writeHead } from '../common/heads.ts';
import type { OperationCounts } from '../common/operation-counts.ts';
import type { AskingParts } from '../common/parts.ts';
import { peerKinds } from '../common/peer-kinds.ts';
import { PutCore } from '../common/put-core.ts';
import {
  decodeHeld,
  decodeReplicate,
  encodeHint,
  encodeReplicate,
  replicateFlags,
} from '../common/replicate-messages.ts';
import { uncertain } from '../common/unanswered.ts';

export interface ReplicationParts extends AskingParts {
  readonly background: AdmissionController;
  readonly catchUp: (member: number) => Later<void>;
  readonly counts: OperationCounts;
  readonly hedge: DelayLine;
  readonly hints: HintStore;
  readonly replica: Replica;
}

export interface ReplicationNeeds {
  readonly w: number;
  /** Whether replicas say if they hold a winner that the write has not seen. */
  readonly examine: boolean;
  /** Whose share this node's own commit is: its own, or as a fallback that of an owner. */
  readonly ownShare: number;
  /** No other node stands in for an owner, as under `quorum-strict`. */
  readonly isStrict?: boolean;
}

/** What has been done for a write before. */
export interface Beginning {
  /** Owners that have it. */
  readonly holders: readonly number[];
  readonly startedAtMs: number;
}

/** A write on its way, which is told of this node's own commit: one of the W. */
export interface Delivery extends Waiter {
  /**
   * The records of replicas that hold a winner which the write has not seen (asked for with
   * `examine`). Fails with `-UNCERTAIN`, because something was sent.
   */
  readonly outcome: Deferred<readonly Record[]>;
  /** The value of the write in memory of its own. */
  readonly record: Record;
  /** What is known of the write so far, for a client that can't be told more. */
  readonly uncertainty: RedisError;
  /** The time is over; what is under way goes on. */
  expire(): void;
}

interface Refusal {
  readonly error: unknown;
  readonly member: number;
  /** What the request was stamped with. */
  readonly version: number;
}

export class Replication implements Delivery, Waiting {
  readonly outcome = new Deferred<readonly Record[]>();
  readonly #parts: ReplicationParts;
  readonly #place: Place;
  readonly #core: PutCore;
  readonly #flags: number;
  /** The request, and so the record, in bytes of its own. */
  #body: Buffer;
  /** The version of the newest layout whose owners it goes to. */
  #version: number;
  #owners: readonly number[];
  readonly #unseen: Record[] = [];
  /** Owners that have answered, or need not. */
  readonly #heard: number[];
  /** Owners for which a hint was sent or kept. */
  readonly #standsIn: number[] = [];
  /** Fallbacks that were asked. */
  readonly #fallbacks: number[] = [];
  #hintCounted = false;
  /** Whose share this node's own commit is. */
  readonly #ownShare: number;
  readonly #isStrict: boolean;
  readonly #startedAtMs: number;
  #secondLook: Wait | undefined;

  /** Sends a record to the owners; it is borrowed for the turn. */
  static start(
    parts: ReplicationParts,
    place: Place,
    record: Record,
    needs: ReplicationNeeds,
  ): Replication {
    const replication = new Replication(parts, place, record, needs);
    replication.start();
    return replication;
  }

  /** `record` is borrowed for the turn. */
  constructor(
    parts: ReplicationParts,
    place: Place,
    record: Record,
    needs: ReplicationNeeds,
    beginning?: Beginning,
  ) {
    this.#parts = parts;
    this.#ownShare = needs.ownShare;
    this.#isStrict = needs.isStrict === true;
    this.#place = place;
    const sets = parts.ring.ownerSets(place.slot);
    this.#core = new PutCore(needs.w, sets);
    this.#version = parts.ring.version;
    this.#flags = needs.examine ? replicateFlags.examine : 0;
    this.#body = encodeReplicate(writeHead(parts, place), this.#flags, record);
    this.#owners = allOf(sets);
    this.#heard = [needs.ownShare];
    this.#startedAtMs = beginning?.startedAtMs ?? parts.system.clock.monotonicMs();
    for (const owner of beginning?.holders ?? noMembers) {
      if (owner === needs.ownShare) continue;
      this.#heard.push(owner);
      this.#core.attempt();
      this.#core.held(owner, owner);
    }
  }

  get record(): Record {
    const { bytes } = decodeReplicate(this.#body);
    return decodeRecord(bytes);
  }

  /** Sends to every owner that does not have it. */
  start(): void {
    const { ring, hedge } = this.#parts;
    const ownShare = this.#ownShare;
    this.#core.attempt();
    if (ownShare !== ring.self) {
      this.#fallbacks.push(ring.self);
      this.#standsIn.push(ownShare);
      this.#hintCounted = true;
    }
    for (const owner of this.#owners) {
      if (this.#heard.includes(owner)) continue;
      if (ring.isDown(owner)) this.#standIn(owner);
      else this.#replicate(owner);
    }
    this.#secondLook = hedge.add(this, this.#startedAtMs);
  }

  settle(): void {
    this.#held(this.#parts.ring.self, this.#ownShare);
  }

  fail(): void {
    this.#missed();
  }

  #replicate(owner: number): void {
    const { ring, transport } = this.#parts;
    const version = this.#version;
    this.#core.attempt();
    if (owner === ring.self) {
      this.#holdHere();
      return;
    }
    const timeoutMs = timeoutFor(this.#parts, this.#body.length);
    transport.call(ring.idOf(owner), peerKinds.replicate, this.#body, timeoutMs).listen(
      (answer) => {
        // As a rule the client has its reply by now, and nothing is left to learn.
        if (!this.outcome.pending) return;
        this.#heard.push(owner);
        if (answer[0] !== 0) {
          const unseen = decodeHeld(Buffer.from(answer));
          if (unseen !== undefined) this.#unseen.push(unseen);
        }
        this.#held(owner, owner);
      },
      (error) => {
        const giveUp = (): void => {
          this.#heard.push(owner);
          this.#standIn(owner);
        };
        this.#again({ error, member: owner, version }, () => this.#replicate(owner), giveUp);
      },
    );
    if (ring.verdict(owner) === 'suspect') this.#standIn(owner);
  }

  /** This node has become an owner since it began as a fallback. */
  #holdHere(): void {
    const { ring, replica } = this.#parts;
    this.#heard.push(ring.self);
    outcomeOf(
      () => behindDecision(() => replica.absorb(this.#place, this.record)),
      () => this.#held(ring.self, ring.self),
      () => this.#missed(),
    );
  }

  /** Another node keeps the owner's share; with none to do so, a slow owner is waited for. */
  #standIn(owner: number): void {
    if (this.#standsIn.includes(owner)) return;
    const mayAnswer = !this.#heard.includes(owner) && !this.#parts.ring.isDown(owner);
    if (mayAnswer && this.#nextFallback(owner) === undefined) return;
    this.#standsIn.push(owner);
    this.#hint(owner);
  }

  #hint(owner: number): void {
    const { ring, transport, hints } = this.#parts;
    const fallback = this.#nextFallback(owner);
    const target = ring.idBytesOf(owner);
    const keep = (kind: HintKind) =>
      behindDecision(() => hints.keep(target, this.#place, this.record, kind));
    if (fallback === undefined) {
      outcomeOf(() => keep('courtesy'), nothing, nothing);
      return;
    }
    const version = ring.version;
    this.#fallbacks.push(fallback);
    this.#core.attempt();
    const kept = (): void => {
      this.#hintCounted ||= this.outcome.pending;
      this.#held(fallback, owner);
    };
    if (fallback === ring.self) {
      const goOn = (): void => {
        this.#hint(owner);
        this.#missed();
      };
      outcomeOf(() => keep('load-bearing'), kept, goOn);
      return;
    }
    const body = encodeHint(writeHead(this.#parts, this.#place), target, this.record);
    const timeoutMs = timeoutFor(this.#parts, body.length);
    transport.call(ring.idOf(fallback), peerKinds.hint, body, timeoutMs).listen(kept, (error) => {
      const hint = (): void => this.#hint(owner);
      this.#again({ error, member: fallback, version }, hint, hint);
    });
  }

  /** A member that uses a newer layout is asked again once this node uses it too. */
  #again(refusal: Refusal, again: () => void, giveUp: () => void): void {
    const { error, member, version } = refusal;
    const goOn = (): void => {
      const { ring } = this.#parts;
      if (ring.version > this.#version) this.#extend();
      if (ring.version > version) again();
      else giveUp();
      this.#missed();
    };
    if (isStale(error)) outcomeOf(() => this.#parts.catchUp(member), goOn, goOn);
    else {
      giveUp();
      this.#missed();
    }
  }

  /** Sends it to the owners of the newest layout, too. */
  #extend(): void {
    const { ring } = this.#parts;
    const { record } = this;
    this.#version = ring.version;
    this.#body = encodeReplicate(writeHead(this.#parts, this.#place), this.#flags, record);
    for (const owners of ring.ownerSets(this.#place.slot)) {
      this.#core.add(owners);
      const others = owners.filter((owner) => !this.#owners.includes(owner));
      this.#owners = [...this.#owners, ...others];
      for (const owner of others) {
        if (ring.isDown(owner)) this.#standIn(owner);
        else this.#replicate(owner);
      }
    }
  }

  /** A coordinator that is a fallback itself is one of those asked already. */
  #nextFallback(owner: number): number | undefined {
    const { ring, settings } = this.#parts;
    if (this.#isStrict || settings().strict) return undefined;
    return ring
      .standInsOf(this.#place.slot, owner)
      .find((member) => !this.#fallbacks.includes(member) && ring.verdict(member) === 'up');
  }

  /** A member that is slower than usual need not be waited for. */
  waited(): void {
    if (!this.outcome.pending) return;
    const { ring, hedge, system } = this.#parts;
    const waitedMs = system.clock.monotonicMs() - this.#startedAtMs;
    for (const owner of this.#owners) {
      if (!this.#heard.includes(owner) && ring.isOverdue(owner, waitedMs)) this.#standIn(owner);
    }
    this.#secondLook = hedge.add(this);
    this.#judge();
  }

  /** An owner may hold a winner that has to be covered, of which a fallback knows nothing. */
  #awaitsOwner(): boolean {
    if (this.#flags === 0 || !this.#hintCounted) return false;
    const { ring, system } = this.#parts;
    const waitedMs = system.clock.monotonicMs() - this.#startedAtMs;
    const isDue = (owner: number): boolean => !ring.isOverdue(owner, waitedMs);
    return this.#owners.some((owner) => !this.#heard.includes(owner) && isDue(owner));
  }

  expire(): void {
    if (this.outcome.pending) this.#fail();
  }

  #held(member: number, owner: number): void {
    this.#core.held(member, owner);
    this.#judge();
  }

  #missed(): void {
    this.#core.missed();
    this.#judge();
  }

  #judge(): void {
    if (!this.outcome.pending || this.#core.state === 'waiting') return;
    if (this.#parts.ring.version > this.#version) this.#extend();
    const { state } = this.#core;
    if (state === 'short') this.#fail();
    else if (state === 'reached' && !this.#awaitsOwner()) {
      const { background, system } = this.#parts;
      background.observe(system.clock.monotonicMs() - this.#startedAtMs);
      if (this.#hintCounted) this.#parts.counts.writesSloppy += 1;
      this.#secondLook?.cancel();
      this.outcome.settle(this.#unseen);
    }
  }

  get uncertainty(): RedisError {
    return uncertain(this.#core.acknowledged, this.#core.needed);
  }

  #fail(): void {
    this.#parts.counts.writesUncertain += 1;
    this.#secondLook?.cancel();
    this.outcome.fail(this.uncertainty);
  }
}

const noMembers: readonly number[] = [];

/**
 * Writes here once the decision is over that the write began with. That one still reads the row
 * which it replaces, and the cache may put another one in its place.
 */
export function behindDecision<T>(write: () => Later<T>): Promise<T> {
  return Promise.resolve().then(write);
}

function allOf(sets: readonly (readonly number[])[]): readonly number[] {
  const [first = [], ...others] = sets;
  return others.length === 0 ? first : [...new Set(sets.flat())];
}
