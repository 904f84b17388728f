/**
 * The connections to other regions. They use a transport of their own, so that distant nodes never
 * affect the ring's failure detection. It exists before the ring does, because a new region must first
 * fetch the ring key.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { type System, sleepFor } from '../../base/runtime/interfaces.ts';
import { nodeIdBytes, type RingOrigin } from '../membership/identity.ts';
import { formatPeerAddress } from '../transport/dialler.ts';
import {
  isTransientError,
  type PeerAddress,
  type PeerId,
  type Transport,
} from '../transport/transport.ts';
import { decodeOrigin, linkKinds } from './link-messages.ts';

const describeTimeoutMs = 5000;
const retryMs = 250;
const waitLogMs = 10_000;

export class LinkNetwork {
  readonly transport: Transport;
  /** The `region-seeds`. */
  readonly seeds: readonly PeerAddress[];
  readonly #system: System;
  #dialled = new Map<string, PeerAddress>();
  /** The process that was last reached at each address. */
  readonly #peers = new Map<string, PeerId>();
  #isStopped = false;

  constructor(transport: Transport, system: System, seeds: readonly PeerAddress[]) {
    this.transport = transport;
    this.seeds = seeds;
    this.#system = system;
    transport.onConnected((peer, address) => this.#peers.set(formatPeerAddress(address), peer));
  }

  /** Each process has a new ID, so that a region accepts its data only after a heartbeat. */
  start(): Promise<void> {
    return this.transport.start(this.#system.random.bytes(nodeIdBytes));
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.transport.stop();
  }

  /** Keeps connections to exactly these addresses. */
  dialOnly(addresses: readonly PeerAddress[]): void {
    const wanted = new Map(addresses.map((address) => [formatPeerAddress(address), address]));
    for (const [name, address] of this.#dialled) {
      if (wanted.has(name)) continue;
      this.transport.stopDialling(address);
      this.#peers.delete(name);
    }
    for (const address of addresses) this.transport.dial(address);
    this.#dialled = wanted;
  }

  connectedAmong(addresses: readonly PeerAddress[]): readonly PeerId[] {
    return addresses
      .flatMap((address) => this.#peers.get(formatPeerAddress(address)) ?? [])
      .filter((peer) => this.transport.isConnected(peer));
  }

  /** Waits until a seed has described its ring. This changes nothing in the seed's region. */
  async fetchOrigin(): Promise<RingOrigin> {
    const { log, random, timers } = this.#system;
    this.dialOnly(this.seeds);
    let reason = 'no seed is reachable';
    for (let attempt = 1; !this.#isStopped; attempt += 1) {
      for (const peer of this.connectedAmong(this.seeds)) {
        try {
          const reply = this.transport.call(
            peer,
            linkKinds.describe,
            emptyBytes,
            describeTimeoutMs,
          );
          return { ...(await reply.then(decodeOrigin)), regionId: random.u48() || 1 };
        } catch (error) {
          if (!isTransientError(error)) throw error;
          reason = error.message;
        }
      }
      if (attempt % (waitLogMs / retryMs) === 8)
        log.notice('waiting for a region', { reason, seeds: this.seeds.map(formatPeerAddress) });
      await sleepFor(timers, retryMs);
    }
    throw new RedisError('ERR the server is shutting down');
  }
}
