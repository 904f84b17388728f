/**
 * Handles reads and single replicated records from peers. If a message carries a newer flush
 * timestamp, the handler applies that flush first (rule: flush by timestamp).
 */

import { emptyBytes } from '../../base/bytes.ts';
import { andThen } from '../../base/maybe-promise.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { localKeyReport } from '../inspection/explain.ts';
import { encodeLocalSlotHashes } from '../inspection/slot-replica-count.ts';
import type { ElementServiceDeps } from '../reads/element-service.ts';
import { ElementService } from '../reads/element-service.ts';
import { decodeReadRequest } from '../reads/read-messages.ts';
import type { ReadServiceDeps } from '../reads/read-service.ts';
import { ReadService } from '../reads/read-service.ts';
import type { ReplicaWriteServiceDeps } from '../replicator/replica-write-service.ts';
import { ReplicaWriteService } from '../replicator/replica-write-service.ts';
import { decodeFlush, encodeTimestamp } from '../replicator/ring-flush.ts';
import type { RingScanDeps } from '../scans/ring-scan.ts';
import {
  decodeDatabase,
  decodeScan,
  encodeKeyCounts,
  encodeScanPage,
  localKeyCounts,
  scanLocalPage,
} from '../scans/ring-scan.ts';

interface PeerServiceDeps
  extends RingScanDeps,
    ReplicaWriteServiceDeps,
    ReadServiceDeps,
    ElementServiceDeps {
  readonly newestTimestamp: () => Timestamp;
}

/** Registers the message handlers. */
export function serveReplicaRequests(deps: PeerServiceDeps): void {
  const { replica, scanner, transport } = deps;
  const copies = new ReplicaWriteService(deps);
  const reads = new ReadService(deps);
  const elements = new ElementService(deps);
  transport.handle(peerKinds.replicate, (request) => copies.replicate(request));
  transport.handle(peerKinds.hint, (request) => copies.hint(request, 'load-bearing'));
  transport.handle(peerKinds.partialHint, (request) => copies.hint(request, 'partial'));
  transport.handle(peerKinds.read, ({ body }) => reads.read(body));
  transport.handle(peerKinds.compare, ({ body }) => reads.compare(body));
  transport.handle(peerKinds.scan, ({ body }) =>
    scanLocalPage(deps, decodeScan(body)).then(encodeScanPage),
  );
  transport.handle(peerKinds.scanLive, ({ body }) =>
    scanLocalPage(deps, decodeScan(body, true)).then(encodeScanPage),
  );
  transport.handle(peerKinds.count, ({ body }) =>
    encodeKeyCounts(localKeyCounts(deps, decodeDatabase(body))),
  );
  transport.handle(peerKinds.randomKey, ({ body }) =>
    scanner
      .randomKey(decodeDatabase(body))
      .then((key) => (key === undefined ? Buffer.of(0) : Buffer.concat([Buffer.of(1), key]))),
  );
  transport.handle(peerKinds.elements, ({ from, body }) => elements.handle(from, body));
  transport.handle(peerKinds.newestTimestamp, () => encodeTimestamp(deps.newestTimestamp()));
  transport.handle(peerKinds.flush, ({ body }) => {
    const { dbs, timestamp } = decodeFlush(body);
    return andThen(replica.flush(dbs, timestamp), () => emptyBytes);
  });
  transport.handle(peerKinds.slotHashes, ({ body }) => encodeLocalSlotHashes(deps, body));
  transport.handle(peerKinds.explain, ({ body }) => {
    const header = decodeReadRequest(body);
    return localKeyReport(deps, header.recordKey).then((report) =>
      Buffer.from(JSON.stringify(report)),
    );
  });
}
