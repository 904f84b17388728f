/** Collects the requests of one tick into a message per member, and sends them when it ends. */

import type { ByteWriter } from '../../base/byte-writer.ts';
import type { Deferred } from '../../base/maybe-promise.ts';
import { failedPeerCall } from '../../cluster/transport/dialler.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';

/** Maximum size of a message with several requests. A larger one would delay all of them. */
export const maxMessageBytes: number = 64 * 1024;

export interface OutboxMessage {
  readonly member: number;
  readonly body: ByteWriter;
  send(): void;
}

export class Outbox<M extends OutboxMessage> {
  readonly #transport: Pick<Transport, 'beforeFlush'>;
  readonly #create: (member: number) => M;
  #unsent: M[] = [];
  /** The latest unsent message, by member number. */
  readonly #open: (M | undefined)[] = [];

  constructor(transport: Pick<Transport, 'beforeFlush'>, create: (member: number) => M) {
    this.#transport = transport;
    this.#create = create;
  }

  /** Returns the message to which a request of about `bytes` must be appended. */
  messageFor(member: number, bytes: number): M {
    const open = this.#open[member];
    if (open !== undefined && open.body.length + bytes <= maxMessageBytes) return open;
    if (this.#unsent.length === 0) this.#transport.beforeFlush(this.flush);
    const message = this.#create(member);
    this.#open[member] = message;
    this.#unsent.push(message);
    return message;
  }

  /** Passes the messages to the transport now, so that they precede any later message. */
  readonly flush = (): void => {
    const unsent = this.#unsent;
    if (unsent.length === 0) return;
    this.#unsent = [];
    for (const { member } of unsent) this.#open[member] = undefined;
    for (const message of unsent) message.send();
  };
}

/**
 * Like `Transport.call`, for a message that was created earlier in the tick. Calls to a member are
 * aborted when it goes down, but a call made after that would wait for its timeout.
 */
export function callMember(
  { ring, transport }: Pick<PeerCallDeps, 'ring' | 'transport'>,
  member: number,
  message: {
    readonly kind: number;
    readonly body: Buffer;
    readonly onPart?: (part: Buffer) => void;
    readonly isLazy?: boolean;
  },
  timeoutMs: number,
): Deferred<Buffer> {
  if (ring.isDown(member)) return failedPeerCall('unreachable');
  const { kind, body, onPart, isLazy } = message;
  return transport.call(ring.idOf(member), kind, body, timeoutMs, onPart, isLazy);
}
