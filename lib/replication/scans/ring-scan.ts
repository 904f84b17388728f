/**
 * Implements SCAN, KEYS, RANDOMKEY and DBSIZE across the ring.
 *
 * For each SCAN page, every live member returns its next live keys in the ring-wide key order. The
 * page ends where the shortest response ends. N-W+1 owners of each partition in the page must
 * respond, so that every acknowledged write is seen. No state is kept between pages. Entries from
 * future and former owners are ignored, because they may include keys deleted long ago.
 *
 * If the owners disagree about a key, the rest of the page is read again with deleted and expired
 * records, and the newest winning sibling determines whether a key exists.
 *
 * DBSIZE sums the counts of the members in the read layout, which count each key N times, and
 * includes records that a former owner has not dropped yet. While members are down, the sum is
 * scaled by the fraction of partition replicas that the remaining members own.
 */

import { mapDefined } from '../../base/arrays.ts';
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { hashableKey } from '../../base/hashable.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Layout } from '../../model/ring/layout.ts';
import { SlotSet, slotSetBytes } from '../../model/ring/slot-set.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { scanCursorStep, slotAt } from '../../storage/engine/keys.ts';
import type { Store } from '../../storage/engine/store.ts';
import { expiringKeysCounter, liveKeysCounter } from '../../storage/records/counters.ts';
import type { KeyScanner } from '../../storage/replica/scanner.ts';
import {
  type ReplicaScanEntry,
  type ReplicaScanPage,
  scanPositionEnd,
} from '../../storage/replica/scanner.ts';
import { queryAllMembers, withDiskTimeout } from '../messaging/query-members.ts';
import type { DatabaseCounts, KeyScanPage } from '../operations/coordinator.ts';
import type { OperationSettings, PeerCallDeps } from '../quorum/deps.ts';
import { tooFewReplicasError } from '../quorum/quorum-errors.ts';
import { overlappingR } from '../quorum/read-quorum-tracker.ts';

export interface RingScanDeps extends PeerCallDeps {
  readonly scanner: KeyScanner;
}

export interface ScanRequest {
  readonly db: number;
  /** The start position, slot * 2^32 + hash32. */
  readonly from: number;
  readonly count: number;
  /** Restricts the scan to these slots. Defaults to all slots. */
  readonly slots?: SlotSet | undefined;
  /**
   * If set, even to an empty buffer, members return only live keys that start with it. Otherwise
   * they also return deleted and expired keys.
   */
  readonly prefix?: Buffer | undefined;
}

interface MergedKey {
  winner: ReplicaScanEntry;
  /** The number of owners that have responded without this key. */
  missing: number;
}

interface MergedPage {
  /** The first position that the page does not cover. */
  readonly next: number;
  /** In scan order. */
  readonly keys: readonly MergedKey[];
}

/**
 * Returns one SCAN page. It may include keys without the prefix, so the caller must filter them.
 */
export async function scanRing(deps: RingScanDeps, request: ScanRequest): Promise<KeyScanPage> {
  const { db, count, slots, prefix = emptyBytes } = request;
  const readAll = (from: number, left: number): Promise<MergedPage> =>
    mergePages(deps, { db, from, count: left, slots });
  if (!deps.ring.allSupport('version-0.4')) return toScanPage(await readAll(request.from, count));
  const live = await mergePages(deps, { ...request, prefix });
  const position = live.keys.find(({ missing }) => missing > 0)?.winner.position;
  if (position === undefined) return toScanPage(live);
  const from = Math.max(request.from, position - (position % scanCursorStep));
  const agreed = live.keys.filter(({ winner }) => winner.position < from);
  const { next, keys } = await readAll(from, Math.max(1, count - agreed.length));
  return toScanPage({ next, keys: [...agreed, ...keys] });
}

function toScanPage({ next, keys }: MergedPage): KeyScanPage {
  return {
    cursor: next >= scanPositionEnd ? 0n : BigInt(next),
    keys: mapDefined(keys, ({ winner }) => (winner.visible ? winner.key : undefined)),
  };
}

async function mergePages(
  deps: RingScanDeps,
  request: ScanRequest,
  deadlineMs: number = deps.system.clock.monotonicMs() + deps.settings().timeoutMs,
): Promise<MergedPage> {
  const { ring, system } = deps;
  const { readLayout } = ring;
  const kind = request.prefix === undefined ? peerKinds.scan : peerKinds.scanLive;
  const responses = await queryAllMembers(deps, kind, encodeScan(request), {
    runLocally: () => scanLocalPage(deps, request),
    decode: decodeScanPage,
    timeoutMs: Math.max(0, deadlineMs - system.clock.monotonicMs()),
  });
  // The layout has changed, and a new owner may have responded before it finished bootstrapping.
  if (ring.readLayout !== readLayout) return mergePages(deps, request, deadlineMs);
  const next = Math.min(...responses.map(({ response }) => response.next ?? scanPositionEnd));
  const responders = responses.map(({ member }) => member);
  const gap = coverageError(deps, request, { to: next, responders });
  if (gap !== undefined) throw gap;
  const merged = new Map<string, MergedKey>();
  for (const { member, response } of responses) {
    for (const entry of response.entries) {
      if (entry.position >= next) break;
      const owners = ring.ownersOf(slotAt(entry.position));
      if (!owners.includes(member)) continue;
      const id = hashableKey(entry.key);
      const other = merged.get(id);
      if (other === undefined) {
        const responded = owners.filter((owner) => responders.includes(owner)).length;
        merged.set(id, { winner: entry, missing: responded - 1 });
        continue;
      }
      other.missing -= 1;
      if (isNewer(entry, other.winner)) other.winner = entry;
    }
  }
  const keys = [...merged.values()].sort(
    ({ winner: a }, { winner: b }) => a.position - b.position || Buffer.compare(a.key, b.key),
  );
  return { next, keys };
}

/** Returns this node's contribution to a SCAN page. */
export function scanLocalPage(
  { scanner }: { readonly scanner: KeyScanner },
  { db, from, count, slots, prefix }: ScanRequest,
): Promise<ReplicaScanPage> {
  return scanner.ringPage(db, { from, to: scanPositionEnd, slots, prefix }, count);
}

function isNewer(a: ReplicaScanEntry, b: ReplicaScanEntry): boolean {
  if (a.order !== b.order) return a.order > b.order;
  return a.timestamp !== b.timestamp ? a.timestamp > b.timestamp : !a.visible;
}

/** Returns an error if too few owners of any partition in the range have responded. */
function coverageError(
  { ring, settings }: { readonly ring: RingView; readonly settings: () => OperationSettings },
  { db, from, slots }: Omit<ScanRequest, 'count'>,
  { to, responders }: { to: number; responders: readonly number[] },
): Error | undefined {
  const needed = overlappingR(ring.n, settings().quorum(db).w);
  const last = ring.partitionOf(Math.min(slotAt(to), slotCount - 1));
  const slotsPerPartition = slotCount / ring.readLayout.partitions;
  for (let partition = ring.partitionOf(slotAt(from)); partition <= last; partition += 1) {
    const first = partition * slotsPerPartition;
    if (slots !== undefined && slots.nextFrom(first) >= first + slotsPerPartition) continue;
    const owners = ring.ownersOf(first);
    const responded = owners.filter((owner) => responders.includes(owner)).length;
    if (responded < needed) return tooFewReplicasError(needed, responded);
  }
  return undefined;
}

export async function countRingKeys(
  deps: PeerCallDeps & { readonly store: Store },
  db: number,
): Promise<DatabaseCounts> {
  const { ring } = deps;
  const responses = await queryAllMembers(deps, peerKinds.count, Buffer.of(db), {
    runLocally: () => localKeyCounts(deps, db),
    decode: decodeKeyCounts,
  });
  const { partitions } = ring.readLayout;
  const loads = loadsOf(ring.readLayout);
  const counted = responses.filter(({ member }) => loads.has(ring.idOf(member)));
  const replicaCount = counted.reduce(
    (sum, { member }) => sum + (loads.get(ring.idOf(member)) ?? 0),
    0,
  );
  const sum = (of: (counts: DatabaseCounts) => number): number => {
    const held = counted.reduce((total, { response }) => total + of(response), 0);
    return Math.round((held * partitions) / Math.max(1, replicaCount));
  };
  const responders = counted.map(({ member }) => member);
  const mayBeMore =
    responses.some(({ response }) => response.keys > 0) ||
    (responders.length < loads.size &&
      coverageError(deps, { db, from: 0 }, { to: scanPositionEnd, responders }) !== undefined);
  return { keys: sum(({ keys }) => keys), expires: sum(({ expires }) => expires), mayBeMore };
}

/** Cached because clients send INFO when they connect, which counts the keys of every database. */
const loadCache = new WeakMap<Layout, ReadonlyMap<string, number>>();

/** Returns the number of partition replicas that each member owns, by member id. */
function loadsOf(layout: Layout): ReadonlyMap<string, number> {
  const cached = loadCache.get(layout);
  if (cached !== undefined) return cached;
  const counts = new Uint32Array(layout.members.length);
  for (const owner of layout.owners) counts[owner] = (counts[owner] ?? 0) + 1;
  const loads = new Map(layout.members.map((id, member) => [id, counts[member] ?? 0]));
  loadCache.set(layout, loads);
  return loads;
}

export function localKeyCounts({ store }: { readonly store: Store }, db: number): DatabaseCounts {
  return {
    keys: store.counter(liveKeysCounter(db)),
    expires: store.counter(expiringKeysCounter(db)),
  };
}

/** Queries members in random order until one returns a key that it owns. */
export async function randomKeyOfRing(deps: RingScanDeps, db: number): Promise<Buffer | undefined> {
  const { ring, scanner, system, transport, settings } = deps;
  const remaining = ring.active.filter((member) => !ring.isDown(member));
  while (remaining.length > 0) {
    const [member = ring.self] = remaining.splice(system.random.below(remaining.length), 1);
    const { timeoutMs } = settings();
    const found =
      member === ring.self
        ? await withDiskTimeout(deps, timeoutMs, () => scanner.randomKey(db))
        : await transport
            .call(ring.idOf(member), peerKinds.randomKey, Buffer.of(db), timeoutMs)
            .then(
              (body) => (body[0] === 1 ? ownedCopy(body.subarray(1)) : undefined),
              () => undefined,
            );
    if (found !== undefined && ring.ownersOf(ring.placement.slotOf(found)).includes(member))
      return found;
  }
  return undefined;
}

/** u8 db | from (7) | varint count | length-prefixed prefix, only in `scanLive` | optional slot bitmap */
export function encodeScan({ db, from, count, slots, prefix }: ScanRequest): Buffer {
  const writer = new ByteWriter(16).byte(db).timestamp(from).varint(count);
  if (prefix !== undefined) writer.lengthPrefixed(prefix);
  if (slots !== undefined) writer.bytes(slots.bytes);
  return writer.finish();
}

export function decodeScan(body: Buffer, hasPrefix = false): ScanRequest {
  const reader = new ByteReader('a scan request', body);
  const start = { db: reader.byte(), from: reader.timestamp(), count: reader.varint() };
  const request = hasPrefix ? { ...start, prefix: reader.copy(reader.varint()) } : start;
  const rest = reader.rest();
  if (rest.length === 0) return request;
  if (rest.length !== slotSetBytes) throw reader.error('has a slot bitmap of the wrong length');
  return { ...request, slots: new SlotSet(ownedCopy(rest)) };
}

export function encodeScanPage({ next, entries }: ReplicaScanPage): Buffer {
  const writer = new ByteWriter(64 * (1 + entries.length));
  writer.timestamp(next ?? scanPositionEnd).varint(entries.length);
  for (const { position, order, timestamp, visible, key } of entries) {
    writer
      .timestamp(position)
      .timestamp(order)
      .timestamp(timestamp)
      .byte(visible ? 1 : 0)
      .lengthPrefixed(key);
  }
  return writer.finish();
}

export function decodeScanPage(body: Buffer): ReplicaScanPage {
  const reader = new ByteReader('a scan response', ownedCopy(body));
  const next = reader.timestamp();
  const count = reader.varint();
  const entries: ReplicaScanEntry[] = [];
  for (let index = 0; index < count; index += 1) {
    const position = reader.timestamp();
    const order = reader.timestamp();
    const timestamp = reader.timestamp();
    const visible = reader.byte() === 1;
    entries.push({ position, order, timestamp, visible, key: reader.bytes(reader.varint()) });
  }
  return { next: next >= scanPositionEnd ? undefined : next, entries };
}

/** Decodes the database number in a `count` or `randomKey` request. */
export function decodeDatabase(body: Buffer): number {
  return new ByteReader('a database request', body).byte();
}

export function encodeKeyCounts({ keys, expires }: DatabaseCounts): Buffer {
  return new ByteWriter(16).timestamp(keys).timestamp(expires).finish();
}

function decodeKeyCounts(body: Buffer): DatabaseCounts {
  const reader = new ByteReader('a key count response', body);
  return { keys: reader.timestamp(), expires: reader.timestamp() };
}
