/**
 * Handles reads and single replicated records from peers. If a message carries a newer flush
 * timestamp, the handler applies that flush first (rule: flush by timestamp).
 */

import { emptyBytes } from '../../base/bytes.ts';
import { andThen } from '../../base/maybe-promise.ts';
import type { PeerId, PeerRequestHandler } from '../../cluster/transport/transport.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { coordinatorKinds } from './common/peer-kinds.ts';
import { localKeyReport } from './explain.ts';
import type { ElementServiceDeps } from './reads/element-service.ts';
import { ElementService } from './reads/element-service.ts';
import { decodeReadRequest } from './reads/read-messages.ts';
import type { ReadServiceDeps } from './reads/read-service.ts';
import { ReadService } from './reads/read-service.ts';
import { decodeFlush, encodeTimestamp } from './ring-flush.ts';
import type { RingScanDeps } from './ring-scan.ts';
import {
  decodeDatabase,
  decodeScan,
  encodeKeyCounts,
  encodeScanPage,
  localKeyCounts,
  scanLocalPage,
} from './ring-scan.ts';
import { encodeLocalSlotHashes } from './slot-replica-count.ts';
import type { ReplicaWriteServiceDeps } from './writes/replica-write-service.ts';
import { ReplicaWriteService } from './writes/replica-write-service.ts';

interface PeerServiceDeps
  extends RingScanDeps,
    ReplicaWriteServiceDeps,
    ReadServiceDeps,
    ElementServiceDeps {
  readonly newestTimestamp: () => Timestamp;
}

/** The category of a peer request: read data, store a copy, or coordinate a write. */
export type PeerRequestCategory = 'read' | 'keep' | 'coordinate';

export interface PeerRequestGuard {
  /** Throws a RedisError if this node does not currently accept such requests from that peer. */
  checkAllowed(from: PeerId, category: PeerRequestCategory): void;
}

export class PeerService {
  readonly #deps: PeerServiceDeps;
  readonly #checkAllowed: PeerRequestGuard['checkAllowed'];

  constructor(deps: PeerServiceDeps, guard: PeerRequestGuard) {
    this.#deps = deps;
    this.#checkAllowed = guard.checkAllowed;
  }

  /** Registers the message handlers. */
  start(): void {
    const { replica, scanner } = this.#deps;
    const copies = new ReplicaWriteService(this.#deps);
    const reads = new ReadService(this.#deps);
    const elements = new ElementService(this.#deps);
    this.#handle(coordinatorKinds.replicate, 'keep', (request) => copies.replicate(request));
    this.#handle(coordinatorKinds.hint, 'keep', (request) => copies.hint(request, 'load-bearing'));
    this.#handle(coordinatorKinds.partialHint, 'keep', (request) =>
      copies.hint(request, 'partial'),
    );
    this.#handle(coordinatorKinds.read, 'read', ({ body }) => reads.read(body));
    this.#handle(coordinatorKinds.compare, 'read', ({ body }) => reads.compare(body));
    this.#handle(coordinatorKinds.scan, 'read', ({ body }) =>
      scanLocalPage(this.#deps, decodeScan(body)).then(encodeScanPage),
    );
    this.#handle(coordinatorKinds.count, 'read', ({ body }) =>
      encodeKeyCounts(localKeyCounts(this.#deps, decodeDatabase(body))),
    );
    this.#handle(coordinatorKinds.randomKey, 'read', ({ body }) =>
      scanner
        .randomKey(decodeDatabase(body))
        .then((key) => (key === undefined ? Buffer.of(0) : Buffer.concat([Buffer.of(1), key]))),
    );
    this.#handle(coordinatorKinds.elements, 'read', ({ from, body }) =>
      elements.handle(from, body),
    );
    this.#handle(coordinatorKinds.newestTimestamp, 'read', () =>
      encodeTimestamp(this.#deps.newestTimestamp()),
    );
    this.#handle(coordinatorKinds.flush, 'keep', ({ body }) => {
      const { dbs, timestamp } = decodeFlush(body);
      return andThen(replica.flush(dbs, timestamp), () => emptyBytes);
    });
    this.#handle(coordinatorKinds.slotHashes, 'read', ({ body }) =>
      encodeLocalSlotHashes(this.#deps, body),
    );
    this.#handle(coordinatorKinds.explain, 'read', ({ body }) => {
      const header = decodeReadRequest(body);
      return localKeyReport(this.#deps, header.recordKey).then((report) =>
        Buffer.from(JSON.stringify(report)),
      );
    });
  }

  /**
   * Checks the sender first, so that unknown and removed nodes cannot change anything (invariant
   * I24).
   */
  #handle(kind: number, category: PeerRequestCategory, handler: PeerRequestHandler): void {
    this.#deps.transport.handle(kind, (request) => {
      this.#checkAllowed(request.from, category);
      return handler(request);
    });
  }
}
