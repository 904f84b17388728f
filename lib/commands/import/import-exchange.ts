/**
 * Replicates the import record. A request and its reply each carry the sender's record, and the
 * receiver durably keeps the newer one.
 */

import { RedisError } from '../../base/errors.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { isTransientError, type Transport } from '../../cluster/transport/transport.ts';
import { decodeImportMessage, encodeImportState, type ImportMessage } from './import-state.ts';

const importStateKind = 91;
const timeoutMs = 2000;

export interface ImportPeers {
  readonly ring: Pick<
    RingView,
    'self' | 'retained' | 'idOf' | 'nameOf' | 'numberOf' | 'isDown' | 'supports'
  >;
  readonly transport: Pick<Transport, 'call' | 'handle'>;
}

interface ImportEndpoint {
  message(): ImportMessage;
  /** Resolves once this node's record is durable. */
  receive(message: ImportMessage): Promise<void>;
}

export class ImportExchange {
  readonly #peers: ImportPeers;
  readonly #endpoint: ImportEndpoint;

  constructor(peers: ImportPeers, endpoint: ImportEndpoint) {
    this.#peers = peers;
    this.#endpoint = endpoint;
    peers.transport.handle(importStateKind, async ({ from, body }) => {
      if (!this.#isMember(from)) throw new RedisError('ERR the node is not a member of the ring');
      await endpoint.receive(decodeImportMessage(body));
      return encodeImportState(endpoint.message());
    });
  }

  get selfId(): string {
    return this.#peers.ring.idOf(this.#peers.ring.self);
  }

  nameOf(id: string): string {
    const { ring } = this.#peers;
    return ring.nameOf(ring.numberOf(id) ?? -1);
  }

  isUp(id: string): boolean {
    const { ring } = this.#peers;
    return this.#isMember(id) && !ring.isDown(ring.numberOf(id) ?? -1);
  }

  /** Exchanges records with all members. Returns the fraction that answered, including this node. */
  async run(requestsEnd = false): Promise<number> {
    const body = encodeImportState({ ...this.#endpoint.message(), requestsEnd });
    const answers = await Promise.all(
      this.#peers.ring.retained.map((member) => this.#ask(member, body)),
    );
    return answers.filter(Boolean).length / answers.length;
  }

  async #ask(member: number, body: Buffer): Promise<boolean> {
    const { ring, transport } = this.#peers;
    if (member === ring.self) return true;
    if (ring.isDown(member) || !ring.supports(member, 'operator-tools')) return false;
    try {
      const reply = transport.call(ring.idOf(member), importStateKind, body, timeoutMs);
      await this.#endpoint.receive(await reply.then(decodeImportMessage));
      return true;
    } catch (error) {
      if (!isTransientError(error)) throw error;
      return false;
    }
  }

  #isMember(id: string): boolean {
    const { ring } = this.#peers;
    return ring.retained.includes(ring.numberOf(id) ?? -1);
  }
}
