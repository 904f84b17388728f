/**
 * SCAN, KEYS, RANDOMKEY and DBSIZE over the ring.
 *
 * A page of SCAN asks every member that is up for its next records in the one order of the ring,
 * and merges those of owners: of each key the newest winner says whether it is there. It reaches as
 * far as the shortest answer, and is given only if each partition it passes has been asked of N-W+1
 * owners, so that at least one of them holds every acknowledged write. Nothing is remembered
 * between pages. Members that are not yet or no longer owners do not count, because they may hold
 * keys that were deleted long ago.
 *
 * DBSIZE adds up what the members of the layout count that is read from, each key N times; what an
 * old owner has not given up yet is among it. While members are down it is what the others hold,
 * scaled by the share of the places that they own.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { own } from '../../base/bytes.ts';
import { hashableKey } from '../../base/hashable.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { Layout } from '../../model/ring/layout.ts';
import { SlotSet, slotSetBytes } from '../../model/ring/slot-set.ts';
import { slotCount, slotOf } from '../../model/ring/slots.ts';
import { slotAt } from '../../storage/engine/keys.ts';
import type { Store } from '../../storage/engine/store.ts';
import { tallyExpiring, tallyLive } from '../../storage/records/tallies.ts';
import type { Scanner } from '../../storage/replica/scanner.ts';
import { positionEnd, type RingEntry, type RingPage } from '../../storage/replica/scanner.ts';
import { askAll, inTime } from './common/ask-all.ts';
import type { DatabaseCounts, Page } from './common/coordinator.ts';
import { overlappingR } from './common/get-core.ts';
import type { AskingParts, OperationSettings } from './common/parts.ts';
import { peerKinds } from './common/peer-kinds.ts';
import { tooFew } from './common/unanswered.ts';

export interface ScanParts extends AskingParts {
  readonly scanner: Scanner;
}

export interface ScanRequest {
  readonly db: number;
  /** Position: slot * 2^32 + hash32. */
  readonly from: number;
  readonly count: number;
  /** Only these slots; all if left out. */
  readonly slots?: SlotSet | undefined;
}

export async function scanRing(
  parts: ScanParts,
  request: ScanRequest,
  endMs: number = parts.system.clock.monotonicMs() + parts.settings().timeoutMs,
): Promise<Page> {
  const { ring, system } = parts;
  const { reading } = ring;
  const answers = await askAll(parts, peerKinds.scan, encodeScan(request), {
    here: () => ownPage(parts, request),
    decode: decodePage,
    timeoutMs: Math.max(0, endMs - system.clock.monotonicMs()),
  });
  // The layout has changed, and an owner in the new one may have answered before it was filled.
  if (ring.reading !== reading) return scanRing(parts, request, endMs);
  const next = Math.min(...answers.map(({ answer }) => answer.next ?? positionEnd));
  const gap = gapIn(parts, request, { to: next, answered: answers.map(({ member }) => member) });
  if (gap !== undefined) throw gap;
  const winners = new Map<string, RingEntry>();
  for (const { member, answer } of answers) {
    for (const entry of answer.entries) {
      if (entry.position >= next) break;
      if (!ring.ownersOf(slotAt(entry.position)).includes(member)) continue;
      const id = hashableKey(entry.key);
      const other = winners.get(id);
      if (other === undefined || isNewer(entry, other)) winners.set(id, entry);
    }
  }
  const shown = [...winners.values()].filter(({ visible }) => visible);
  shown.sort((a, b) => a.position - b.position || Buffer.compare(a.key, b.key));
  return {
    cursor: next >= positionEnd ? 0n : BigInt(next),
    keys: shown.map(({ key }) => key),
  };
}

/** This node's part of a page. */
export function ownPage(
  { scanner }: { readonly scanner: Scanner },
  request: ScanRequest,
): Promise<RingPage> {
  const { db, from, count, slots } = request;
  return scanner.ringPage(db, { from, to: positionEnd, slots }, count);
}

function isNewer(a: RingEntry, b: RingEntry): boolean {
  if (a.order !== b.order) return a.order > b.order;
  return a.stamp !== b.stamp ? a.stamp > b.stamp : !a.visible;
}

/** The refusal, if too few owners of some partition have answered. */
function gapIn(
  { ring, settings }: { readonly ring: RingView; readonly settings: () => OperationSettings },
  { db, from, slots }: Omit<ScanRequest, 'count'>,
  { to, answered }: { to: number; answered: readonly number[] },
): Error | undefined {
  const needed = overlappingR(ring.n, settings().quorum(db).w);
  const last = ring.partitionOf(Math.min(slotAt(to), slotCount - 1));
  const slotsEach = slotCount / ring.reading.partitions;
  for (let partition = ring.partitionOf(slotAt(from)); partition <= last; partition += 1) {
    const first = partition * slotsEach;
    if (slots !== undefined && slots.nextFrom(first) >= first + slotsEach) continue;
    const owners = ring.ownersOf(first);
    const asked = owners.filter((owner) => answered.includes(owner)).length;
    if (asked < needed) return tooFew(needed, asked);
  }
  return undefined;
}

export async function countRing(
  parts: AskingParts & { readonly store: Store },
  db: number,
): Promise<DatabaseCounts> {
  const { ring } = parts;
  const answers = await askAll(parts, peerKinds.count, Buffer.of(db), {
    here: () => ownCounts(parts, db),
    decode: decodeCounts,
  });
  const { partitions } = ring.reading;
  const loads = loadsOf(ring.reading);
  const counted = answers.filter(({ member }) => loads.has(ring.idOf(member)));
  const places = counted.reduce((sum, { member }) => sum + (loads.get(ring.idOf(member)) ?? 0), 0);
  const sum = (of: (counts: DatabaseCounts) => number): number => {
    const held = counted.reduce((total, { answer }) => total + of(answer), 0);
    return Math.round((held * partitions) / Math.max(1, places));
  };
  const answered = counted.map(({ member }) => member);
  const mayBeMore =
    answers.some(({ answer }) => answer.keys > 0) ||
    (answered.length < loads.size &&
      gapIn(parts, { db, from: 0 }, { to: positionEnd, answered }) !== undefined);
  return { keys: sum(({ keys }) => keys), expires: sum(({ expires }) => expires), mayBeMore };
}

/** Kept, because clients ask for INFO when they connect, and that counts every database. */
const knownLoads = new WeakMap<Layout, ReadonlyMap<string, number>>();

/** How many places each member has, by its id. */
function loadsOf(layout: Layout): ReadonlyMap<string, number> {
  const known = knownLoads.get(layout);
  if (known !== undefined) return known;
  const counts = new Uint32Array(layout.members.length);
  for (const owner of layout.owners) counts[owner] = (counts[owner] ?? 0) + 1;
  const loads = new Map(layout.members.map((id, member) => [id, counts[member] ?? 0]));
  knownLoads.set(layout, loads);
  return loads;
}

export function ownCounts({ store }: { readonly store: Store }, db: number): DatabaseCounts {
  return { keys: store.tally(tallyLive(db)), expires: store.tally(tallyExpiring(db)) };
}

/** Asks members in a random order until one holds a key that it owns. */
export async function randomKeyOfRing(parts: ScanParts, db: number): Promise<Buffer | undefined> {
  const { ring, scanner, system, transport, settings } = parts;
  const left = ring.active.filter((member) => !ring.isDown(member));
  while (left.length > 0) {
    const [member = ring.self] = left.splice(system.random.below(left.length), 1);
    const { timeoutMs } = settings();
    const found =
      member === ring.self
        ? await inTime(parts, timeoutMs, () => scanner.randomKey(db))
        : await transport
            .call(ring.idOf(member), peerKinds.randomKey, Buffer.of(db), timeoutMs)
            .then(
              (body) => (body[0] === 1 ? own(body.subarray(1)) : undefined),
              () => undefined,
            );
    if (found !== undefined && ring.ownersOf(slotOf(found)).includes(member)) return found;
  }
  return undefined;
}

export function encodeScan({ db, from, count, slots }: ScanRequest): Buffer {
  const writer = new ByteWriter(16).byte(db).stamp(from).varint(count);
  if (slots !== undefined) writer.bytes(slots.bytes);
  return writer.done();
}

export function decodeScan(body: Buffer): ScanRequest {
  const reader = new ByteReader('a scan request', body);
  const request = { db: reader.byte(), from: reader.stamp(), count: reader.varint() };
  const rest = reader.rest();
  if (rest.length === 0) return request;
  if (rest.length !== slotSetBytes) throw reader.error('has a part of a set of slots');
  return { ...request, slots: new SlotSet(own(rest)) };
}

export function encodePage({ next, entries }: RingPage): Buffer {
  const writer = new ByteWriter(64 * (1 + entries.length));
  writer.stamp(next ?? positionEnd).varint(entries.length);
  for (const { position, order, stamp, visible, key } of entries) {
    writer
      .stamp(position)
      .stamp(order)
      .stamp(stamp)
      .byte(visible ? 1 : 0)
      .text(key);
  }
  return writer.done();
}

export function decodePage(body: Buffer): RingPage {
  const reader = new ByteReader('a page of a scan', own(body));
  const next = reader.stamp();
  const count = reader.varint();
  const entries: RingEntry[] = [];
  for (let index = 0; index < count; index += 1) {
    const position = reader.stamp();
    const order = reader.stamp();
    const stamp = reader.stamp();
    const visible = reader.byte() === 1;
    entries.push({ position, order, stamp, visible, key: reader.bytes(reader.varint()) });
  }
  return { next: next >= positionEnd ? undefined : next, entries };
}

/** Decodes the database in requests for counts and for a random key. */
export function decodeDatabase(body: Buffer): number {
  return new ByteReader('a request about a database', body).byte();
}

export function encodeCounts({ keys, expires }: DatabaseCounts): Buffer {
  return new ByteWriter(16).stamp(keys).stamp(expires).done();
}

function decodeCounts(body: Buffer): DatabaseCounts {
  const reader = new ByteReader('the counts of a database', body);
  return { keys: reader.stamp(), expires: reader.stamp() };
}
