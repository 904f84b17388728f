/** Serves transactions that run on other members: grants key leases and stores their commits. */
import { emptyBytes, ownedCopy, pooledCopy } from '../../base/bytes.ts';
import { NotCoordinator, RedisError } from '../../base/errors.ts';
import { minHeartbeatBytes } from '../../base/heartbeat-thresholds.ts';
import { andThen, Deferred, isPromise, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { InFlight } from '../../cluster/leadership/in-flight.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { PendingWrite } from '../../storage/replica/rows/overlay.ts';
import type { LeadershipView, PeerCallDeps } from '../coordinator/common/deps.ts';
import { rejectStaleLayout } from '../coordinator/common/message-header.ts';
import type { ReplicateRequest } from '../coordinator/common/replicate-messages.ts';
import type { PeerRequestCategory } from '../coordinator/peer-service.ts';
import type { KeyWaits } from './key-waits.ts';
import { LeaseGrantor, type LeaseLocks } from './leases.ts';
import { transactionKinds } from './peer-kinds.ts';
import { decodeCommitWithPops, decodePopAcks } from './pop-messages.ts';
import {
  decodeCommit,
  decodeLeaseId,
  decodeLeaseRequest,
  encodeLeaseResponse,
} from './transaction-messages.ts';
import type { UnackedPops } from './unacked-pops.ts';
import { decodeWaitJoin, decodeWaitLeave, decodeWakeup, encodeWakeup } from './wait-messages.ts';
import type { WaitQueues } from './wait-queues.ts';

interface TransactionServiceDeps extends PeerCallDeps {
  readonly replica: Replica;
  readonly leadership: LeadershipView;
  readonly inFlight: InFlight;
}

/** Number of times a lost wakeup message is resent, for example after a broken link. */
const wakeRetries = 3;
const wakeRetryMs = 100;

export interface SharedTransactionState extends LeaseLocks {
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
    this.#grantor = new LeaseGrantor(deps, resources);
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
      return this.#grant(from, leaseId, recordKeys);
    });
    transport.handle(transactionKinds.releaseLease, ({ from, body }) => {
      this.#grantor.release(from, decodeLeaseId(body));
      return emptyBytes;
    });
    transport.handle(transactionKinds.renewLease, ({ from, body }) => {
      // The next coordinator is about to grant leases and does not know about this one.
      if (!this.#deps.leadership.grantsLeases) throw new NotCoordinator();
      this.#grantor.renew(from, decodeLeaseId(body));
      return emptyBytes;
    });
    this.#callClients();
    transport.handle(transactionKinds.commit, ({ from, body }) => {
      checkAllowed(from, 'keep');
      return this.#store(from, pooledCopy(body));
    });
    this.#handlePops();
  }

  #requireGranting(): void {
    const { ring, leadership } = this.#deps;
    if (!leadership.grantsLeases || !ring.allSupport('transactions')) throw new NotCoordinator();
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

  /**
   * Grants a lease and waits for pending commits, because the holder's read sees only committed
   * data.
   */
  async #grant(to: PeerId, leaseId: number, recordKeys: readonly RecordKey[]): Promise<Buffer> {
    const waitedMs = await this.#grantor.grant(to, leaseId, recordKeys);
    // Leadership may have moved during the wait.
    this.#requireGranting();
    await this.#deps.replica.staging.settled(recordKeys);
    return encodeLeaseResponse(waitedMs);
  }

  #handlePops(): void {
    const { transport } = this.#deps;
    const { unackedPops, checkAllowed } = this.#resources;
    for (const kind of [transactionKinds.commitWithPop, transactionKinds.commitWithPops]) {
      transport.handle(kind, ({ from, body }) => {
        checkAllowed(from, 'keep');
        const sent = decodeCommitWithPops(kind, pooledCopy(body));
        const stored = this.#store(from, sent.commit);
        for (const { number, popped } of sent.pops) unackedPops.trackReplicated(number, popped);
        return stored;
      });
    }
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

  #store(from: PeerId, body: Buffer): MaybePromise<Buffer> {
    const { ring, replica, leadership } = this.#deps;
    const heartbeat = body.length < minHeartbeatBytes ? noop : () => leadership.heartbeat();
    const { leaseId, records } = decodeCommit(body, heartbeat);
    for (const request of records) {
      rejectStaleLayout(request, ring.version);
      if (!ring.isOwner(request.recordKey.slot)) {
        throw new RedisError('ERR this node does not own the key');
      }
    }
    for (const { recordKey, flushTimestamp } of records)
      replica.observeFlush(recordKey.db, flushTimestamp);
    const written = this.#succeed(from, records);
    if (written !== undefined) return written.afterCommit(emptyBytes);
    const incoming = records.map(({ recordKey, bytes }) => {
      heartbeat();
      return { recordKey, record: decodeRecord(bytes) };
    });
    const isDecided = new Deferred<void>();
    if (leaseId !== 0) this.#grantor.trackCommit(from, leaseId, isDecided);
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
    const { replica } = this.#deps;
    const only = records.length === 1 ? records[0] : undefined;
    if (only === undefined) return undefined;
    return replica.elements.asRemoteWrite(from, () =>
      replica.applySuccessor(only.recordKey, only.bytes),
    );
  }
}
