/**
 * What a member knows of its ring: the layouts, how far it is with them, and the members.
 *
 *   table = varint layouts, each: varint length, layout
 *           | varint reading | varint pending, each: varint, the distance from the one before
 *           | varint members, each: id 20 bytes, facts
 */
import { assert } from '../../base/assert.ts';
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { decodeLayout, encodeLayout, type Layout } from '../../model/ring/layout.ts';
import type { Member } from '../gossip/member.ts';
import { readFacts, writeFacts } from '../gossip/member-facts.ts';
import { nodeIdBytes } from './identity.ts';

const memberRoomBytes = 64;
/** The most layouts at once: a change, and further ones that give up members which hold it up. */
const layoutsMax = 16;

export interface RingTable {
  /** The active layouts, oldest first; a single one at rest. */
  readonly layouts: readonly Layout[];
  /** The version of the layout that is read from. */
  readonly reading: number;
  /** Partitions of the newest layout that this node has yet to fill, ascending. */
  readonly pending: readonly number[];
  /** All known members, also beside the layouts, sorted by id. */
  readonly members: readonly Member[];
}

export function newestOf({ layouts }: RingTable): Layout {
  const newest = layouts.at(-1);
  assert(newest !== undefined, 'a ring has a layout');
  return newest;
}

export function encodeRing(table: RingTable): Buffer {
  const fault = faultOfTable(table);
  assert(fault === undefined, `a table is sound before it is stored: ${fault}`);
  const layouts = table.layouts.map(encodeLayout);
  const roomBytes = layouts.reduce((total, { length }) => total + length + 8, 16);
  const writer = new ByteWriter(roomBytes + table.members.length * memberRoomBytes).varint(
    layouts.length,
  );
  for (const layout of layouts) writer.text(layout);
  writer.varint(table.reading).varint(table.pending.length);
  let last = 0;
  for (const partition of table.pending) {
    writer.varint(partition - last);
    last = partition;
  }
  writer.varint(table.members.length);
  for (const member of table.members) {
    writer.bytes(Buffer.from(member.id, 'hex'));
    writeFacts(writer, member);
  }
  return writer.done();
}

/** Throws a CodecError. Shares no memory with the bytes. */
export function decodeRing(bytes: Buffer): RingTable {
  const reader = new ByteReader('a ring', bytes);
  const layouts = readMany(reader, () => decodeLayout(reader.bytes(reader.varint())));
  const reading = reader.varint();
  let last = 0;
  const pending = readMany(reader, () => {
    last += reader.varint();
    return last;
  });
  const members = readMany(reader, () => ({
    id: reader.bytes(nodeIdBytes).toString('hex'),
    ...readFacts(reader),
  }));
  reader.finish();
  const table = { layouts, reading, pending, members };
  const fault = faultOfTable(table);
  if (fault !== undefined) throw reader.error(`is wrong: ${fault}`);
  return table;
}

/** Does not allocate by the announced count: the bytes run out first. */
function readMany<T>(reader: ByteReader, read: () => T): readonly T[] {
  const values: T[] = [];
  for (let left = reader.varint(); left > 0; left -= 1) values.push(read());
  return values;
}

function faultOfTable({ layouts, reading, pending, members }: RingTable): string | undefined {
  const [first] = layouts;
  if (first === undefined || layouts.length > layoutsMax) return `${layouts.length} layouts`;
  if (layouts.some(({ version }, index) => version !== first.version + index)) {
    return 'layouts that are far';
  }
  if (layouts.every(({ version }) => version !== reading)) return `reading ${reading}`;
  const { partitions } = first;
  if (!isAscending(pending) || (pending.at(-1) ?? 0) >= partitions) return 'pending partitions';
  if (!isAscending(members.map(({ id }) => id))) return 'members that are not sorted';
  const known = new Set(members.map(({ id }) => id));
  const isKnown = (id: string): boolean => known.has(id);
  return layouts.every((layout) => layout.members.every(isKnown)) ? undefined : 'a stranger';
}

function isAscending<T>(values: readonly T[]): boolean {
  return values.every((value, index) => index === 0 || (values[index - 1] ?? value) < value);
}
