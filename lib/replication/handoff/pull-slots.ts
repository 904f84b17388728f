/**
 * Copies a slot range from another owner, page by page (transfer-service.ts). If the source stops
 * responding, the current page is retried, because restarting could discard hours of progress.
 */

import { ownedCopy } from '../../base/bytes.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import { PeerError } from '../../cluster/transport/transport.ts';
import type { SlotInterval } from '../../storage/replica/record-pages.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { SlotHashes } from '../quorum/deps.ts';
import {
  decodeTransferPage,
  encodeTransferRequest,
  type TransferPage,
  type TransferredRecord,
  transferStartSlot,
} from './transfer-messages.ts';

export interface PullSlotsDeps {
  readonly background: AdmissionController;
  readonly replica: Replica;
  readonly ring: RingView;
  readonly system: System;
  readonly transport: Transport;
  readonly trees: SlotHashes;
}

/** Timeout for one page, which may contain a value of the maximum size. */
const timeoutMs = 30_000;
/** Number of records merged per background time slice. */
const recordsPerSlice = 64;
/** How long, and at what interval, a page is retried when the source does not respond. */
const retryWindowMs = 10_000;
const retryDelayMs = 500;

export interface PullSlotsOptions {
  /** The layout version that the source must have adopted. */
  readonly version: number;
  readonly slots: SlotInterval;
  /** True if slots whose Merkle hashes match may be skipped. */
  readonly skipsEqual: boolean;
  isCancelled(): boolean;
  /** Called for every record that the source has sent. */
  onRecord?(record: TransferredRecord): void;
  /** Called after each page with the first slot that has not been copied completely. */
  onProgress?(slot: number): void;
}

/**
 * Returns false if the transfer was cancelled. Rejects with a PeerError, a StoreError, or a
 * CodecError for a malformed response.
 */
export async function pullSlots(
  deps: PullSlotsDeps,
  source: number,
  options: PullSlotsOptions,
): Promise<boolean> {
  const { replica, background } = deps;
  const { onRecord, slots } = options;
  let resumeAfter: Buffer | undefined;
  do {
    await background.slice();
    if (options.isCancelled()) return false;
    const page = await fetchPage(resumeAfter, deps, source, options);
    for (const [db, timestamp] of page.flushTimestamps.entries())
      replica.observeFlush(db, timestamp);
    for (let at = 0; at < page.records.length; at += recordsPerSlice) {
      const batch = page.records.slice(at, at + recordsPerSlice);
      if (at > 0) await background.slice();
      await Promise.all(
        batch.map(({ recordKey, record }) => replica.mergeIfFits(recordKey, record)),
      );
      if (onRecord !== undefined) for (const record of batch) onRecord(record);
    }
    resumeAfter = page.next;
    options.onProgress?.(
      resumeAfter === undefined ? slots.to : transferStartSlot(slots, resumeAfter),
    );
  } while (resumeAfter !== undefined);
  return true;
}

/**
 * Fetches a page, with retries. The first page is not retried, since there is no progress to lose.
 */
async function fetchPage(
  resumeAfter: Buffer | undefined,
  deps: PullSlotsDeps,
  source: number,
  { version, slots, skipsEqual, isCancelled }: PullSlotsOptions,
): Promise<TransferPage> {
  const { ring, transport, system } = deps;
  let deadlineMs = Number.POSITIVE_INFINITY;
  for (;;) {
    const hashes = skipsEqual
      ? slotHashes(deps, transferStartSlot(slots, resumeAfter), slots.to)
      : [];
    const body = encodeTransferRequest({ version, slots, resumeAfter, hashes });
    try {
      const response = transport.call(ring.idOf(source), peerKinds.transfer, body, timeoutMs);
      return decodeTransferPage(await response.then(ownedCopy));
    } catch (error) {
      const isUnresponsive = error instanceof PeerError && error.code !== 'refused';
      const nowMs = system.clock.monotonicMs();
      deadlineMs = Math.min(deadlineMs, nowMs + retryWindowMs);
      if (!isUnresponsive || resumeAfter === undefined || nowMs >= deadlineMs) throw error;
      await sleepFor(system.timers, retryDelayMs);
      if (isCancelled()) throw error;
    }
  }
}

function slotHashes({ trees }: { readonly trees: SlotHashes }, from: number, to: number) {
  if (!trees.complete) return [];
  return Array.from({ length: to - from }, (_, at) => trees.slot(from + at));
}
