/**
 * Copies the records of some slots from another owner (transfers.ts), page by page. A source that
 * falls silent on the way is asked again for the page: what it has sent may have taken hours.
 */
import { own } from '../../base/bytes.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/ports.ts';
import { pause } from '../../base/runtime/ports.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import { PeerError } from '../../cluster/transport/transport.ts';
import type { Slots } from '../../storage/replica/record-pages.ts';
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

/** The time for one page, which may hold a record with the longest value. */
const timeoutMs = 30_000;
/** How many records are merged in one slice. */
const recordsAtOnce = 64;
/** For how long a silent source is asked again for a page, and how often. */
const patienceMs = 10_000;
const againMs = 500;

export interface PullOptions {
  /** The version of the layout that the source must use. */
  readonly version: number;
  readonly slots: Slots;
  /** Whether slots with equal hashes may be skipped. */
  readonly skipsEqual: boolean;
  isOver(): boolean;
  /** Called for every record that the source has sent. */
  onRecord?(record: TransferredRecord): void;
}

/**
 * Returns false if it was stopped before the end. Fails as a call does, with a CodecError for an
 * unreadable answer, or with a StoreError.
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
    for (const [db, stamp] of page.flushStamps.entries()) replica.hearFlush(db, stamp);
    for (let at = 0; at < page.records.length; at += recordsAtOnce) {
      const some = page.records.slice(at, at + recordsAtOnce);
      if (at > 0) await background.slice();
      await Promise.all(some.map(({ place, record }) => replica.absorbIfFits(place, record)));
      if (onRecord !== undefined) for (const record of some) onRecord(record);
    }
    behind = page.next;
  } while (behind !== undefined);
  return true;
}

/** A first page is asked for once: without it nothing is lost by beginning anew. */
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
      return decodePage(await answer.then(own));
    } catch (error) {
      const isSilent = error instanceof PeerError && error.code !== 'refused';
      const nowMs = system.clock.monotonicMs();
      endAtMs = Math.min(endAtMs, nowMs + patienceMs);
      if (!isSilent || behind === undefined || nowMs >= endAtMs) throw error;
      await pause(system.timers, againMs);
      if (isOver()) throw error;
    }
  }
}

function hashesOf({ trees }: { readonly trees: SlotHashes }, from: number, to: number) {
  if (!trees.complete) return [];
  return Array.from({ length: to - from }, (_, at) => trees.slot(from + at));
}
