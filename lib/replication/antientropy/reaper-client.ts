/** Sends reaper requests to all owners of a set of records. Fails unless every owner responds. */

import { RedisError } from '../../base/errors.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import type { ShareReport } from '../../model/counters/folding.ts';
import { slotSetBytes } from '../../model/ring/slot-set.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { ReaperDeps, ReaperSteps } from './reaper-deps.ts';
import {
  decodeShareReport,
  encodeLeafHashes,
  encodePurgeEntries,
  encodeSharesRequest,
  type LeafHash,
  maxPurgeEntries,
  type PurgeEntry,
} from './reaper-messages.ts';
import type { ReaperService } from './reaper-service.ts';

const timeoutMs = 10_000;

export class ReaperClient implements ReaperSteps {
  readonly #deps: ReaperDeps;
  readonly #service: ReaperService;

  constructor(deps: ReaperDeps, service: ReaperService) {
    this.#deps = deps;
    this.#service = service;
  }

  /** Returns the entries that every owner confirms it has on disk in this state. */
  agreed(owners: readonly PeerId[], entries: readonly PurgeEntry[]): Promise<PurgeEntry[]> {
    const runLocally = (batch: readonly PurgeEntry[]): Promise<Buffer> =>
      this.#service.confirm(batch);
    return this.#agreed(owners, entries, peerKinds.confirmDead, encodePurgeEntries, runLocally);
  }

  /** Like `agreed`, but for whole Merkle tree leaves, which is much cheaper for the owners. */
  agreedLeaves(owners: readonly PeerId[], leaves: readonly LeafHash[]): Promise<LeafHash[]> {
    const runLocally = (batch: readonly LeafHash[]): Promise<Buffer> =>
      this.#service.confirmLeaves(batch);
    return this.#agreed(owners, leaves, peerKinds.confirmLeaves, encodeLeafHashes, runLocally);
  }

  async shareReports(owners: readonly PeerId[], recordKey: RecordKey): Promise<ShareReport[]> {
    const body = encodeSharesRequest(this.#deps.ring.version, recordKey);
    const runLocally = (): Promise<Buffer> => this.#service.reportShares(recordKey);
    const responses = await this.#callAll(owners, peerKinds.counterShares, body, runLocally);
    return responses.map(decodeShareReport);
  }

  async #agreed<T>(
    owners: readonly PeerId[],
    items: readonly T[],
    kind: number,
    encode: (version: number, items: readonly T[]) => Buffer,
    runLocally: (items: readonly T[]) => Promise<Buffer>,
  ): Promise<T[]> {
    const agreed: T[] = [];
    for (let at = 0; at < items.length; at += maxPurgeEntries) {
      const batch = items.slice(at, at + maxPurgeEntries);
      const body = encode(this.#deps.ring.version, batch);
      const responses = await this.#callAll(owners, kind, body, () => runLocally(batch));
      agreed.push(
        ...batch.filter((_, index) => responses.every((response) => response[index] === 1)),
      );
    }
    return agreed;
  }

  /** Has all `owners` drop the entries that have not changed since they were confirmed. */
  purge(owners: readonly PeerId[], entries: readonly PurgeEntry[]): Promise<unknown> {
    const body = encodePurgeEntries(this.#deps.ring.version, entries);
    return this.#callAll(owners, peerKinds.purge, body, () => this.#service.purge(entries));
  }

  /**
   * Returns a bitmap of the slots in which any of `holders` has hints or unowned records, or with
   * `isRecent` has had them during the grace period.
   */
  async straySlots(holders: readonly PeerId[], isRecent: boolean): Promise<Buffer> {
    const responses = await this.#callAll(
      holders,
      isRecent ? peerKinds.recentStrays : peerKinds.strays,
      encodePurgeEntries(this.#deps.ring.version, []),
      () => (isRecent ? this.#service.recentStraySlots() : this.#service.straySlots()),
    );
    const slots = Buffer.alloc(slotSetBytes);
    for (const response of responses)
      for (const [at, byte] of response.entries()) slots[at] = (slots[at] ?? 0) | byte;
    return slots;
  }

  async #callAll(
    peers: readonly PeerId[],
    kind: number,
    body: Buffer,
    runLocally: () => Promise<Buffer>,
  ): Promise<readonly Buffer[]> {
    const { ring, shared, transport } = this.#deps;
    if (peers.length === 0) throw new RedisError('ERR no member owns this slot');
    const responses = peers.map((peer): PromiseLike<Buffer | readonly Buffer[]> => {
      if (peer === ring.self) return runLocally();
      return (
        shared?.call(peer, kind, body) ??
        transport.call(peer, kind, body, timeoutMs).then((response) => Buffer.from(response))
      );
    });
    return (await Promise.all(responses)).flat();
  }
}
