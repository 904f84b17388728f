/** What this node does for units of work that run at other members: it lends keys, and stores. */
import { copied, emptyBytes, own } from '../../base/bytes.ts';
import { NotCoordinator, RedisError } from '../../base/errors.ts';
import { after, Deferred, isLater, type Later, nothing } from '../../base/later.ts';
import { longBytesMin } from '../../base/long-turns.ts';
import type { UnderWay } from '../../cluster/leadership/under-way.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import type { Place } from '../../storage/records/place.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { Pending } from '../../storage/replica/rows/overlay.ts';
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
  readonly succession: LeadershipView;
  readonly underWay: UnderWay;
}

/** How often the call of a waiting client is repeated if it is lost, as with a broken link. */
const callsAgain = 3;
const callAgainMs = 100;

export interface UnitServicePorts extends LoanPorts {
  /** The clients of this node that wait, and those of all nodes that wait for its keys. */
  readonly waits: KeyWaits;
  readonly room: WaitingRoom;
  readonly parcels: Parcels;
  /** Throws a RedisError if this node does not do that now, or not for that one. */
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

  /** Answers from now on. */
  start(): void {
    const { transport } = this.#parts;
    const { refuse } = this.#ports;
    transport.handle(unitKinds.lend, ({ from, body }) => {
      refuse(from, 'coordinate');
      const { loan, places } = decodeLend(body);
      // To wait for that would hold up the keys that others have lent already.
      this.#refuseUnlessLending();
      this.#refuseFirstOwner(from, places);
      return this.#lend(from, loan, places);
    });
    transport.handle(unitKinds.giveBack, ({ from, body }) => {
      this.#lender.takeBack(from, decodeLoan(body));
      return emptyBytes;
    });
    transport.handle(unitKinds.renew, ({ from, body }) => {
      // The next owner is about to lend them, and does not know of this loan.
      if (!this.#parts.succession.isLending) throw new NotCoordinator();
      this.#lender.renew(from, decodeLoan(body));
      return emptyBytes;
    });
    this.#callClients();
    transport.handle(unitKinds.commit, ({ from, body }) => {
      refuse(from, 'keep');
      return this.#store(from, copied(body));
    });
    this.#keepParcels();
  }

  #refuseUnlessLending(): void {
    const { ring, succession } = this.#parts;
    if (!succession.isLending || !ring.allCan('units')) throw new NotCoordinator();
  }

  /** One that takes over waits for no loan that began since, and soon lends its keys itself. */
  #refuseFirstOwner(from: PeerId, places: readonly Place[]): void {
    const { ring } = this.#parts;
    const borrower = ring.numberOf(from);
    // Where no owner coordinates, as with all disks full, there is none, and each may read.
    const decides = ({ slot }: Place): boolean => ring.coordinatorOf(slot) === borrower;
    if (borrower !== undefined && places.some(decides)) throw new NotCoordinator();
  }

  /** The borrower reads here what has been decided, and is shown only what is committed. */
  async #lend(to: PeerId, loan: number, places: readonly Place[]): Promise<Buffer> {
    const waitedMs = await this.#lender.lend(to, loan, places);
    // Another node may decide on them by now.
    this.#refuseUnlessLending();
    await this.#parts.replica.drafts.settled(places);
    return encodeWaited(waitedMs);
  }

  #keepParcels(): void {
    const { transport } = this.#parts;
    const { parcels, refuse } = this.#ports;
    for (const kind of [unitKinds.commitTaken, unitKinds.commitParcels]) {
      transport.handle(kind, ({ from, body }) => {
        refuse(from, 'keep');
        const sent = decodeCommitWith(kind, copied(body));
        const stored = this.#store(from, sent.commit);
        for (const { number, taken } of sent.parcels) parcels.keep(number, taken);
        return stored;
      });
    }
    transport.handle(unitKinds.delivered, ({ from, body }) => {
      refuse(from, 'keep');
      return after(parcels.hearDelivered(decodeDelivered(body)), () => emptyBytes);
    });
  }

  peerDown(member: PeerId): void {
    this.#lender.peerDown(member);
    this.#ports.room.clientsGone(`${member}:`);
  }

  /** For clients that wait at other members. */
  #callClients(): void {
    const { transport, system, settings } = this.#parts;
    const { waits, room, refuse } = this.#ports;
    transport.handle(unitKinds.join, ({ from, body }) => {
      refuse(from, 'read');
      const { number, line, ageMs, place } = decodeJoin(own(body));
      const call = (timesLeft = callsAgain): void => {
        const message = encodeCall(number, place);
        transport.call(from, unitKinds.call, message, settings().timeoutMs).listen(nothing, () => {
          if (timesLeft === 0) room.leave(place.id, `${from}:${number}`, false);
          else system.timers.after(callAgainMs, () => call(timesLeft - 1));
        });
      };
      const sinceMs = system.clock.monotonicMs() - ageMs;
      room.join(place.id, { id: `${from}:${number}`, sinceMs, line, call });
      return emptyBytes;
    });
    transport.handle(unitKinds.call, ({ from, body }) => {
      const { number, place } = decodeCall(own(body));
      waits.call(number, from, place);
      return emptyBytes;
    });
    transport.handle(unitKinds.leave, ({ from, body }) => {
      const { number, hasTaken, place } = decodeLeave(own(body));
      room.leave(place.id, `${from}:${number}`, hasTaken);
      return emptyBytes;
    });
  }

  #store(from: PeerId, body: Buffer): Later<Buffer> {
    const { ring, replica, succession } = this.#parts;
    const goesOn = body.length < longBytesMin ? nothing : () => succession.goesOn();
    const { loan, records } = decodeCommit(body, goesOn);
    for (const request of records) {
      refuseStale(request, ring.version);
      if (!ring.isOwner(request.place.slot)) {
        throw new RedisError('ERR this node is no owner of the key');
      }
    }
    for (const { place, flushStamp } of records) replica.hearFlush(place.db, flushStamp);
    const written = this.#succeed(from, records);
    if (written !== undefined) return written.answer(emptyBytes);
    const incoming = records.map(({ place, bytes }) => {
      goesOn();
      return { place, record: decodeRecord(bytes) };
    });
    const isDecided = new Deferred<void>();
    if (loan !== 0) this.#lender.commits(from, loan, isDecided);
    const decided = (): void => isDecided.settle();
    let stored: Later<void>;
    try {
      stored = replica.drafts.absorb(incoming, decided, from, true);
    } catch (error) {
      decided();
      throw error;
    }
    // It may fail before it is in force.
    if (isLater(stored)) stored.then(decided, decided);
    return after(stored, () => emptyBytes);
  }

  /** The usual unit has written one value, which is stored as it came; undefined: not this one. */
  #succeed(from: PeerId, records: readonly ReplicateRequest[]): Pending | undefined {
    const { replica } = this.#parts;
    const only = records.length === 1 ? records[0] : undefined;
    if (only === undefined) return undefined;
    return replica.elements.absorbing(from, () => replica.applySuccessor(only.place, only.bytes));
  }
}
