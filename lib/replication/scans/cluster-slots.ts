/**
 * Finds the keys of a Redis Cluster slot. A key with a colocated prefix is displaced: it is stored in
 * the slot of that prefix, possibly on other nodes (model/ring/key-placement.ts).
 *
 *   request   varint cluster slot
 *   response  (varint slot | varint count)* for the receiver's slots that hold keys of that slot
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { SlotMapCache } from '../../cluster/leadership/slot-map-cache.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { SlotSet } from '../../model/ring/slot-set.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { clusterDatabase, type SlotCounts } from '../../storage/replica/rows/slot-counts.ts';
import { queryAllMembers } from '../messaging/query-members.ts';
import type { RingScanDeps } from './ring-scan.ts';

export interface DisplacedKeys {
  /** The slot in which the keys are stored. */
  readonly slot: number;
  readonly count: number;
}

export class ClusterSlots {
  readonly #deps: RingScanDeps;
  readonly #maps: SlotMapCache;
  readonly #counts: SlotCounts;

  constructor(deps: RingScanDeps, maps: SlotMapCache, counts: SlotCounts) {
    this.#deps = deps;
    this.#maps = maps;
    this.#counts = counts;
    deps.transport.handle(peerKinds.displacedKeys, ({ body }) =>
      this.#findLocally(new ByteReader('a slot request', body).varint()).then(encodeDisplacedKeys),
    );
  }

  /** Counts the keys of a slot that this node owns, even if another node is its master. */
  count(clusterSlot: number): MaybePromise<number> {
    const isKnown = this.#counts.complete && !this.#deps.ring.placement.hasPatterns;
    return isKnown ? this.#counts.ownKeysOf(clusterSlot) : this.#countSlowly(clusterSlot);
  }

  async #countSlowly(clusterSlot: number): Promise<number> {
    const { ring, scanner } = this.#deps;
    const counts = this.#counts;
    if (!counts.complete && !ring.placement.hasPatterns) {
      const slots = SlotSet.of([{ start: clusterSlot, end: clusterSlot }]);
      return (await scanner.count(clusterDatabase, slots)).keys;
    }
    await counts.completed;
    const displaced = await this.findDisplaced(clusterSlot);
    return displaced.reduce((sum, { count }) => sum + count, counts.ownKeysOf(clusterSlot));
  }

  /** Asks all masters, unless this node does not own the slot. */
  async findDisplaced(clusterSlot: number): Promise<readonly DisplacedKeys[]> {
    const { ring } = this.#deps;
    if (!ring.placement.hasPatterns || !ring.isOwner(clusterSlot)) return [];
    const body = new ByteWriter(4).varint(clusterSlot).finish();
    const responses = await queryAllMembers(this.#deps, peerKinds.displacedKeys, body, {
      runLocally: () => this.#findLocally(clusterSlot),
      decode: decodeDisplacedKeys,
    });
    const bySlot = new Map(
      responses.flatMap(({ response }) => response.map((one) => [one.slot, one])),
    );
    return [...bySlot.values()];
  }

  async #findLocally(clusterSlot: number): Promise<readonly DisplacedKeys[]> {
    await this.#counts.completed;
    const own = this.#maps.ownSlots();
    return [...this.#counts.displacedFrom(clusterSlot)]
      .filter(([slot]) => own.nextFrom(slot) === slot)
      .map(([slot, count]) => ({ slot, count }));
  }
}

export function encodeDisplacedKeys(found: readonly DisplacedKeys[]): Buffer {
  const writer = new ByteWriter(16);
  for (const { slot, count } of found) writer.varint(slot).varint(count);
  return writer.finish();
}

export function decodeDisplacedKeys(body: Buffer): readonly DisplacedKeys[] {
  const found: DisplacedKeys[] = [];
  for (const reader = new ByteReader('a list of displaced keys', body); !reader.isAtEnd;) {
    const slot = reader.varint();
    if (slot >= slotCount) throw reader.error('has an invalid slot number');
    found.push({ slot, count: reader.varint() });
  }
  return found;
}
