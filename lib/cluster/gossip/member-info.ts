/**
 * The encoding of a member's name, address, zone and weight, used in introductions and in the
 * stored member table.
 *
 *   info = name, host, zone (each varint length, UTF-8) | varints port, peer port, weight
 */
import type { ByteReader } from '../../base/byte-reader.ts';
import type { ByteWriter } from '../../base/byte-writer.ts';
import type { Member } from './member.ts';

export type MemberInfo = Omit<Member, 'id'>;

/** Placeholder for a member whose details are not yet known. */
export const emptyMemberInfo: MemberInfo = {
  name: '',
  host: '',
  port: 0,
  peerPort: 0,
  zone: '',
  weight: 1,
};

const maxPort = 65_535;

export function writeMemberInfo(writer: ByteWriter, info: MemberInfo): void {
  for (const text of [info.name, info.host, info.zone]) writer.lengthPrefixed(Buffer.from(text));
  writer.varint(info.port).varint(info.peerPort).varint(info.weight);
}

/** Throws a `CodecError` if the input is malformed. */
export function readMemberInfo(reader: ByteReader): MemberInfo {
  const text = (): string => reader.bytes(reader.varint()).toString();
  const [name, host, zone] = [text(), text(), text()];
  const [port, peerPort, weight] = [reader.varint(), reader.varint(), reader.varint()];
  if (port > maxPort || peerPort > maxPort) throw reader.error('has a port above 65535');
  if (weight < 1) throw reader.error('has a weight of 0');
  return { name, host, port, peerPort, zone, weight };
}
