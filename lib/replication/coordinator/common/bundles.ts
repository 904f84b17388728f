/**
 * Batches requests per member. All requests made in one tick share a message, a response, a
 * deadline and a hedge timer. The response has one status byte per request, followed by extra data
 * for some of them. Under load dozens of requests share a message, which matters because a message
 * costs as much as handling one request.
 */
import { ByteReader, CodecError } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { pooledCopy } from '../../../base/bytes.ts';
import type { AdmissionController } from '../../../base/runtime/admission-controller.ts';
import { PeerError } from '../../../cluster/transport/transport.ts';
import type { DelayLine, Wait, Waiting } from './delay-line.ts';
import type { AskingParts } from './parts.ts';

export interface BundleParts extends AskingParts {
  readonly background: AdmissionController;
  readonly hedge: DelayLine;
}

/** The destination of a batch and the time at which it was created. */
export interface Asked {
  readonly member: number;
  readonly atMs: number;
}

/** One request in a batch, with callbacks for its outcome. */
export interface Bundled {
  /** Appends the request to the message. */
  writeTo(body: ByteWriter): void;
  /**
   * Receives the status code and reads any extra data from `extra`. The request may retain those
   * bytes.
   */
  answered(asked: Asked, code: number, more: ByteReader): void;
  /** Called when the member is slower than usual. A response may still arrive. */
  late(asked: Asked): void;
  /** Called when the request has failed. No response will follow. */
  failed(asked: Asked, error: unknown): void;
}

const roomBytes = 1024;
/** A batch is sent once it reaches this size, since a larger message would delay later ones. */
const bytesMax = 64 * 1024;

export class Bundles {
  readonly #parts: BundleParts;
  readonly #kind: number;
  /** The batches being filled in this tick, one per member. */
  #open: Bundle[] = [];

  /** `kind` is a message type from `peer-kinds.ts`. */
  constructor(parts: BundleParts, kind: number) {
    this.#parts = parts;
    this.#kind = kind;
  }

  add(member: number, whose: Bundled): void {
    const bundle = this.#open.find((one) => one.member === member) ?? this.#begin(member);
    bundle.add(whose);
    if (bundle.isFull) {
      this.#open.splice(this.#open.indexOf(bundle), 1);
      bundle.send(this.#kind);
    }
  }

  #begin(member: number): Bundle {
    if (this.#open.length === 0) this.#parts.transport.beforeFlush(this.#sendAll);
    const bundle = new Bundle(this.#parts, member);
    this.#open.push(bundle);
    return bundle;
  }

  readonly #sendAll = (): void => {
    const open = this.#open;
    this.#open = [];
    for (const bundle of open) bundle.send(this.#kind);
  };
}

class Bundle implements Asked, Waiting {
  readonly member: number;
  readonly atMs: number;
  readonly #parts: BundleParts;
  readonly #body = new ByteWriter(roomBytes);
  readonly #whose: Bundled[] = [];
  #hedgeWait: Wait | undefined;

  constructor(parts: BundleParts, member: number) {
    this.#parts = parts;
    this.member = member;
    this.atMs = parts.system.clock.monotonicMs();
  }

  get isFull(): boolean {
    return this.#body.length >= bytesMax;
  }

  add(whose: Bundled): void {
    whose.writeTo(this.#body);
    this.#whose.push(whose);
  }

  send(kind: number): void {
    const { transport, ring, settings, hedge } = this.#parts;
    // Calls to a member are aborted when it goes down. A call made after that would not be.
    if (ring.isDown(this.member)) {
      this.#fail(new PeerError('unreachable'));
      return;
    }
    this.#hedgeWait = hedge.add(this, this.atMs);
    transport.call(ring.idOf(this.member), kind, this.#body.finish(), settings().timeoutMs).listen(
      (answer) => this.#hear(answer),
      (error) => this.#fail(error),
    );
  }

  #fail(error: unknown): void {
    this.#hedgeWait?.cancel();
    for (const whose of this.#whose) whose.failed(this, error);
  }

  waited(): void {
    const { ring, hedge } = this.#parts;
    if (!ring.isOverdue(this.member, this.#tookMs())) this.#hedgeWait = hedge.add(this);
    else for (const whose of this.#whose) whose.late(this);
  }

  /** Copies the borrowed `response`, so that requests can retain parts of it. */
  #hear(answer: Buffer): void {
    this.#hedgeWait?.cancel();
    this.#parts.background.observe(this.#tookMs());
    const codes = pooledCopy(answer);
    const codesEnd = Math.min(this.#whose.length, codes.length);
    const more = new ByteReader('a batch response', codes, codesEnd, codes.length);
    let at = 0;
    try {
      for (; at < codesEnd; at += 1) this.#whose[at]?.answered(this, codes[at] as number, more);
    } catch (error) {
      if (!(error instanceof CodecError)) throw error;
    }
    if (at === this.#whose.length) return;
    const unanswered = new PeerError('lost');
    for (; at < this.#whose.length; at += 1) this.#whose[at]?.failed(this, unanswered);
  }

  #tookMs(): number {
    return this.#parts.system.clock.monotonicMs() - this.atMs;
  }
}
