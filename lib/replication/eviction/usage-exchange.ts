/**
 * Tells the owners of a key that it was used, because any of them may have to evict it, and tells all
 * members when this node is short of room. Reports are not acknowledged: a lost one only makes the
 * choice of keys less exact.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { noop, runWithCallbacks } from '../../base/maybe-promise.ts';
import type { Clock } from '../../base/runtime/interfaces.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import {
  type Access,
  decodeUsageReport,
  encodeUsageReport,
  type Pressure,
} from './usage-messages.ts';

/** Pressure is repeated at this interval, and a member's report holds for three of them. */
const repeatMs = 500;
const maxBatchAccesses = 4096;

export class UsageExchange {
  onAccess: (access: Access) => void = noop;
  onPressure: () => void = noop;
  readonly #ring: RingView;
  readonly #transport: Transport;
  readonly #clock: Clock;
  readonly #outbox = new Map<number, Access[]>();
  readonly #pressed = new Map<number, { readonly pressure: Pressure; readonly atMs: number }>();
  #own: Pressure = 'none';
  #announcedAtMs = 0;

  constructor(ring: RingView, transport: Transport, clock: Clock) {
    this.#ring = ring;
    this.#transport = transport;
    this.#clock = clock;
    transport.handle(peerKinds.keyUsage, ({ from, body }) => {
      const member = ring.numberOf(from) ?? -1;
      const { pressure, accesses } = decodeUsageReport(body);
      for (const access of accesses) this.onAccess(access);
      if (pressure !== 'none') this.#pressed.set(member, { pressure, atMs: clock.monotonicMs() });
      if (pressure !== 'none' || this.#pressed.delete(member)) this.onPressure();
      return emptyBytes;
    });
  }

  /** False if no other member has reported any pressure lately. */
  get isAnyPressed(): boolean {
    return this.#pressed.size > 0;
  }

  pressureOf(member: number): Pressure {
    return this.#pressed.get(member)?.pressure ?? 'none';
  }

  /** Queues the access for the other owners of the slot, and applies it here if this node is one. */
  report(slot: number, access: Access): void {
    for (const owner of this.#ring.ownersOf(slot)) {
      if (owner === this.#ring.self) this.onAccess(access);
      else {
        const queued = this.#outbox.get(owner) ?? [];
        this.#outbox.set(owner, queued);
        if (queued.push(access) >= maxBatchAccesses) this.#send(owner);
      }
    }
  }

  /** Sends the queued accesses, and drops the reports of members that have fallen silent. */
  flush(): void {
    for (const owner of this.#outbox.keys()) this.#send(owner);
    const oldestMs = this.#clock.monotonicMs() - 3 * repeatMs;
    for (const [member, { atMs }] of this.#pressed)
      if (atMs < oldestMs) this.#pressed.delete(member);
  }

  announce(pressure: Pressure): void {
    if (pressure === 'none' && this.#own === 'none') return;
    const nowMs = this.#clock.monotonicMs();
    if (pressure === this.#own && nowMs < this.#announcedAtMs + repeatMs) return;
    this.#own = pressure;
    this.#announcedAtMs = nowMs;
    for (const member of this.#ring.others) this.#send(member);
  }

  #send(member: number): void {
    const ring = this.#ring;
    const accesses = this.#outbox.get(member) ?? [];
    this.#outbox.delete(member);
    if (ring.isDown(member)) return;
    const body = encodeUsageReport({ pressure: this.#own, accesses });
    const call = () => this.#transport.call(ring.idOf(member), peerKinds.keyUsage, body, repeatMs);
    runWithCallbacks(call, noop, noop);
  }
}
