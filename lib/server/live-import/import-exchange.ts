/**
 * Replicates the import record. A request and its reply each carry the sender's record, and the
 * receiver durably keeps the newer one. They also carry the size of the sender's data.
 */

import { RedisError } from '../../base/errors.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { isTransientError, type Transport } from '../../cluster/transport/transport.ts';
import type { MemberSize } from '../../commands/core/deps.ts';
import {
  decodeImportMessage,
  encodeImportState,
  type ImportMessage,
} from '../../commands/replicaof/import-state.ts';
import type { DataSize } from '../../replication/eviction/policy.ts';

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
  /** The size that each member has last reported, by node ID. */
  readonly #sizes = new Map<string, DataSize>();

  constructor(peers: ImportPeers, endpoint: ImportEndpoint) {
    this.#peers = peers;
    this.#endpoint = endpoint;
    peers.transport.handle(peerKinds.importState, async ({ from, body }) => {
      // A removed member stays known to the ring until the layout change has finished.
      if (!this.#isMember(from)) throw new RedisError('ERR the node is not a member of the ring');
      await this.#receive(from, body);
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

  /**
   * Returns the latest known size of each member. One that is down has yet to catch up, and one on
   * version 0.3.0 reports nothing. They are assumed to hold as much as the largest, and to have this
   * node's limit unless they have reported another.
   */
  sizes(own: DataSize): readonly MemberSize[] {
    const { ring } = this.#peers;
    const reportOf = (member: number): DataSize | undefined =>
      member === ring.self ? own : this.#sizes.get(ring.idOf(member));
    const largest = Math.max(0, ...ring.retained.map((member) => reportOf(member)?.usedBytes ?? 0));
    return ring.retained.map((member) => {
      const report = reportOf(member);
      const usedBytes = report === undefined || ring.isDown(member) ? largest : report.usedBytes;
      return { ...(report ?? own), usedBytes, name: ring.nameOf(member) };
    });
  }

  /**
   * Exchanges records with all members, and with `end` asks the importer to end the import. Returns
   * the fraction that answered, including this node.
   */
  async run(end?: ImportMessage['end']): Promise<number> {
    const requestsEnd = end !== undefined;
    const body = encodeImportState({ ...this.#endpoint.message(), requestsEnd, end });
    const answers = await Promise.all(
      this.#peers.ring.retained.map((member) => this.#ask(member, body)),
    );
    return answers.filter(Boolean).length / answers.length;
  }

  async #ask(member: number, body: Buffer): Promise<boolean> {
    const { ring, transport } = this.#peers;
    if (member === ring.self) return true;
    if (ring.isDown(member)) return false;
    try {
      const id = ring.idOf(member);
      const reply = transport.call(id, peerKinds.importState, body, timeoutMs);
      await reply.then((bytes) => this.#receive(id, bytes));
      return true;
    } catch (error) {
      if (!isTransientError(error)) throw error;
      return false;
    }
  }

  #receive(from: string, body: Buffer): Promise<void> {
    const message = decodeImportMessage(body);
    if (message.size !== undefined) this.#sizes.set(from, message.size);
    return this.#endpoint.receive(message);
  }

  #isMember(id: string): boolean {
    const { ring } = this.#peers;
    return ring.retained.includes(ring.numberOf(id) ?? -1);
  }
}
