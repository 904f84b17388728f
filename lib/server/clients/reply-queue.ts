/**
 * Keeps a connection's replies in request order, although they may complete in any order. A request
 * that cannot complete immediately reserves a `PendingReply`. An immediate reply is encoded
 * directly into the output if nothing is pending, and otherwise behind the last pending reply.
 *
 * Invariant: the output can always be sent, and precedes all bytes held by pending replies.
 */

import Denque from 'denque';
import type { Listener } from '../../base/maybe-promise.ts';
import type { Reply, StreamedReply } from '../../redis/resp/reply.ts';
import { type OutputPages, type Protocol, ReplyWriter } from '../../redis/resp/resp-writer.ts';
import type { ReplyEstimate } from './byte-window.ts';

/** The connection that the replies belong to. */
export interface ReplyReceiver {
  /** Called when the value of a pending reply is available. */
  complete(pending: PendingReply, reply: Reply): void;
  /** Called when an internal error (a bug) prevents the reply. */
  onInternalError(error: unknown): void;
}

/**
 * A placeholder for the reply to an in-flight request, plus the encoded replies queued directly
 * behind it.
 */
export class PendingReply implements Listener<Reply> {
  ready = false;
  /** See `ByteWindow`. */
  reservedBytes = 0;
  estimate: ReplyEstimate | undefined;
  /** A reply that waits until all earlier ones have been sent. */
  streamed: StreamedReply | undefined;
  encoded: ReplyWriter | undefined;
  following: ReplyWriter | undefined;
  readonly #receiver: ReplyReceiver;

  constructor(receiver: ReplyReceiver) {
    this.#receiver = receiver;
  }

  onValue(reply: Reply): void {
    this.#receiver.complete(this, reply);
  }

  onError(error: unknown): void {
    this.#receiver.onInternalError(error);
  }
}

export class ReplyQueue {
  readonly #pages: OutputPages;
  readonly #output: ReplyWriter;
  readonly #pending = new Denque<PendingReply>();
  #waitingBytes = 0;
  #reserved = 0;

  constructor(pages: OutputPages) {
    this.#pages = pages;
    this.#output = new ReplyWriter(pages);
  }

  /**
   * Number of pending replies, including completed ones that are queued behind an incomplete one.
   */
  get pendingCount(): number {
    return this.#pending.length;
  }

  get first(): PendingReply | undefined {
    return this.#pending.peekFront();
  }

  /** Total number of pending replies reserved since the connection was opened. */
  get reserved(): number {
    return this.#reserved;
  }

  get readyBytes(): number {
    return this.#output.bytes;
  }

  /** See `ReplyWriter`. */
  get hasBacklog(): boolean {
    return this.#output.hasBacklog;
  }

  get hasOverflowed(): boolean {
    return this.#output.hasOverflowed;
  }

  /** Number of encoded bytes that are queued behind an incomplete reply. */
  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  /** Appends a reply that is available immediately. */
  add(reply: Reply, protocol: Protocol): void {
    const last = this.#pending.peekBack();
    if (last === undefined) {
      this.#output.write(reply, protocol);
      return;
    }
    last.following ??= new ReplyWriter(this.#pages);
    this.#writeWaiting(last.following, reply, protocol);
  }

  /** Writes an out-of-band message ahead of all pending replies. */
  push(message: Reply, protocol: Protocol): void {
    this.#output.write(message, protocol);
  }

  /**
   * Moves the messages queued behind the first pending reply to the output. Used for a blocked
   * command, which may wait indefinitely and is the only request in flight.
   */
  releasePushMessages(): void {
    const first = this.#pending.peekFront();
    this.#release(first?.following);
  }

  reserve(receiver: ReplyReceiver): PendingReply {
    const pending = new PendingReply(receiver);
    this.#pending.push(pending);
    this.#reserved += 1;
    return pending;
  }

  /** Completes a pending reply and returns its encoded size. Must be called only once per reply. */
  complete(pending: PendingReply, reply: Reply, protocol: Protocol): number {
    const before = this.readyBytes + this.#waitingBytes;
    pending.ready = true;
    if (this.#pending.peekFront() === pending) {
      this.#output.write(reply, protocol);
      this.#advance();
    } else {
      pending.encoded = new ReplyWriter(this.#pages);
      this.#writeWaiting(pending.encoded, reply, protocol);
    }
    return this.readyBytes + this.#waitingBytes - before;
  }

  /** Removes and returns the output that is ready to send. */
  take(): Buffer[] {
    return this.#output.take();
  }

  #advance(): void {
    for (
      let pending = this.#pending.peekFront();
      pending?.ready;
      pending = this.#pending.peekFront()
    ) {
      this.#pending.shift();
      this.#release(pending.encoded);
      this.#release(pending.following);
    }
  }

  #release(writer: ReplyWriter | undefined): void {
    if (writer === undefined) return;
    this.#waitingBytes -= writer.bytes;
    this.#output.append(writer);
  }

  #writeWaiting(writer: ReplyWriter, reply: Reply, protocol: Protocol): void {
    const before = writer.bytes;
    writer.write(reply, protocol);
    this.#waitingBytes += writer.bytes - before;
  }
}
