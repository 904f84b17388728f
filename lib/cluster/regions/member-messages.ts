/**
 * The status that the members of one region exchange. The common fields are in region-codec.ts.
 *
 *   status  text region | address | time of the start | length-prefixed ledger
 *           | list of (id u48 | times: gap, streamed, repaired, unsettled)
 *
 * The reply is the receiver's status, or empty if that node has no `region`.
 */

import { ByteWriter } from '../../base/byte-writer.ts';
import type { PeerAddress } from '../transport/transport.ts';
import type { LinkProgress } from './progress-core.ts';
import {
  decodeLedger,
  encodeLedger,
  type Ledger,
  readAddress,
  readList,
  readText,
  readWhole,
  writeAddress,
  writeList,
  writeText,
} from './region-codec.ts';

export interface MemberStatus {
  /** The member's `region` directive. */
  readonly name: string;
  readonly address: PeerAddress;
  readonly startedAtMs: number;
  readonly ledger: Ledger;
  readonly links: readonly (LinkProgress & { readonly id: number })[];
}

export function encodeMemberStatus(status: MemberStatus): Buffer {
  const writer = writeAddress(writeText(new ByteWriter(1024), status.name), status.address);
  writer.timestamp(status.startedAtMs).lengthPrefixed(encodeLedger(status.ledger));
  return writeList(writer, status.links, (link) => {
    writer.u48(link.id).timestamp(link.gapAtMs).timestamp(link.streamedUpToMs);
    writer.timestamp(link.repairedAtMs).timestamp(link.unsettledAtMs);
  }).finish();
}

export function decodeMemberStatus(body: Buffer): MemberStatus {
  return readWhole('a region status', body, (reader) => ({
    name: readText(reader),
    address: readAddress(reader),
    startedAtMs: reader.timeMs(),
    ledger: decodeLedger(reader.bytes(reader.varint())),
    links: readList(reader, () => ({
      id: reader.u48(),
      gapAtMs: reader.timeMs(),
      streamedUpToMs: reader.timeMs(),
      repairedAtMs: reader.timeMs(),
      unsettledAtMs: reader.timeMs(),
    })),
  }));
}
