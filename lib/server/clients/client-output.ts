/**
 * Writes a connection's replies to its socket and checks the output buffer limits. Replies are sent
 * in request order as soon as they are ready, batched into as few system calls as possible.
 */
import type { Socket } from 'node:net';
import { Deferred } from '../../base/maybe-promise.ts';
import { writeParts } from '../../base/runtime/socket-writes.ts';
import type { Session } from '../../commands/session/session.ts';
import type { OutputLimit } from '../../commands/settings/settings.ts';
import type { OutputPages } from '../../redis/resp/resp-writer.ts';
import type { ClientRegistry } from './client-registry.ts';
import { outputPauseBytes, stuckMs, unauthenticatedOutputPauseBytes } from './limits.ts';
import { ReplyQueue } from './reply-queue.ts';

export class ClientOutput {
  readonly replies: ReplyQueue;
  readonly #socket: Socket;
  readonly #registry: ClientRegistry;
  #aboveSoftSinceMs = Number.POSITIVE_INFINITY;
  #stuckBytes = -1;
  #stuckSinceMs = 0;
  /**
   * The first `count` unacknowledged pops are delivered once the first `replies` pending replies
   * have been sent.
   */
  #delivering = { count: 0, replies: 0 };
  #drained: Deferred<void> | undefined;

  constructor(socket: Socket, registry: ClientRegistry, pages: OutputPages) {
    this.#socket = socket;
    this.#registry = registry;
    this.replies = new ReplyQueue(pages);
  }

  /** Number of reply bytes that are still buffered, in the reply queue or in the socket. */
  get bytes(): number {
    const { readyBytes, waitingBytes } = this.replies;
    return readyBytes + waitingBytes + this.#socket.writableLength;
  }

  /**
   * True if the unsent output exceeds the backpressure threshold. New requests then start only
   * while the output is no larger than the buffered input.
   */
  hasBackpressure(authenticated: boolean): boolean {
    return this.bytes > (authenticated ? outputPauseBytes : unauthenticatedOutputPauseBytes);
  }

  /** True while a streamed reply waits for the client to read. */
  get isAwaitingClient(): boolean {
    return this.#drained !== undefined;
  }

  /** Resolves when the socket has accepted all ready output, or the connection has closed. */
  drained(): PromiseLike<void> {
    this.#drained ??= new Deferred();
    return this.#drained;
  }

  /** Resumes the command that waits for `drained`, if any. */
  resumeStream(): void {
    const drained = this.#drained;
    this.#drained = undefined;
    drained?.resolve();
  }

  /**
   * Sends the ready replies, or the next portion of a large reply if the socket can accept it.
   * Returns true if the caller must flush again without waiting for a `drain` event.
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

  #write(): void {
    const chunks = this.replies.take();
    if (this.replies.hasOverflowed) return;
    for (const chunk of chunks) this.#registry.bytesWritten += chunk.length;
    writeParts(this.#socket, chunks);
  }

  /**
   * Records which unacknowledged pops already have a reply. Call this before starting a request:
   * the request may block indefinitely and must not delay their acknowledgement.
   */
  markRepliedPops({ unackedPops }: Session): void {
    if (unackedPops === undefined || unackedPops.length === 0) return;
    const { pendingCount, reserved } = this.replies;
    if (pendingCount === 0) this.#delivering = { count: unackedPops.length, replies: reserved };
  }

  /**
   * Acknowledges the pops whose replies have been written to the socket. Call this after `flush`.
   */
  confirmDelivered(session: Session): void {
    const { unackedPops } = session;
    if (unackedPops === undefined || unackedPops.length === 0) return;
    const { pendingCount, reserved } = this.replies;
    if (reserved - pendingCount < this.#delivering.replies) return;
    session.acknowledgePops(pendingCount === 0 ? unackedPops.length : this.#delivering.count);
    // The replies of the remaining pops may still be queued behind earlier pending replies.
    this.#delivering = { count: unackedPops.length, replies: reserved };
  }

  /** True if the unsent output exceeds the hard limit, so the client must be disconnected. */
  exceedsHardLimit({ hardBytes }: OutputLimit): boolean {
    return this.bytes > hardBytes || this.replies.hasOverflowed;
  }

  /**
   * True if the unsent output has exceeded the soft limit for longer than `softMs`. Must be called
   * periodically.
   */
  exceedsSoftLimit({ softBytes, softMs }: OutputLimit, nowMs: number): boolean {
    if (this.bytes <= softBytes) this.#aboveSoftSinceMs = Number.POSITIVE_INFINITY;
    else this.#aboveSoftSinceMs = Math.min(this.#aboveSoftSinceMs, nowMs);
    return nowMs - this.#aboveSoftSinceMs > softMs;
  }

  /**
   * True if the client has read none of its remaining replies for `stuckMs`. A slow reader does not
   * count as stuck.
   */
  isStuck(nowMs: number): boolean {
    const { bytes } = this;
    if (bytes === this.#stuckBytes && (this.replies.pendingCount === 0 || this.isAwaitingClient)) {
      return nowMs - this.#stuckSinceMs > stuckMs;
    }
    this.#stuckBytes = bytes;
    this.#stuckSinceMs = nowMs;
    return false;
  }
}
