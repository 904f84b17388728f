/** Receives the records and comparisons of other regions, and passes each part to its coordinator. */

import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { linkKinds } from '../../cluster/regions/link-messages.ts';
import type { RegionLinks } from '../../cluster/regions/region-links.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { PeerError, type PeerRequest } from '../../cluster/transport/transport.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { timeoutForSize } from '../messaging/deadlines.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';
import type { CommittedRecord } from '../replicator/commit-messages.ts';
import type { CoordinatorService } from './coordinator-service.ts';
import {
  decodeBatch,
  decodeRangeHash,
  decodeRecords,
  decodeSlotSummaries,
  encodeBatch,
  encodeRecords,
  encodeSlotSummaries,
} from './record-messages.ts';

export interface GatewayDeps extends PeerCallDeps {
  readonly replica: Replica;
  readonly links: Pick<RegionLinks, 'handle'>;
  readonly service: CoordinatorService;
  /** Records that have travelled for longer are refused (rule: region message age). */
  readonly maxTravelMs: number;
}

/** No client waits for these requests, and a repair sends many at once. */
const extraTimeoutMs = 5000;

export class Gateway {
  readonly #deps: GatewayDeps;

  constructor(deps: GatewayDeps) {
    this.#deps = deps;
  }

  start(): void {
    const { links } = this.#deps;
    links.handle(linkKinds.records, (request) => this.#merge(request));
    links.handle(linkKinds.offer, ({ body }) => this.#offer(body));
    links.handle(linkKinds.compareSlots, ({ body }) => this.#compareSlots(body));
    links.handle(linkKinds.compareRange, ({ body }) => this.#compareRange(body));
  }

  async #merge({ ageMs, body }: PeerRequest): Promise<Buffer> {
    const { maxTravelMs, replica, service } = this.#deps;
    if (ageMs > maxTravelMs) throw new RedisError('ERR the records are too old to be accepted');
    const batch = decodeBatch(ownedCopy(body));
    for (const { flushTimestamp, recordKey } of batch.records)
      replica.observeFlush(recordKey.db, flushTimestamp);
    const metadataOf = this.#split(batch.metadata, slotOfRecord);
    await Promise.all(
      [...this.#split(batch.records, slotOfRecord)].map(([member, records]) => {
        const part = { metadata: metadataOf.get(member) ?? [], records };
        const encode = (): Buffer => encodeBatch(part, replica.flushed);
        return this.#ask(member, peerKinds.regionRecords, encode, () => service.merge(part));
      }),
    );
    return emptyBytes;
  }

  async #offer(body: Buffer): Promise<Buffer> {
    const { replica, service } = this.#deps;
    const all = decodeRecords(ownedCopy(body));
    const needed = new Set<CommittedRecord>();
    await Promise.all(
      [...this.#split(all, slotOfRecord)].map(async ([member, part]) => {
        const encode = (): Buffer => encodeRecords(part, replica.flushed);
        const flags = await this.#ask(member, peerKinds.regionOffer, encode, () =>
          service.offer(part),
        );
        for (const [at, record] of part.entries()) if (flags[at] !== 0) needed.add(record);
      }),
    );
    return Buffer.from(all.map((record) => Number(needed.has(record))));
  }

  async #compareSlots(body: Buffer): Promise<Buffer> {
    const { service } = this.#deps;
    const parts = this.#split(decodeSlotSummaries(body, 1), ({ slot }) => slot);
    const replies = [...parts].map(([member, part]) => {
      const encode = (): Buffer => encodeSlotSummaries(part);
      return this.#ask(member, peerKinds.regionSlots, encode, () => service.compareSlots(part));
    });
    return Buffer.concat(await Promise.all(replies));
  }

  #compareRange(body: Buffer): Promise<Buffer> {
    const range = decodeRangeHash(body);
    const runHere = (): Promise<Buffer> => this.#deps.service.compareRange(range);
    const member = this.#coordinatorOf(range.slot);
    return this.#ask(member, peerKinds.regionRange, () => ownedCopy(body), runHere);
  }

  #split<T>(items: readonly T[], slotOf: (item: T) => number): ReadonlyMap<number, readonly T[]> {
    const parts = new Map<number, T[]>();
    for (const item of items) {
      const member = this.#coordinatorOf(slotOf(item));
      const part = parts.get(member);
      if (part === undefined) parts.set(member, [item]);
      else part.push(item);
    }
    return parts;
  }

  /** If no owner is up, the call to the first one fails, and only for its part. */
  #coordinatorOf(slot: number): number {
    const { ring } = this.#deps;
    const owners = ring.ownersOf(slot);
    return ring.coordinatorOf(slot) ?? ring.nearest(owners, []) ?? (owners[0] as number);
  }

  async #ask(
    member: number,
    kind: number,
    encode: () => Buffer,
    runHere: () => MaybePromise<Buffer>,
  ): Promise<Buffer> {
    const { ring, transport } = this.#deps;
    if (member === ring.self) return runHere();
    const body = encode();
    const timeoutMs = extraTimeoutMs + timeoutForSize(this.#deps, body.length);
    try {
      return await transport.call(ring.idOf(member), kind, body, timeoutMs).then(ownedCopy);
    } catch (error) {
      if (!(error instanceof PeerError)) throw error;
      throw new RedisError(`ERR member ${ring.nameOf(member)} failed: ${error.message}`);
    }
  }
}

function slotOfRecord({ recordKey }: CommittedRecord): number {
  return recordKey.slot;
}
