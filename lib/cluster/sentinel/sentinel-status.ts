/**
 * The message that nodes with a Sentinel port exchange.
 *
 *   status = version 1 | u48 run | u48 sequence | u48 epoch | master ID (20 bytes) |
 *            flags (1 eligible, 2 sees the master) |
 *            varints Sentinel port, its TLS port, replica port, its TLS port
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { nodeIdBytes } from '../membership/identity.ts';
import type { Vote } from './election-core.ts';

/** A port is 0 if the node does not listen on it. */
export interface SentinelPorts {
  readonly sentinel: number;
  readonly sentinelTls: number;
  readonly replica: number;
  readonly replicaTls: number;
}

export interface SentinelStatus extends Vote {
  /** A random number that identifies the sending process. */
  readonly run: number;
  /** Orders the statuses of one run, because requests and replies use different connections. */
  readonly sequence: number;
  readonly ports: SentinelPorts;
}

const version = 1;
const eligibleFlag = 1;
const seesMasterFlag = 2;

export function encodeSentinelStatus(status: SentinelStatus): Buffer {
  const { sentinel, sentinelTls, replica, replicaTls } = status.ports;
  const writer = new ByteWriter(64).byte(version).u48(status.run).u48(status.sequence);
  writer.u48(status.epoch).bytes(Buffer.from(status.masterId, 'hex'));
  writer.byte((status.isEligible ? eligibleFlag : 0) | (status.seesMaster ? seesMasterFlag : 0));
  return writer.varint(sentinel).varint(sentinelTls).varint(replica).varint(replicaTls).finish();
}

/** Throws a `CodecError` if the input is malformed. */
export function decodeSentinelStatus(body: Buffer): SentinelStatus {
  const reader = new ByteReader('a Sentinel status', body);
  const found = reader.byte();
  if (found !== version) throw reader.error(`has unknown version ${found}`);
  const [run, sequence, epoch] = [reader.u48(), reader.u48(), reader.u48()];
  const masterId = reader.bytes(nodeIdBytes).toString('hex');
  const flags = reader.byte();
  const port = (): number => {
    const number = reader.varint();
    if (number > 65_535) throw reader.error('has a port above 65535');
    return number;
  };
  return {
    run,
    sequence,
    epoch,
    masterId,
    isEligible: (flags & eligibleFlag) !== 0,
    seesMaster: (flags & seesMasterFlag) !== 0,
    ports: { sentinel: port(), sentinelTls: port(), replica: port(), replicaTls: port() },
  };
}
