/**
 * The results of recently applied requests, kept in memory (rule: receipts). Only retries read
 * them, so they are appended to pages undecoded.
 *
 *   receipt   origin u48 | sequence u48 | u8 kind | length-prefixed result or error text
 */

import { ByteReader } from '../../base/byte-reader.ts';
import type { ByteWriter } from '../../base/byte-writer.ts';
import { copyInto, emptyBytes } from '../../base/bytes.ts';
import type { RequestId } from '../operations/request-identity.ts';
import { requestIdText } from '../operations/request-identity.ts';

/** `omitted` means that the request was committed, but its result was not kept. */
const kinds = ['result', 'error', 'omitted'] as const;

export interface Receipt extends RequestId {
  readonly kind: (typeof kinds)[number];
  readonly bytes: Buffer;
}

export const maxReceiptBytes: number = 1024 * 1024;
const pageBytes = 64 * 1024;
const defaultMaxBytes = 8 * 1024 * 1024;

export function writeReceipt(
  writer: ByteWriter,
  { origin, sequence }: RequestId,
  kind: Receipt['kind'],
  bytes: Buffer,
): void {
  writer.u48(origin).u48(sequence).byte(kinds.indexOf(kind)).lengthPrefixed(bytes);
}

export function decodeReceipts(bytes: Buffer): readonly Receipt[] {
  const reader = new ByteReader('a receipt', bytes);
  const receipts: Receipt[] = [];
  while (!reader.isAtEnd) {
    const [origin, sequence, kind] = [reader.u48(), reader.u48(), kinds[reader.byte()]];
    if (kind === undefined) throw reader.error('has an unknown kind');
    receipts.push({ origin, sequence, kind, bytes: reader.bytes(reader.varint()) });
  }
  return receipts;
}

interface Page {
  readonly bytes: Buffer;
  length: number;
  lastAddedAtMs: number;
}

export class ReceiptLog {
  /** No receipt that was added after this time has been dropped. */
  completeSinceMs: number;
  readonly #maxBytes: number;
  readonly #pages: Page[] = [];
  #bytes = 0;

  constructor(nowMs: number, maxBytes: number = defaultMaxBytes) {
    this.completeSinceMs = nowMs;
    this.#maxBytes = maxBytes;
  }

  add(receipts: Buffer, nowMs: number): void {
    let page = this.#pages.at(-1);
    if (page === undefined || page.length + receipts.length > page.bytes.length)
      page = this.#addPage(Math.max(pageBytes, receipts.length));
    copyInto(page.bytes, page.length, receipts);
    page.length += receipts.length;
    page.lastAddedAtMs = nowMs;
  }

  /** Returns the encoded receipts of these requests. It may skip those added before `sinceMs`. */
  find(ids: readonly RequestId[], sinceMs: number): Buffer {
    if (ids.length === 0) return emptyBytes;
    const sequences = new Set(ids.map(({ sequence }) => sequence));
    const wanted = new Set(ids.map(requestIdText));
    const found: Buffer[] = [];
    for (const { bytes, length, lastAddedAtMs } of this.#pages.toReversed()) {
      if (lastAddedAtMs < sinceMs || wanted.size === 0) break;
      for (const reader = new ByteReader('a receipt', bytes, 0, length); !reader.isAtEnd;) {
        const start = reader.at;
        const origin = reader.u48();
        const sequence = reader.u48();
        reader.byte();
        const resultBytes = reader.varint();
        reader.at += resultBytes;
        if (sequences.has(sequence) && wanted.delete(requestIdText({ origin, sequence })))
          found.push(reader.since(start));
      }
    }
    return Buffer.concat(found);
  }

  #addPage(bytes: number): Page {
    while (this.#bytes + bytes > this.#maxBytes && this.#pages.length > 0) {
      const oldest = this.#pages.shift() as Page;
      this.#bytes -= oldest.bytes.length;
      this.completeSinceMs = oldest.lastAddedAtMs;
    }
    const page = { bytes: Buffer.allocUnsafeSlow(bytes), length: 0, lastAddedAtMs: 0 };
    this.#pages.push(page);
    this.#bytes += bytes;
    return page;
  }
}
