/**
 * Whether this node serves its clients: the one answer behind PING, `serving` in INFO, and whatever
 * else asks for its health.
 */
import { StoreError } from '../../base/errors.ts';
import type { Clock } from '../../base/runtime/ports.ts';
import { errorReply } from '../../commands/protocol/errors.ts';
import { tooFew } from '../../replication/coordinator/common/unanswered.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Coordination } from './coordination.ts';

/** A member that cannot be reached for so long does not keep the others from serving. */
const findingMs = 10_000;

export class Readiness {
  readonly #coordination: Coordination;
  readonly #store: Pick<Store, 'state'>;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #startedAtMs: number;
  #isFound = false;

  constructor(
    coordination: Coordination,
    store: Pick<Store, 'state'>,
    clock: Pick<Clock, 'monotonicMs'>,
  ) {
    this.#coordination = coordination;
    this.#store = store;
    this.#clock = clock;
    this.#startedAtMs = clock.monotonicMs();
  }

  /** The error that every request, or every write, gets; undefined: they are served. */
  get outage(): string | undefined {
    const { refusals, severalMembers, members, operations } = this.#coordination;
    const refusal = refusals.current;
    if (refusal !== undefined) return refusal.text;
    if (!severalMembers) {
      return this.#store.state === 'fenced' ? errorReply(new StoreError('fenced')).text : undefined;
    }
    const { r, w } = operations.coordinator.quorum(0);
    const needed = Math.max(r, w);
    const there = members.active.filter((member) => members.takesWrites(member)).length;
    return there >= needed ? undefined : tooFew(needed, there).message;
  }

  /**
   * After a start also: the members that are up have found this node again, and it them, so that
   * the next one may be restarted.
   */
  get isServing(): boolean {
    return this.notReadyReason === undefined;
  }

  /** Why `isServing` is false; undefined if it is true. */
  get notReadyReason(): string | undefined {
    this.#isFound ||=
      this.#coordination.isFound || this.#clock.monotonicMs() - this.#startedAtMs >= findingMs;
    return this.outage ?? (this.#isFound ? undefined : 'connecting to the other members');
  }
}
