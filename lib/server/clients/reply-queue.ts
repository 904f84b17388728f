/**
 * Keeps a connection's replies in request order, although they may complete in any order. A request
 * that cannot complete immediately reserves a `PendingReply`. An immediate reply is encoded
 * directly into the output if nothing is pending, and otherwise behind the last pending reply.
 *
 * Invariant: the output can always be sent, and precedes all bytes held by pending replies.
 */
import Denque from 'denque';
import type { Listener } from '../../base/later.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { type OutputPages, type Protocol, ReplyWriter } from '../../redis/resp/resp-writer.ts';
import type { ReplyEstimate } from './byte-window.ts';

/** The connection that the replies belong to. */
export interface Awaiting {
  /** Called when the value of a pending reply is available. */
  fill(place: Place, reply: Reply): void;
  /** Called when an internal error (a bug) prevents the reply. */
  broken(error: unknown): void;
}

/**
 * A placeholder for the reply to an in-flight request, plus the encoded replies queued directly
 * behind it.
 */
export class Place implements Listener<Reply> {
  ready = false;
  /** See `ByteWindow`. */
  reservedBytes = 0;
  estimate: ReplyEstimate | undefined;
  own: ReplyWriter | undefined;
  behind: ReplyWriter | undefined;
  readonly #whose: Awaiting;

  constructor(whose: Awaiting) {
    this.#whose = whose;
  }

  onValue(reply: Reply): void {
    this.#whose.fill(this, reply);
  }

  onError(error: unknown): void {
    this.#whose.broken(error);
  }
}

export class ReplyQueue {
  readonly #pages: OutputPages;
  readonly #output: ReplyWriter;
  readonly #places = new Denque<Place>();
  #waitingBytes = 0;
  #reserved = 0;

  constructor(pages: OutputPages) {
    this.#pages = pages;
    this.#output = new ReplyWriter(pages);
  }

  /**
   * Number of pending replies, including completed ones that are queued behind an incomplete one.
   */
  get placesCount(): number {
    return this.#places.length;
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
    const last = this.#places.peekBack();
    if (last === undefined) {
      this.#output.write(reply, protocol);
      return;
    }
    last.behind ??= new ReplyWriter(this.#pages);
    this.#writeWaiting(last.behind, reply, protocol);
  }

  /** Writes an out-of-band message ahead of all pending replies. */
  push(message: Reply, protocol: Protocol): void {
    this.#output.write(message, protocol);
  }

  /**
   * Moves the messages queued behind the first pending reply to the output. Used for a blocked
   * command, which may wait indefinitely and is the only request in flight.
   */
  letPass(): void {
    const first = this.#places.peekFront();
    this.#release(first?.behind);
  }

  reserve(whose: Awaiting): Place {
    const place = new Place(whose);
    this.#places.push(place);
    this.#reserved += 1;
    return place;
  }

  /** Completes a pending reply and returns its encoded size. Must be called only once per reply. */
  fill(place: Place, reply: Reply, protocol: Protocol): number {
    const before = this.readyBytes + this.#waitingBytes;
    place.ready = true;
    if (this.#places.peekFront() === place) {
      this.#output.write(reply, protocol);
      this.#advance();
    } else {
      place.own = new ReplyWriter(this.#pages);
      this.#writeWaiting(place.own, reply, protocol);
    }
    return this.readyBytes + this.#waitingBytes - before;
  }

  /** Removes and returns the output that is ready to send. */
  take(): Buffer[] {
    return this.#output.take();
  }

  #advance(): void {
    for (let place = this.#places.peekFront(); place?.ready; place = this.#places.peekFront()) {
      this.#places.shift();
      this.#release(place.own);
      this.#release(place.behind);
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
