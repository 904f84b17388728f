/**
 * Propagates agreed layouts. A node that sees a peer using a newer layout fetches that peer's ring
 * table with a `layouts` request.
 *
 * Two different layouts with the same version can only result from forced changes on both sides of
 * a network partition. A node that detects this logs it and accepts no layouts from that peer,
 * because only the operator can decide which side to discard.
 */

import { emptyBytes } from '../../base/bytes.ts';
import type { Deferred } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { type Layout, layoutFingerprint } from '../../model/ring/layout.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import type { PeerId, Transport } from '../transport/transport.ts';
import { decodeRingTable, encodeRingTable, type RingTable } from './ring-table.ts';
import type { Topology } from './topology.ts';

const timeoutMs = 1000;

export class LayoutExchange {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #topology: Topology;
  readonly #fetches = new Map<PeerId, Deferred<void>>();
  readonly #conflicts = new Set<PeerId>();
  /** Cached because every gossip probe includes the fingerprint. */
  readonly #fingerprints = new WeakMap<Layout, Buffer>();

  constructor(transport: Transport, system: System, topology: Topology) {
    this.#transport = transport;
    this.#system = system;
    this.#topology = topology;
  }

  start(): void {
    this.#transport.handle(peerKinds.fetchLayouts, () => encodeRingTable(this.#topology.table));
  }

  /** The fingerprint of the newest layout, for gossip. */
  fingerprint(): Buffer {
    return this.#fingerprintOf(this.#topology.newest);
  }

  /** True if the peer has a different layout with the same version number. */
  conflictsWith(peer: PeerId): boolean {
    return this.#conflicts.has(peer);
  }

  get hasConflict(): boolean {
    return [...this.#conflicts].some((peer) => this.#topology.isKnown(peer));
  }

  /** Fetches and adopts the peer's layouts. Resolves once they are in use. */
  catchUp(peer: PeerId): Deferred<void> {
    const inFlight = this.#fetches.get(peer);
    if (inFlight !== undefined) return inFlight;
    const done: Deferred<void> = this.#transport
      .call(peer, peerKinds.fetchLayouts, emptyBytes, timeoutMs)
      .then((body) => {
        const table = decodeRingTable(body);
        this.#compare(peer, table);
        return this.conflictsWith(peer) ? undefined : this.#topology.adoptFromPeer(table);
      });
    this.#fetches.set(peer, done);
    const cleanUp = (): void => {
      this.#fetches.delete(peer);
    };
    done.listen(cleanUp, cleanUp);
    return done;
  }

  #compare(peer: PeerId, { layouts }: RingTable): void {
    const own = this.#topology.layouts;
    const differs = layouts.some((theirs) => {
      const ours = own.find(({ version }) => version === theirs.version);
      return ours !== undefined && !this.#fingerprintOf(ours).equals(this.#fingerprintOf(theirs));
    });
    if (!differs) {
      this.#conflicts.delete(peer);
      return;
    }
    if (!this.#conflicts.has(peer)) {
      const version = this.#topology.newest.version;
      this.#system.log.warning('a member has a conflicting layout with the same version', {
        peer,
        version,
      });
    }
    this.#conflicts.add(peer);
  }

  #fingerprintOf(layout: Layout): Buffer {
    const known = this.#fingerprints.get(layout);
    if (known !== undefined) return known;
    const fingerprint = layoutFingerprint(layout, (bytes) => this.#system.hashes.sha256(bytes));
    this.#fingerprints.set(layout, fingerprint);
    return fingerprint;
  }
}
