/**
 * A layout is the immutable, versioned table of partition owners. It is stored explicitly rather
 * than derived from ring neighbours, so that replicas can be spread over zones, loads are exact,
 * and changes move as little data as possible (Dynamo 6.2, strategy 3). Only the proposing node
 * computes a layout (`claim.ts`); every receiver validates it.
 *
 *   encoded = u8 format 2 | varint version | u8 n | varint partitions
 *             | varint members | id 20 bytes each | varint weight each | zone each
 *             | varint removed | id 20 bytes each
 *             | owners u16 each, by partition and then in preference order
 *   zone    = varint bytes | utf-8
 *
 * The encoding is canonical: IDs are sorted and all other fields use their shortest form.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { slotCount } from './slots.ts';

export interface Layout {
  readonly version: number;
  /** Replicas per partition: N, capped at the number of members. */
  readonly n: number;
  readonly partitions: number;
  /** Sorted node IDs (40 hex digits). `owners` refers to members by their index in this array. */
  readonly members: readonly string[];
  /** The weight of each member; loads are proportional to weights. */
  readonly weights: readonly number[];
  /** The zone of each member. The empty string counts as an ordinary zone. */
  readonly zones: readonly string[];
  /** Sorted IDs of permanently removed nodes. They stay in this list and can never rejoin. */
  readonly removed: readonly string[];
  /** Member indexes, n per partition, in preference order: owners[partition * n + rank]. */
  readonly owners: Uint16Array;
}

const layoutFormat = 2;
const idBytes = 20;
/** Member indexes are encoded in 16 bits. */
const maxMembers = 65_535;
const maxWeight = 65_535;
const maxZoneBytes = 255;
const fingerprintBytes = 8;

export function encodeLayout(layout: Layout): Buffer {
  const { members, weights, zones, removed, owners } = layout;
  const memberBytes = idBytes + 8;
  const estimatedBytes = 32 + members.length * memberBytes + removed.length * idBytes;
  const writer = new ByteWriter(estimatedBytes + owners.length * 2)
    .byte(layoutFormat)
    .varint(layout.version)
    .byte(layout.n)
    .varint(layout.partitions);
  writeIds(writer, members);
  for (const weight of weights) writer.varint(weight);
  for (const zone of zones) writer.lengthPrefixed(Buffer.from(zone));
  writeIds(writer, removed);
  return writer
    .fill(owners.length * 2, (target, offset) => {
      for (let index = 0, at = offset; index < owners.length; index += 1) {
        const owner = owners[index] ?? 0;
        target[at++] = owner >>> 8;
        target[at++] = owner;
      }
    })
    .finish();
}

/** Throws a CodecError if the bytes are malformed or the layout is invalid. */
export function decodeLayout(bytes: Buffer): Layout {
  const reader = new ByteReader('a layout', bytes);
  const format = reader.byte();
  if (format !== layoutFormat) throw reader.error(`has unsupported format ${format}`);
  const version = reader.varint();
  const n = reader.byte();
  const partitions = reader.varint();
  const members = readIds(reader);
  const weights = members.map(() => reader.varint());
  const zones = members.map(() => readZone(reader));
  const removed = readIds(reader);
  const table = reader.bytes(partitions * n * 2);
  reader.expectEnd();
  const owners = new Uint16Array(partitions * n);
  for (let at = 0; at < owners.length; at += 1) {
    owners[at] = ((table[at * 2] ?? 0) << 8) | (table[at * 2 + 1] ?? 0);
  }
  const layout = { version, n, partitions, members, weights, zones, removed, owners };
  const problem = findLayoutProblem(layout);
  if (problem !== undefined) throw reader.error(`is invalid: ${problem}`);
  return layout;
}

function writeIds(writer: ByteWriter, ids: readonly string[]): void {
  writer.varint(ids.length);
  for (const id of ids) writer.bytes(Buffer.from(id, 'hex'));
}

function readIds(reader: ByteReader): readonly string[] {
  const count = reader.varint();
  const ids = reader.bytes(count * idBytes).toString('hex');
  return Array.from({ length: count }, (_, index) =>
    ids.slice(index * 2 * idBytes, (index + 1) * 2 * idBytes),
  );
}

function readZone(reader: ByteReader): string {
  const bytes = reader.bytes(reader.varint());
  const zone = bytes.toString();
  if (!Buffer.from(zone).equals(bytes)) throw reader.notCanonical();
  return zone;
}

/** Returns a hash that distinguishes different layouts, even if they have the same version. */
export function layoutFingerprint(layout: Layout, sha256: (bytes: Buffer) => Buffer): Buffer {
  return sha256(encodeLayout(layout)).subarray(0, fingerprintBytes);
}

/** Describes why the layout is invalid, or returns undefined if it is valid. */
export function findLayoutProblem(layout: Layout): string | undefined {
  const { version, partitions } = layout;
  if (!Number.isSafeInteger(version) || version < 1) return `version ${version}`;
  if (!Number.isInteger(Math.log2(partitions)) || partitions < 1 || partitions > slotCount) {
    return `${partitions} partitions`;
  }
  return findMemberListProblem(layout) ?? findOwnerProblem(layout);
}

function findMemberListProblem({ members, weights, zones, removed }: Layout): string | undefined {
  const count = members.length;
  if (count < 1 || count > maxMembers) return `${count} members`;
  if (weights.length !== count) return `${weights.length} weights for ${count} members`;
  if (zones.length !== count) return `${zones.length} zones for ${count} members`;
  for (const [index, id] of members.entries()) {
    const problem = findMemberProblem(id, weights[index] ?? 0, zones[index] ?? '');
    if (problem !== undefined) return `a member ${problem}`;
  }
  if (!removed.every(isId)) return 'a removed member has an invalid node ID';
  const known = new Set(members);
  if (removed.some((id) => known.has(id))) return 'a removed member is still listed as a member';
  return findOrderProblem(members) ?? findOrderProblem(removed);
}

export function findMemberProblem(id: string, weight: number, zone: string): string | undefined {
  if (!isId(id)) return 'has an invalid node ID';
  if (!Number.isInteger(weight) || weight < 1 || weight > maxWeight)
    return `has invalid weight ${weight}`;
  const bytes = Buffer.from(zone);
  if (bytes.length > maxZoneBytes) return `has a zone name longer than ${maxZoneBytes} bytes`;
  return bytes.toString() === zone ? undefined : 'has a zone name that is not valid UTF-8';
}

function isId(id: string): boolean {
  return /^[0-9a-f]{40}$/.test(id);
}

/** IDs must be sorted to keep the encoding canonical. */
function findOrderProblem(ids: readonly string[]): string | undefined {
  for (const [index, id] of ids.entries()) {
    const before = ids[index - 1] ?? '';
    if (id === before) return 'a member is listed twice';
    if (id < before) return 'members are out of order';
  }
  return undefined;
}

function findOwnerProblem({ n, partitions, members, owners }: Layout): string | undefined {
  if (!Number.isInteger(n) || n < 1 || n > members.length) {
    return `${n} replicas with ${members.length} members`;
  }
  if (owners.length !== partitions * n)
    return `${owners.length} owners, expected ${partitions} x ${n}`;
  for (let at = 0; at < owners.length; at += 1) {
    const owner = owners[at] ?? members.length;
    const partition = Math.floor(at / n);
    if (owner >= members.length) return `partition ${partition} is owned by a non-member`;
    for (let other = partition * n; other < at; other += 1) {
      if (owners[other] === owner) return `partition ${partition} has a duplicate owner`;
    }
  }
  return undefined;
}
