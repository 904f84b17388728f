/** Coordinates the writes that other nodes forward (`forward.ts`). */
import { NotCoordinator, RedisError } from '../../../base/errors.ts';
import {
  andThen,
  Deferred,
  type MaybePromise,
  runWithCallbacks,
} from '../../../base/maybe-promise.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import type { InFlight } from '../../../cluster/leadership/in-flight.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { PeerRequest } from '../../../cluster/transport/transport.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { copyPutRequest, copyUpdate } from '../common/borrowed.ts';
import type { UpdateResult } from '../common/coordinator.ts';
import { requestExpiredMessage, withStartDeadline } from '../common/deadlines.ts';
import type { LeadershipView } from '../common/deps.ts';
import { rejectStaleLayout } from '../common/message-header.ts';
import { rejectUnlessCoordinator } from '../common/routes.ts';
import type { SlotLocks } from '../common/slot-locks.ts';
import { isBlindSet } from '../common/update-core.ts';
import { decodeForward, encodeUpdateResult, encodeVersionVector } from './forward-messages.ts';
import type { WriteCoordinator } from './write-coordinator.ts';

export interface ForwardServiceDeps {
  readonly catchUp: (member: number) => MaybePromise<void>;
  readonly replica: Replica;
  readonly ring: RingView;
  readonly leadership: LeadershipView;
  readonly system: System;
  readonly inFlight: InFlight;
}
type ForwardRequest = ReturnType<typeof decodeForward>;

/**
 * Allowed error in the measured age of a request, whose clock token may be one ping interval old.
 */
const tokenAgeMs = 300;

export class ForwardService {
  readonly #deps: ForwardServiceDeps;
  readonly #here: WriteCoordinator;
  readonly #locks: SlotLocks;

  /** Forwarded writes wait on `locks`, so they cannot interleave with a local EXEC. */
  constructor(deps: ForwardServiceDeps, here: WriteCoordinator, locks: SlotLocks) {
    this.#deps = deps;
    this.#here = here;
    this.#locks = locks;
  }

  /**
   * Executes or rejects a forwarded write; it is never forwarded again. An expired request is
   * rejected because its sender has given up. For a batch, `body` is one of the writes in the
   * message.
   */
  execute(message: PeerRequest, body: Buffer = message.body): MaybePromise<Buffer> {
    const { from, ageMs } = message;
    const request = decodeForward(body);
    const { options } = request;
    if (ageMs > options.timeoutMs + tokenAgeMs) throw new RedisError(requestExpiredMessage);
    const { ring, catchUp, replica, leadership } = this.#deps;
    rejectUnlessCoordinator(this.#deps, message);
    rejectStaleLayout(request, ring.oldest);
    replica.observeFlush(request.recordKey.db, request.flushTimestamp);
    const isAhead = request.layout > ring.oldest;
    if (this.#locks.noneLocked && leadership.isServing && !isAhead)
      return this.#coordinate(request);
    const execute = this.#inTurn(decodeForward(Buffer.from(body)));
    if (!isAhead) return execute();
    const caughtUp = new Deferred<void>();
    const refusal = new RedisError(
      'CLUSTERDOWN failed to fetch the ring layout used by the request; nothing was written',
    );
    runWithCallbacks(
      () => catchUp(ring.numberOf(from) ?? ring.self),
      () => caughtUp.resolve(),
      () => caughtUp.reject(refusal),
    );
    return caughtUp.then(execute);
  }

  /**
   * Returns a function that executes the request once its slot is unlocked and this node is
   * coordinating. The request is rejected if this node stalled or stepped down meanwhile, because
   * it may have been retried elsewhere.
   */
  #inTurn(request: ForwardRequest): () => MaybePromise<Buffer> {
    const { recordKey, options } = request;
    const { system, leadership } = this.#deps;
    const cameAtMs = system.clock.monotonicMs();
    const execute = withStartDeadline(system, options.timeoutMs, () => {
      if (leadership.lostLeadershipSince(cameAtMs)) throw new NotCoordinator();
      return this.#coordinate(request);
    });
    return () =>
      this.#locks.whenUnlocked(recordKey.slot, () => leadership.run(execute, recordKey.slot));
  }

  #coordinate(request: ForwardRequest): MaybePromise<Buffer> {
    rejectStaleLayout(request, this.#deps.ring.oldest);
    return this.#deps.inFlight.track(this.#decide(request));
  }

  #decide({ recordKey, options, write }: ForwardRequest): MaybePromise<Buffer> {
    if (write.op === 'put') {
      const request = copyPutRequest(write.request);
      return andThen(this.#here.put(recordKey, request, options), encodeVersionVector);
    }
    const { update, context } = write;
    const plain = context === undefined && isBlindSet(update);
    const written =
      (plain ? this.#here.overwrite(recordKey, update, options.w) : undefined) ??
      this.#here.update(recordKey, copyUpdate(update), options, context);
    return andThen(written, plain ? encodePlainResult : encodeUpdateResult);
  }
}

function encodePlainResult({ applied, before, vv }: UpdateResult): Buffer {
  return encodeUpdateResult({ applied, before, after: undefined, vv });
}
