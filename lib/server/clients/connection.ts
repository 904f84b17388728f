/**
 * A client connection: parses requests, starts them in order and sends their replies in order.
 *
 * Requests that may overlap start while earlier ones are still in flight. Any other request is
 * exclusive: it waits for all earlier replies, and holds up later requests until it has completed
 * or is only waiting for its commit. Ready replies are sent in a single write after the event loop
 * has polled every connection. No new request starts while the socket, the replies or the input are
 * at one of the limits in `limits.ts`.
 *
 * A client may write its whole pipeline before it reads any reply, so the two sides would deadlock
 * if the server stopped reading until its replies were consumed. Instead, the server buffers the
 * input and starts requests as long as the unsent replies are smaller than that input. A
 * connection's memory use is therefore bounded by twice the bytes that its client has sent, plus
 * the limits in `limits.ts`, plus one reply.
 *
 *   open -> ending -> closed      ending: no new requests start, but replies are still sent
 */

import type { Socket } from 'node:net';
import { isBytes } from '../../base/bytes.ts';
import { addListener, isExpected, isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { CommandEntry } from '../../commands/core/command.ts';
import type { Dispatch } from '../../commands/core/dispatch.ts';
import { isKeyword, retainArguments } from '../../commands/protocol/arguments.ts';
import { toErrorReply } from '../../commands/protocol/errors.ts';
import type { Client, ClientUsage } from '../../commands/session/clients.ts';
import type { ReplyStream, Session } from '../../commands/session/session.ts';
import { isSubscribed } from '../../commands/session/session.ts';
import type { OutputLimit } from '../../commands/settings/settings.ts';
import {
  ErrorReply,
  noReply,
  nullArray,
  type Reply,
  StreamedReply,
} from '../../redis/resp/reply.ts';
import { type Request, RequestReader } from '../../redis/resp/resp-reader.ts';
import type { OutputPages } from '../../redis/resp/resp-writer.ts';
import { ByteWindow } from './byte-window.ts';
import { ClientOutput } from './client-output.ts';
import type { ClientRegistry } from './client-registry.ts';
import type { ConnectionScheduler, SchedulableConnection } from './connection-scheduler.ts';
import {
  authenticationTimeoutMs,
  type ClientLimits,
  connectionTimeSliceMs,
  inputPauseBytes,
  maxReadAheadRequests,
  maxRequestsPerTimeSlice,
} from './limits.ts';
import { PipelineWindow } from './pipeline-window.ts';
import type { PendingReply, ReplyQueue, ReplyReceiver } from './reply-queue.ts';

/** Dependencies shared by all connections of a server. */
export interface ConnectionDeps {
  readonly dispatch: Dispatch;
  readonly registry: ClientRegistry;
  readonly limits: ClientLimits;
  readonly system: System;
  readonly pages: OutputPages;
  readonly scheduler: ConnectionScheduler;
  /**
   * Schedules one call to the connection's `service` method, after the current callback has
   * returned.
   */
  wake(connection: Connection): void;
  onClosed(connection: Connection): void;
  /** Called when a client appears to be sending an HTTP request. */
  onHttpRequest(session: Session): void;
  /** Reports an internal error (a bug), which stops the node. */
  onInternalError(error: unknown): void;
}

export class Connection implements Client, SchedulableConnection, ReplyReceiver, ReplyStream {
  readonly session: Session;
  /** True while a call to `service` is scheduled. Set by `wake`. */
  isWoken = false;
  readonly #deps: ConnectionDeps;
  readonly #socket: Socket;
  readonly #reader: RequestReader;
  readonly #output: ClientOutput;
  readonly #replies: ReplyQueue;
  readonly #window = new PipelineWindow<PendingReply>();
  readonly #byteWindow = new ByteWindow();
  /** Part of a reply has been sent. Nothing else may be written until it is complete. */
  #isStreaming = false;
  #state: 'open' | 'ending' | 'closed' = 'open';
  /** A copy of a parsed request that cannot start until earlier requests have completed. */
  #heldRequest: Request | undefined;
  /**
   * True while a request is being dispatched. Messages pushed in that time are collected in
   * `#deferredPushes` and sent after its reply.
   */
  #isStarting = false;
  readonly #deferredPushes: Reply[] = [];
  /** True if the request in flight must not overlap with later requests. */
  #isExclusive = false;
  /** True while the connection is waiting for a time slice from the scheduler. */
  #queued = false;
  /** True if the input buffer holds no further complete request. */
  #drained = true;
  #inputEnded = false;
  /** True if data has been received or sent since the last `sweep`. */
  #hadActivity = false;
  #idleSinceMs: number;
  #unauthenticatedSinceMs = Number.POSITIVE_INFINITY;

  constructor(deps: ConnectionDeps, socket: Socket, session: Session) {
    this.#deps = deps;
    this.#socket = socket;
    this.session = session;
    session.unackedPops = [];
    session.stream = this;
    this.#reader = new RequestReader(deps.limits.maxBulkBytes);
    this.#output = new ClientOutput(socket, deps.registry, deps.pages);
    this.#replies = this.#output.replies;
    this.#idleSinceMs = session.createdAtMs;
  }

  start(): void {
    const { log, timers } = this.#deps.system;
    this.#deps.registry.add(this);
    this.#socket
      .on('data', (chunk: Buffer) => timers.handleRead(() => this.#receive(chunk)))
      .on('end', () => this.#receiveEnd())
      // Yield between portions of a large reply, so that a fast reader cannot starve other clients.
      .on('drain', () => (this.#replies.hasBacklog ? this.#deps.wake(this) : this.service()))
      .on('error', ({ message }) =>
        log.verbose('client connection failed', this.#logFields(message)),
      )
      .on('close', () => this.#close());
  }

  use(): ClientUsage {
    return {
      fd: getFileDescriptor(this.#socket),
      queryBytes: this.#reader.bufferedBytes,
      outputBytes: this.#output.bytes,
      pendingReplies: this.#replies.pendingCount,
      idleMs: this.#hadActivity ? 0 : this.#deps.system.clock.monotonicMs() - this.#idleSinceMs,
    };
  }

  /**
   * Sends a push message ahead of pending replies, but never before a subscription is confirmed or
   * in the middle of a streamed reply.
   */
  push(message: Reply): void {
    if (this.#state !== 'open') return;
    if (this.#isStreaming || this.session.subscriptions?.isSubscribePending === true) {
      this.pushAfterReplies(message);
      return;
    }
    this.#replies.push(message, this.session.protocol);
    this.#deps.wake(this);
  }

  pushAfterReplies(message: Reply): void {
    if (this.#state !== 'open') return;
    if (this.#isStarting) this.#deferredPushes.push(message);
    else this.#replies.add(message, this.session.protocol);
    this.#deps.wake(this);
  }

  sendPart(part: Reply): MaybePromise<void> {
    if (this.#state === 'closed') return undefined;
    this.#isStreaming = true;
    this.#replies.push(part, this.session.protocol);
    this.#deps.wake(this);
    return this.#output.drained();
  }

  kill(when: 'now' | 'after-replies'): void {
    if (when === 'now') this.#close();
    else {
      this.#unblock();
      this.#finish();
      this.#deps.wake(this);
    }
  }

  /**
   * Schedules waiting requests and flushes output. Called when a reply is ready, the socket has
   * drained or the input has ended.
   */
  service(): void {
    if (this.#state === 'closed') return;
    if (!this.#queued && this.#hasPendingInput()) this.#requestTimeSlice();
    this.#flush();
    this.#updateFlowControl();
  }

  /**
   * Starts requests until the input is exhausted, the time slice ends or a limit is reached. Then
   * schedules a flush of the ready replies.
   */
  runTimeSlice(nowMs: number): number {
    this.#queued = false;
    if (this.#inputEnded && this.#deps.scheduler.recentlyStalled) this.#close();
    if (this.#state === 'closed') return nowMs;
    this.session.lastClockMs = nowMs;
    for (let started = 0; this.#hasCapacity() && this.#startNext();) {
      started += 1;
      if (this.#isTimeSliceSpent(started, nowMs)) {
        this.#queued = true;
        this.#deps.scheduler.requeue(this);
        break;
      }
    }
    const endedAtMs = this.session.lastClockMs;
    this.session.lastClockMs = 0;
    const hasOutput = this.#replies.readyBytes > 0 || this.#replies.hasOverflowed;
    if (hasOutput || this.#state === 'ending') this.#deps.wake(this);
    this.#updateFlowControl();
    return endedAtMs;
  }

  /** Enforces the timeouts and the soft output limit. Called every `sweepPeriodMs`. */
  sweep(nowMs: number): void {
    const { limits } = this.#deps;
    // Flush any push message that was queued before the client blocked.
    if (this.#isBlocked()) this.service();
    if (this.session.authenticated) this.#unauthenticatedSinceMs = Number.POSITIVE_INFINITY;
    else this.#unauthenticatedSinceMs = Math.min(this.#unauthenticatedSinceMs, nowMs);
    if (this.#hadActivity) this.#idleSinceMs = nowMs;
    this.#hadActivity = false;
    if (this.#output.exceedsSoftLimit(this.#outputLimit(), nowMs)) {
      this.#disconnectForOutputLimit(
        'output buffer stayed above the soft limit of client-output-buffer-limit',
      );
    } else if (nowMs - this.#unauthenticatedSinceMs > authenticationTimeoutMs) {
      this.#disconnect('authentication timed out');
    } else if (nowMs - this.#idleSinceMs > limits.idleMs && !this.#isWaiting()) {
      this.#disconnect('idle timeout');
    } else if (this.#state === 'ending' && this.#output.isStuck(nowMs)) {
      this.#disconnect('timed out waiting for the client to read its remaining replies');
    }
  }

  /**
   * True if a command is blocked on a key. Blocking commands are exclusive, so only push messages
   * can be queued behind the reply.
   */
  #isBlocked(): boolean {
    return this.#state === 'open' && this.session.isBlocked;
  }

  /**
   * True if the client is waiting for a reply, or for pub/sub or MONITOR messages, and so is not
   * idle.
   */
  #isWaiting(): boolean {
    const { session } = this;
    const awaitsReply = this.#replies.pendingCount > 0 && !this.#output.isAwaitingClient;
    return awaitsReply || isSubscribed(session) || session.isMonitor;
  }

  #outputLimit(): OutputLimit {
    const { normalOutput, subscriberOutput } = this.#deps.limits;
    return isSubscribed(this.session) ? subscriberOutput : normalOutput;
  }

  /** Handles incoming bytes. `chunk` is borrowed: it is valid only during the current tick. */
  #receive(chunk: Buffer): void {
    this.#deps.registry.bytesRead += chunk.length;
    if (this.#state !== 'open') return;
    this.#hadActivity = true;
    this.#reader.push(chunk);
    this.#drained = false;
    if (!this.#queued) this.#requestTimeSlice();
    this.#reader.retain();
    this.#checkInput();
    this.#updateFlowControl();
  }

  /**
   * Closes the connection if its input buffer exceeds the limit, either because one request is too
   * large or because the client keeps pipelining without reading replies.
   */
  #checkInput(): void {
    const { limits, registry } = this.#deps;
    if (this.#state !== 'open' || this.#reader.bufferedBytes <= limits.maxQueryBytes) return;
    registry.queryLimitDisconnections += 1;
    this.#disconnect('input buffer exceeded client-query-buffer-limit');
  }

  /**
   * Handles a half-close: the client has finished sending but still expects its replies. As in
   * Redis, a blocked or paused client is treated as disconnected, so that any element being popped
   * for it is requeued.
   */
  #receiveEnd(): void {
    this.#inputEnded = true;
    if (this.#isBlocked() || this.session.isPaused) {
      this.#flush();
      this.#close();
      return;
    }
    this.session.mayBlock = false;
    this.service();
  }

  /** Ends a blocked command with a null reply and prevents later commands from blocking. */
  #unblock(): void {
    this.session.mayBlock = false;
    if (this.session.isBlocked) this.session.wait?.end(nullArray);
  }

  /** True if there is input left to process. Most woken connections only have replies to send. */
  #hasPendingInput(): boolean {
    return this.#heldRequest !== undefined || !this.#drained || this.#inputEnded;
  }

  #requestTimeSlice(): void {
    this.#queued = true;
    this.#deps.scheduler.schedule(this);
  }

  #isTimeSliceSpent(started: number, sinceMs: number): boolean {
    return (
      started >= maxRequestsPerTimeSlice ||
      this.session.lastClockMs - sinceMs > connectionTimeSliceMs
    );
  }

  #hasCapacity(): boolean {
    if (this.#state !== 'open' || !this.#window.hasCapacity(this.#replies.pendingCount))
      return false;
    if (!this.#byteWindow.hasRoom() || this.#replies.hasOverflowed) return false;
    const output = this.#output;
    return (
      !output.hasBackpressure(this.session.authenticated) || output.bytes <= this.#pipelineBytes()
    );
  }

  /**
   * Returns the size of the buffered input, up to which unsent output may grow under backpressure.
   * Returns 0 for unauthenticated clients.
   */
  #pipelineBytes(): number {
    return this.session.authenticated ? this.#reader.bufferedBytes : 0;
  }

  /** Starts the next request. Returns false if there is none or it must wait. */
  #startNext(): boolean {
    const request = this.#heldRequest ?? this.#readRequest();
    if (request === undefined) return false;
    const { dispatch } = this.#deps;
    const command = dispatch.find(request);
    if (command === undefined && looksLikeHttp(request)) {
      this.#deps.onHttpRequest(this.session);
      this.#finish();
      return false;
    }
    if (this.#replies.pendingCount > 0 && !this.#mayOverlap(request, command)) {
      this.#heldRequest ??= retainArguments(request);
      return false;
    }
    this.#heldRequest = undefined;
    this.#output.markRepliedPops(this.session);
    this.#isStarting = true;
    const reply = dispatch.execute(this.session, request, command);
    this.#isStarting = false;
    if (!isBytes(reply) && isPromise(reply)) {
      const mayOverlap = isExpected(reply) || dispatch.overlaps(this.session, request, command);
      this.#awaitReply(reply, mayOverlap !== true, request, command);
    } else if (reply instanceof StreamedReply)
      this.#awaitReply(Promise.resolve(reply), false, request, command);
    else this.#replies.add(reply, this.session.protocol);
    if (this.#deferredPushes.length > 0)
      for (const message of this.#deferredPushes.splice(0)) this.pushAfterReplies(message);
    if (this.session.closing) this.#finish();
    return true;
  }

  #mayOverlap(request: Request, command: CommandEntry | undefined): boolean {
    const overlap = this.#deps.dispatch.overlaps(this.session, request, command);
    return overlap === 'queued' || (!this.#isExclusive && overlap !== false);
  }

  #readRequest(): Request | undefined {
    const reader = this.#reader;
    reader.authenticated = this.session.authenticated;
    reader.maxBulkBytes = this.#deps.limits.maxBulkBytes;
    if (reader.authenticated && !reader.hasReadAhead && reader.bufferedBytes > 0) {
      this.#deps.dispatch.prefetch(reader.readAhead(maxReadAheadRequests));
    }
    const request = reader.next();
    this.#drained = request === undefined;
    if (request === undefined) {
      if (this.#inputEnded) this.#finish();
    } else if (!Array.isArray(request)) {
      this.#replies.add(new ErrorReply(`ERR ${request.text}`), this.session.protocol);
      this.#finish();
    } else return request;
    return undefined;
  }

  #awaitReply(
    promise: PromiseLike<Reply>,
    isExclusive: boolean,
    request: Request,
    command: CommandEntry | undefined,
  ): void {
    const pending = this.#replies.reserve(this);
    this.#window.onStart(pending, this.#replies.pendingCount, this.session.lastClockMs);
    this.#byteWindow.reserve(pending, command, request);
    this.#isExclusive = isExclusive;
    addListener(promise, pending);
  }

  complete(pending: PendingReply, reply: Reply): void {
    if (this.#state === 'closed') return;
    if (reply instanceof StreamedReply) pending.streamed = reply;
    else this.#encode(pending, reply);
    const { first } = this.#replies;
    if (first?.streamed !== undefined) addListener(this.#sendParts(first, first.streamed), first);
  }

  /** Resolves with the reply's last part. */
  async #sendParts(pending: PendingReply, { parts }: StreamedReply): Promise<Reply> {
    pending.streamed = undefined;
    try {
      for await (const part of parts) {
        await this.sendPart(part);
        if (this.#state === 'closed') break;
      }
      return noReply;
    } catch (error) {
      return toErrorReply(error);
    }
  }

  #encode(pending: PendingReply, reply: Reply): void {
    const endsStream = this.#isStreaming && this.#replies.first === pending;
    this.#window.onReply(pending, this.#deps.system.clock);
    if (this.#deps.limits.closesOnUncertain && isUncertain(reply)) {
      this.#disconnect('the outcome of a request is unknown and close-on-uncertain is enabled');
      return;
    }
    if (endsStream && reply instanceof ErrorReply) {
      this.#disconnect(`command failed after part of the reply was sent: ${reply.text}`);
      return;
    }
    if (endsStream) this.#isStreaming = false;
    try {
      this.#byteWindow.release(
        pending,
        this.#replies.complete(pending, reply, this.session.protocol),
      );
    } catch (error) {
      this.onInternalError(error);
    }
    if (this.session.closing) this.#finish();
    this.#deps.wake(this);
  }

  onInternalError(error: unknown): void {
    this.#deps.onInternalError(error);
  }

  #flush(): void {
    if (this.#isBlocked()) this.#replies.releasePushMessages();
    this.#hadActivity ||= this.#replies.readyBytes > 0;
    if (this.#output.flush()) this.#deps.wake(this);
    this.#output.confirmDelivered(this.session);
    if (this.#output.exceedsHardLimit(this.#outputLimit())) {
      this.#disconnectForOutputLimit('output buffer exceeded client-output-buffer-limit');
    } else if (this.#state === 'ending' && this.#replies.pendingCount === 0) {
      const isSent = this.#replies.readyBytes === 0;
      if (isSent && !this.#socket.writableEnded) this.#socket.end(() => this.#close());
    }
  }

  /**
   * Pauses or resumes the socket. An ending connection keeps reading and discards the data, because
   * closing a socket with unread input sends a TCP reset.
   */
  #updateFlowControl(): void {
    const mayRead = this.#state !== 'open' || this.#canBufferInput();
    if (mayRead !== this.#socket.isPaused()) return;
    if (mayRead) this.#socket.resume();
    else this.#socket.pause();
  }

  /**
   * True if more input may be read. The usual limits are lifted in two cases: a client with unread
   * replies may need to finish sending its pipeline first, and the disconnect of a blocked or
   * paused client is only seen after all of its input has been read.
   */
  #canBufferInput(): boolean {
    const { authenticated, isPaused, wait } = this.session;
    if (this.#output.hasBackpressure(authenticated) || this.#output.isAwaitingClient)
      return authenticated;
    const { bufferedBytes } = this.#reader;
    const waits = isPaused || wait?.on === 'key';
    // Stop well below the query buffer limit, so that waiting cannot get the client disconnected.
    if (waits && authenticated && bufferedBytes < this.#deps.limits.maxQueryBytes / 2) return true;
    return this.#hasCapacity() && (this.#drained || bufferedBytes <= inputPauseBytes);
  }

  /** Stops starting requests. The connection closes once the outstanding replies have been sent. */
  #finish(): void {
    if (this.#state !== 'open') return;
    this.#state = 'ending';
    this.#heldRequest = undefined;
  }

  #disconnectForOutputLimit(reason: string): void {
    this.#deps.registry.outputLimitDisconnections += 1;
    this.#disconnect(reason);
  }

  #disconnect(reason: string): void {
    this.#deps.system.log.notice('client disconnected', this.#logFields(reason));
    this.#close();
  }

  #close(): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#heldRequest = undefined;
    this.#socket.destroy();
    this.session.disconnect();
    this.session.stream = undefined;
    this.#output.resumeStream();
    this.#deps.onClosed(this);
  }

  #logFields(reason: string): object {
    return { client: this.session.id, address: this.session.address, reason };
  }
}

/**
 * Detects cross-protocol scripting: a browser can be tricked into sending HTTP to any port, and
 * neither `POST` nor `Host:` is a command.
 */
function looksLikeHttp([word]: Request): boolean {
  return isKeyword(word, 'post') || isKeyword(word, 'host:');
}

function isUncertain(reply: Reply): boolean {
  return reply instanceof ErrorReply && reply.code === 'uncertain';
}

/**
 * Returns the socket's file descriptor for CLIENT LIST, or -1. Node.js has no public API for it.
 */
function getFileDescriptor(socket: Socket): number {
  const handle: unknown = Reflect.get(socket, '_handle');
  const hasFd = typeof handle === 'object' && handle !== null && 'fd' in handle;
  return hasFd && typeof handle.fd === 'number' ? handle.fd : -1;
}
