/**
 * Framing of peer messages after the handshake. Both directions use the same format.
 *
 *   frame = first | next*
 *   first = u32 length of the rest | u8 kind | u32 request id          | u48 token | body
 *   next  = u32 length of the rest | u8 kind | u32 (2^31 + request id) | body
 *
 * A frame holds the messages of one flush, which share a token. It has no total length, so each
 * message is handled as soon as it arrives, and the size limit applies to each message separately.
 *
 * Kinds 1..200 are requests, and higher ones are reserved for the transport. A reply carries its
 * request's ID. The token in a reply is a reading of the responder's clock, and a request echoes
 * the latest token received (see `PeerRequest.ageMs`). A request ID above `maxRequestId` allows a lazy
 * reply; version 0.3.0 echoes it like any other.
 *
 * Invariant: the reader's memory use grows with the bytes received, never with a declared length,
 * and an oversized frame is rejected from its header. A long frame's buffer may be allocated in
 * full, because untouched pages use no physical memory.
 */

import { assert } from '../../base/assert.ts';
import {
  copyInto,
  emptyBytes,
  maxU48,
  readU32,
  readU48,
  view,
  writeU32,
  writeU48,
} from '../../base/bytes.ts';

export const maxRequestKind = 200;

/** The highest ID of an ordinary request. It is added to the ID of a lazy one. */
export const maxRequestId: number = 2 ** 30;

export const replyKinds = {
  ok: 201,
  /** An error reply. The body is the error message. */
  refused: 202,
  /** A partial reply, which leaves the call pending. */
  part: 204,
} as const;

/**
 * Request ID of heartbeats, which reply to no request. The body is empty, or holds the length of an
 * announced busy period as a u32 in milliseconds.
 */
export const heartbeatId = 0;

/** A transport-level keepalive request. */
export const pingKind = 203;

/** Messages that move a link's traffic to a new connection; see `dialler.ts`. */
export const renewalKinds = {
  /** Asks the dialler to renew the link. */
  request: 205,
  /** The last message in each direction of the old link. The dialler's holds the new link's ID. */
  switch: 206,
} as const;

const lengthBytes = 4;
const messageHeaderBytes = lengthBytes + 1 + 4;
/** Header size of a frame's first message. */
export const frameHeaderBytes = messageHeaderBytes + 6;
/** The top bit of the request ID marks a message that continues a frame. */
const idAt = lengthBytes + 1;
const continuesBit = 0x80;

const pageBytes = 16 * 1024;
/** Larger bodies are sent as separate buffers instead of being copied. */
export const maxCopiedBodyBytes = 4 * 1024;
const minBufferBytes = 256;
/**
 * Once this much of a frame has arrived, its whole buffer is allocated to avoid repeated copying.
 */
const longFrameBytes = 1024 * 1024;

export interface PeerMessage {
  readonly kind: number;
  readonly requestId: number;
  readonly token: number;
  /** A view of the received chunk, or of a separate buffer if the message spanned chunks. */
  readonly body: Buffer;
}

/** A framing error, after which the stream is unusable. */
export type FramingError = 'a frame is too long' | 'a frame is too short' | 'a frame has no token';

/** Reads messages from a byte stream with arbitrary chunk boundaries. */
export class FrameReader {
  readonly #maxFrameBytes: number;
  #chunk = emptyBytes;
  #offset = 0;
  /** The received part of an incomplete message. It is copied because chunks are borrowed. */
  #partial = emptyBytes;
  #partialBytes = 0;
  /** The token of the current frame, or -1 before the first. */
  #token = -1;
  #error: FramingError | undefined;

  constructor(maxFrameBytes: number) {
    this.#maxFrameBytes = maxFrameBytes;
  }

  /** The framing error, if any. Once it is set, `next` returns no more messages. */
  get error(): FramingError | undefined {
    return this.#error;
  }

  /** The size of the message that has partly arrived, or 0 if there is none or it is not known yet. */
  get expectedBytes(): number {
    return this.#partialBytes < messageHeaderBytes ? 0 : lengthBytes + readU32(this.#partial, 0);
  }

  /** Supplies the next chunk. The previous chunk must have been fully consumed. */
  push(chunk: Buffer): void {
    assert(this.#offset === this.#chunk.length, 'the previous chunk must be consumed first');
    this.#chunk = chunk;
    this.#offset = 0;
  }

  /** Returns the next message, or undefined if more bytes are needed or after a framing error. */
  next(): PeerMessage | undefined {
    if (this.#error !== undefined) return undefined;
    if (this.#partialBytes === 0) {
      const remaining = this.#chunk.length - this.#offset;
      if (remaining >= messageHeaderBytes) {
        const bytes = this.#messageBytes(this.#chunk, this.#offset);
        if (bytes === undefined) return undefined;
        if (remaining >= bytes) return this.#take(bytes);
      } else if (remaining === 0) {
        this.#chunk = emptyBytes;
        this.#offset = 0;
        return undefined;
      }
    }
    return this.#assemble();
  }

  #take(bytes: number): PeerMessage {
    const message = this.#decode(this.#chunk, this.#offset, bytes);
    this.#offset += bytes;
    return message;
  }

  #assemble(): PeerMessage | undefined {
    if (!this.#buffer(messageHeaderBytes)) return undefined;
    const bytes = this.#messageBytes(this.#partial, 0);
    if (bytes === undefined || !this.#buffer(bytes)) return undefined;
    const message = this.#decode(this.#partial, 0, bytes);
    this.#partial = emptyBytes;
    this.#partialBytes = 0;
    return message;
  }

  /** Copies from the chunk until `bytes` are buffered. Returns false if too few have arrived. */
  #buffer(bytes: number): boolean {
    const count = Math.min(bytes - this.#partialBytes, this.#chunk.length - this.#offset);
    if (count > 0) {
      const needed = this.#partialBytes + count;
      if (needed > this.#partial.length) this.#grow(needed, bytes);
      this.#chunk.copy(this.#partial, this.#partialBytes, this.#offset, this.#offset + count);
      this.#partialBytes = needed;
      this.#offset += count;
    }
    return this.#partialBytes >= bytes;
  }

  /** Doubles the buffer, up to the frame size. A long frame gets its full size at once. */
  #grow(needed: number, frameBytes: number): void {
    const isLong = needed >= longFrameBytes;
    const doubled = isLong ? frameBytes : Math.min(frameBytes, this.#partial.length * 2);
    const grown = Buffer.allocUnsafeSlow(Math.max(needed, doubled, minBufferBytes));
    this.#partial.copy(grown, 0, 0, this.#partialBytes);
    this.#partial = grown;
  }

  #messageBytes(bytes: Buffer, at: number): number | undefined {
    const length = lengthBytes + readU32(bytes, at);
    const continues = continuesFrame(bytes, at);
    if (length > this.#maxFrameBytes) this.#error = 'a frame is too long';
    else if (length < headerBytes(continues)) this.#error = 'a frame is too short';
    else if (continues && this.#token < 0) this.#error = 'a frame has no token';
    else return length;
    return undefined;
  }

  #decode(bytes: Buffer, at: number, length: number): PeerMessage {
    const continues = continuesFrame(bytes, at);
    if (!continues) this.#token = readU48(bytes, at + messageHeaderBytes);
    return {
      kind: bytes[at + lengthBytes] as number,
      requestId: readU32(bytes, at + idAt) & 0x7fff_ffff,
      token: this.#token,
      body: view(bytes, at + headerBytes(continues), at + length),
    };
  }
}

function continuesFrame(bytes: Buffer, at: number): boolean {
  return (bytes[at + idAt] as number) >= continuesBit;
}

function headerBytes(continues: boolean): number {
  return continues ? messageHeaderBytes : frameHeaderBytes;
}

/**
 * Encodes a frame in as few buffers as possible. Short bodies are copied after their headers, so
 * one tick's output is usually a single buffer. Buffers returned by `take` are never modified.
 */
export class FrameWriter {
  #parts: Buffer[] = [];
  #partsBytes = 0;
  #page = emptyBytes;
  /** The part being filled is `#page` from `#start` to `#end`. */
  #start = 0;
  #end = 0;
  #isFrameOpen = false;

  /** Number of bytes written since the last `take`. */
  get bytes(): number {
    return this.#partsBytes + this.#end - this.#start;
  }

  /** True if the next message continues a frame. */
  get isFrameOpen(): boolean {
    return this.#isFrameOpen;
  }

  endFrame(): void {
    this.#isFrameOpen = false;
  }

  /**
   * Adds a message. A frame keeps its first token, which is the oldest, so no request appears younger
   * than it is. A long body is not copied, so the caller must not change it afterwards.
   */
  write(kind: number, requestId: number, token: number, body: Buffer): void {
    assert(token >= 0 && token <= maxU48, 'a token must fit in 48 bits');
    const copied = body.length <= maxCopiedBodyBytes;
    const continues = this.#isFrameOpen;
    this.#isFrameOpen = true;
    const bytes = headerBytes(continues) + (copied ? body.length : 0);
    if (this.#end + bytes > this.#page.length) this.#newPage();
    const page = this.#page;
    let at = writeU32(page, headerBytes(continues) - lengthBytes + body.length, this.#end);
    page[at] = kind;
    at = writeU32(page, requestId, at + 1);
    if (continues) page[this.#end + idAt] = (requestId >>> 24) | continuesBit;
    else at = writeU48(page, token, at);
    if (copied) {
      copyInto(page, at, body);
      this.#end = at + body.length;
    } else {
      this.#end = at;
      this.#finishPart();
      this.#add(body);
    }
  }

  /** Returns everything written, in order, and empties the writer. */
  take(): Buffer[] {
    this.endFrame();
    this.#finishPart();
    const parts = this.#parts;
    this.#parts = [];
    this.#partsBytes = 0;
    return parts;
  }

  #newPage(): void {
    this.#finishPart();
    this.#page = Buffer.allocUnsafeSlow(pageBytes);
    this.#start = 0;
    this.#end = 0;
  }

  #finishPart(): void {
    if (this.#end === this.#start) return;
    this.#add(view(this.#page, this.#start, this.#end));
    this.#start = this.#end;
  }

  #add(part: Buffer): void {
    this.#parts.push(part);
    this.#partsBytes += part.length;
  }
}
