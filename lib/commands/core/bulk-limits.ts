/** Size thresholds above which commands use base snapshots, string segments or time slicing. */
import { defaultChunkBytes } from '../../model/collections/chunks.ts';
import { defaultSegmentLimits, type SegmentLimits } from '../../model/strings/segments.ts';

export interface BulkLimits extends SegmentLimits {
  /** A bulk write of more elements than this stores them in chunks instead of one record each. */
  readonly maxUnchunkedElements: number;
  readonly chunkBytes: number;
  /** Fewer elements than this are removed one by one. */
  readonly minBulkRemoval: number;
  /** Larger payloads are restored incrementally, so that they do not block other clients. */
  readonly maxSyncPayloadBytes: number;
  /**
   * A `STORE` command that visits up to this many elements runs at once, because a second run of its
   * transaction would cost more than it saves.
   */
  readonly maxSyncStoreCost: number;
}

export const defaultBulkLimits: BulkLimits = {
  ...defaultSegmentLimits,
  maxUnchunkedElements: 1000,
  chunkBytes: defaultChunkBytes,
  minBulkRemoval: 10_000,
  maxSyncPayloadBytes: 64 * 1024,
  maxSyncStoreCost: 20_000,
};
