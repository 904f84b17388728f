/**
 * Handles requests from peers: stores replicated records, serves reads and coordinates forwarded
 * writes. If a message carries a newer flush timestamp, the handler applies that flush first
 * (rule: flush by timestamp).
 */
import { emptyBytes } from '../../base/bytes.ts';
import { andThen } from '../../base/later.ts';
import type { PeerId, PeerRequestHandler } from '../../cluster/transport/transport.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import type { Gates } from './common/gates.ts';
import { peerKinds } from './common/peer-kinds.ts';
import { ownKnowledge } from './explain.ts';
import type { ElementServiceDeps } from './reads/element-service.ts';
import { ElementService } from './reads/element-service.ts';
import { decodeRead } from './reads/read-messages.ts';
import type { ReadServiceDeps } from './reads/read-service.ts';
import { ReadService } from './reads/read-service.ts';
import { decodeFlush, encodeStamp } from './ring-flush.ts';
import type { ScanParts } from './ring-scan.ts';
import {
  decodeDatabase,
  decodeScan,
  encodeCounts,
  encodePage,
  ownCounts,
  ownPage,
} from './ring-scan.ts';
import { ownSlotHashes } from './slot-holders.ts';
import { answerEach } from './writes/bundled-forwards.ts';
import type { ForwardServiceDeps } from './writes/forward-service.ts';
import { ForwardService } from './writes/forward-service.ts';
import type { KeepServiceDeps } from './writes/keep-service.ts';
import { KeepService } from './writes/keep-service.ts';
import type { WriteCoordinator } from './writes/write-coordinator.ts';

interface PeerServiceDeps
  extends ScanParts,
    ForwardServiceDeps,
    KeepServiceDeps,
    ReadServiceDeps,
    ElementServiceDeps {
  readonly newestStamp: () => Timestamp;
}

/** The category of a peer request: read data, store a copy, or coordinate a write. */
export type Service = 'read' | 'keep' | 'coordinate';

export interface PeerServicePorts {
  /** Throws a RedisError if this node does not currently accept such requests from that peer. */
  refuse(from: PeerId, service: Service): void;
}

export class PeerService {
  readonly #parts: PeerServiceDeps;
  readonly #forwards: ForwardService;
  readonly #refuse: PeerServicePorts['refuse'];

  /** Forwarded writes wait on `locks`, so they cannot interleave with a local EXEC. */
  constructor(
    parts: PeerServiceDeps,
    here: WriteCoordinator,
    gates: Gates,
    ports: PeerServicePorts,
  ) {
    this.#parts = parts;
    this.#refuse = ports.refuse;
    this.#forwards = new ForwardService(parts, here, gates);
  }

  /** Registers the message handlers. */
  start(): void {
    const { replica, scanner } = this.#parts;
    const copies = new KeepService(this.#parts);
    const reads = new ReadService(this.#parts);
    const elements = new ElementService(this.#parts);
    this.#handle(peerKinds.replicate, 'keep', (request) => copies.replicate(request));
    this.#handle(peerKinds.replicateAll, 'keep', (request) => copies.replicateAll(request));
    this.#handle(peerKinds.hint, 'keep', (request) => copies.hint(request));
    this.#handle(peerKinds.read, 'read', ({ body }) => reads.read(body));
    this.#handle(peerKinds.compare, 'read', ({ body }) => reads.compare(body));
    this.#handle(peerKinds.forward, 'coordinate', (request) => this.#forwards.execute(request));
    this.#handle(peerKinds.forwardAll, 'coordinate', (request) =>
      answerEach(request.body, (body) => this.#forwards.execute(request, body)),
    );
    this.#handle(peerKinds.scan, 'read', ({ body }) =>
      ownPage(this.#parts, decodeScan(body)).then(encodePage),
    );
    this.#handle(peerKinds.count, 'read', ({ body }) =>
      encodeCounts(ownCounts(this.#parts, decodeDatabase(body))),
    );
    this.#handle(peerKinds.randomKey, 'read', ({ body }) =>
      scanner
        .randomKey(decodeDatabase(body))
        .then((key) => (key === undefined ? Buffer.of(0) : Buffer.concat([Buffer.of(1), key]))),
    );
    this.#handle(peerKinds.elements, 'read', ({ from, body }) => elements.answer(from, body));
    this.#handle(peerKinds.newestStamp, 'read', () => encodeStamp(this.#parts.newestStamp()));
    this.#handle(peerKinds.flush, 'keep', ({ body }) => {
      const { dbs, stamp } = decodeFlush(body);
      return andThen(replica.flush(dbs, stamp), () => emptyBytes);
    });
    this.#handle(peerKinds.slotHashes, 'read', ({ body }) => ownSlotHashes(this.#parts, body));
    this.#handle(peerKinds.explain, 'read', ({ body }) => {
      const head = decodeRead(body);
      return ownKnowledge(this.#parts, head.place).then((known) =>
        Buffer.from(JSON.stringify(known)),
      );
    });
  }

  /**
   * Checks the sender first, so that unknown and removed nodes cannot change anything (invariant
   * I24).
   */
  #handle(kind: number, service: Service, handler: PeerRequestHandler): void {
    this.#parts.transport.handle(kind, (request) => {
      this.#refuse(request.from, service);
      return handler(request);
    });
  }
}
