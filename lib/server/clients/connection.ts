/**
 * The connection of one client: reads bytes, starts requests in order, and sends replies in order.
 *
 * A request that overlaps starts although earlier ones are unanswered; any other starts when
 * nothing is unanswered, and nothing starts until it is answered, or has only its commit to wait
 * for. Replies that are ready leave in one write once the event loop has looked at every
 * connection. A connection starts no more while its socket, its replies or its input have reached a
 * limit of `limits.ts`.
 *
 * A client may write its whole pipeline before it reads any reply. If this side stopped reading
 * until the client takes its replies, both would wait for ever. So the input is read and waits
 * here, and requests start as long as the unsent replies are smaller than that input. The memory
 * that a connection takes is bounded by twice what its client has sent, by `limits.ts`, and by one
 * reply.
 *
 *   open -> ending -> closed      ending: nothing more starts, replies still leave
 */
import type { Socket } from 'node:net';
import { isBytes } from '../../base/bytes.ts';
import { isExpected, isLater, type Later, tell } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { CommandEntry } from '../../commands/core/command.ts';
import type { Dispatch } from '../../commands/core/dispatch.ts';
import { isWord, ownAll } from '../../commands/protocol/arguments.ts';
import type { Client, ClientUse } from '../../commands/session/clients.ts';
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

/** The environment that the connections of a server share. */
export interface Surroundings {
  readonly dispatch: Dispatch;
  readonly registry: ClientRegistry;
  readonly limits: ClientLimits;
  readonly system: System;
  readonly pages: OutputPages;
  readonly turns: Turns;
  /** Calls `turn` of the connection, once, when what runs now is over. */
  wake(connection: Connection): void;
  /** The commit at the end of this iteration may bring replies: they leave right behind it. */
  expectReplies(): void;
  closed(connection: Connection): void;
  /** The client seems to speak HTTP. */
  attacked(session: Session): void;
  /** Reports a bug of this program; stops the node. */
  broken(error: unknown): void;
}

export class Connection implements Client, TurnTaker, Awaiting, ReplyStream {
  readonly session: Session;
  /** Set by `wake`: `turn` is going to be called. */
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
  /** A copy of a request that was read and must wait for the replies before it. */
  #held: Request | undefined;
  /** A request begins; what is pushed behind its reply meanwhile. */
  #isStarting = false;
  readonly #behind: Reply[] = [];
  /** Whether the unanswered request must run alone. */
  #alone = false;
  /** Whether a turn was requested and has not come yet. */
  #queued = false;
  /** Whether all input was parsed, so that only more bytes lead to more requests. */
  #drained = true;
  #inputEnded = false;
  /** Something has come or gone since the last `sweep`. */
  #isUsed = false;
  #idleSinceMs: number;
  #strangerSinceMs = Number.POSITIVE_INFINITY;

  constructor(around: Surroundings, socket: Socket, session: Session) {
    this.#around = around;
    this.#socket = socket;
    this.session = session;
    session.parcels = [];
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
      // A fast reader of a large reply must not keep the event loop from other clients.
      .on('drain', () => (this.#replies.hasBacklog ? this.#around.wake(this) : this.turn()))
      .on('error', ({ message }) => log.verbose('client connection failed', this.#facts(message)))
      .on('close', () => this.#close());
  }

  use(): ClientUse {
    return {
      fd: descriptor(this.#socket),
      queryBytes: this.#reader.heldBytes,
      outputBytes: this.#output.bytes,
      pendingReplies: this.#replies.placesCount,
      idleMs: this.#isUsed ? 0 : this.#around.system.clock.monotonicMs() - this.#idleSinceMs,
    };
  }

  /** Sends it at once, but not before the reply that the client is subscribed. */
  push(message: Reply): void {
    if (this.#state !== 'open') return;
    if (this.#isStreaming || this.session.subscriptions?.isOpening === true) {
      this.pushBehind(message);
      return;
    }
    this.#replies.push(message, this.session.protocol);
    this.#around.wake(this);
  }

  pushBehind(message: Reply): void {
    if (this.#state !== 'open') return;
    if (this.#isStarting) this.#behind.push(message);
    else this.#replies.add(message, this.session.protocol);
    this.#around.wake(this);
  }

  sendPart(part: Reply): Later<void> {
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

  /** Something has changed: a reply is ready, the socket has room, the input has ended. */
  turn(): void {
    if (this.#state === 'closed') return;
    if (!this.#queued && this.#mayStart()) this.#askForTurn();
    this.#flush();
    this.#steerReading();
  }

  /** Starts requests until input, turn or room are used up; what is ready is sent soon. */
  takeTurn(nowMs: number): number {
    this.#queued = false;
    if (this.#inputEnded && this.#around.turns.areLate) this.#close();
    if (this.#state === 'closed') return nowMs;
    this.session.turnAtMs = nowMs;
    for (let started = 0; this.#hasRoom() && this.#startNext(); ) {
      started += 1;
      if (this.#turnIsOver(started, nowMs)) {
        this.#queued = true;
        this.#around.turns.askAgain(this);
        break;
      }
    }
    const endedAtMs = this.session.turnAtMs;
    this.session.turnAtMs = 0;
    const hasOutput = this.#replies.readyBytes > 0 || this.#replies.hasOverflowed;
    if (hasOutput || this.#state === 'ending') this.#around.wake(this);
    else if (this.#replies.placesCount > 0) this.#around.expectReplies();
    this.#steerReading();
    return endedAtMs;
  }

  /** Checks the time limits. Called every `sweepPeriodMs`. */
  sweep(nowMs: number): void {
    const { limits } = this.#around;
    // A message may have come before the client began to wait.
    if (this.#isBlocked()) this.turn();
    if (this.session.authenticated) this.#strangerSinceMs = Number.POSITIVE_INFINITY;
    else this.#strangerSinceMs = Math.min(this.#strangerSinceMs, nowMs);
    if (this.#isUsed) this.#idleSinceMs = nowMs;
    this.#isUsed = false;
    if (this.#output.isAboveSoft(this.#outputLimit(), nowMs)) {
      this.#cutForOutput('its replies stayed above the soft output limit');
    } else if (nowMs - this.#strangerSinceMs > authenticationMs) {
      this.#cut('it did not authenticate in time');
    } else if (nowMs - this.#idleSinceMs > limits.idleMs && !this.#isWaiting()) {
      this.#cut('it was idle');
    } else if (this.#state === 'ending' && this.#output.isStuck(nowMs)) {
      this.#cut('it did not take its last replies');
    }
  }

  /** A command waits for a key: it runs alone, so only messages can be behind its reply. */
  #isBlocked(): boolean {
    return this.#state === 'open' && this.session.isBlocked;
  }

  /** The client waits for an answer, or for messages. */
  #isWaiting(): boolean {
    const { session } = this;
    const awaitsReply = this.#replies.placesCount > 0 && !this.#output.isAwaitingClient;
    return awaitsReply || isSubscribed(session) || session.isMonitor;
  }

  #outputLimit(): OutputLimit {
    const { normalOutput, subscriberOutput } = this.#around.limits;
    return isSubscribed(this.session) ? subscriberOutput : normalOutput;
  }

  /** `chunk` is borrowed. */
  #receive(chunk: Buffer): void {
    this.#around.registry.bytesRead += chunk.length;
    if (this.#state !== 'open') return;
    this.#isUsed = true;
    this.#reader.push(chunk);
    this.#drained = false;
    if (!this.#queued) this.#askForTurn();
    this.#reader.keep();
    this.#checkInput();
    this.#steerReading();
  }

  /**
   * Closes the connection if a request is too long, or a pipeline grows whose replies are not read.
   */
  #checkInput(): void {
    const { limits, registry } = this.#around;
    if (this.#state !== 'open' || this.#reader.heldBytes <= limits.queryBytesMax) return;
    registry.queryLimitDisconnections += 1;
    this.#cut('its input passed client-query-buffer-limit');
  }

  /**
   * The client sends no more, and still wants its replies. One that waits for a key or in a pause
   * is taken for gone, as by Redis: what is just being taken for it must go back.
   */
  #receiveEnd(): void {
    this.#inputEnded = true;
    if (this.#isBlocked() || this.session.isPaused) {
      this.#flush();
      this.#close();
      return;
    }
    this.session.mayWait = false;
    this.turn();
  }

  /** Ends the wait of a command for a key. */
  #endWait(): void {
    this.session.mayWait = false;
    if (this.session.isBlocked) this.session.wait?.end(nullArray);
  }

  /** Whether a request may start. Most connections that are woken only have replies to send. */
  #mayStart(): boolean {
    return this.#held !== undefined || !this.#drained || this.#inputEnded;
  }

  #askForTurn(): void {
    this.#queued = true;
    this.#around.turns.ask(this);
  }

  #turnIsOver(started: number, sinceMs: number): boolean {
    return started >= requestsPerTurnMax || this.session.turnAtMs - sinceMs > turnMs;
  }

  #hasRoom(): boolean {
    if (this.#state !== 'open' || !this.#window.hasRoom(this.#replies.placesCount)) return false;
    if (!this.#byteWindow.hasRoom() || this.#replies.hasOverflowed) return false;
    const output = this.#output;
    return !output.isUntaken(this.session.authenticated) || output.bytes <= this.#pipelineBytes();
  }

  /**
   * How much input may be read while earlier replies are unsent; 0 for clients that have not
   * authenticated.
   */
  #pipelineBytes(): number {
    return this.session.authenticated ? this.#reader.heldBytes : 0;
  }

  /** Starts the next request; false if there is none, or it must wait. */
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
      this.#held ??= ownAll(request);
      return false;
    }
    this.#held = undefined;
    this.#output.noteAnswered(this.session);
    this.#isStarting = true;
    const reply = dispatch.execute(this.session, request, command);
    this.#isStarting = false;
    if (!isBytes(reply) && isLater(reply)) {
      const mayOverlap = isExpected(reply) || dispatch.overlaps(this.session, request, command);
      this.#expect(reply, mayOverlap !== true, request, command);
    } else this.#replies.add(reply, this.session.protocol);
    if (this.#behind.length > 0) for (const one of this.#behind.splice(0)) this.pushBehind(one);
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
    reader.bulkBytesMax = this.#around.limits.bulkBytesMax;
    if (reader.authenticated && !reader.isAhead && reader.heldBytes > 0) {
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
    this.#window.began(place, this.#replies.placesCount, this.session.turnAtMs);
    this.#byteWindow.reserve(place, command, request);
    this.#alone = alone;
    tell(later, place);
  }

  fill(place: Place, reply: Reply): void {
    if (this.#state === 'closed') return;
    this.#window.answered(place, this.#around.system.clock);
    if (this.#around.limits.closesOnUncertain && isUncertain(reply)) {
      this.#cut('its request may have happened or not');
      return;
    }
    if (this.#isStreaming && reply instanceof ErrorReply) {
      this.#cut(`its command failed after part of the reply was sent: ${reply.text}`);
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
      this.#cutForOutput('its replies passed client-output-buffer-limit');
    } else if (this.#state === 'ending' && this.#replies.placesCount === 0) {
      const isSent = this.#replies.readyBytes === 0;
      if (isSent && !this.#socket.writableEnded) this.#socket.end(() => this.#close());
    }
  }

  /** An ending connection reads on and drops what it reads: unread input would reset the peer. */
  #steerReading(): void {
    const mayRead = this.#state !== 'open' || this.#mayPile();
    if (mayRead !== this.#socket.isPaused()) return;
    if (mayRead) this.#socket.resume();
    else this.#socket.pause();
  }

  /**
   * Whether input may be read beyond the limits, because the client may have to finish its pipeline
   * before it reads, or may leave while it waits: the end of its input comes behind all the rest.
   */
  #mayPile(): boolean {
    const { authenticated, isPaused, wait } = this.session;
    if (this.#output.isUntaken(authenticated)) return authenticated;
    const { heldBytes } = this.#reader;
    const waits = isPaused || wait?.on === 'key';
    // Far from the limit, so that it is not cut off for having waited.
    if (waits && authenticated && heldBytes < this.#around.limits.queryBytesMax / 2) return true;
    return this.#hasRoom() && (this.#drained || heldBytes <= inputPauseBytes);
  }

  /** Starts nothing more; closes when the replies so far are sent. */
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
    this.session.leave();
    this.session.stream = undefined;
    this.#output.resumeStream();
    this.#around.closed(this);
  }

  #facts(reason: string): object {
    return { client: this.session.id, address: this.session.address, reason };
  }
}

/** Browsers can be made to send such lines anywhere; what they name is no command. */
function speaksHttp([word]: Request): boolean {
  return isWord(word, 'post') || isWord(word, 'host:');
}

function isUncertain(reply: Reply): boolean {
  return reply instanceof ErrorReply && reply.code === 'uncertain';
}

/** Node does not publish it; CLIENT LIST shows it. */
function descriptor(socket: Socket): number {
  const handle: unknown = Reflect.get(socket, '_handle');
  const hasOne = typeof handle === 'object' && handle !== null && 'fd' in handle;
  return hasOne && typeof handle.fd === 'number' ? handle.fd : -1;
}
