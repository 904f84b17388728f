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
import { addListener, isExpected, isPromise, type MaybePromise } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { CommandEntry } from '../../commands/core/command.ts';
import type { Dispatch } from '../../commands/core/dispatch.ts';
import { isKeyword, retainArguments } from '../../commands/protocol/arguments.ts';
import type { Client, ClientUsage } from '../../commands/session/clients.ts';
import type { ReplyStream, Session } from '../../commands/session/session.ts';
import { isSubscribed } from '../../commands/session/session.ts';
import type { OutputLimit } from '../../commands/settings/settings.ts';
import { ErrorReply, nullArray, type Reply } from '../../redis/resp/reply.ts';
import { type Request, RequestReader } from '../../redis/resp/resp-reader.ts';
import type { OutputPages } from '../../redis/resp/resp-writer.ts';
import { ByteWindow } from './byte-window.ts';
import { ClientOutput } from './client-output.ts';
import type { ClientRegistry } from './client-registry.ts';
import {
  authenticationMs,
  type ClientLimits,
  inputPauseBytes,
  requestsAheadMax,
  requestsPerTurnMax,
  turnMs,
} from './limits.ts';
import { PipelineWindow } from './pipeline-window.ts';
import type { Awaiting, Place, ReplyQueue } from './reply-queue.ts';
import type { Turns, TurnTaker } from './turns.ts';

/** Dependencies shared by all connections of a server. */
export interface Surroundings {
  readonly dispatch: Dispatch;
  readonly registry: ClientRegistry;
  readonly limits: ClientLimits;
  readonly system: System;
  readonly pages: OutputPages;
  readonly turns: Turns;
  /**
   * Schedules one call to the connection's `service` method, after the current callback has
   * returned.
   */
  wake(connection: Connection): void;
  /**
   * Schedules a flush right after the commit that ends this event-loop iteration, since that commit
   * may complete replies.
   */
  expectReplies(): void;
  closed(connection: Connection): void;
  /** Called when a client appears to be sending an HTTP request. */
  attacked(session: Session): void;
  /** Reports an internal error (a bug), which stops the node. */
  broken(error: unknown): void;
}

export class Connection implements Client, TurnTaker, Awaiting, ReplyStream {
  readonly session: Session;
  /** True while a call to `service` is scheduled. Set by `wake`. */
  isWoken = false;
  readonly #around: Surroundings;
  readonly #socket: Socket;
  readonly #reader: RequestReader;
  readonly #output: ClientOutput;
  readonly #replies: ReplyQueue;
  readonly #window = new PipelineWindow<Place>();
  readonly #byteWindow = new ByteWindow();
  /** Part of a reply has been sent. Nothing else may be written until it is complete. */
  #isStreaming = false;
  #state: 'open' | 'ending' | 'closed' = 'open';
  /** A copy of a parsed request that cannot start until earlier requests have completed. */
  #held: Request | undefined;
  /**
   * True while a request is being dispatched. Messages pushed in that time are collected in
   * `#deferredPushes` and sent after its reply.
   */
  #isStarting = false;
  readonly #behind: Reply[] = [];
  /** True if the request in flight must not overlap with later requests. */
  #alone = false;
  /** True while the connection is waiting for a time slice from the scheduler. */
  #queued = false;
  /** True if the input buffer holds no further complete request. */
  #drained = true;
  #inputEnded = false;
  /** True if data has been received or sent since the last `sweep`. */
  #isUsed = false;
  #idleSinceMs: number;
  #strangerSinceMs = Number.POSITIVE_INFINITY;

  constructor(around: Surroundings, socket: Socket, session: Session) {
    this.#around = around;
    this.#socket = socket;
    this.session = session;
    session.unackedPops = [];
    session.stream = this;
    this.#reader = new RequestReader(around.limits.bulkBytesMax);
    this.#output = new ClientOutput(socket, around.registry, around.pages);
    this.#replies = this.#output.replies;
    this.#idleSinceMs = session.createdAtMs;
  }

  start(): void {
    const { log } = this.#around.system;
    this.#around.registry.add(this);
    this.#socket
      .on('data', (chunk: Buffer) => this.#receive(chunk))
      .on('end', () => this.#receiveEnd())
      // Yield between portions of a large reply, so that a fast reader cannot starve other clients.
      .on('drain', () => (this.#replies.hasBacklog ? this.#around.wake(this) : this.turn()))
      .on('error', ({ message }) => log.verbose('client connection failed', this.#facts(message)))
      .on('close', () => this.#close());
  }

  use(): ClientUsage {
    return {
      fd: descriptor(this.#socket),
      queryBytes: this.#reader.bufferedBytes,
      outputBytes: this.#output.bytes,
      pendingReplies: this.#replies.placesCount,
      idleMs: this.#isUsed ? 0 : this.#around.system.clock.monotonicMs() - this.#idleSinceMs,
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
    this.#around.wake(this);
  }

  pushAfterReplies(message: Reply): void {
    if (this.#state !== 'open') return;
    if (this.#isStarting) this.#behind.push(message);
    else this.#replies.add(message, this.session.protocol);
    this.#around.wake(this);
  }

  sendPart(part: Reply): MaybePromise<void> {
    if (this.#state === 'closed') return undefined;
    this.#isStreaming = true;
    this.#replies.push(part, this.session.protocol);
    this.#around.wake(this);
    return this.#output.drained();
  }

  kill(when: 'now' | 'after-replies'): void {
    if (when === 'now') this.#close();
    else {
      this.#endWait();
      this.#finish();
      this.#around.wake(this);
    }
  }

  /**
   * Schedules waiting requests and flushes output. Called when a reply is ready, the socket has
   * drained or the input has ended.
   */
  turn(): void {
    if (this.#state === 'closed') return;
    if (!this.#queued && this.#mayStart()) this.#askForTurn();
    this.#flush();
    this.#steerReading();
  }

  /**
   * Starts requests until the input is exhausted, the time slice ends or a limit is reached. Then
   * schedules a flush of the ready replies.
   */
  takeTurn(nowMs: number): number {
    this.#queued = false;
    if (this.#inputEnded && this.#around.turns.areLate) this.#close();
    if (this.#state === 'closed') return nowMs;
    this.session.lastClockMs = nowMs;
    for (let started = 0; this.#hasRoom() && this.#startNext(); ) {
      started += 1;
      if (this.#turnIsOver(started, nowMs)) {
        this.#queued = true;
        this.#around.turns.askAgain(this);
        break;
      }
    }
    const endedAtMs = this.session.lastClockMs;
    this.session.lastClockMs = 0;
    const hasOutput = this.#replies.readyBytes > 0 || this.#replies.hasOverflowed;
    if (hasOutput || this.#state === 'ending') this.#around.wake(this);
    else if (this.#replies.placesCount > 0) this.#around.expectReplies();
    this.#steerReading();
    return endedAtMs;
  }

  /** Enforces the timeouts and the soft output limit. Called every `sweepPeriodMs`. */
  sweep(nowMs: number): void {
    const { limits } = this.#around;
    // Flush any push message that was queued before the client blocked.
    if (this.#isBlocked()) this.turn();
    if (this.session.authenticated) this.#strangerSinceMs = Number.POSITIVE_INFINITY;
    else this.#strangerSinceMs = Math.min(this.#strangerSinceMs, nowMs);
    if (this.#isUsed) this.#idleSinceMs = nowMs;
    this.#isUsed = false;
    if (this.#output.isAboveSoft(this.#outputLimit(), nowMs)) {
      this.#cutForOutput('output buffer stayed above the soft limit of client-output-buffer-limit');
    } else if (nowMs - this.#strangerSinceMs > authenticationMs) {
      this.#cut('authentication timed out');
    } else if (nowMs - this.#idleSinceMs > limits.idleMs && !this.#isWaiting()) {
      this.#cut('idle timeout');
    } else if (this.#state === 'ending' && this.#output.isStuck(nowMs)) {
      this.#cut('timed out waiting for the client to read its remaining replies');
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
    const awaitsReply = this.#replies.placesCount > 0 && !this.#output.isAwaitingClient;
    return awaitsReply || isSubscribed(session) || session.isMonitor;
  }

  #outputLimit(): OutputLimit {
    const { normalOutput, subscriberOutput } = this.#around.limits;
    return isSubscribed(this.session) ? subscriberOutput : normalOutput;
  }

  /** Handles incoming bytes. `chunk` is borrowed: it is valid only during the current tick. */
  #receive(chunk: Buffer): void {
    this.#around.registry.bytesRead += chunk.length;
    if (this.#state !== 'open') return;
    this.#isUsed = true;
    this.#reader.push(chunk);
    this.#drained = false;
    if (!this.#queued) this.#askForTurn();
    this.#reader.retain();
    this.#checkInput();
    this.#steerReading();
  }

  /**
   * Closes the connection if its input buffer exceeds the limit, either because one request is too
   * large or because the client keeps pipelining without reading replies.
   */
  #checkInput(): void {
    const { limits, registry } = this.#around;
    if (this.#state !== 'open' || this.#reader.bufferedBytes <= limits.queryBytesMax) return;
    registry.queryLimitDisconnections += 1;
    this.#cut('input buffer exceeded client-query-buffer-limit');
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
    this.turn();
  }

  /** Ends a blocked command with a null reply and prevents later commands from blocking. */
  #endWait(): void {
    this.session.mayBlock = false;
    if (this.session.isBlocked) this.session.wait?.end(nullArray);
  }

  /** True if there is input left to process. Most woken connections only have replies to send. */
  #mayStart(): boolean {
    return this.#held !== undefined || !this.#drained || this.#inputEnded;
  }

  #askForTurn(): void {
    this.#queued = true;
    this.#around.turns.ask(this);
  }

  #turnIsOver(started: number, sinceMs: number): boolean {
    return started >= requestsPerTurnMax || this.session.lastClockMs - sinceMs > turnMs;
  }

  #hasRoom(): boolean {
    if (this.#state !== 'open' || !this.#window.hasRoom(this.#replies.placesCount)) return false;
    if (!this.#byteWindow.hasRoom() || this.#replies.hasOverflowed) return false;
    const output = this.#output;
    return !output.isUntaken(this.session.authenticated) || output.bytes <= this.#pipelineBytes();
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
    const request = this.#held ?? this.#readRequest();
    if (request === undefined) return false;
    const { dispatch } = this.#around;
    const command = dispatch.find(request);
    if (command === undefined && speaksHttp(request)) {
      this.#around.attacked(this.session);
      this.#finish();
      return false;
    }
    if (this.#replies.placesCount > 0 && !this.#mayOverlap(request, command)) {
      this.#held ??= retainArguments(request);
      return false;
    }
    this.#held = undefined;
    this.#output.noteAnswered(this.session);
    this.#isStarting = true;
    const reply = dispatch.execute(this.session, request, command);
    this.#isStarting = false;
    if (!isBytes(reply) && isPromise(reply)) {
      const mayOverlap = isExpected(reply) || dispatch.overlaps(this.session, request, command);
      this.#expect(reply, mayOverlap !== true, request, command);
    } else this.#replies.add(reply, this.session.protocol);
    if (this.#behind.length > 0)
      for (const one of this.#behind.splice(0)) this.pushAfterReplies(one);
    if (this.session.closing) this.#finish();
    return true;
  }

  #mayOverlap(request: Request, command: CommandEntry | undefined): boolean {
    const overlap = this.#around.dispatch.overlaps(this.session, request, command);
    return overlap === 'in line' || (!this.#alone && overlap !== false);
  }

  #readRequest(): Request | undefined {
    const reader = this.#reader;
    reader.authenticated = this.session.authenticated;
    reader.maxBulkBytes = this.#around.limits.bulkBytesMax;
    if (reader.authenticated && !reader.hasReadAhead && reader.bufferedBytes > 0) {
      this.#around.dispatch.prefetch(reader.readAhead(requestsAheadMax));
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

  #expect(
    later: PromiseLike<Reply>,
    alone: boolean,
    request: Request,
    command: CommandEntry | undefined,
  ): void {
    const place = this.#replies.reserve(this);
    this.#window.began(place, this.#replies.placesCount, this.session.lastClockMs);
    this.#byteWindow.reserve(place, command, request);
    this.#alone = alone;
    addListener(later, place);
  }

  fill(place: Place, reply: Reply): void {
    if (this.#state === 'closed') return;
    this.#window.answered(place, this.#around.system.clock);
    if (this.#around.limits.closesOnUncertain && isUncertain(reply)) {
      this.#cut('the outcome of a request is unknown and close-on-uncertain is enabled');
      return;
    }
    if (this.#isStreaming && reply instanceof ErrorReply) {
      this.#cut(`command failed after part of the reply was sent: ${reply.text}`);
      return;
    }
    this.#isStreaming = false;
    try {
      this.#byteWindow.release(place, this.#replies.fill(place, reply, this.session.protocol));
    } catch (error) {
      this.broken(error);
    }
    if (this.session.closing) this.#finish();
    this.#around.wake(this);
  }

  broken(error: unknown): void {
    this.#around.broken(error);
  }

  #flush(): void {
    if (this.#isBlocked()) this.#replies.letPass();
    this.#isUsed ||= this.#replies.readyBytes > 0;
    if (this.#output.flush()) this.#around.wake(this);
    this.#output.confirmDelivered(this.session);
    if (this.#output.isAboveHard(this.#outputLimit())) {
      this.#cutForOutput('output buffer exceeded client-output-buffer-limit');
    } else if (this.#state === 'ending' && this.#replies.placesCount === 0) {
      const isSent = this.#replies.readyBytes === 0;
      if (isSent && !this.#socket.writableEnded) this.#socket.end(() => this.#close());
    }
  }

  /**
   * Pauses or resumes the socket. An ending connection keeps reading and discards the data, because
   * closing a socket with unread input sends a TCP reset.
   */
  #steerReading(): void {
    const mayRead = this.#state !== 'open' || this.#mayPile();
    if (mayRead !== this.#socket.isPaused()) return;
    if (mayRead) this.#socket.resume();
    else this.#socket.pause();
  }

  /**
   * True if more input may be read. The usual limits are lifted in two cases: a client with unread
   * replies may need to finish sending its pipeline first, and the disconnect of a blocked or
   * paused client is only seen after all of its input has been read.
   */
  #mayPile(): boolean {
    const { authenticated, isPaused, wait } = this.session;
    if (this.#output.isUntaken(authenticated)) return authenticated;
    const { bufferedBytes } = this.#reader;
    const waits = isPaused || wait?.on === 'key';
    // Stop well below the query buffer limit, so that waiting cannot get the client disconnected.
    if (waits && authenticated && bufferedBytes < this.#around.limits.queryBytesMax / 2)
      return true;
    return this.#hasRoom() && (this.#drained || bufferedBytes <= inputPauseBytes);
  }

  /** Stops starting requests. The connection closes once the outstanding replies have been sent. */
  #finish(): void {
    if (this.#state !== 'open') return;
    this.#state = 'ending';
    this.#held = undefined;
  }

  #cutForOutput(reason: string): void {
    this.#around.registry.outputLimitDisconnections += 1;
    this.#cut(reason);
  }

  #cut(reason: string): void {
    this.#around.system.log.notice('client disconnected', this.#facts(reason));
    this.#close();
  }

  #close(): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#held = undefined;
    this.#socket.destroy();
    this.session.disconnect();
    this.session.stream = undefined;
    this.#output.resumeStream();
    this.#around.closed(this);
  }

  #facts(reason: string): object {
    return { client: this.session.id, address: this.session.address, reason };
  }
}

/**
 * Detects cross-protocol scripting: a browser can be tricked into sending HTTP to any port, and
 * neither `POST` nor `Host:` is a command.
 */
function speaksHttp([word]: Request): boolean {
  return isKeyword(word, 'post') || isKeyword(word, 'host:');
}

function isUncertain(reply: Reply): boolean {
  return reply instanceof ErrorReply && reply.code === 'uncertain';
}

/**
 * Returns the socket's file descriptor for CLIENT LIST, or -1. Node.js has no public API for it.
 */
function descriptor(socket: Socket): number {
  const handle: unknown = Reflect.get(socket, '_handle');
  const hasOne = typeof handle === 'object' && handle !== null && 'fd' in handle;
  return hasOne && typeof handle.fd === 'number' ? handle.fd : -1;
}
