/**
 * Gathers the rows that this node commits into batches for the other regions. The batches exist only in
 * memory: whatever is lost with them is a gap, which a repair closes.
 */

import type { Timer } from '../../base/runtime/interfaces.ts';
import { isTransientError } from '../../cluster/transport/transport.ts';
import { encodeRecord } from '../../model/causal/record-codec.ts';
import { mergeIncoming } from '../../storage/records/incoming.ts';
import type { QuorumReadDeps } from '../reads/quorum-read.ts';
import type { OutgoingRecord } from '../replicator/commit-messages.ts';
import { recordOf } from '../replicator/record-copies.ts';
import { readMetadataFor } from './metadata-reader.ts';
import { encodeBatch } from './record-messages.ts';

export interface OutboxBatch {
  readonly body: Buffer;
  /** When its first row was committed, in link time and on the monotonic clock. */
  readonly linkMs: number;
  readonly monotonicMs: number;
}

export interface OutboxDeps extends QuorumReadDeps {
  linkTimeMs(): number;
}

export interface OutboxListener {
  onBatch(batch: OutboxBatch): void;
  onGap(): void;
}

interface Draft extends Omit<OutboxBatch, 'body'> {
  readonly records: Map<string, OutgoingRecord>;
  bytes: number;
}

/**
 * A batch costs each receiving node a message and a log append, however small it is. Only full batches
 * therefore follow each other more closely than this.
 */
const minIntervalMs = 60;
/** Minimum delay before a partial batch is sent, so that a burst of writes goes out together. */
const minDelayMs = 5;
export const targetBatchRecords = 500;
export const targetBatchBytes: number = 256 * 1024;
/** A transaction is split once its batch exceeds the target by this factor. */
const splitFactor = 4;

export class Outbox {
  readonly #deps: OutboxDeps;
  readonly #listener: OutboxListener;
  #open: Draft | undefined;
  /** Closed drafts that wait for their metadata, oldest first. */
  readonly #closed: Draft[] = [];
  #timer: Timer | undefined;
  #closedAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: OutboxDeps, listener: OutboxListener) {
    this.#deps = deps;
    this.#listener = listener;
  }

  /** The commit time of the oldest row that is in no batch yet. */
  get oldestLinkMs(): number | undefined {
    return (this.#closed[0] ?? this.#open)?.linkMs;
  }

  add(rows: readonly (OutgoingRecord & { readonly row: Buffer })[]): void {
    for (const row of rows) {
      this.#open ??= this.#createDraft();
      const { records } = this.#open;
      const earlier = records.get(row.recordKey.id);
      records.set(row.recordKey.id, earlier === undefined ? row : combine(earlier, row));
      if (earlier === undefined) this.#open.bytes += row.row.length;
      if (this.#isFull(splitFactor)) this.close();
    }
    if (this.#isFull(1)) this.close();
  }

  /** Ends the open batch now. */
  close(): void {
    const draft = this.#open;
    this.#timer?.cancel();
    this.#open = undefined;
    if (draft === undefined) return;
    this.#closedAtMs = this.#deps.system.clock.monotonicMs();
    if (this.#closed.push(draft) === 1) void this.#encodeClosed();
  }

  #isFull(factor: number): boolean {
    if (this.#open === undefined) return false;
    const { bytes, records } = this.#open;
    return records.size >= factor * targetBatchRecords || bytes >= factor * targetBatchBytes;
  }

  #createDraft(): Draft {
    const { clock, timers } = this.#deps.system;
    const monotonicMs = clock.monotonicMs();
    const delayMs = Math.max(minDelayMs, this.#closedAtMs + minIntervalMs - monotonicMs);
    this.#timer = timers.after(delayMs, () => this.close());
    return {
      records: new Map(),
      bytes: 0,
      linkMs: this.#deps.linkTimeMs(),
      monotonicMs,
    };
  }

  async #encodeClosed(): Promise<void> {
    // The transaction that has closed the draft stores its rows later in this tick.
    await Promise.resolve();
    for (let [draft] = this.#closed; draft !== undefined; [draft] = this.#closed) {
      const { linkMs, monotonicMs } = draft;
      const records = [...draft.records.values()];
      try {
        const metadata = await readMetadataFor(this.#deps, records);
        const body = encodeBatch({ metadata, records }, this.#deps.replica.flushed);
        this.#listener.onBatch({ body, linkMs, monotonicMs });
        this.#closed.shift();
      } catch (error) {
        if (!isTransientError(error)) throw error;
        // The later drafts would each wait as long, and pile up meanwhile.
        this.#closed.length = 0;
        this.#listener.onGap();
      }
    }
  }
}

/** An owner stores a batch as one transaction, in which each record may occur only once. */
function combine(earlier: OutgoingRecord, later: OutgoingRecord): OutgoingRecord {
  const [record, next] = [recordOf(earlier), recordOf(later)];
  const merged = mergeIncoming({ vv: record.vv, record }, next);
  if (merged === undefined) return earlier;
  return merged === next ? later : { recordKey: later.recordKey, bytes: encodeRecord(merged) };
}
