/** Handles the peer messages about blocked clients, and represents other nodes in the wait queues. */

import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { type Deferred, noop } from '../../base/maybe-promise.ts';
import type { Timer } from '../../base/runtime/interfaces.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { PeerError, type PeerId } from '../../cluster/transport/transport.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';
import type { KeyWaits } from './key-waits.ts';
import {
  decodeWaitJoin,
  decodeWaitLeave,
  decodeWakeup,
  decodeWakeupReply,
  encodeWakeup,
  type WaitJoin,
  type Wakeup,
  type WakeupStep,
} from './wait-messages.ts';
import type { WaitQueues, WaitRegistration } from './wait-queues.ts';

/** A lost message is resent after this delay, which doubles up to the maximum. */
const firstResendMs = 100;
const maxResendMs = 800;

export class WaitService {
  readonly #deps: PeerCallDeps;
  readonly #waits: Pick<KeyWaits, 'handleWakeup'>;
  readonly #queues: WaitQueues;
  readonly #resends = new Set<Timer>();
  #isStopped = false;

  constructor(deps: PeerCallDeps, waits: Pick<KeyWaits, 'handleWakeup'>, queues: WaitQueues) {
    this.#deps = deps;
    this.#waits = waits;
    this.#queues = queues;
  }

  /** Registers the message handlers. */
  start(): void {
    const { transport } = this.#deps;
    transport.handle(peerKinds.joinWait, ({ from, body }) => {
      const join = decodeWaitJoin(ownedCopy(body));
      if (this.#isStopped) return emptyBytes;
      this.#queues.join(join.recordKey.id, this.#register(from, join));
      return emptyBytes;
    });
    transport.handle(peerKinds.wake, ({ from, body }) =>
      this.#waits.handleWakeup(from, decodeWakeup(ownedCopy(body))),
    );
    transport.handle(peerKinds.leaveWait, ({ from, body }) => {
      const { number, recordKey } = decodeWaitLeave(ownedCopy(body));
      this.#queues.leave(recordKey.id, registrationId(from, number));
      return emptyBytes;
    });
  }

  stop(): void {
    this.#isStopped = true;
    for (const timer of this.#resends) timer.cancel();
    this.#resends.clear();
    this.#queues.stop();
  }

  /** A registration lasts until it expires, because its node may not notice that it was marked down. */
  #register(from: PeerId, join: WaitJoin): WaitRegistration {
    const { ring, system } = this.#deps;
    const { number, recordKey, queue, clockMs, lifetimeMs } = join;
    const joinedAtMs = system.clock.monotonicMs();
    const expiresAtMs = joinedAtMs + lifetimeMs;
    const ask = (step: WakeupStep): PromiseLike<readonly number[]> => {
      const member = ring.numberOf(from);
      if (member !== undefined && ring.isDown(member)) throw new PeerError('unreachable');
      return this.#send(from, { number, recordKey, step }).then(decodeWakeupReply);
    };
    return {
      id: registrationId(from, number),
      queue,
      expiresAtMs,
      offer: (count) =>
        ask({ kind: 'offer', count }).then((agesMs) => {
          const nowMs = system.clock.monotonicMs();
          return agesMs.map((ageMs) => nowMs - ageMs);
        }),
      wake: (count) => ask({ kind: 'wake', count }).then(([unused = count]) => unused),
      end: (count, atMs) => {
        // This is a lower bound, because the join message took time to arrive.
        const step = { kind: 'end', count, changedAtMs: clockMs + atMs - joinedAtMs } as const;
        this.#deliver(from, { number, recordKey, step }, expiresAtMs);
      },
    };
  }

  /** Resends the message until it is acknowledged, or until `untilMs`. */
  #deliver(to: PeerId, wakeup: Wakeup, untilMs: number): void {
    const { clock, timers } = this.#deps.system;
    const send = (delayMs: number): void =>
      this.#send(to, wakeup).listen(noop, () => {
        if (this.#isStopped || clock.monotonicMs() >= untilMs) return;
        const timer = timers.after(delayMs, () => {
          this.#resends.delete(timer);
          send(Math.min(2 * delayMs, maxResendMs));
        });
        this.#resends.add(timer);
      });
    send(firstResendMs);
  }

  #send(to: PeerId, wakeup: Wakeup): Deferred<Buffer> {
    const { transport, settings } = this.#deps;
    return transport.call(to, peerKinds.wake, encodeWakeup(wakeup), settings().timeoutMs);
  }
}

function registrationId(from: PeerId, number: number): string {
  return `${from}:${number}`;
}
