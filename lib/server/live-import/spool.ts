/**
 * Queues the replication stream between the socket and the ring, on disk if necessary. The source
 * disconnects a replica that stops reading, and loading a snapshot can take a long time.
 */

import { Deferred } from '../../base/maybe-promise.ts';
import { TemporaryFile, type TemporaryFileDeps } from '../../commands/replay/temporary-file.ts';

const defaultSegmentBytes = 4 * 1024 * 1024;
/** Bounds the work that is in flight when an import stops. */
const pieceBytes = 64 * 1024;

interface Segment {
  readonly receivedAtMs: number;
  bytes: number;
  contents: Buffer[] | TemporaryFile;
}

/** For one writer and one reader. */
export class Spool {
  readonly #deps: TemporaryFileDeps;
  readonly #segmentBytes: number;
  readonly #segments: Segment[] = [];
  #reading: Segment | undefined;
  #arrival: Deferred<void> | undefined;
  #hasEnded = false;

  constructor(deps: TemporaryFileDeps, segmentBytes: number = defaultSegmentBytes) {
    this.#deps = deps;
    this.#segmentBytes = segmentBytes;
  }

  /** An upper bound on the age of the oldest byte that has not been processed. */
  get lagMs(): number {
    const oldest = this.#reading ?? this.#segments[0];
    return oldest === undefined ? 0 : this.#deps.system.clock.monotonicMs() - oldest.receivedAtMs;
  }

  /** If this fails, the bytes have not been added. */
  async push(bytes: Buffer): Promise<void> {
    await this.#spillIfFull();
    const last = this.#segments.at(-1);
    if (last !== undefined && Array.isArray(last.contents)) {
      last.contents.push(bytes);
      last.bytes += bytes.length;
    } else {
      const receivedAtMs = this.#deps.system.clock.monotonicMs();
      this.#segments.push({ receivedAtMs, bytes: bytes.length, contents: [bytes] });
    }
    this.#wakeReader();
  }

  /** Makes `read` return once the queue is empty. */
  end(): void {
    this.#hasEnded = true;
    this.#wakeReader();
  }

  async *read(): AsyncGenerator<Buffer> {
    for (;;) {
      this.#reading = this.#segments.shift();
      if (this.#reading !== undefined) yield* this.#piecesOf(this.#reading);
      else if (this.#hasEnded) return;
      else {
        this.#arrival = new Deferred();
        await this.#arrival;
      }
    }
  }

  async discard(): Promise<void> {
    this.#reading = undefined;
    for (const { contents } of this.#segments.splice(0))
      if (contents instanceof TemporaryFile) await contents.remove();
  }

  async *#piecesOf({ contents }: Segment): AsyncGenerator<Buffer> {
    if (Array.isArray(contents)) {
      const bytes = Buffer.concat(contents);
      for (let at = 0; at < bytes.length; at += pieceBytes)
        yield bytes.subarray(at, at + pieceBytes);
      return;
    }
    try {
      yield* this.#deps.disk.files.readChunks(contents.name, pieceBytes);
    } finally {
      await contents.remove();
    }
  }

  async #spillIfFull(): Promise<void> {
    const last = this.#segments.at(-1);
    if (last === undefined || last.bytes < this.#segmentBytes || !Array.isArray(last.contents))
      return;
    const file = new TemporaryFile(this.#deps);
    try {
      await file.append(Buffer.concat(last.contents));
      await file.close();
      // The reader may have taken the segment in the meantime.
      if (this.#segments.at(-1) === last) last.contents = file;
    } finally {
      if (last.contents !== file) await file.remove();
    }
  }

  #wakeReader(): void {
    const arrival = this.#arrival;
    this.#arrival = undefined;
    arrival?.resolve();
  }
}
