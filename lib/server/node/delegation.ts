/**
 * Forwards batches of commands to the coordinator of their keys, and executes the batches that
 * other nodes forward.
 */
import type { RedisError } from '../../base/errors.ts';
import { Deferred, type MaybePromise, runWithCallbacks } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { InFlight } from '../../cluster/leadership/under-way.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import { PeerError, type PeerId } from '../../cluster/transport/transport.ts';
import { withStartDeadline } from '../../replication/coordinator/common/deadlines.ts';
import type { OperationCounts } from '../../replication/coordinator/common/operation-counts.ts';
import type {
  LeadershipView,
  OperationSettings,
} from '../../replication/coordinator/common/parts.ts';
import { coordinatorKinds } from '../../replication/coordinator/common/peer-kinds.ts';
import { rejectUnlessCoordinator } from '../../replication/coordinator/common/routes.ts';
import { NoResponseError } from '../../replication/coordinator/common/unanswered.ts';
import type { RingParts } from './ring-parts.ts';

interface Needed extends Pick<RingParts, 'sentUnits'> {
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
const roundsOfBatch = 4;

export class Delegation {
  readonly #parts: Needed;

  constructor(parts: Needed) {
    this.#parts = parts;
  }

  send(peer: PeerId, body: Buffer): MaybePromise<Buffer> {
    const { transport, counts } = this.#parts;
    counts.forwards += 1;
    const answer = transport
      .call(peer, coordinatorKinds.forwardCommands, body, this.#awaitedMs())
      .then(undefined, (error: unknown) => {
        if (!(error instanceof PeerError)) throw error;
        if (error.code === 'refused') return this.#refused(peer, error.toRedisError());
        throw new NoResponseError(error, 'no reply from the coordinator of these keys');
      });
    return this.#begun().trackForwarded(answer);
  }

  /**
   * Passes on a peer's rejection. A peer that is no longer the coordinator may have a newer layout,
   * which is fetched first so that a retry is routed correctly.
   */
  #refused(peer: PeerId, refusal: RedisError): MaybePromise<Buffer> {
    const { ring, catchUp } = this.#parts;
    const member = ring.numberOf(peer);
    if (refusal.code !== 'not-coordinator' || member === undefined) throw refusal;
    const answer = new Deferred<Buffer>();
    const refuse = (): void => answer.reject(refusal);
    runWithCallbacks(() => catchUp(member), refuse, refuse);
    return answer;
  }

  /**
   * Starts executing batches forwarded by peers. `checkPeer` throws if the sender's requests must
   * be rejected.
   */
  serve(run: (batch: Buffer) => MaybePromise<Buffer>, refuse: (from: PeerId) => void): void {
    const { transport, leadership: succession, system } = this.#parts;
    transport.handle(coordinatorKinds.forwardCommands, (message) => {
      const { from, body } = message;
      refuse(from);
      rejectUnlessCoordinator(this.#parts, message);
      if (succession.isServing) return this.#begun().track(run(body));
      const batch = Buffer.from(body);
      const begin = (): MaybePromise<Buffer> => this.#begun().track(run(batch));
      return succession.run(withStartDeadline(system, this.#awaitedMs(), begin));
    });
  }

  /** Returns how long the sender of a batch waits for the reply. */
  #awaitedMs(): number {
    return this.#parts.settings().timeoutMs * roundsOfBatch;
  }

  /**
   * Returns the tracker for in-flight batches. If a member lacks support for transactions, a batch
   * depends on its sender's routing and is tracked as an ordinary write.
   */
  #begun(): InFlight {
    const { ring, sentUnits, inFlight: underWay } = this.#parts;
    return ring.allSupport('units') ? sentUnits : underWay;
  }
}
