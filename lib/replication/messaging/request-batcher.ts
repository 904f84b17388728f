/**
 * Batches requests per member. All requests made in one tick share a message, a response, a
 * deadline and a hedge timer. The response has one status byte per request, followed by extra data
 * for some of them. Under load dozens of requests share a message, which matters because a message
 * costs as much as handling one request.
 */

import { ByteReader, CodecError } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { pooledCopy } from '../../base/bytes.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import { PeerError } from '../../cluster/transport/transport.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';
import { timeoutForSize } from './deadlines.ts';
import type { OutboxMessage } from './outbox.ts';
import { callMember, Outbox } from './outbox.ts';
import type { TimeoutEntry, TimeoutListener, TimeoutQueue } from './timeout-queue.ts';

export interface RequestBatcherDeps extends PeerCallDeps {
  readonly background: AdmissionController;
  readonly hedge: TimeoutQueue;
}

/** The destination of a batch and the time at which it was created. */
export interface BatchTarget {
  readonly member: number;
  readonly atMs: number;
}

/** One request in a batch, with callbacks for its outcome. */
export interface BatchedRequest {
  /** Appends the request to the message. */
  writeTo(body: ByteWriter): void;
  /**
   * Receives the status code and reads any extra data from `extra`. The request may retain those
   * bytes.
   */
  onResponse(target: BatchTarget, code: number, extra: ByteReader): void;
  /** Called when the member is slower than usual. A response may still arrive. */
  onSlow(target: BatchTarget): void;
  /** Called when the request has failed. No response will follow. */
  onFailure(target: BatchTarget, error: unknown): void;
}

const initialBufferBytes = 1024;

export class RequestBatcher {
  readonly #outbox: Outbox<RequestBatch>;

  /** `kind` is a message type from `peer-messages.ts`. */
  constructor(deps: RequestBatcherDeps, kind: number) {
    this.#outbox = new Outbox(deps.transport, (member) => new RequestBatch(deps, member, kind));
  }

  /** `bytes` is the size of the request, if it may be large. */
  add(member: number, request: BatchedRequest, bytes = 0): void {
    this.#outbox.messageFor(member, bytes).add(request);
  }

  /** See `Outbox.flush`. */
  flush(): void {
    this.#outbox.flush();
  }
}

class RequestBatch implements BatchTarget, OutboxMessage, TimeoutListener {
  readonly member: number;
  readonly atMs: number;
  readonly #deps: RequestBatcherDeps;
  readonly #kind: number;
  readonly body: ByteWriter = new ByteWriter(initialBufferBytes);
  readonly #requests: BatchedRequest[] = [];
  #hedgeWait: TimeoutEntry | undefined;

  constructor(deps: RequestBatcherDeps, member: number, kind: number) {
    this.#kind = kind;
    this.#deps = deps;
    this.member = member;
    this.atMs = deps.system.clock.monotonicMs();
  }

  add(request: BatchedRequest): void {
    request.writeTo(this.body);
    this.#requests.push(request);
  }

  send(): void {
    const deps = this.#deps;
    const message = { kind: this.#kind, body: this.body.finish() };
    this.#hedgeWait = deps.hedge.add(this, this.atMs);
    callMember(deps, this.member, message, timeoutForSize(deps, message.body.length)).listen(
      (response) => this.#handleResponse(response),
      (error) => this.#fail(error),
    );
  }

  #fail(error: unknown): void {
    this.#hedgeWait?.cancel();
    for (const request of this.#requests) request.onFailure(this, error);
  }

  onTimeout(): void {
    const { hedge, ring, system, transport } = this.#deps;
    // While this node is busy, the delay is probably its own, and hedging would only add work.
    const waitedMs = transport.busy.unannouncedMs(this.atMs, system.clock.monotonicMs());
    if (waitedMs === 0 || !ring.isOverdue(this.member, waitedMs)) this.#hedgeWait = hedge.add(this);
    else for (const request of this.#requests) request.onSlow(this);
  }

  /** Copies the borrowed `response`, so that requests can retain parts of it. */
  #handleResponse(response: Buffer): void {
    this.#hedgeWait?.cancel();
    this.#deps.background.observe(this.#elapsedMs());
    const codes = pooledCopy(response);
    const codesEnd = Math.min(this.#requests.length, codes.length);
    const extra = new ByteReader('a batch response', codes, codesEnd, codes.length);
    let at = 0;
    try {
      for (; at < codesEnd; at += 1)
        this.#requests[at]?.onResponse(this, codes[at] as number, extra);
    } catch (error) {
      if (!(error instanceof CodecError)) throw error;
    }
    if (at === this.#requests.length) return;
    const unanswered = new PeerError('lost');
    for (; at < this.#requests.length; at += 1) this.#requests[at]?.onFailure(this, unanswered);
  }

  #elapsedMs(): number {
    return this.#deps.system.clock.monotonicMs() - this.atMs;
  }
}
