/**
 * Queues calls while a link is reconnecting or waiting for a new clock token. A call that fails in
 * this queue has definitely not reached the peer.
 */

import { pooledCopy } from '../../base/bytes.ts';
import { Deferred } from '../../base/maybe-promise.ts';
import type { Clock } from '../../base/runtime/interfaces.ts';
import { maxPendingCalls } from './limits.ts';
import { maxCopiedBodyBytes } from './peer-frames.ts';
import { type PartListener, PeerError, type PeerErrorCode } from './transport.ts';

interface UnsentCall {
  readonly kind: number;
  readonly body: Buffer;
  readonly queuedAtMs: number;
  readonly deadlineAtMs: number;
  readonly onPart: PartListener | undefined;
  readonly reply: Deferred<Buffer>;
}

export class UnsentCalls {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #calls: UnsentCall[] = [];

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** How long the oldest call has waited. */
  get waitedMs(): number {
    const [oldest] = this.#calls;
    return oldest === undefined ? 0 : this.#clock.monotonicMs() - oldest.queuedAtMs;
  }

  add(
    kind: number,
    body: Buffer,
    deadlineAtMs: number,
    onPart: PartListener | undefined,
  ): Deferred<Buffer> {
    const reply = new Deferred<Buffer>();
    if (this.#calls.length < maxPendingCalls) {
      const queuedAtMs = this.#clock.monotonicMs();
      // A link copies a short body at once, so a borrowed one must be safe here too.
      const kept = body.length <= maxCopiedBodyBytes ? pooledCopy(body) : body;
      this.#calls.push({ kind, body: kept, queuedAtMs, deadlineAtMs, onPart, reply });
    } else reply.reject(new PeerError('overloaded'));
    return reply;
  }

  /** Fails the overdue calls and returns the earliest remaining deadline. */
  expire(nowMs: number): number {
    const due = this.#calls.filter(({ deadlineAtMs }) => deadlineAtMs <= nowMs);
    this.#calls = this.#calls.filter(({ deadlineAtMs }) => deadlineAtMs > nowMs);
    failAll(due, 'unreachable');
    return this.#calls.reduce(
      (earliestAtMs, { deadlineAtMs }) => Math.min(earliestAtMs, deadlineAtMs),
      Number.POSITIVE_INFINITY,
    );
  }

  /** Sends all queued calls through `call`, which behaves like `Dialler.call`. */
  send(
    call: (
      kind: number,
      body: Buffer,
      deadlineAtMs: number,
      onPart: PartListener | undefined,
    ) => Deferred<Buffer>,
  ): void {
    for (const { kind, body, deadlineAtMs, onPart, reply } of this.#take()) {
      reply.resolveWith(() => call(kind, body, deadlineAtMs, onPart));
    }
  }

  drop(): void {
    failAll(this.#take(), 'unreachable');
  }

  #take(): readonly UnsentCall[] {
    const calls = this.#calls;
    this.#calls = [];
    return calls;
  }
}

function failAll(calls: readonly UnsentCall[], code: PeerErrorCode): void {
  for (const { reply } of calls) reply.reject(new PeerError(code));
}
