/**
 * Keys that a unit of work has for itself. All writes of a key run at its first owner, so that node
 * lends the key: until it is given back, they wait there. Plain reads do not.
 *
 * A unit takes all its keys anew whenever it turns out to need another one, from the first owners
 * in the order of their ids, and there in the order of the slots. So two units never wait for
 * each other. A loan ends by itself, for its borrower before its lender: a borrower that has died
 * or was paused holds up no other unit, and decides nothing. One that is still at work renews it:
 * thousands of keys take their time to be read, and thousands of commands to be run.
 */
import { NotCoordinator, RedisError } from '../../base/errors.ts';
import { after, Deferred, type Later, nothing } from '../../base/later.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import type { UnderWay } from '../../cluster/leadership/under-way.ts';
import { PeerError, type PeerId } from '../../cluster/transport/transport.ts';
import type { Place } from '../../storage/records/place.ts';
import type { Gates } from '../coordinator/common/gates.ts';
import type {
  AskingParts,
  LeadershipView,
  OperationSettings,
} from '../coordinator/common/parts.ts';
import { ownerRoutes } from '../coordinator/common/routes.ts';
import { unitKinds } from './peer-kinds.ts';
import { decodeWaited, encodeLend, encodeLoan } from './unit-messages.ts';

/** The longest time for which a borrower may use keys without renewing their loan. */
const useMaxMs = 500;

interface TimeLimit {
  settings(): Pick<OperationSettings, 'timeoutMs'>;
}

/** Short enough that a unit behind a borrower that has died still gets its turn. */
function useMs({ settings }: TimeLimit): number {
  return Math.min(useMaxMs, settings().timeoutMs / 4);
}

/** When the lender takes its keys back. */
function lentMs(parts: TimeLimit): number {
  return 2 * useMs(parts);
}

/** How often a loan is renewed while it would last. */
const renewals = 4;

/** The wait before a return that did not arrive is sent again. */
const returnAgainMs = 20;

export interface LoanPorts {
  /** All writes pass them. */
  readonly lent: Gates;
  /** Held by transactions that run command by command, as long as some members know no units. */
  readonly apart: Gates;
  /** Settles once the writes of these keys that are under way here have decided. */
  settled(places: readonly Place[]): Later<void>;
}

/** Holds the slots of these keys at this node; the answer lets go of them. */
async function holdHere({ lent, apart, settled }: LoanPorts, places: readonly Place[]) {
  const isHeld = new Deferred<void>();
  const isOver = new Deferred<void>();
  const slots = places.map(({ slot }) => slot);
  if (!apart.areOpen) for (const slot of slots) await apart.pass(slot, nothing);
  lent
    .hold(slots, () => {
      isHeld.settle();
      return isOver;
    })
    .then(nothing, nothing);
  await isHeld;
  await settled(places);
  return (): void => isOver.settle();
}

/** The keys of one run of a unit. */
export interface Loan {
  /** Names it to the lenders; 0: all keys were this node's own. */
  readonly id: number;
  /** Whether the borrower may still decide. */
  isInForce(): boolean;
  /** Settles once the lenders have answered. It also happens by itself. */
  renew(): Later<unknown>;
  /** The member that has lent a key, and has decided all its writes so far. */
  lenderOf(place: Place): number | undefined;
  giveBack(): void;
}

/** Keys of the borrower itself, which it may use for any time. */
class OwnLoan implements Loan {
  readonly id = 0;
  readonly #self: number;
  #letGo: () => void;

  constructor(self: number, letGo: () => void) {
    this.#self = self;
    this.#letGo = letGo;
  }

  isInForce(): boolean {
    return true;
  }

  renew(): void {}

  lenderOf(): number {
    return this.#self;
  }

  giveBack(): void {
    const letGo = this.#letGo;
    this.#letGo = nothing;
    letGo();
  }
}

interface BorrowerParts extends AskingParts {
  readonly succession: LeadershipView;
}

export class Borrower {
  readonly #parts: BorrowerParts;
  readonly #ports: LoanPorts;

  constructor(parts: BorrowerParts, ports: LoanPorts) {
    this.#parts = parts;
    this.#ports = ports;
  }

  take(places: readonly Place[]): Later<Loan> {
    const only = places.length === 1 ? places[0] : undefined;
    return (only && this.#takeOwn(only, places)) ?? this.#takeInOrder(places);
  }

  /** The usual unit has one key, which this node decides and is free; undefined: not this one. */
  #takeOwn({ slot }: Place, places: readonly Place[]): Later<Loan> | undefined {
    const { ring, succession } = this.#parts;
    const { lent, apart, settled } = this.#ports;
    const isOwn = ring.coordinatorOf(slot) === ring.self && succession.isLending;
    const letGo = isOwn && apart.areOpen ? lent.holdIfFree(slot) : undefined;
    if (letGo === undefined) return undefined;
    return after(settled(places), () => {
      if (succession.isLending) return new OwnLoan(ring.self, letGo);
      letGo();
      throw new NotCoordinator();
    });
  }

  async #takeInOrder(places: readonly Place[]): Promise<Loan> {
    const { ring, succession, system, transport } = this.#parts;
    const byOwner = new Map<number, Place[]>();
    for (const place of places) {
      const owner = ownerRoutes(this.#parts, place)[0] ?? ring.self;
      const lent = byOwner.get(owner);
      if (lent === undefined) byOwner.set(owner, [place]);
      else lent.push(place);
    }
    const isOwn = byOwner.size === 0 || (byOwner.size === 1 && byOwner.has(ring.self));
    const id = isOwn ? 0 : system.random.u48() || 1;
    const ends: (() => void)[] = [];
    const giveBack = (): void => {
      for (const end of ends.splice(0)) end();
    };
    /** When the borrower must have decided, by the monotonic clock, for each lender. */
    const endsAtMs = new Map<number, number>();
    try {
      for (const owner of this.#inOrder([...byOwner.keys()])) {
        const wanted = byOwner.get(owner) ?? [];
        if (owner === ring.self) {
          if (succession.isLending) ends.push(await holdHere(this.#ports, wanted));
          // It may have handed over while it waited for them.
          if (!succession.isLending) throw new NotCoordinator();
        } else {
          ends.push(() => this.#returnTo(owner, id));
          endsAtMs.set(owner, await this.#borrow(owner, id, wanted));
        }
      }
    } catch (error) {
      giveBack();
      throw error;
    }
    const renew = (): Later<unknown> => this.#renew(id, endsAtMs);
    if (endsAtMs.size > 0) {
      const timer = system.timers.every(useMs(this.#parts) / renewals, () => void renew());
      const renewNow = (): void => {
        void renew();
        transport.flush();
      };
      ends.push(() => timer.cancel(), succession.onLongTurn(renewNow));
    }
    const isInForce = (): boolean => {
      const nowMs = system.clock.monotonicMs();
      return [...endsAtMs.values()].every((endAtMs) => nowMs <= endAtMs);
    };
    const [lender] = byOwner.keys();
    if (byOwner.size < 2) return { id, isInForce, renew, giveBack, lenderOf: () => lender };
    const lenders = new Map(
      [...byOwner].flatMap(([owner, lent]) => lent.map(({ id }) => [id, owner])),
    );
    return { id, isInForce, renew, giveBack, lenderOf: ({ id: key }) => lenders.get(key) };
  }

  /** The same at every node, which numbers the members in a way of its own. */
  #inOrder(owners: readonly number[]): readonly number[] {
    const { ring } = this.#parts;
    return [...owners].sort((a, b) => (ring.idOf(a) < ring.idOf(b) ? -1 : 1));
  }

  /** Until when the keys are lent at least. */
  async #borrow(owner: number, id: number, places: readonly Place[]): Promise<number> {
    const { ring, transport, settings, system } = this.#parts;
    const askedAtMs = system.clock.monotonicMs();
    const body = encodeLend(id, places);
    const peer = ring.idOf(owner);
    try {
      const answer = await transport.call(peer, unitKinds.lend, body, settings().timeoutMs);
      return askedAtMs + decodeWaited(answer) + useMs(this.#parts);
    } catch (error) {
      if (!(error instanceof PeerError)) throw error;
      throw new RedisError(
        `CLUSTERDOWN ${ring.nameOf(owner)} does not lend its keys: ${error.message}`,
      );
    }
  }

  /**
   * A lender that has taken its keys back refuses, and the loan ends when it would have. An answer
   * that comes later than a renewed loan would end is not waited for.
   */
  #renew(id: number, endsAtMs: Map<number, number>): Later<unknown> {
    const { ring, transport, system } = this.#parts;
    const forMs = useMs(this.#parts);
    const endAtMs = system.clock.monotonicMs() + forMs;
    const answers = [...endsAtMs.keys()].map((owner) =>
      transport
        .call(ring.idOf(owner), unitKinds.renew, encodeLoan(id), forMs)
        .then(() => endsAtMs.set(owner, endAtMs), nothing),
    );
    return Promise.all(answers);
  }

  /** Repeats it until the lender has heard it, or has taken the keys back by itself. */
  #returnTo(owner: number, id: number, sinceMs = this.#parts.system.clock.monotonicMs()): void {
    const { ring, transport, settings, system } = this.#parts;
    const again = (): void => {
      if (system.clock.monotonicMs() < sinceMs + lentMs(this.#parts))
        this.#returnTo(owner, id, sinceMs);
    };
    transport
      .call(ring.idOf(owner), unitKinds.giveBack, encodeLoan(id), settings().timeoutMs)
      .listen(nothing, () => system.timers.after(returnAgainMs, again));
  }
}

interface LenderParts extends TimeLimit {
  readonly system: System;
  readonly underWay: UnderWay;
}

interface Lent {
  readonly isBack: Deferred<void>;
  /** Takes the keys back; there is none before the borrower has them. */
  timer: Timer | undefined;
  /** By then the borrower decides no more, unless it has renewed the loan. */
  useEndsAtMs: number;
}

/** What this node has lent. */
export class Lender {
  readonly #parts: LenderParts;
  readonly #ports: LoanPorts;
  readonly #lent = new Map<string, Lent>();
  /** Commits that came with a loan and are not in force here yet. */
  readonly #commits = new Map<string, PromiseLike<unknown>>();

  constructor(parts: LenderParts, ports: LoanPorts) {
    this.#parts = parts;
    this.#ports = ports;
  }

  /** Settles with the milliseconds that the keys had to be waited for. */
  async lend(to: PeerId, loan: number, places: readonly Place[]): Promise<number> {
    const { settings, system, underWay } = this.#parts;
    const { clock } = system;
    const lending = underWay.begin();
    const name = `${to}:${loan}`;
    const askedAtMs = clock.monotonicMs();
    const isBack = new Deferred<void>();
    const lent: Lent = { isBack, timer: undefined, useEndsAtMs: askedAtMs };
    this.#lent.set(name, lent);
    const letGo = await holdHere(this.#ports, places);
    this.#keepLent(lent);
    const end = (): void => {
      lent.timer?.cancel();
      this.#lent.delete(name);
      lending.end();
      letGo();
    };
    isBack.listen(end, end);
    const waitedMs = clock.monotonicMs() - askedAtMs;
    // By now the borrower has given up.
    if (waitedMs > settings().timeoutMs) isBack.settle();
    return waitedMs;
  }

  #keepLent(lent: Lent): void {
    lent.useEndsAtMs = this.#parts.system.clock.monotonicMs() + useMs(this.#parts);
    this.#takeBackAfter(lent, lentMs(this.#parts));
  }

  #takeBackAfter(lent: Lent, ms: number): void {
    lent.timer?.cancel();
    lent.timer = this.#parts.system.timers.after(ms, () => lent.isBack.settle());
  }

  /** The borrower has not decided yet. */
  renew(from: PeerId, loan: number): void {
    const lent = this.#lent.get(`${from}:${loan}`);
    if (lent === undefined) throw new RedisError('CLUSTERDOWN the keys are lent no more');
    this.#keepLent(lent);
  }

  /**
   * The keys lent to a member that is gone are free as soon as it cannot decide on them: it may be
   * cut off from this node alone.
   */
  peerDown(member: PeerId): void {
    const nowMs = this.#parts.system.clock.monotonicMs();
    for (const [name, lent] of this.#lent) {
      if (!name.startsWith(`${member}:`)) continue;
      if (lent.useEndsAtMs <= nowMs) lent.isBack.settle();
      else this.#takeBackAfter(lent, lent.useEndsAtMs - nowMs);
    }
  }

  /** What the unit has written is in force here before others have the keys. */
  takeBack(from: PeerId, loan: number): void {
    const name = `${from}:${loan}`;
    const end = (): void => this.#lent.get(name)?.isBack.settle();
    const commit = this.#commits.get(name);
    if (commit === undefined) end();
    else commit.then(end, end);
  }

  /** `decided`: settles once the records of the unit are in force. */
  commits(from: PeerId, loan: number, decided: PromiseLike<unknown>): void {
    const name = `${from}:${loan}`;
    // Several units may have shared the loan.
    const before = this.#commits.get(name);
    const all = before === undefined ? decided : Promise.allSettled([before, decided]);
    this.#commits.set(name, all);
    const forget = (): void => {
      if (this.#commits.get(name) === all) this.#commits.delete(name);
    };
    all.then(forget, forget);
  }
}
