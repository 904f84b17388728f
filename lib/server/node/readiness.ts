/**
 * Determines whether the node can serve clients. PING, `serving` in INFO and the health probes all
 * rely on this class.
 */
import { StoreError } from '../../base/errors.ts';
import type { Clock } from '../../base/runtime/interfaces.ts';
import { toErrorReply } from '../../commands/protocol/errors.ts';
import { tooFewReplicasError } from '../../replication/quorum/quorum-errors.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Coordination } from './coordination.ts';

/** Maximum time after startup for which an unreachable member delays this node's readiness. */
const peerConnectTimeoutMs = 10_000;

export class Readiness {
  readonly #coordination: Coordination;
  readonly #store: Pick<Store, 'state'>;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #startedAtMs: number;
  #hasConnected = false;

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

  /**
   * The error that all requests, or all writes, currently fail with. Undefined if there is no
   * outage.
   */
  get outage(): string | undefined {
    const { servingGuard, isMultiNode, members, operations } = this.#coordination;
    const refusal = servingGuard.current ?? this.#coordination.regions?.refusal;
    if (refusal !== undefined) return refusal.text;
    if (!isMultiNode) {
      return this.#store.state === 'fenced'
        ? toErrorReply(new StoreError('fenced')).text
        : undefined;
    }
    const { r, w } = operations.coordinator.quorum(0);
    const needed = Math.max(r, w);
    const reachable = members.active.filter((member) => members.acceptsWrites(member)).length;
    return reachable >= needed ? undefined : tooFewReplicasError(needed, reachable).message;
  }

  /**
   * True if there is no outage and the node has reconnected with all live members since startup. A
   * rolling restart can then proceed to the next node.
   */
  get isServing(): boolean {
    return this.notReadyReason === undefined;
  }

  /** Why `isServing` is false; undefined if it is true. */
  get notReadyReason(): string | undefined {
    this.#hasConnected ||=
      this.#coordination.isFullyConnected ||
      this.#clock.monotonicMs() - this.#startedAtMs >= peerConnectTimeoutMs;
    return this.outage ?? (this.#hasConnected ? undefined : 'connecting to the other members');
  }
}
