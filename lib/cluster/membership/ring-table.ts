/**
 * The ring table: a node's active layouts, its progress through a layout change, and the known
 * members.
 *
 *   table = varint layout count, each: varint length, layout
 *           | varint read version | varint pending count, each: varint delta from the previous
 *           | varint member count, each: id (20), member info
 */
import { assert } from '../../base/assert.ts';
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { decodeLayout, encodeLayout, type Layout } from '../../model/ring/layout.ts';
import type { Member } from '../gossip/member.ts';
import { readMemberInfo, writeMemberInfo } from '../gossip/member-info.ts';
import { nodeIdBytes } from './identity.ts';

const estimatedMemberBytes = 64;
/**
 * Maximum number of active layouts. A change blocked by dead members can be followed by further
 * changes that remove them.
 */
const maxLayouts = 16;

export interface RingTable {
  /** The active layouts, oldest first. There is only one unless a change is in progress. */
  readonly layouts: readonly Layout[];
  /** The layout version used for reads. */
  readonly reading: number;
  /** Partitions of the newest layout that this node still has to bootstrap, in ascending order. */
  readonly pending: readonly number[];
  /** All known members, including any that are in no active layout, sorted by ID. */
  readonly members: readonly Member[];
}

export function newestLayoutOf({ layouts }: RingTable): Layout {
  const newest = layouts.at(-1);
  assert(newest !== undefined, 'a ring must have a layout');
  return newest;
}

export function encodeRingTable(table: RingTable): Buffer {
  const problem = validateTable(table);
  assert(problem === undefined, `cannot encode an invalid ring table: ${problem}`);
  const layouts = table.layouts.map(encodeLayout);
  const layoutBytes = layouts.reduce((total, { length }) => total + length + 8, 16);
  const writer = new ByteWriter(layoutBytes + table.members.length * estimatedMemberBytes).varint(
    layouts.length,
  );
  for (const layout of layouts) writer.lengthPrefixed(layout);
  writer.varint(table.reading).varint(table.pending.length);
  let last = 0;
  for (const partition of table.pending) {
    writer.varint(partition - last);
    last = partition;
  }
  writer.varint(table.members.length);
  for (const member of table.members) {
    writer.bytes(Buffer.from(member.id, 'hex'));
    writeMemberInfo(writer, member);
  }
  return writer.finish();
}

/** Throws a `CodecError` on malformed input. The result does not reference `bytes`. */
export function decodeRingTable(bytes: Buffer): RingTable {
  const reader = new ByteReader('a ring table', bytes);
  const layouts = readMany(reader, () => decodeLayout(reader.bytes(reader.varint())));
  const reading = reader.varint();
  let last = 0;
  const pending = readMany(reader, () => {
    last += reader.varint();
    return last;
  });
  const members = readMany(reader, () => ({
    id: reader.bytes(nodeIdBytes).toString('hex'),
    ...readMemberInfo(reader),
  }));
  reader.expectEnd();
  const table = { layouts, reading, pending, members };
  const problem = validateTable(table);
  if (problem !== undefined) throw reader.error(`is invalid: ${problem}`);
  return table;
}

/** Reads a counted list without preallocating, so a bogus count just runs out of input. */
function readMany<T>(reader: ByteReader, read: () => T): readonly T[] {
  const values: T[] = [];
  for (let remaining = reader.varint(); remaining > 0; remaining -= 1) values.push(read());
  return values;
}

function validateTable({ layouts, reading, pending, members }: RingTable): string | undefined {
  const [first] = layouts;
  if (first === undefined || layouts.length > maxLayouts) return `${layouts.length} layouts`;
  if (layouts.some(({ version }, index) => version !== first.version + index)) {
    return 'layout versions are not consecutive';
  }
  if (layouts.every(({ version }) => version !== reading))
    return `read layout ${reading} is not active`;
  const { partitions } = first;
  if (!isAscending(pending) || (pending.at(-1) ?? 0) >= partitions)
    return 'pending partitions are unsorted or out of range';
  if (!isAscending(members.map(({ id }) => id))) return 'members are not sorted';
  const known = new Set(members.map(({ id }) => id));
  const isKnown = (id: string): boolean => known.has(id);
  return layouts.every((layout) => layout.members.every(isKnown))
    ? undefined
    : 'a layout lists an unknown member';
}

function isAscending<T>(values: readonly T[]): boolean {
  return values.every((value, index) => index === 0 || (values[index - 1] ?? value) < value);
}
