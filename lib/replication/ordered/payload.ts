/**
 * The contents of a proposal. It has one section, unless it was merged from several proposals.
 *
 *   section   id of the original proposal u48 | receipts (receipt-log.ts) | pops (pop-messages.ts)
 *             | transactions (replicator/commit-messages.ts)
 *
 * The last three are length-prefixed. The receipts include one for the proposal itself.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes } from '../../base/bytes.ts';
import type { RequestId } from '../operations/request-identity.ts';

export interface PayloadSection {
  readonly id: number;
  readonly receipts: Buffer;
  readonly pops: Buffer;
  readonly transactions: Buffer;
}

export function proposalReceiptId(proposalId: number): RequestId {
  return { origin: 0, sequence: proposalId };
}

export function encodePayload({ id, receipts, pops, transactions }: PayloadSection): Buffer {
  const writer = new ByteWriter(24 + receipts.length + pops.length + transactions.length).u48(id);
  return writer.lengthPrefixed(receipts).lengthPrefixed(pops).lengthPrefixed(transactions).finish();
}

export function decodePayload(payload: Buffer): readonly PayloadSection[] {
  const reader = new ByteReader('a proposal', payload);
  const sections: PayloadSection[] = [];
  while (!reader.isAtEnd)
    sections.push({
      id: reader.u48(),
      receipts: readPart(reader),
      pops: readPart(reader),
      transactions: readPart(reader),
    });
  return sections;
}

function readPart(reader: ByteReader): Buffer {
  const length = reader.varint();
  return length === 0 ? emptyBytes : reader.bytes(length);
}
