/** Sends reaper requests to all owners of a set of records. Fails unless every owner responds. */
import { RedisError } from '../../base/errors.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import { syncKinds } from './peer-kinds.ts';
import type { ReaperPorts } from './reaper-ports.ts';
import type { ReaperService } from './reaper-service.ts';
import {
  type Condemned,
  encodeCondemned,
  encodeLeafHashes,
  entriesMax,
  type LeafHash,
} from './reaping-messages.ts';

const timeoutMs = 10_000;

export class Owners {
  readonly #ports: ReaperPorts;
  readonly #service: ReaperService;

  constructor(ports: ReaperPorts, service: ReaperService) {
    this.#ports = ports;
    this.#service = service;
  }

  /** Returns the entries that every owner confirms it has on disk in this state. */
  agreed(owners: readonly PeerId[], entries: readonly Condemned[]): Promise<Condemned[]> {
    const here = (some: readonly Condemned[]): Promise<Buffer> => this.#service.confirm(some);
    return this.#agreed(owners, entries, syncKinds.confirm, encodeCondemned, here);
  }

  /** Like `agreed`, but for whole Merkle tree leaves, which is much cheaper for the owners. */
  agreedLeaves(owners: readonly PeerId[], leaves: readonly LeafHash[]): Promise<LeafHash[]> {
    const here = (some: readonly LeafHash[]): Promise<Buffer> => this.#service.confirmLeaves(some);
    return this.#agreed(owners, leaves, syncKinds.confirmLeaves, encodeLeafHashes, here);
  }

  async #agreed<T>(
    owners: readonly PeerId[],
    items: readonly T[],
    kind: number,
    encode: (version: number, items: readonly T[]) => Buffer,
    here: (items: readonly T[]) => Promise<Buffer>,
  ): Promise<T[]> {
    const agreed: T[] = [];
    for (let at = 0; at < items.length; at += entriesMax) {
      const some = items.slice(at, at + entriesMax);
      const body = encode(this.#ports.ring.version, some);
      const answers = await this.#ask(owners, kind, body, () => here(some));
      agreed.push(...some.filter((_, index) => answers.every((answer) => answer[index] === 1)));
    }
    return agreed;
  }

  /**
   * Sends `entries` to all `peers`. `runLocally` supplies this node's response if it is one of
   * them.
   */
  askAll(
    peers: readonly PeerId[],
    kind: number,
    entries: readonly Condemned[],
    here: () => Promise<Buffer>,
  ): Promise<readonly Buffer[]> {
    return this.#ask(peers, kind, encodeCondemned(this.#ports.ring.version, entries), here);
  }

  #ask(
    peers: readonly PeerId[],
    kind: number,
    body: Buffer,
    here: () => Promise<Buffer>,
  ): Promise<readonly Buffer[]> {
    const { transport, ring } = this.#ports;
    if (peers.length === 0) throw new RedisError('ERR no member owns this slot');
    return Promise.all(
      peers.map((peer): PromiseLike<Buffer> => {
        if (peer === ring.self) return here();
        return transport.call(peer, kind, body, timeoutMs).then((answer) => Buffer.from(answer));
      }),
    );
  }
}
