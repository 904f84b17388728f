/** Serves other members: grants key leases and settles their pops. */

import { ByteReader } from '../../base/byte-reader.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { NotCoordinator } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { InFlight } from '../../cluster/leadership/in-flight.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { distinctSlots } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { HiddenKeys, type HiddenKeysDeps } from '../locks/hidden-keys.ts';
import type { LeaseGrantor } from '../locks/lease-grantor.ts';
import type { LeaseGrant } from '../locks/lease-messages.ts';
import {
  decodeLeaseExtension,
  decodeLeaseId,
  decodeLeaseRelease,
  decodeLeaseRequest,
  encodeLeaseResponse,
} from '../locks/lease-messages.ts';
import type { Consensus } from '../ordered/consensus.ts';
import { decodePopAcks, decodeRelayedPopAcks, readPop } from '../pops/pop-messages.ts';
import type { UnackedPops } from '../pops/unacked-pops.ts';
import type { LeadershipView, PeerCallDeps } from '../quorum/deps.ts';
import type { UnfencedWrites } from '../quorum/unfenced-writes.ts';

interface TransactionServiceDeps extends PeerCallDeps, Pick<HiddenKeysDeps, 'unreplicated'> {
  readonly replica: Replica;
  readonly leadership: LeadershipView;
  readonly inFlight: InFlight;
  readonly unfenced: UnfencedWrites;
}

export interface SharedTransactionState {
  readonly consensus: Pick<Consensus, 'yieldSlots'>;
  readonly grantor: LeaseGrantor;
  readonly unackedPops: UnackedPops;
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
    transport.handle(peerKinds.acquireLease, ({ from, body }) => {
      const { leaseId, recordKeys } = decodeLeaseRequest(body);
      // Reject instead of waiting for leadership, which would block the keys that other nodes have
      // already leased.
      this.#requireGranting();
      this.#refuseFirstOwner(from, recordKeys);
      return this.#respond(from, this.#grantor.grant(from, leaseId, recordKeys), recordKeys);
    });
    transport.handle(peerKinds.extendLease, ({ from, body }) => {
      const { leaseId, recordKeys, isHeld } = decodeLeaseExtension(body);
      this.#requireGranting();
      this.#refuseFirstOwner(from, recordKeys);
      return this.#respond(
        from,
        this.#grantor.grantIfFree(from, leaseId, recordKeys, isHeld),
        recordKeys,
      );
    });
    transport.handle(peerKinds.releaseLease, ({ from, body }) => {
      const { leaseId, isCommitted } = decodeLeaseRelease(body);
      this.#grantor.release(from, leaseId, isCommitted);
      return emptyBytes;
    });
    transport.handle(peerKinds.renewLease, ({ from, body }) => {
      // The next coordinator is about to grant leases and does not know about this one.
      if (!this.#deps.leadership.grantsLeases) throw new NotCoordinator();
      this.#grantor.renew(from, decodeLeaseId(body));
      return emptyBytes;
    });
    this.#handlePops();
    this.#handleHiding();
  }

  #handleHiding(): void {
    const { transport } = this.#deps;
    const hidden = new HiddenKeys(this.#deps);
    transport.handle(peerKinds.hideKeys, ({ from, body }) => {
      const { leaseId: commitId, recordKeys } = decodeLeaseRequest(body);
      hidden.hide(from, commitId, recordKeys);
      return emptyBytes;
    });
    transport.handle(peerKinds.showKeys, ({ from, body }) => {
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
    holder: PeerId,
    granted: MaybePromise<LeaseGrant>,
    recordKeys: readonly RecordKey[],
  ): Promise<Buffer> {
    const { replica, ring, unfenced } = this.#deps;
    const { waitedMs, extraMs } = await granted;
    // Leadership may have moved during the wait.
    this.#requireGranting();
    await replica.staging.settled(recordKeys);
    const slots = distinctSlots(recordKeys);
    this.#resources.consensus.yieldSlots(slots);
    const hasUnfencedWrites =
      unfenced.unknownTo(ring.numberOf(holder) ?? ring.self, slots).length > 0;
    return encodeLeaseResponse({ waitedMs, extraMs, hasUnfencedWrites });
  }

  #handlePops(): void {
    const { transport } = this.#deps;
    const { unackedPops } = this.#resources;
    transport.handle(peerKinds.handOffPop, ({ body }) => {
      const { number, popped } = readPop(new ByteReader('a pop', body));
      unackedPops.trackReplicated(number, popped);
      return emptyBytes;
    });
    transport.handle(peerKinds.ackPops, ({ body }) => {
      return andThen(unackedPops.handleAcks(decodePopAcks(body)), () => emptyBytes);
    });
    transport.handle(peerKinds.relayPopAcks, ({ body }) => {
      unackedPops.relayAcks(decodeRelayedPopAcks(body));
      return emptyBytes;
    });
  }

  peerDown(member: PeerId): void {
    const number = this.#deps.ring.numberOf(member);
    if (number !== undefined) this.peerSilent(number);
    this.#grantor.peerDown(member);
  }

  peerSilent(member: number): void {
    const { ring } = this.#deps;
    if (ring.supports(member, 'version-0.4')) this.#grantor.reclaimFenced(ring.idOf(member));
  }
}
