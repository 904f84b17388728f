/**
 * The message in which members report their use of keys and of memory.
 *
 *   u8 version (1) | u8 pressure | (u8 kind | key id u32 | varint value) each
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';

const version = 1;

/** `behind`: the node is evicting and writes should wait. `full`: it cannot make room. */
const pressures = ['none', 'behind', 'full'] as const;
export type Pressure = (typeof pressures)[number];

/** `idle` and `frequency` come from RESTORE, and have a value. */
const accessKinds = ['read', 'write', 'delete', 'idle', 'frequency'] as const;
export type AccessKind = (typeof accessKinds)[number];

export interface Access {
  readonly kind: AccessKind;
  readonly id: number;
  readonly value: number;
}

export interface UsageReport {
  readonly pressure: Pressure;
  readonly accesses: readonly Access[];
}

export function encodeUsageReport({ pressure, accesses }: UsageReport): Buffer {
  const writer = new ByteWriter(2 + 6 * accesses.length)
    .byte(version)
    .byte(pressures.indexOf(pressure));
  for (const { kind, id, value } of accesses) {
    writer.byte(accessKinds.indexOf(kind)).fill(4, (target, at) => target.writeUInt32BE(id, at));
    writer.varint(value);
  }
  return writer.finish();
}

export function decodeUsageReport(body: Buffer): UsageReport {
  const reader = new ByteReader('a usage report', body);
  const found = reader.byte();
  if (found !== version) throw reader.error(`has unknown version ${found}`);
  const pressure = pressures[reader.byte()];
  if (pressure === undefined) throw reader.error('has an unknown pressure');
  const accesses: Access[] = [];
  while (!reader.isAtEnd) {
    const kind = accessKinds[reader.byte()];
    if (kind === undefined) throw reader.error('has an unknown kind of access');
    accesses.push({ kind, id: reader.bytes(4).readUInt32BE(), value: reader.varint() });
  }
  return { pressure, accesses };
}
