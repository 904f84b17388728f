/** Reads the masters of a Redis Cluster, and their slots, from the text of CLUSTER NODES. */

import { CodecError } from '../../base/byte-reader.ts';
import type { SlotRange } from '../../model/ring/slot-set.ts';
import { slotCount } from '../../model/ring/slots.ts';

export interface SourceAddress {
  readonly host: string;
  readonly port: number;
}

export interface SourceShard extends SourceAddress {
  readonly slots: readonly SlotRange[];
}

export interface ClusterView {
  /** Ordered by their first slot. A master without slots is left out. */
  readonly shards: readonly SourceShard[];
  readonly replicas: readonly SourceAddress[];
  /** True if a slot is moving to or from the node that was asked. The others do not report that. */
  readonly isMigrating: boolean;
}

/**
 * The node that was asked keeps the address `asked`, which is known to work. Throws a `CodecError` if
 * the text is malformed, or unless each slot has exactly one master.
 */
export function parseClusterNodes(text: string, asked: SourceAddress): ClusterView {
  const shards: SourceShard[] = [];
  const replicas: SourceAddress[] = [];
  let isMigrating = false;
  for (const line of text.split('\n')) {
    const [, endpoint = '', flagList = '', , , , , , ...fields] = line.trim().split(' ');
    const flags = flagList.split(',');
    const ranges = fields.filter((field) => !field.startsWith('['));
    const address = (): SourceAddress =>
      flags.includes('myself')
        ? { host: asked.host, port: asked.port }
        : parseEndpoint(endpoint, asked);
    isMigrating ||= ranges.length < fields.length;
    if (ranges.length > 0) shards.push({ ...address(), slots: parseRanges(ranges) });
    else if (flags.includes('slave') && !flags.includes('noaddr')) replicas.push(address());
  }
  requireEverySlot(shards.flatMap(({ slots }) => slots));
  const firstSlot = ({ slots }: SourceShard): number => slots[0]?.start ?? 0;
  return { shards: shards.sort((a, b) => firstSlot(a) - firstSlot(b)), replicas, isMigrating };
}

/** True if both have the same slots in the same shards, whichever nodes are their masters. */
export function haveSameSlots(a: readonly SourceShard[], b: readonly SourceShard[]): boolean {
  const describe = (shards: readonly SourceShard[]): string =>
    JSON.stringify(shards.map(({ slots }) => slots));
  return describe(a) === describe(b);
}

/** The form is `ip:port@bus-port,hostname`. A node that does not know an IP address leaves it empty. */
function parseEndpoint(endpoint: string, asked: SourceAddress): SourceAddress {
  const [address = ''] = endpoint.split(/[@,]/, 1);
  const colonAt = address.lastIndexOf(':');
  const [host, port] = [address.slice(0, colonAt), Number(address.slice(colonAt + 1))];
  const isValid = colonAt >= 0 && /^[\w.:%-]*$/.test(host) && Number.isInteger(port);
  if (!isValid || port < 1 || port > 65_535)
    throw new CodecError('a node of the cluster has no address');
  return { host: host || asked.host, port };
}

function parseRanges(fields: readonly string[]): readonly SlotRange[] {
  const ranges = fields.map((field) => {
    const [, start, end = start] = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(field) ?? [];
    if (start === undefined || Number(end) < Number(start))
      throw new CodecError('the cluster has listed an invalid slot');
    return { start: Number(start), end: Number(end) };
  });
  return ranges.sort((a, b) => a.start - b.start);
}

function requireEverySlot(ranges: readonly SlotRange[]): void {
  let next = 0;
  for (const { start, end } of ranges.toSorted((a, b) => a.start - b.start)) {
    if (start !== next) break;
    next = end + 1;
  }
  const total = ranges.reduce((sum, { start, end }) => sum + end - start + 1, 0);
  if (next !== slotCount || total !== slotCount)
    throw new CodecError('not every slot of the cluster has exactly one master');
}
