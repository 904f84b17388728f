/**
 * The part that all quorum reads share: asking enough owners. A query chooses the nearest ones, asks
 * another when one is slow (a hedged request), and replaces one that fails. Its subclass sends the
 * requests and interprets the responses.
 */

import type { System } from '../../base/runtime/interfaces.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { BatchTarget } from '../messaging/request-batcher.ts';
import type { TimeoutEntry, TimeoutListener, TimeoutQueue } from '../messaging/timeout-queue.ts';

export interface OwnerQueryDeps {
  readonly deadline: TimeoutQueue;
  readonly hedge: TimeoutQueue;
  readonly ring: RingView;
  readonly system: System;
}

export interface QueryTargets {
  /** The members to ask, nearest first. This node is the nearest if it is one of them. */
  readonly owners: readonly number[];
  /** The members to ask once no owner is left. */
  readonly spares?: readonly number[] | undefined;
  readonly needed: number;
  /** A member whose response is always awaited, unless it fails or is down. */
  readonly source?: number | undefined;
}

const noMembers: readonly number[] = [];

export abstract class OwnerQuery implements TimeoutListener {
  protected readonly owners: readonly number[];
  protected readonly spares: readonly number[];
  protected readonly needed: number;
  protected readonly source: number | undefined;
  /** The version of the layout from which the members were taken. */
  protected readonly layout: number;
  readonly #deps: OwnerQueryDeps;
  readonly #asked: number[] = [];
  readonly #outstanding: number[] = [];
  /** Slow members for which another one has been asked. */
  #hedged = noMembers;
  #hedgeTimer: TimeoutEntry | undefined;
  #hedgeSinceMs = 0;
  #deadline: TimeoutEntry | undefined;
  #isEnded = false;

  constructor(deps: OwnerQueryDeps, { owners, spares = noMembers, needed, source }: QueryTargets) {
    this.#deps = deps;
    this.owners = owners;
    this.spares = spares;
    this.needed = needed;
    this.source = source !== undefined && deps.ring.isDown(source) ? undefined : source;
    this.layout = deps.ring.readLayout.version;
  }

  /** Sends the request. Its end must be reported with `markAnswered` or `failOver`. */
  protected abstract ask(member: number): void;
  /** Returns the number of responses that count toward `needed`. */
  protected abstract countResponses(): number;
  /** Called when another member should be asked, but none is left. Requests may be outstanding. */
  protected abstract onNoMemberLeft(): void;

  /** Returns false to rule out a member. */
  protected mayAsk(_member: number): boolean {
    return true;
  }

  /** True if `onNoMemberLeft` can turn to nodes that this query does not ask. */
  protected hasOtherSources(): boolean {
    return false;
  }

  protected isEnded(): boolean {
    return this.#isEnded;
  }

  /** After this, no further member is asked. */
  protected end(): void {
    this.#isEnded = true;
    this.#hedgeTimer?.cancel();
    this.#deadline?.cancel();
  }

  /**
   * Limits the whole query to the request timeout, counted from `sinceMs`. Each of its messages has a
   * timeout of its own, so this is needed only if they are not all sent at that time.
   */
  protected startDeadline(sinceMs: number): void {
    if (this.#isEnded) return;
    this.#deadline ??= this.#deps.deadline.add({ onTimeout: () => this.onDeadline() }, sinceMs);
  }

  protected onDeadline(): void {
    this.onNoMemberLeft();
  }

  protected isWaiting(): boolean {
    return this.#outstanding.length > 0;
  }

  protected countOutstanding(): number {
    return this.#outstanding.length;
  }

  protected awaitsSource(): boolean {
    return this.source !== undefined && this.#outstanding.includes(this.source);
  }

  protected hasQuorum(): boolean {
    return this.countResponses() >= this.needed && !this.awaitsSource();
  }

  /** Asks members until the responses and the outstanding requests add up to `needed`. */
  protected askEnough(): void {
    while (
      !this.#isEnded &&
      (this.#lacksSource() || this.countResponses() + this.#outstanding.length < this.needed)
    ) {
      if (this.askNext()) continue;
      this.onNoMemberLeft();
      return;
    }
  }

  /** Asks this node first, then `source`, then the nearest. Returns false if no member is left. */
  protected askNext(): boolean {
    const member = this.#choose();
    if (member === undefined) return false;
    this.#asked.push(member);
    this.#outstanding.push(member);
    this.ask(member);
    return true;
  }

  /** Records a further request to a member that has answered. */
  protected markOutstanding(member: number): void {
    this.#outstanding.push(member);
  }

  /** Returns false if no request to the member was outstanding. */
  protected markAnswered(member: number): boolean {
    const at = this.#outstanding.indexOf(member);
    if (at < 0) return false;
    const last = this.#outstanding.pop() as number;
    if (at < this.#outstanding.length) this.#outstanding[at] = last;
    return true;
  }

  /** Replaces a member whose request has failed. */
  protected failOver(member: number): void {
    if (this.markAnswered(member)) this.askEnough();
  }

  /** Asks one more member in addition to a slow one. Batched requests are told when one is slow. */
  onSlow({ member }: Pick<BatchTarget, 'member'>): void {
    if (this.#isEnded || this.#hedged.includes(member)) return;
    this.#hedged = [...this.#hedged, member];
    if (this.askNext()) return;
    // If the members asked in addition are slow as well, starting over would only add to their load.
    const hasHedged = this.countResponses() + this.#outstanding.length > this.needed;
    if (!hasHedged || this.hasOtherSources()) this.onNoMemberLeft();
  }

  /** Watches for slow members, for requests that are not batched. `sinceMs` is the query's start. */
  protected startHedging(sinceMs: number): void {
    if (this.#isEnded) return;
    this.#hedgeSinceMs = sinceMs;
    this.#hedgeTimer = this.#deps.hedge.add(this, sinceMs);
  }

  /** The threshold is relative to normal latency, because in a busy ring all members are slow. */
  onTimeout(): void {
    const { hedge, ring, system } = this.#deps;
    const waitedMs = system.clock.monotonicMs() - this.#hedgeSinceMs;
    const isOverdue = this.#outstanding.some((member) => ring.isOverdue(member, waitedMs));
    if (isOverdue && !this.askNext()) return;
    if (!this.#isEnded) this.#hedgeTimer = hedge.add(this);
  }

  #lacksSource(): boolean {
    return this.source !== undefined && !this.#asked.includes(this.source);
  }

  #choose(): number | undefined {
    const { ring } = this.#deps;
    const isSelfNext = this.#asked.length === 0 && this.owners.includes(ring.self);
    if (!isSelfNext && this.#lacksSource()) return this.source;
    const member = ring.nearest(this.owners, this.#asked) ?? ring.nearest(this.spares, this.#asked);
    return member !== undefined && this.mayAsk(member) ? member : undefined;
  }
}
