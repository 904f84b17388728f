/**
 * Decides when the copy of a write that its quorum does not need may be sent lazily (transport.ts). A
 * delay is always safe, but it has a price if somebody waits for that copy after all, or reads it. Such
 * a node asks the owners to expedite: they send what is waiting, and delay nothing for a while.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { noop } from '../../base/maybe-promise.ts';
import { lazyDelayMs } from '../../cluster/transport/limits.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { PeerCallDeps } from './deps.ts';

const expeditedMs = 1000;
/** After a longer pause between writes, a copy would probably find no other message to join. */
const maxPauseMs = lazyDelayMs;
/** If the nearest owner is this far away, the other one may well answer first. */
const farRoundTripMs = 10;

export class SpareCopies {
  readonly #deps: PeerCallDeps;
  readonly #self: readonly number[];
  #expeditedUntilMs = Number.NEGATIVE_INFINITY;
  #lastWriteAtMs = Number.NEGATIVE_INFINITY;
  /** When to ask each member to expedite again. */
  readonly #askAgainAtMs: number[] = [];

  constructor(deps: PeerCallDeps) {
    this.#deps = deps;
    this.#self = [deps.ring.self];
    deps.transport.handle(peerKinds.expedite, () => {
      this.expediteOwn();
      return emptyBytes;
    });
  }

  /** Call for each write. Returns the only peer among `owners` that needs it at once, if there is one. */
  choosePromptOwner(owners: readonly number[]): number | undefined {
    const { ring, settings, system } = this.#deps;
    // An owner that has not received a delete would evict live keys, or refuse writes, to make room.
    if (settings().hasMemoryLimit) return undefined;
    const nowMs = system.clock.monotonicMs();
    const pauseMs = nowMs - this.#lastWriteAtMs;
    this.#lastWriteAtMs = nowMs;
    if (pauseMs > maxPauseMs || nowMs < this.#expeditedUntilMs) return undefined;
    const nearest = ring.nearest(owners, this.#self);
    if (nearest === undefined || ring.status(nearest) !== 'up') return undefined;
    return ring.roundTripMs(owners) < farRoundTripMs ? nearest : undefined;
  }

  expediteOwn(): void {
    const { system, transport } = this.#deps;
    this.#expeditedUntilMs = system.clock.monotonicMs() + expeditedMs;
    transport.flushLazy();
  }

  /** Asks these members, which may include this node, to expedite their copies. */
  expedite(members: readonly number[]): void {
    const { ring, settings, system, transport } = this.#deps;
    const nowMs = system.clock.monotonicMs();
    for (const member of members) {
      if (nowMs < (this.#askAgainAtMs[member] ?? 0)) continue;
      this.#askAgainAtMs[member] = nowMs + expeditedMs / 2;
      if (member === ring.self) this.expediteOwn();
      else if (!ring.isDown(member) && ring.supports(member, 'version-0.4'))
        transport
          .call(ring.idOf(member), peerKinds.expedite, emptyBytes, settings().timeoutMs)
          .listen(noop, noop);
    }
  }
}
