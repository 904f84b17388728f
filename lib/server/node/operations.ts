/**
 * Executes the operations of clients and peers. A single-node ring uses a faster local path behind
 * the same interface. The node switches to the replicated path as soon as a second member is
 * admitted, and back when the last other member has left.
 */
import { noop } from '../../base/later.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import { isAwaited } from '../../commands/stream/stream-elements.ts';
import type { Coordinator } from '../../replication/coordinator/common/coordinator.ts';
import { Gates } from '../../replication/coordinator/common/gates.ts';
import { type Gated, GatedCoordinator } from '../../replication/coordinator/gated-coordinator.ts';
import { LocalCoordinator } from '../../replication/coordinator/local-coordinator.ts';
import type { OwnSlots } from '../../replication/coordinator/own-slots.ts';
import { PeerService, type Service } from '../../replication/coordinator/peer-service.ts';
import { CatchUp } from '../../replication/coordinator/reads/catch-up.ts';
import { DigestReads } from '../../replication/coordinator/reads/digest-reads.ts';
import { ElementReads } from '../../replication/coordinator/reads/element-reads.ts';
import type { RingCoordinatorDeps } from '../../replication/coordinator/ring-coordinator.ts';
import { RingCoordinator } from '../../replication/coordinator/ring-coordinator.ts';
import { WriteCoordinator } from '../../replication/coordinator/writes/write-coordinator.ts';
import { KeyWaits } from '../../replication/transactions/key-waits.ts';
import { LocalUnits } from '../../replication/transactions/local-units.ts';
import { Parcels } from '../../replication/transactions/parcels.ts';
import { RingUnits } from '../../replication/transactions/ring-units.ts';
import type { Units } from '../../replication/transactions/unit.ts';
import { UnitService } from '../../replication/transactions/unit-service.ts';
import { WaitingRoom } from '../../replication/transactions/waiting-room.ts';
import { elementKinds, parseElementKey } from '../../storage/engine/element-keys.ts';
import { parentRecordKey, type RecordKey } from '../../storage/records/place.ts';

export interface OperationsPorts {
  readonly topology: Topology;
  /** Defined only with `cluster-enabled yes`. */
  readonly ownSlots: OwnSlots | undefined;
  /** Throws a `RedisError` if this node must not provide the service to that peer. */
  refuse(from: PeerId, service: Service): void;
}

interface Ways<T> {
  readonly alone: T;
  readonly amongPeers: T;
}

export class Operations {
  readonly coordinator: GatedCoordinator;
  /** This node's clients that are blocked on keys. */
  readonly waits: KeyWaits;
  /** Popped elements whose delivery to a client has not been acknowledged yet. */
  readonly parcels: Parcels;
  /**
   * Loads large collections and their missed updates after startup, before this node acts as
   * coordinator.
   */
  readonly catchUp: CatchUp;
  readonly #topology: Topology;
  readonly #ways: Ways<Gated>;
  readonly #units: Ways<Units>;
  readonly #peerService: PeerService;
  readonly #unitService: UnitService;
  #isAlone: boolean;

  constructor(parts: RingCoordinatorDeps, { topology, ownSlots, refuse }: OperationsPorts) {
    this.#topology = topology;
    this.#isAlone = topology.isSingleNode;
    const records = new DigestReads(parts);
    const elements = new ElementReads(parts);
    this.catchUp = new CatchUp(parts, elements);
    const lent = new Gates(parts.longWaits);
    const gates = new Gates(parts.longWaits);
    const writes = new WriteCoordinator(parts, records, elements, lent);
    this.#ways = {
      alone: this.#alone(parts),
      amongPeers: amongPeers(parts, { writes, lent }, records, ownSlots),
    };
    this.coordinator = new GatedCoordinator(gates, this.#way);
    this.#peerService = new PeerService(parts, writes, gates, { refuse });
    const room = new WaitingRoom((run) => parts.system.timers.soon(run));
    this.waits = new KeyWaits(parts, room);
    const { elements: watched } = parts.replica;
    watched.onElement = (element, isThere) => {
      if (room.isEmpty || !isAwaited(parseElementKey(element.storageKey), isThere)) return;
      room.grown(parentRecordKey(element).id);
    };
    watched.onSnapshot = (head) => room.grown(head.id, Number.POSITIVE_INFINITY);
    // Wake the blocked consumers of a deleted stream. Other blocking commands keep waiting when
    // their key is deleted.
    watched.onCollectionDeleted = (head, kind) => {
      if (kind === elementKinds.stream) room.grown(head.id);
    };
    watched.onFlush = () => room.flushed();
    this.parcels = new Parcels(parts, () => this.units);
    const { parcels, waits } = this;
    const settled = (places: readonly RecordKey[]) => writes.settled(places);
    const loans = { lent, apart: gates, settled };
    this.#unitService = new UnitService(parts, { ...loans, waits, room, parcels, refuse });
    this.#units = {
      alone: new LocalUnits({
        replica: parts.replica,
        locator: parts.locator,
        clock: parts.system.clock,
        outside: this.coordinator,
        gates,
        limits: () => parts.settings().limits,
        isAlone: () => this.#isAlone,
        isSole: () => topology.isOnlyDataHolder && parts.hints.pending === 0,
        parcels,
      }),
      amongPeers: new RingUnits(parts, { records, elements }, this.coordinator, {
        ...loans,
        parcels,
      }),
    };
  }

  /** Starts serving requests from peers. */
  start(): void {
    this.#peerService.start();
    this.#unitService.start();
  }

  /** True if operations use the single-node path. */
  get isAlone(): boolean {
    return this.#isAlone;
  }

  get units(): Units {
    return this.#isAlone ? this.#units.alone : this.#units.amongPeers;
  }

  /**
   * Switches between the single-node and replicated paths. Call it after every membership change.
   */
  follow(): void {
    if (this.#topology.isSingleNode === this.#isAlone) return;
    this.#isAlone = this.#topology.isSingleNode;
    this.coordinator.turnTo(this.#way);
  }

  /** Ends the leases and blocked waits associated with a member that has gone down. */
  peerDown(id: PeerId): void {
    this.#unitService.peerDown(id);
  }

  get #way(): Gated {
    return this.#isAlone ? this.#ways.alone : this.#ways.amongPeers;
  }

  #alone({ replica, scanner, counts, ...parts }: RingCoordinatorDeps): Gated {
    const local = new LocalCoordinator(replica, scanner, counts, {
      nodeName: () => parts.ring.nameOf(parts.ring.self),
      layout: () => parts.ring.version,
      partitions: this.#topology.identity.partitions,
      locator: parts.locator,
      mac: parts.mac,
      tally: (index) => parts.store.counter(index),
      readable: () => parts.store.readable(),
      limits: () => parts.settings().limits,
      isAlone: () => this.#isAlone,
    });
    return {
      inside: local,
      batched: local,
      settled: () => new Promise((settle) => replica.onIdle(() => settle())),
    };
  }
}

function amongPeers(
  parts: RingCoordinatorDeps,
  { writes, lent }: { readonly writes: WriteCoordinator; readonly lent: Gates },
  reads: DigestReads,
  ownSlots: OwnSlots | undefined,
): Gated {
  const coordinator = (isBatched: boolean): Coordinator =>
    new RingCoordinator(parts, writes, reads, { isBatched, ownSlots });
  return {
    inside: coordinator(false),
    batched: coordinator(true),
    settled: async (db, keys) => {
      const places = keys.map((key) => parts.locator.locate(db, key));
      // If a member was downgraded to release 5394cea, wait for transactions that started before
      // the downgrade.
      const isApart = !lent.areOpen && !parts.ring.allSupport('units');
      if (isApart) for (const { slot } of places) await lent.pass(slot, noop);
      await writes.settled(places);
    },
  };
}
