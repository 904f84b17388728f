/**
 * Forwards batches of commands to the coordinator of their keys, and executes the batches that
 * other nodes forward.
 */
import type { RedisError } from '../../base/errors.ts';
import { Deferred, type MaybePromise, runWithCallbacks } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { InFlight } from '../../cluster/leadership/in-flight.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import { PeerError, type PeerId } from '../../cluster/transport/transport.ts';
import { withStartDeadline } from '../../replication/coordinator/common/deadlines.ts';
import type {
  LeadershipView,
  OperationSettings,
} from '../../replication/coordinator/common/deps.ts';
import type { OperationCounts } from '../../replication/coordinator/common/operation-counts.ts';
import { coordinatorKinds } from '../../replication/coordinator/common/peer-kinds.ts';
import { NoResponseError } from '../../replication/coordinator/common/quorum-errors.ts';
import { rejectUnlessCoordinator } from '../../replication/coordinator/common/routes.ts';
import type { RingComponents } from './ring-components.ts';

interface BatchForwarderDeps extends Pick<RingComponents, 'forwardedTransactions'> {
  readonly catchUp: (member: number) => MaybePromise<void>;
  readonly counts: OperationCounts;
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
  readonly leadership: LeadershipView;
  readonly system: System;
  readonly transport: Transport;
  readonly inFlight: InFlight;
}

/**
 * A batch is allowed this many request timeouts, because its commands run sequentially if they
 * share a key.
 */
const batchTimeoutFactor = 4;

export class BatchForwarder {
  readonly #deps: BatchForwarderDeps;

  constructor(deps: BatchForwarderDeps) {
    this.#deps = deps;
  }

  send(peer: PeerId, body: Buffer): MaybePromise<Buffer> {
    const { transport, counts } = this.#deps;
    counts.forwards += 1;
    const reply = transport
      .call(peer, coordinatorKinds.forwardCommands, body, this.#batchTimeoutMs())
      .then(undefined, (error: unknown) => {
        if (!(error instanceof PeerError)) throw error;
        if (error.code === 'refused') return this.#onRejected(peer, error.toRedisError());
        throw new NoResponseError(error, 'no reply from the coordinator of these keys');
      });
    return this.#inFlightTracker().trackForwarded(reply);
  }

  /**
   * Passes on a peer's rejection. A peer that is no longer the coordinator may have a newer layout,
   * which is fetched first so that a retry is routed correctly.
   */
  #onRejected(peer: PeerId, refusal: RedisError): MaybePromise<Buffer> {
    const { ring, catchUp } = this.#deps;
    const member = ring.numberOf(peer);
    if (refusal.code !== 'not-coordinator' || member === undefined) throw refusal;
    const reply = new Deferred<Buffer>();
    const refuse = (): void => reply.reject(refusal);
    runWithCallbacks(() => catchUp(member), refuse, refuse);
    return reply;
  }

  /**
   * Starts executing batches forwarded by peers. `checkPeer` throws if the sender's requests must
   * be rejected.
   */
  serve(run: (batch: Buffer) => MaybePromise<Buffer>, checkPeer: (from: PeerId) => void): void {
    const { transport, leadership, system } = this.#deps;
    transport.handle(coordinatorKinds.forwardCommands, (message) => {
      const { from, body } = message;
      checkPeer(from);
      rejectUnlessCoordinator(this.#deps, message);
      if (leadership.isServing) return this.#inFlightTracker().track(run(body));
      const batch = Buffer.from(body);
      const begin = (): MaybePromise<Buffer> => this.#inFlightTracker().track(run(batch));
      return leadership.run(withStartDeadline(system, this.#batchTimeoutMs(), begin));
    });
  }

  /** Returns how long the sender of a batch waits for the reply. */
  #batchTimeoutMs(): number {
    return this.#deps.settings().timeoutMs * batchTimeoutFactor;
  }

  /**
   * Returns the tracker for in-flight batches. If a member lacks support for transactions, a batch
   * depends on its sender's routing and is tracked as an ordinary write.
   */
  #inFlightTracker(): InFlight {
    const { ring, forwardedTransactions, inFlight } = this.#deps;
    return ring.allSupport('transactions') ? forwardedTransactions : inFlight;
  }
}
