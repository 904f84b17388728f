/**
 * Replies to the requests for a member's activity. The requests have no body.
 *
 *   traffic  = u8 version 1 | u48 commands | u48 errors | (varint atMostUs | u48 count)*
 *   slow log = u8 version 1 | (u48 atSeconds | u48 durationUs | text command | text client)*
 *   text     = varint bytes | utf-8
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';

/** A member's totals since its start or its last CONFIG RESETSTAT. */
export interface TrafficTotals {
  readonly commands: number;
  readonly errors: number;
  /** The number of requests by the upper bound of their duration, in microseconds. */
  readonly durations: ReadonlyMap<number, number>;
}

export interface SlowRequest {
  readonly atSeconds: number;
  readonly durationUs: number;
  readonly command: string;
  readonly client: string;
}

const version = 1;
const initialBytes = 1024;

export function encodeTraffic({ commands, errors, durations }: TrafficTotals): Buffer {
  const writer = new ByteWriter(initialBytes).byte(version).u48(commands).u48(errors);
  for (const [atMostUs, count] of durations) writer.varint(atMostUs).u48(count);
  return writer.finish();
}

export function decodeTraffic(body: Buffer): TrafficTotals {
  const reader = openMessage('a traffic report', body);
  const [commands, errors] = [reader.u48(), reader.u48()];
  const durations = new Map<number, number>();
  while (!reader.isAtEnd) durations.set(reader.varint(), reader.u48());
  return { commands, errors, durations };
}

export function encodeSlowRequests(requests: readonly SlowRequest[]): Buffer {
  const writer = new ByteWriter(initialBytes).byte(version);
  for (const { atSeconds, durationUs, command, client } of requests) {
    writer.u48(atSeconds).u48(durationUs);
    writer.lengthPrefixed(Buffer.from(command)).lengthPrefixed(Buffer.from(client));
  }
  return writer.finish();
}

export function decodeSlowRequests(body: Buffer): readonly SlowRequest[] {
  const reader = openMessage('a slow log report', body);
  const readText = (): string => reader.bytes(reader.varint()).toString();
  const requests: SlowRequest[] = [];
  while (!reader.isAtEnd) {
    const [atSeconds, durationUs] = [reader.u48(), reader.u48()];
    requests.push({ atSeconds, durationUs, command: readText(), client: readText() });
  }
  return requests;
}

function openMessage(subject: string, body: Buffer): ByteReader {
  const reader = new ByteReader(subject, body);
  const found = reader.byte();
  if (found !== version) throw reader.error(`has the unknown version ${found}`);
  return reader;
}
