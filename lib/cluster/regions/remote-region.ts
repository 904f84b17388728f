/**
 * This node's link to one other region. All its requests go to one node there, the gateway, which
 * passes them on. A region thus needs to know nothing about another's layout.
 */

import type { Deferred } from '../../base/maybe-promise.ts';
import { failedPeerCall } from '../transport/dialler.ts';
import type { PeerId, Transport } from '../transport/transport.ts';
import type { Heartbeat } from './link-messages.ts';

/** A link that fails is noticed by its transport much earlier. */
const timeoutMs = 30_000;
/** Reaping and flushes compare times of different regions. */
export const maxClockOffsetMs = 1000;

export class RemoteRegion {
  readonly id: number;
  readonly name: string;
  /** The node that accepted the last heartbeat. */
  gateway: PeerId | undefined;
  /** Counts the changes of gateway, so that each picks another node. */
  failures = 0;
  /** The region's last accepted heartbeat. */
  heard: Heartbeat | undefined;
  /** Why the last heartbeat failed. */
  error = '';
  /** Set if one of the two regions was restored from outdated disks (rule: restored regions). */
  outdated: 'this' | 'other' | undefined;
  roundTripMs = 0;
  /** How far the region's clock is certainly ahead of this one's, or behind if negative. */
  clockOffsetMs = 0;
  /** Like `RegionMarks.receivedUpToMs`, but on the monotonic clock, and so unaffected by any offset. */
  receivedAtMs = Number.NEGATIVE_INFINITY;
  /** These two are part of this node's `LinkProgress`. */
  gapAtMs: number;
  repairedAtMs = 0;
  /** Number of gaps since startup. */
  gaps = 0;
  /** Slots that the current repair has yet to compare. */
  repairSlots = 0;
  /** Returns the time of the oldest write in this node's stream that the region has not stored. */
  oldestPendingMs: () => number | undefined = () => undefined;
  /** The latest time up to which this node has reported its stream as delivered. */
  #claimedUpToMs = 0;
  readonly #transport: Transport;
  /** Returns link time. */
  readonly #nowMs: () => number;

  constructor(
    region: Pick<RemoteRegion, 'id' | 'name'>,
    transport: Transport,
    nowMs: () => number,
  ) {
    this.id = region.id;
    this.name = region.name;
    this.#transport = transport;
    this.#nowMs = nowMs;
    this.gapAtMs = nowMs();
  }

  get isUp(): boolean {
    return this.gateway !== undefined && this.#transport.isConnected(this.gateway);
  }

  get isClockOff(): boolean {
    return Math.abs(this.clockOffsetMs) > maxClockOffsetMs;
  }

  /**
   * Returns the time before which the region has stored everything in this node's stream, and records it
   * so that `reportGap` can assign later gaps a higher time.
   */
  claimProgress(): number {
    const upToMs = this.oldestPendingMs() ?? this.#nowMs();
    this.#claimedUpToMs = Math.max(this.#claimedUpToMs, upToMs);
    return upToMs;
  }

  /**
   * Notes that the region may lack a write that is not in this node's stream.
   *
   * A gap counts as closed once the delivered time reaches `gapAtMs`. That must therefore exceed every
   * time reported so far, even one from the same millisecond.
   */
  reportGap(): void {
    if (this.repairedAtMs > this.gapAtMs) this.gaps += 1;
    this.gapAtMs = Math.max(this.gapAtMs, this.#nowMs(), this.#claimedUpToMs + 1);
  }

  dropGateway(reason: string): void {
    this.gateway = undefined;
    this.failures += 1;
    this.error = reason;
  }

  call(kind: number, body: Buffer, withinMs: number = timeoutMs): Deferred<Buffer> {
    if (this.gateway === undefined) return failedPeerCall('unreachable');
    return this.#transport.call(this.gateway, kind, body, withinMs);
  }
}
