/**
 * Receives forwarded requests and submits them to this node's pipeline. They are executed or
 * refused here, and never forwarded again.
 */

import { ByteWriter } from '../../../base/byte-writer.ts';
import { emptyBytes, pooledCopy } from '../../../base/bytes.ts';
import { NotCoordinator, RedisError } from '../../../base/errors.ts';
import type { Listener, MaybePromise } from '../../../base/maybe-promise.ts';
import { addListener, Deferred, isPromise } from '../../../base/maybe-promise.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import type { InFlight } from '../../../cluster/leadership/in-flight.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import { maxTokenAgeMs } from '../../../cluster/transport/limits.ts';
import type { PeerRequest, Transport } from '../../../cluster/transport/transport.ts';
import { refusalText } from '../../../cluster/transport/transport.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { maxMessageBytes } from '../../messaging/outbox.ts';
import type { UpdateResult } from '../../operations/coordinator.ts';
import type { QuorumPolicy } from '../../operations/quorum-policy.ts';
import type { RequestIdentity } from '../../operations/request-identity.ts';
import { CommittedEarlier } from '../../operations/request-identity.ts';
import type { LeadershipView } from '../../quorum/deps.ts';
import type { TransactionTraits } from '../../transactions/transaction.ts';
import type {
  ForwardedIdentity,
  ForwardedKeyWrite,
  ForwardedRequest,
  ForwardedResult,
} from '../requests/forward-messages.ts';
import {
  decodeForwardedRequests,
  encodeUpdateResult,
  writeForwardedResult,
} from '../requests/forward-messages.ts';
import { KeyRequest } from '../requests/key-request.ts';
import { isResultError, type Submitter } from '../requests/write-request.ts';

export interface ForwardServiceDeps {
  readonly forwardedTransactions: InFlight;
  readonly leadership: LeadershipView;
  readonly replica: Replica;
  readonly ring: RingView;
  readonly system: System;
  readonly transport: Transport;
}

/** Executes encoded commands and returns their encoded reply. It may retain `commands`. */
export type RunCommands = (
  commands: Buffer,
  traits: TransactionTraits | undefined,
  deadlineMs?: number,
  policy?: QuorumPolicy,
) => MaybePromise<Buffer>;

const rejectedRetryMessage = 'UNCERTAIN the next coordinator cannot run the request';

export class ForwardService {
  readonly #deps: ForwardServiceDeps;
  readonly #pipeline: Submitter;
  readonly #runCommands: RunCommands;

  constructor(deps: ForwardServiceDeps, pipeline: Submitter, runCommands: RunCommands) {
    this.#deps = deps;
    this.#pipeline = pipeline;
    this.#runCommands = runCommands;
  }

  /** While this node is acquiring leadership or stepping down, the message waits for the outcome. */
  handle(message: PeerRequest): MaybePromise<Buffer> {
    const { forwardedTransactions, leadership, system, transport } = this.#deps;
    if (leadership.mayHaveBeenRetried(message.delayedMs)) throw new NotCoordinator();
    const requests = decodeForwardedRequests(pooledCopy(message.body));
    if (requests.length === 0) return emptyBytes;
    const sentAtMs = system.clock.monotonicMs() - Math.max(0, message.ageMs - maxTokenAgeMs);
    const earliestMs = system.clock.monotonicMs() - message.ageMs;
    const submitAll = (): MaybePromise<Buffer> => {
      const results = new ResultStream(transport, message, requests.length);
      const nowMs = system.clock.monotonicMs();
      for (let index = 0; index < requests.length; index += 1) {
        const request = requests[index] as ForwardedRequest;
        const listener = new ResultListener(results, index, request);
        try {
          const identity = request.identity && toLocalTime(request.identity, earliestMs);
          const result = this.#submit(request, sentAtMs + request.timeoutMs, nowMs, identity);
          if (isPromise(result)) addListener(result, listener);
          else listener.onValue(result);
        } catch (error) {
          // A retry that fails before the receipt lookup may have committed on an earlier attempt.
          const isInDoubt = (request.identity?.attempt ?? 0) > 0 && isResultError(error);
          listener.onError(isInDoubt ? new RedisError(rejectedRetryMessage) : error);
        }
      }
      return forwardedTransactions.track(results.last);
    };
    return leadership.isServing ? submitAll() : leadership.run(submitAll);
  }

  #submit(
    forwarded: ForwardedRequest,
    deadlineMs: number,
    nowMs: number,
    identity: RequestIdentity | undefined,
  ): MaybePromise<Buffer | UpdateResult> {
    const { replica, ring, transport } = this.#deps;
    // The sender has reported a timeout by now, and its client may have made later writes.
    if (transport.busy.cutoffMs(nowMs) > deadlineMs)
      throw new RedisError('CLUSTERDOWN the request timed out before it could start');
    if ('commands' in forwarded) {
      const traits = identity ? { ...forwarded.traits, identity } : forwarded.traits;
      return this.#runCommands(forwarded.commands, traits, deadlineMs, forwarded.policy);
    }
    const { recordKey, write, w, r, skipsLease } = forwarded;
    if (forwarded.layout < ring.oldest) throw new NotCoordinator();
    replica.observeFlush(recordKey.db, forwarded.flushTimestamp);
    const request = new KeyRequest('peer', recordKey, write, w, r);
    request.skipsLease = skipsLease;
    request.policy = forwarded.policy;
    request.identity = identity;
    request.deadlineMs = deadlineMs;
    return this.#pipeline.submit(request);
  }
}

function toLocalTime(
  { origin, sequence, attempt, layout, followsBy, ageMs }: ForwardedIdentity,
  messageAtMs: number,
): RequestIdentity {
  return { origin, sequence, attempt, layout, followsBy, sentAtMs: messageAtMs - ageMs };
}

class ResultListener implements Listener<Buffer | UpdateResult> {
  readonly #results: ResultStream;
  readonly #index: number;
  readonly #write: ForwardedKeyWrite | undefined;

  constructor(results: ResultStream, index: number, request: ForwardedRequest) {
    this.#results = results;
    this.#index = index;
    this.#write = 'write' in request ? request.write : undefined;
  }

  onValue(value: Buffer | UpdateResult): void {
    const write = this.#write;
    const bytes = write ? encodeUpdateResult(write, value as UpdateResult) : (value as Buffer);
    this.#results.add({ index: this.#index, isError: false, bytes });
  }

  onError(error: unknown): void {
    const text = refusalText(error);
    if (error instanceof CommittedEarlier)
      this.#results.add({ index: this.#index, isError: false, bytes: error.result });
    else if (text === undefined) this.#results.last.reject(error);
    else this.#results.add({ index: this.#index, isError: true, bytes: Buffer.from(text) });
  }
}

const initialBufferBytes = 256;

/** Sends the results of one message. Those that complete in the same tick share a reply. */
class ResultStream {
  /** The final reply. */
  readonly last: Deferred<Buffer> = new Deferred<Buffer>();
  readonly #transport: Transport;
  readonly #message: PeerRequest;
  #remaining: number;
  #unsent: ByteWriter | undefined;

  constructor(transport: Transport, message: PeerRequest, count: number) {
    this.#transport = transport;
    this.#message = message;
    this.#remaining = count;
  }

  add(result: ForwardedResult): void {
    this.#remaining -= 1;
    if ((this.#unsent?.length ?? 0) + result.bytes.length > maxMessageBytes) this.#sendPart();
    if (this.#unsent === undefined && this.#remaining > 0)
      this.#transport.beforeFlush(() => this.#sendPart());
    const writer = this.#unsent ?? new ByteWriter(initialBufferBytes + result.bytes.length);
    writeForwardedResult(writer, result);
    this.#unsent = this.#remaining > 0 ? writer : undefined;
    if (this.#remaining === 0) this.last.resolve(writer.finish());
  }

  #sendPart(): void {
    if (this.#unsent !== undefined) this.#message.sendPart(this.#unsent.finish());
    this.#unsent = undefined;
  }
}
