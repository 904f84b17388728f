/**
 * The addresses that a member announces to cluster clients. An empty string or port 0 means "not
 * set", in which case clients get the address from the membership table.
 *
 *   endpoint = four strings (hostname, host, ipv4, ipv6: varint length, UTF-8) |
 *              varints port, TLS port, bus port
 */
import type { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';

export interface ClientEndpoint {
  readonly hostname: string;
  readonly host: string;
  /** These two replace `host` for clients that connect over that IP version. */
  readonly ipv4: string;
  readonly ipv6: string;
  readonly port: number;
  readonly tlsPort: number;
  readonly busPort: number;
}

export function encodeEndpoint(endpoint: ClientEndpoint): Buffer {
  const { hostname, host, ipv4, ipv6, port, tlsPort, busPort } = endpoint;
  const writer = new ByteWriter(64);
  for (const text of [hostname, host, ipv4, ipv6]) writer.lengthPrefixed(Buffer.from(text));
  return writer.varint(port).varint(tlsPort).varint(busPort).finish();
}

/** Throws a CodecError on malformed input. */
export function readEndpoint(reader: ByteReader): ClientEndpoint {
  const text = (): string => reader.bytes(reader.varint()).toString();
  const [hostname, host, ipv4, ipv6] = [text(), text(), text(), text()];
  const [port, tlsPort, busPort] = [reader.varint(), reader.varint(), reader.varint()];
  if (Math.max(port, tlsPort, busPort) > 65_535) throw reader.error('has a port above 65535');
  return { hostname, host, ipv4, ipv6, port, tlsPort, busPort };
}

export function isSameEndpoint(a: ClientEndpoint, b: ClientEndpoint): boolean {
  return (Object.keys(a) as (keyof ClientEndpoint)[]).every((field) => a[field] === b[field]);
}
