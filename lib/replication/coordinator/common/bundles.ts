/**
 * Combines requests to a member. All that come up in one turn share a message, its answer, a
 * deadline and a hedge. The answer has one byte for each request, and more data for some after
 * these. Under load dozens share a message, and a message costs as much as handling one of them.
 */
import { ByteReader, CodecError } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { copied } from '../../../base/bytes.ts';
import type { AdmissionController } from '../../../base/runtime/admission-controller.ts';
import { PeerError } from '../../../cluster/transport/transport.ts';
import type { DelayLine, Wait, Waiting } from './delay-line.ts';
import type { AskingParts } from './parts.ts';

export interface BundleParts extends AskingParts {
  readonly background: AdmissionController;
  readonly hedge: DelayLine;
}

/** The member that was asked, and when. */
export interface Asked {
  readonly member: number;
  readonly atMs: number;
}

/** A request in a bundle. */
export interface Bundled {
  /** Adds its request to the message. */
  writeTo(body: ByteWriter): void;
  /** Reads further data of the answer from `more`, whose memory belongs to this request. */
  answered(asked: Asked, code: number, more: ByteReader): void;
  /** The member takes longer than usual, and may still answer. */
  late(asked: Asked): void;
  /** There will be no answer. */
  failed(asked: Asked, error: unknown): void;
}

const roomBytes = 1024;
/** The longest message; a longer one would delay those after it. */
const bytesMax = 64 * 1024;

export class Bundles {
  readonly #parts: BundleParts;
  readonly #kind: number;
  /** The bundles of this turn, one for each member. */
  #open: Bundle[] = [];

  /** `kind`: one of `peer-kinds.ts`. */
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
    // What was under way to it has been given up already: nothing would end this.
    if (ring.isDown(this.member)) {
      this.#fail(new PeerError('unreachable'));
      return;
    }
    this.#hedgeWait = hedge.add(this, this.atMs);
    transport.call(ring.idOf(this.member), kind, this.#body.done(), settings().timeoutMs).listen(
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

  /** `answer` is borrowed, so it is copied; a request may keep parts of the copy. */
  #hear(answer: Buffer): void {
    this.#hedgeWait?.cancel();
    this.#parts.background.observe(this.#tookMs());
    const codes = copied(answer);
    const codesEnd = Math.min(this.#whose.length, codes.length);
    const more = new ByteReader('an answer', codes, codesEnd, codes.length);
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
