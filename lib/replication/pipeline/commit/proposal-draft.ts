/** Encodes batches as a proposal. */

import { ByteWriter } from '../../../base/byte-writer.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import { refusalText } from '../../../cluster/transport/transport.ts';
import { topLevelKeyId } from '../../../storage/records/record-key.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { transferMs } from '../../messaging/deadlines.ts';
import { maxMessageBytes } from '../../messaging/outbox.ts';
import type { Claim, Proposal } from '../../ordered/acceptor-core.ts';
import type { OwnerSets } from '../../ordered/election-core.ts';
import { encodePayload, proposalReceiptId } from '../../ordered/payload.ts';
import { maxReceiptBytes, writeReceipt } from '../../ordered/receipt-log.ts';
import { encodePop } from '../../pops/pop-messages.ts';
import type { OperationSettings } from '../../quorum/deps.ts';
import { writeCommit } from '../../replicator/commit-messages.ts';
import type { UnackedPop } from '../../transactions/transaction.ts';
import { ErrorResult } from '../execute/execution.ts';
import { mayGoUnfenced } from '../requests/ordering.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import type { OrderedBatch } from './ordered-batch.ts';

interface DraftDeps {
  readonly replica: Replica;
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
  readonly system: System;
}

const header = { layout: 0, leaseId: 0, pop: undefined, reportsUnseen: false };

export class ProposalDraft implements Claim {
  readonly voters: OwnerSets;
  /** The number of owners that must apply the proposal, or 0 if its batches have only read. */
  readonly w: number;
  readonly layout: number;
  readonly slots: number[] = [];
  readonly ballots: number[] = [];
  readonly batches: OrderedBatch[] = [];
  readonly rows: StagedRow[] = [];
  bytes = 0;
  readonly #deps: DraftDeps;

  constructor(deps: DraftDeps, voters: OwnerSets, w: number) {
    this.#deps = deps;
    this.voters = voters;
    this.w = w;
    this.layout = deps.ring.version;
  }

  add(ordered: OrderedBatch): void {
    const { ballots, rows, slots } = ordered;
    this.batches.push(ordered);
    for (let at = 0; at < slots.length; at += 1) {
      this.slots.push(slots[at] as number);
      this.ballots.push(ballots[at] as number);
    }
    for (let at = 0; at < rows.length; at += 1) {
      const staged = rows[at] as StagedRow;
      this.rows.push(staged);
      this.bytes += staged.recordKey.storageKey.length + staged.row.length;
    }
  }

  finish(): Proposal {
    const { replica, system } = this.#deps;
    const { layout, slots, ballots, batches, bytes } = this;
    const id = system.random.u48();
    const receipts = new ByteWriter(32 * (1 + batches.length));
    const transactions = new ByteWriter(bytes + 16 * batches.length);
    const hiddenSlots: number[] = [];
    const allPops: Buffer[] = [];
    writeReceipt(receipts, proposalReceiptId(id), 'omitted', emptyBytes);
    for (const { executions, pops, rows, slots: own } of batches) {
      if (rows.length > 0)
        writeCommit(transactions, header, rows, replica.flushed, replica.rows.heartbeat);
      // A read's write-back covers only one key, and only the owners in one layout.
      if (writesSeveralKeys(rows) || this.voters.length > 1)
        for (const slot of own) hiddenSlots.push(slot);
      if (pops !== undefined)
        for (const pop of pops) allPops.push(encodePop(pop, replica.rows.heartbeat));
      for (const executed of executions) {
        for (const { request, value } of executed.results()) {
          if (!this.#repeatsWithEarlier(request))
            addReceipt(receipts, request, value, executed.pop);
          if (bytes > maxMessageBytes + request.valueBytes)
            request.extendDeadline(transferMs(bytes));
        }
      }
    }
    const pops = allPops.length === 0 ? emptyBytes : Buffer.concat(allPops);
    const payload = encodePayload({
      id,
      receipts: receipts.finish(),
      pops,
      transactions: transactions.finish(),
    });
    return { layout, slots, ballots, id, hiddenSlots, payload };
  }

  /**
   * The SET before this one may have left no receipt. If both are retried, this one must then be
   * repeated as well, or the earlier value would win (rule: plain SET).
   */
  #repeatsWithEarlier(request: WriteRequest): boolean {
    return (
      request.followsBy > 0 && request.identity?.attempt === 0 && mayGoUnfenced(this.#deps, request)
    );
  }
}

function writesSeveralKeys(rows: readonly StagedRow[]): boolean {
  if (rows.length < 2) return false;
  const first = topLevelKeyId((rows[0] as StagedRow).recordKey);
  return rows.some(({ recordKey }) => topLevelKeyId(recordKey) !== first);
}

function addReceipt(
  writer: ByteWriter,
  request: WriteRequest,
  value: unknown,
  pop: UnackedPop | undefined,
): void {
  const { identity } = request;
  if (identity === undefined || request.isReadOnly) return;
  const isError = value instanceof ErrorResult;
  const bytes = isError
    ? Buffer.from(refusalText(value.error) ?? 'ERR internal error on the coordinator; see its log')
    : request.encodeResult(value, pop);
  if (bytes !== undefined && bytes.length <= maxReceiptBytes)
    writeReceipt(writer, identity, isError ? 'error' : 'result', bytes);
  else writeReceipt(writer, identity, 'omitted', emptyBytes);
}
