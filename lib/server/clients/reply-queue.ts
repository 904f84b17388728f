/**
 * The replies of one connection, in the order of its requests, though they become ready in any
 * order. A request that cannot be answered at once reserves a place; replies that are ready at once
 * are encoded straight into the output when no place is open, else behind the last open place.
 *
 * Invariant: the output can be sent now; all bytes in places come after it.
 */
import Denque from 'denque';
import type { Listener } from '../../base/later.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { type OutputPages, type Protocol, ReplyWriter } from '../../redis/resp/resp-writer.ts';
import type { ReplyEstimate } from './byte-window.ts';

/** The connection that the replies belong to. */
export interface Awaiting {
  /** The reply for a place has arrived. */
  fill(place: Place, reply: Reply): void;
  /** A bug of this program prevents the reply. */
  broken(error: unknown): void;
}

/** A pending reply, and the encoded replies right behind it. */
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

  /** The number of places that are open, or ready behind an open one. */
  get placesCount(): number {
    return this.#places.length;
  }

  /** The number of places so far. */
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

  /** Bytes that are encoded but behind an open place. */
  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  /** Adds a reply that is ready. */
  add(reply: Reply, protocol: Protocol): void {
    const last = this.#places.peekBack();
    if (last === undefined) {
      this.#output.write(reply, protocol);
      return;
    }
    last.behind ??= new ReplyWriter(this.#pages);
    this.#writeWaiting(last.behind, reply, protocol);
  }

  /** What no request has asked for goes before the replies that are still to come. */
  push(message: Reply, protocol: Protocol): void {
    this.#output.write(message, protocol);
  }

  /**
   * Lets pass what was added behind the first open place: its reply may take for ever, and no other
   * is still to come.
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

  /** Fills a place with its reply, once. Returns the size of the reply. */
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

  /** Returns the output that can be sent now. */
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
