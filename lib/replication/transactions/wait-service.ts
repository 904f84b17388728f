/** Handles the peer messages about blocked clients, and represents other nodes in the wait queues. */

import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { Deferred, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { Timer } from '../../base/runtime/interfaces.ts';
import { PeerError, type PeerId } from '../../cluster/transport/transport.ts';
import type { PeerCallDeps } from '../coordinator/common/deps.ts';
import type { KeyWaits } from './key-waits.ts';
import { transactionKinds } from './peer-kinds.ts';
import {
  decodeWaitJoin,
  decodeWaitLeave,
  decodeWakeup,
  decodeWakeupReply,
  encodeWakeup,
  type SingleClientJoin,
  type StandingJoin,
  type Wakeup,
  type WakeupStep,
} from './wait-messages.ts';
import type { WaitQueues, WaitRegistration } from './wait-queues.ts';

/** A lost message is resent after this delay, which doubles up to the maximum. */
const firstResendMs = 100;
const maxResendMs = 800;
/** Time for which the wakeup of a single client is resent before the next client gets it. */
const singleWakeupMs = 300;

export class WaitService {
  readonly #deps: PeerCallDeps;
  readonly #waits: Pick<KeyWaits, 'handleWakeup'>;
  readonly #queues: WaitQueues;
  /** The clients of members on version 0.2.0, by registration id and key id. */
  readonly #singleClients = new Map<string, SingleClient>();
  readonly #resends = new Set<Timer>();
  #isStopped = false;

  constructor(deps: PeerCallDeps, waits: Pick<KeyWaits, 'handleWakeup'>, queues: WaitQueues) {
    this.#deps = deps;
    this.#waits = waits;
    this.#queues = queues;
  }

  /** Registers the message handlers. `checkAllowed` throws if the peer may not read from this node. */
  start(checkAllowed: (from: PeerId) => void): void {
    const { transport } = this.#deps;
    transport.handle(transactionKinds.join, ({ from, body }) => {
      checkAllowed(from);
      const join = decodeWaitJoin(ownedCopy(body));
      if (this.#isStopped) return emptyBytes;
      if (join.kind === 'single') this.#joinSingle(from, join);
      else this.#queues.join(join.recordKey.id, this.#standingRegistration(from, join));
      return emptyBytes;
    });
    transport.handle(transactionKinds.wake, ({ from, body }) =>
      this.#waits.handleWakeup(from, decodeWakeup(ownedCopy(body))),
    );
    transport.handle(transactionKinds.leave, ({ from, body }) => {
      const { number, hasPopped, recordKey } = decodeWaitLeave(ownedCopy(body));
      const id = registrationId(from, number);
      this.#queues.leave(recordKey.id, id);
      this.#singleClients.get(`${id} ${recordKey.id}`)?.leave(hasPopped);
      return emptyBytes;
    });
  }

  stop(): void {
    this.#isStopped = true;
    for (const timer of this.#resends) timer.cancel();
    this.#resends.clear();
    this.#queues.stop();
  }

  /**
   * Standing registrations remain until they expire, because their node may not notice that it was
   * marked down.
   */
  peerDown(member: PeerId): void {
    for (const [name, client] of this.#singleClients)
      if (name.startsWith(`${member}:`)) client.leave(false);
  }

  #standingRegistration(from: PeerId, join: StandingJoin): WaitRegistration {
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
        this.#deliver(from, { number, recordKey, step }, expiresAtMs, noop);
      },
    };
  }

  #joinSingle(from: PeerId, { number, recordKey, queue, ageMs }: SingleClientJoin): void {
    const { clock } = this.#deps.system;
    const id = registrationId(from, number);
    const name = `${id} ${recordKey.id}`;
    const wakeup = { number, recordKey, step: { kind: 'plain' } } as const;
    const known = this.#singleClients.get(name);
    if (known !== undefined && known.queue !== queue) known.leave(false);
    const client: SingleClient =
      this.#singleClients.get(name) ??
      new SingleClient(id, queue, {
        enqueue: () => {
          if (!this.#isStopped) this.#queues.join(recordKey.id, client);
        },
        remove: () => {
          this.#singleClients.delete(name);
          this.#queues.leave(recordKey.id, id);
        },
        notify: () =>
          this.#deliver(from, wakeup, clock.monotonicMs() + singleWakeupMs, () =>
            client.leave(false),
          ),
      });
    this.#singleClients.set(name, client);
    client.join(clock.monotonicMs() - ageMs);
  }

  /** Resends the message until it is acknowledged, or calls `onLost` after `untilMs`. */
  #deliver(to: PeerId, wakeup: Wakeup, untilMs: number, onLost: () => void): void {
    const { clock, timers } = this.#deps.system;
    const send = (delayMs: number): void =>
      this.#send(to, wakeup).listen(noop, () => {
        if (this.#isStopped || clock.monotonicMs() >= untilMs) {
          onLost();
          return;
        }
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
    return transport.call(to, transactionKinds.wake, encodeWakeup(wakeup), settings().timeoutMs);
  }
}

function registrationId(from: PeerId, number: number): string {
  return `${from}:${number}`;
}

interface SingleClientActions {
  enqueue(): void;
  remove(): void;
  notify(): void;
}

/**
 * A client of a member on version 0.2.0, which registers each client separately. After a wakeup, the
 * client runs its command and then either leaves or joins again. It does not read the key after
 * joining again, so it stays in its queue throughout.
 */
class SingleClient implements WaitRegistration {
  readonly id: string;
  readonly queue: string | undefined;
  readonly expiresAtMs = Number.POSITIVE_INFINITY;
  readonly #actions: SingleClientActions;
  #sinceMs = 0;
  /** Set while the client is awake. Resolves with the number of unused wakeups. */
  #outcome: Deferred<number> | undefined;
  /** True if the key has changed since the client was woken. */
  #isOwed = false;
  #hasLeft = false;

  constructor(id: string, queue: string | undefined, actions: SingleClientActions) {
    this.id = id;
    this.queue = queue;
    this.#actions = actions;
  }

  join(sinceMs: number): void {
    const isOwed = this.#isOwed;
    this.#sinceMs = sinceMs;
    this.#actions.enqueue();
    this.#finishWakeup(0);
    if (isOwed) void this.wake();
  }

  leave(hasPopped: boolean): void {
    if (this.#hasLeft) return;
    this.#hasLeft = true;
    this.#actions.remove();
    this.#finishWakeup(hasPopped ? 0 : 1);
  }

  offer(): readonly number[] {
    return this.#outcome === undefined ? [this.#sinceMs] : [];
  }

  wake(): MaybePromise<number> {
    if (this.#outcome !== undefined) return 1;
    const outcome = new Deferred<number>();
    this.#outcome = outcome;
    this.#actions.notify();
    return outcome;
  }

  end(): void {
    if (this.#hasLeft) return;
    this.#actions.enqueue();
    this.#isOwed = this.#outcome !== undefined;
    void this.wake();
  }

  #finishWakeup(unused: number): void {
    const outcome = this.#outcome;
    this.#outcome = undefined;
    this.#isOwed = false;
    outcome?.resolve(unused);
  }
}
