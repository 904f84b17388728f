/** Serves other members: grants key leases, registers their blocked clients and settles their pops. */

import { ByteReader } from '../../base/byte-reader.ts';
import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { NotCoordinator } from '../../base/errors.ts';
import { andThen, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { InFlight } from '../../cluster/leadership/in-flight.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { LeadershipView, PeerCallDeps } from '../coordinator/common/deps.ts';
import type { PeerRequestCategory } from '../coordinator/peer-service.ts';
import type { KeyWaits } from '../transactions/key-waits.ts';
import { transactionKinds } from '../transactions/peer-kinds.ts';
import { decodePopAcks, readPop } from '../transactions/pop-messages.ts';
import type { UnackedPops } from '../transactions/unacked-pops.ts';
import {
  decodeWaitJoin,
  decodeWaitLeave,
  decodeWakeup,
  encodeWakeup,
} from '../transactions/wait-messages.ts';
import type { WaitQueues } from '../transactions/wait-queues.ts';
import { HiddenKeys, type HiddenKeysDeps } from './hidden-keys.ts';
import type { LeaseGrantor } from './lease-grantor.ts';
import type { LeaseGrant } from './lease-messages.ts';
import {
  decodeLeaseExtension,
  decodeLeaseId,
  decodeLeaseRelease,
  decodeLeaseRequest,
  encodeLeaseResponse,
} from './lease-messages.ts';

interface TransactionServiceDeps extends PeerCallDeps, Pick<HiddenKeysDeps, 'unreplicated'> {
  readonly replica: Replica;
  readonly leadership: LeadershipView;
  readonly inFlight: InFlight;
}

/** Number of times a lost wakeup message is resent, for example after a broken link. */
const wakeRetries = 3;
const wakeRetryMs = 100;

export interface SharedTransactionState {
  readonly grantor: LeaseGrantor;
  /**
   * This node's blocked clients, and the clients of any node that are blocked on this node's keys.
   */
  readonly waits: KeyWaits;
  readonly waitQueues: WaitQueues;
  readonly unackedPops: UnackedPops;
  /** Throws a RedisError if this node does not currently accept such requests from that peer. */
  checkAllowed(from: PeerId, service: PeerRequestCategory): void;
}

export class TransactionService {
  readonly #deps: TransactionServiceDeps;
  readonly #resources: SharedTransactionState;
  readonly #grantor: LeaseGrantor;

  constructor(deps: TransactionServiceDeps, resources: SharedTransactionState) {
    this.#deps = deps;
    this.#resources = resources;
    this.#grantor = resources.grantor;
  }

  /** Registers the message handlers. */
  start(): void {
    const { transport } = this.#deps;
    const { checkAllowed } = this.#resources;
    transport.handle(transactionKinds.acquireLease, ({ from, body }) => {
      checkAllowed(from, 'coordinate');
      const { leaseId, recordKeys } = decodeLeaseRequest(body);
      // Reject instead of waiting for leadership, which would block the keys that other nodes have
      // already leased.
      this.#requireGranting();
      this.#refuseFirstOwner(from, recordKeys);
      return this.#respond(this.#grantor.grant(from, leaseId, recordKeys), recordKeys);
    });
    transport.handle(transactionKinds.extendLease, ({ from, body }) => {
      checkAllowed(from, 'coordinate');
      const { leaseId, recordKeys, isHeld } = decodeLeaseExtension(body);
      this.#requireGranting();
      this.#refuseFirstOwner(from, recordKeys);
      return this.#respond(
        this.#grantor.grantIfFree(from, leaseId, recordKeys, isHeld),
        recordKeys,
      );
    });
    transport.handle(transactionKinds.releaseLease, ({ from, body }) => {
      const { leaseId, isCommitted } = decodeLeaseRelease(body);
      this.#grantor.release(from, leaseId, isCommitted);
      return emptyBytes;
    });
    transport.handle(transactionKinds.renewLease, ({ from, body }) => {
      // The next coordinator is about to grant leases and does not know about this one.
      if (!this.#deps.leadership.grantsLeases) throw new NotCoordinator();
      this.#grantor.renew(from, decodeLeaseId(body));
      return emptyBytes;
    });
    this.#callClients();
    this.#handlePops();
    this.#handleHiding();
  }

  #handleHiding(): void {
    const { transport } = this.#deps;
    const hidden = new HiddenKeys(this.#deps);
    transport.handle(transactionKinds.hideKeys, ({ from, body }) => {
      this.#resources.checkAllowed(from, 'keep');
      const { leaseId: commitId, recordKeys } = decodeLeaseRequest(body);
      hidden.hide(from, commitId, recordKeys);
      return emptyBytes;
    });
    transport.handle(transactionKinds.showKeys, ({ from, body }) => {
      hidden.show(from, decodeLeaseId(body));
      return emptyBytes;
    });
  }

  #requireGranting(): void {
    if (!this.#deps.leadership.grantsLeases) throw new NotCoordinator();
  }

  /**
   * Rejects a request from the keys' new coordinator. It does not wait for leases started after it
   * began acquiring leadership, and will soon grant its own.
   */
  #refuseFirstOwner(from: PeerId, recordKeys: readonly RecordKey[]): void {
    const { ring } = this.#deps;
    const borrower = ring.numberOf(from);
    // If no owner coordinates, for example because all disks are full, any of them may take a lease
    // to read.
    const decides = ({ slot }: RecordKey): boolean => ring.coordinatorOf(slot) === borrower;
    if (borrower !== undefined && recordKeys.some(decides)) throw new NotCoordinator();
  }

  /** Also waits for pending commits, because the holder's read sees only committed data. */
  async #respond(
    granted: MaybePromise<LeaseGrant>,
    recordKeys: readonly RecordKey[],
  ): Promise<Buffer> {
    const grant = await granted;
    // Leadership may have moved during the wait.
    this.#requireGranting();
    await this.#deps.replica.staging.settled(recordKeys);
    return encodeLeaseResponse(grant);
  }

  #handlePops(): void {
    const { transport } = this.#deps;
    const { unackedPops, checkAllowed } = this.#resources;
    transport.handle(transactionKinds.handOffPop, ({ from, body }) => {
      checkAllowed(from, 'keep');
      const { number, popped } = readPop(new ByteReader('a pop', body));
      unackedPops.trackReplicated(number, popped);
      return emptyBytes;
    });
    transport.handle(transactionKinds.ackPops, ({ from, body }) => {
      checkAllowed(from, 'keep');
      return andThen(unackedPops.handleAcks(decodePopAcks(body)), () => emptyBytes);
    });
  }

  peerDown(member: PeerId): void {
    this.#grantor.peerDown(member);
    this.#resources.waitQueues.removeClients(`${member}:`);
  }

  /** Registers the handlers for clients that are blocked on another member's keys. */
  #callClients(): void {
    const { transport, system, settings } = this.#deps;
    const { waits, waitQueues, checkAllowed } = this.#resources;
    transport.handle(transactionKinds.join, ({ from, body }) => {
      checkAllowed(from, 'read');
      const { number, queue, ageMs, recordKey } = decodeWaitJoin(ownedCopy(body));
      const wake = (timesLeft = wakeRetries): void => {
        const message = encodeWakeup(number, recordKey);
        transport
          .call(from, transactionKinds.wake, message, settings().timeoutMs)
          .listen(noop, () => {
            if (timesLeft === 0) waitQueues.leave(recordKey.id, `${from}:${number}`, false);
            else system.timers.after(wakeRetryMs, () => wake(timesLeft - 1));
          });
      };
      const sinceMs = system.clock.monotonicMs() - ageMs;
      waitQueues.join(recordKey.id, { id: `${from}:${number}`, sinceMs, queue, wake });
      return emptyBytes;
    });
    transport.handle(transactionKinds.wake, ({ from, body }) => {
      const { number, recordKey } = decodeWakeup(ownedCopy(body));
      waits.wake(number, from, recordKey);
      return emptyBytes;
    });
    transport.handle(transactionKinds.leave, ({ from, body }) => {
      const { number, hasPopped, recordKey } = decodeWaitLeave(ownedCopy(body));
      waitQueues.leave(recordKey.id, `${from}:${number}`, hasPopped);
      return emptyBytes;
    });
  }
}
