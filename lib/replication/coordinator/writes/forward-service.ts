/** Coordinates the writes that other nodes forward (`forward.ts`). */
import { NotCoordinator, RedisError } from '../../../base/errors.ts';
import { andThen, Deferred, type MaybePromise, runWithCallbacks } from '../../../base/later.ts';
import type { System } from '../../../base/runtime/ports.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { InFlight } from '../../../cluster/leadership/under-way.ts';
import type { PeerRequest } from '../../../cluster/transport/transport.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { ownRequest, ownUpdate } from '../common/borrowed.ts';
import type { UpdateResult } from '../common/coordinator.ts';
import { tooLate, whileAwaited } from '../common/deadlines.ts';
import type { Gates } from '../common/gates.ts';
import { refuseStale } from '../common/heads.ts';
import type { LeadershipView } from '../common/parts.ts';
import { refuseElsewhere } from '../common/routes.ts';
import { readsNothing } from '../common/update-core.ts';
import { decodeForward, encodeUpdateResult, encodeVersionVector } from './forward-messages.ts';
import type { WriteCoordinator } from './write-coordinator.ts';

export interface ForwardServiceDeps {
  readonly catchUp: (member: number) => MaybePromise<void>;
  readonly replica: Replica;
  readonly ring: RingView;
  readonly leadership: LeadershipView;
  readonly system: System;
  readonly underWay: InFlight;
}
type ForwardRequest = ReturnType<typeof decodeForward>;

/**
 * Allowed error in the measured age of a request, whose clock token may be one ping interval old.
 */
const tokenAgeMs = 300;

export class ForwardService {
  readonly #parts: ForwardServiceDeps;
  readonly #here: WriteCoordinator;
  readonly #gates: Gates;

  /** Forwarded writes wait on `locks`, so they cannot interleave with a local EXEC. */
  constructor(parts: ForwardServiceDeps, here: WriteCoordinator, gates: Gates) {
    this.#parts = parts;
    this.#here = here;
    this.#gates = gates;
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
    if (ageMs > options.timeoutMs + tokenAgeMs) throw new RedisError(tooLate);
    const { ring, catchUp, replica, leadership: succession } = this.#parts;
    refuseElsewhere(this.#parts, message);
    refuseStale(request, ring.oldest);
    replica.observeFlush(request.place.db, request.flushStamp);
    const isAhead = request.layout > ring.oldest;
    if (this.#gates.areOpen && succession.isServing && !isAhead) return this.#coordinate(request);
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
    const { place, options } = request;
    const { system, leadership: succession } = this.#parts;
    const cameAtMs = system.clock.monotonicMs();
    const execute = whileAwaited(system, options.timeoutMs, () => {
      if (succession.lostLeadershipSince(cameAtMs)) throw new NotCoordinator();
      return this.#coordinate(request);
    });
    return () => this.#gates.pass(place.slot, () => succession.run(execute, place.slot));
  }

  #coordinate(request: ForwardRequest): MaybePromise<Buffer> {
    refuseStale(request, this.#parts.ring.oldest);
    return this.#parts.underWay.track(this.#decide(request));
  }

  #decide({ place, options, what }: ForwardRequest): MaybePromise<Buffer> {
    if (what.op === 'put') {
      const request = ownRequest(what.request);
      return andThen(this.#here.put(place, request, options), encodeVersionVector);
    }
    const { update, context } = what;
    const plain = context === undefined && readsNothing(update);
    const written =
      (plain ? this.#here.overwrite(place, update, options.w) : undefined) ??
      this.#here.update(place, ownUpdate(update), options, context);
    return andThen(written, plain ? encodePlainResult : encodeUpdateResult);
  }
}

function encodePlainResult({ applied, before, vv }: UpdateResult): Buffer {
  return encodeUpdateResult({ applied, before, after: undefined, vv });
}
