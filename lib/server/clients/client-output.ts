/**
 * The replies of one connection on their way to its client. They leave in the order of the requests
 * as soon as they are ready, many in one system call; how much may wait is limited.
 */
import type { Socket } from 'node:net';
import { Deferred } from '../../base/later.ts';
import type { Session } from '../../commands/session/session.ts';
import type { OutputLimit } from '../../commands/settings/settings.ts';
import type { OutputPages } from '../../redis/resp/resp-writer.ts';
import type { ClientRegistry } from './client-registry.ts';
import { outputPauseBytes, strangerOutputPauseBytes, stuckMs } from './limits.ts';
import { ReplyQueue } from './reply-queue.ts';

export class ClientOutput {
  readonly replies: ReplyQueue;
  readonly #socket: Socket;
  readonly #registry: ClientRegistry;
  #aboveSoftSinceMs = Number.POSITIVE_INFINITY;
  #stuckBytes = -1;
  #stuckSinceMs = 0;
  /** So many of what was taken for the client are delivered once these places are answered. */
  #delivering = { count: 0, places: 0 };
  #drained: Deferred<void> | undefined;

  constructor(socket: Socket, registry: ClientRegistry, pages: OutputPages) {
    this.#socket = socket;
    this.#registry = registry;
    this.replies = new ReplyQueue(pages);
  }

  /** What the client has not taken yet. */
  get bytes(): number {
    const { readyBytes, waitingBytes } = this.replies;
    return readyBytes + waitingBytes + this.#socket.writableLength;
  }

  /** Whether so much is unsent that requests start only within the size of the input. */
  isUntaken(authenticated: boolean): boolean {
    return this.bytes > (authenticated ? outputPauseBytes : strangerOutputPauseBytes);
  }

  /** True while a streamed reply waits for the client to read. */
  get isAwaitingClient(): boolean {
    return this.#drained !== undefined;
  }

  /** Settles when the socket has taken the output that is ready, or the connection has closed. */
  drained(): PromiseLike<void> {
    this.#drained ??= new Deferred();
    return this.#drained;
  }

  /** Resumes the command that waits for `drained`, if any. */
  resumeStream(): void {
    const drained = this.#drained;
    this.#drained = undefined;
    drained?.settle();
  }

  /**
   * Sends what is ready, or the next portion of a large reply if the socket has room. Returns true
   * if the caller has to flush again without waiting for a `drain` event.
   */
  flush(): boolean {
    const { replies } = this;
    const socket = this.#socket;
    if (replies.hasBacklog) {
      if (!socket.writableNeedDrain) this.#write();
      return !socket.writableNeedDrain;
    }
    if (replies.readyBytes > 0) this.#write();
    if (this.#drained !== undefined && !socket.writableNeedDrain) this.resumeStream();
    return false;
  }

  /** Uses one system call, whatever the number of chunks. */
  #write(): void {
    const socket = this.#socket;
    const chunks = this.replies.take();
    if (this.replies.hasOverflowed) return;
    if (chunks.length > 1) socket.cork();
    for (const chunk of chunks) {
      this.#registry.bytesWritten += chunk.length;
      socket.write(chunk);
    }
    if (chunks.length > 1) socket.uncork();
  }

  /** Call it before a request begins: it may wait for ever, and earlier parcels must not. */
  noteAnswered({ parcels }: Session): void {
    if (parcels === undefined || parcels.length === 0) return;
    const { placesCount, reserved } = this.replies;
    if (placesCount === 0) this.#delivering = { count: parcels.length, places: reserved };
  }

  /** Call it after `flush`: confirms what was taken for the client and has left with a reply. */
  confirmDelivered(session: Session): void {
    const { parcels } = session;
    if (parcels === undefined || parcels.length === 0) return;
    const { placesCount, reserved } = this.replies;
    if (reserved - placesCount < this.#delivering.places) return;
    session.confirmParcels(placesCount === 0 ? parcels.length : this.#delivering.count);
    // The replies with the others may wait behind earlier ones.
    this.#delivering = { count: parcels.length, places: reserved };
  }

  /** Whether the client has to be cut off, because it leaves more than the hard limit. */
  isAboveHard({ hardBytes }: OutputLimit): boolean {
    return this.bytes > hardBytes || this.replies.hasOverflowed;
  }

  /** The same for the soft limit and its time. Call it again and again. */
  isAboveSoft({ softBytes, softMs }: OutputLimit, nowMs: number): boolean {
    if (this.bytes <= softBytes) this.#aboveSoftSinceMs = Number.POSITIVE_INFINITY;
    else this.#aboveSoftSinceMs = Math.min(this.#aboveSoftSinceMs, nowMs);
    return nowMs - this.#aboveSoftSinceMs > softMs;
  }

  /** Whether the client reads nothing of its last replies; one that reads slowly gets them. */
  isStuck(nowMs: number): boolean {
    const { bytes } = this;
    if (bytes === this.#stuckBytes && (this.replies.placesCount === 0 || this.isAwaitingClient)) {
      return nowMs - this.#stuckSinceMs > stuckMs;
    }
    this.#stuckBytes = bytes;
    this.#stuckSinceMs = nowMs;
    return false;
  }
}
