/**
 * Copies a slot range from another owner, page by page (transfers.ts). If the source stops
 * responding, the current page is retried, because restarting could discard hours of progress.
 */
import { ownedCopy } from '../../base/bytes.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/ports.ts';
import { sleepFor } from '../../base/runtime/ports.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import { PeerError } from '../../cluster/transport/transport.ts';
import type { SlotInterval } from '../../storage/replica/record-pages.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { SlotHashes } from '../coordinator/common/parts.ts';
import { peerKinds } from '../coordinator/common/peer-kinds.ts';
import {
  decodePage,
  encodeTransfer,
  firstSlot,
  type TransferPage,
  type TransferredRecord,
} from './transfer-messages.ts';

export interface PullParts {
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
const recordsAtOnce = 64;
/** How long, and at what interval, a page is retried when the source does not respond. */
const patienceMs = 10_000;
const againMs = 500;

export interface PullOptions {
  /** The layout version that the source must have adopted. */
  readonly version: number;
  readonly slots: SlotInterval;
  /** True if slots whose Merkle hashes match may be skipped. */
  readonly skipsEqual: boolean;
  isOver(): boolean;
  /** Called for every record that the source has sent. */
  onRecord?(record: TransferredRecord): void;
}

/**
 * Returns false if the transfer was cancelled. Rejects with a PeerError, a StoreError, or a
 * CodecError for a malformed response.
 */
export async function pull(
  parts: PullParts,
  source: number,
  options: PullOptions,
): Promise<boolean> {
  const { replica, background } = parts;
  const { onRecord } = options;
  let behind: Buffer | undefined;
  do {
    await background.slice();
    if (options.isOver()) return false;
    const page = await pageBehind(behind, parts, source, options);
    for (const [db, stamp] of page.flushStamps.entries()) replica.observeFlush(db, stamp);
    for (let at = 0; at < page.records.length; at += recordsAtOnce) {
      const some = page.records.slice(at, at + recordsAtOnce);
      if (at > 0) await background.slice();
      await Promise.all(some.map(({ place, record }) => replica.mergeIfFits(place, record)));
      if (onRecord !== undefined) for (const record of some) onRecord(record);
    }
    behind = page.next;
  } while (behind !== undefined);
  return true;
}

/**
 * Fetches a page, with retries. The first page is not retried, since there is no progress to lose.
 */
async function pageBehind(
  behind: Buffer | undefined,
  parts: PullParts,
  source: number,
  { version, slots, skipsEqual, isOver }: PullOptions,
): Promise<TransferPage> {
  const { ring, transport, system } = parts;
  let endAtMs = Number.POSITIVE_INFINITY;
  for (;;) {
    const hashes = skipsEqual ? hashesOf(parts, firstSlot(slots, behind), slots.to) : [];
    const body = encodeTransfer({ version, slots, behind, hashes });
    try {
      const answer = transport.call(ring.idOf(source), peerKinds.transfer, body, timeoutMs);
      return decodePage(await answer.then(ownedCopy));
    } catch (error) {
      const isSilent = error instanceof PeerError && error.code !== 'refused';
      const nowMs = system.clock.monotonicMs();
      endAtMs = Math.min(endAtMs, nowMs + patienceMs);
      if (!isSilent || behind === undefined || nowMs >= endAtMs) throw error;
      await sleepFor(system.timers, againMs);
      if (isOver()) throw error;
    }
  }
}

function hashesOf({ trees }: { readonly trees: SlotHashes }, from: number, to: number) {
  if (!trees.complete) return [];
  return Array.from({ length: to - from }, (_, at) => trees.slot(from + at));
}
