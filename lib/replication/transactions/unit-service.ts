/** Serves transactions that run on other members: grants key leases and stores their commits. */
import { emptyBytes, ownedCopy, pooledCopy } from '../../base/bytes.ts';
import { NotCoordinator, RedisError } from '../../base/errors.ts';
import { andThen, Deferred, isPromise, type MaybePromise, noop } from '../../base/later.ts';
import { minHeartbeatBytes } from '../../base/long-turns.ts';
import type { InFlight } from '../../cluster/leadership/under-way.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { PendingWrite } from '../../storage/replica/rows/overlay.ts';
import { refuseStale } from '../coordinator/common/heads.ts';
import type { AskingParts, LeadershipView } from '../coordinator/common/parts.ts';
import type { ReplicateRequest } from '../coordinator/common/replicate-messages.ts';
import type { Service } from '../coordinator/peer-service.ts';
import type { KeyWaits } from './key-waits.ts';
import { Lender, type LoanPorts } from './loans.ts';
import { decodeCommitWith, decodeDelivered } from './parcel-messages.ts';
import type { Parcels } from './parcels.ts';
import { unitKinds } from './peer-kinds.ts';
import { decodeCommit, decodeLend, decodeLoan, encodeWaited } from './unit-messages.ts';
import { decodeCall, decodeJoin, decodeLeave, encodeCall } from './wait-messages.ts';
import type { WaitingRoom } from './waiting-room.ts';

interface ServiceParts extends AskingParts {
  readonly replica: Replica;
  readonly leadership: LeadershipView;
  readonly underWay: InFlight;
}

/** Number of times a lost wakeup message is resent, for example after a broken link. */
const callsAgain = 3;
const callAgainMs = 100;

export interface UnitServicePorts extends LoanPorts {
  /**
   * This node's blocked clients, and the clients of any node that are blocked on this node's keys.
   */
  readonly waits: KeyWaits;
  readonly room: WaitingRoom;
  readonly parcels: Parcels;
  /** Throws a RedisError if this node does not currently accept such requests from that peer. */
  refuse(from: PeerId, service: Service): void;
}

export class UnitService {
  readonly #parts: ServiceParts;
  readonly #ports: UnitServicePorts;
  readonly #lender: Lender;

  constructor(parts: ServiceParts, ports: UnitServicePorts) {
    this.#parts = parts;
    this.#ports = ports;
    this.#lender = new Lender(parts, ports);
  }

  /** Registers the message handlers. */
  start(): void {
    const { transport } = this.#parts;
    const { refuse } = this.#ports;
    transport.handle(unitKinds.lend, ({ from, body }) => {
      refuse(from, 'coordinate');
      const { loan, places } = decodeLend(body);
      // Reject instead of waiting for leadership, which would block the keys that other nodes have
      // already leased.
      this.#refuseUnlessLending();
      this.#refuseFirstOwner(from, places);
      return this.#lend(from, loan, places);
    });
    transport.handle(unitKinds.giveBack, ({ from, body }) => {
      this.#lender.takeBack(from, decodeLoan(body));
      return emptyBytes;
    });
    transport.handle(unitKinds.renew, ({ from, body }) => {
      // The next coordinator is about to grant leases and does not know about this one.
      if (!this.#parts.leadership.grantsLeases) throw new NotCoordinator();
      this.#lender.renew(from, decodeLoan(body));
      return emptyBytes;
    });
    this.#callClients();
    transport.handle(unitKinds.commit, ({ from, body }) => {
      refuse(from, 'keep');
      return this.#store(from, pooledCopy(body));
    });
    this.#keepParcels();
  }

  #refuseUnlessLending(): void {
    const { ring, leadership: succession } = this.#parts;
    if (!succession.grantsLeases || !ring.allSupport('units')) throw new NotCoordinator();
  }

  /**
   * Rejects a request from the keys' new coordinator. It does not wait for leases started after it
   * began acquiring leadership, and will soon grant its own.
   */
  #refuseFirstOwner(from: PeerId, places: readonly RecordKey[]): void {
    const { ring } = this.#parts;
    const borrower = ring.numberOf(from);
    // If no owner coordinates, for example because all disks are full, any of them may take a lease
    // to read.
    const decides = ({ slot }: RecordKey): boolean => ring.coordinatorOf(slot) === borrower;
    if (borrower !== undefined && places.some(decides)) throw new NotCoordinator();
  }

  /**
   * Grants a lease and waits for pending commits, because the holder's read sees only committed
   * data.
   */
  async #lend(to: PeerId, loan: number, places: readonly RecordKey[]): Promise<Buffer> {
    const waitedMs = await this.#lender.lend(to, loan, places);
    // Leadership may have moved during the wait.
    this.#refuseUnlessLending();
    await this.#parts.replica.staging.settled(places);
    return encodeWaited(waitedMs);
  }

  #keepParcels(): void {
    const { transport } = this.#parts;
    const { parcels, refuse } = this.#ports;
    for (const kind of [unitKinds.commitTaken, unitKinds.commitParcels]) {
      transport.handle(kind, ({ from, body }) => {
        refuse(from, 'keep');
        const sent = decodeCommitWith(kind, pooledCopy(body));
        const stored = this.#store(from, sent.commit);
        for (const { number, taken } of sent.parcels) parcels.keep(number, taken);
        return stored;
      });
    }
    transport.handle(unitKinds.delivered, ({ from, body }) => {
      refuse(from, 'keep');
      return andThen(parcels.hearDelivered(decodeDelivered(body)), () => emptyBytes);
    });
  }

  peerDown(member: PeerId): void {
    this.#lender.peerDown(member);
    this.#ports.room.clientsGone(`${member}:`);
  }

  /** Registers the handlers for clients that are blocked on another member's keys. */
  #callClients(): void {
    const { transport, system, settings } = this.#parts;
    const { waits, room, refuse } = this.#ports;
    transport.handle(unitKinds.join, ({ from, body }) => {
      refuse(from, 'read');
      const { number, line, ageMs, place } = decodeJoin(ownedCopy(body));
      const call = (timesLeft = callsAgain): void => {
        const message = encodeCall(number, place);
        transport.call(from, unitKinds.call, message, settings().timeoutMs).listen(noop, () => {
          if (timesLeft === 0) room.leave(place.id, `${from}:${number}`, false);
          else system.timers.after(callAgainMs, () => call(timesLeft - 1));
        });
      };
      const sinceMs = system.clock.monotonicMs() - ageMs;
      room.join(place.id, { id: `${from}:${number}`, sinceMs, line, call });
      return emptyBytes;
    });
    transport.handle(unitKinds.call, ({ from, body }) => {
      const { number, place } = decodeCall(ownedCopy(body));
      waits.call(number, from, place);
      return emptyBytes;
    });
    transport.handle(unitKinds.leave, ({ from, body }) => {
      const { number, hasTaken, place } = decodeLeave(ownedCopy(body));
      room.leave(place.id, `${from}:${number}`, hasTaken);
      return emptyBytes;
    });
  }

  #store(from: PeerId, body: Buffer): MaybePromise<Buffer> {
    const { ring, replica, leadership: succession } = this.#parts;
    const goesOn = body.length < minHeartbeatBytes ? noop : () => succession.heartbeat();
    const { loan, records } = decodeCommit(body, goesOn);
    for (const request of records) {
      refuseStale(request, ring.version);
      if (!ring.isOwner(request.place.slot)) {
        throw new RedisError('ERR this node does not own the key');
      }
    }
    for (const { place, flushStamp } of records) replica.observeFlush(place.db, flushStamp);
    const written = this.#succeed(from, records);
    if (written !== undefined) return written.afterCommit(emptyBytes);
    const incoming = records.map(({ place, bytes }) => {
      goesOn();
      return { place, record: decodeRecord(bytes) };
    });
    const isDecided = new Deferred<void>();
    if (loan !== 0) this.#lender.commits(from, loan, isDecided);
    const decided = (): void => isDecided.resolve();
    let stored: MaybePromise<void>;
    try {
      stored = replica.staging.merge(incoming, decided, from, true);
    } catch (error) {
      decided();
      throw error;
    }
    // The commit may fail before it is applied.
    if (isPromise(stored)) stored.then(decided, decided);
    return andThen(stored, () => emptyBytes);
  }

  /**
   * Fast path that stores a single encoded record without merging. Returns undefined if it does not
   * apply.
   */
  #succeed(from: PeerId, records: readonly ReplicateRequest[]): PendingWrite | undefined {
    const { replica } = this.#parts;
    const only = records.length === 1 ? records[0] : undefined;
    if (only === undefined) return undefined;
    return replica.elements.asRemoteWrite(from, () =>
      replica.applySuccessor(only.place, only.bytes),
    );
  }
}
