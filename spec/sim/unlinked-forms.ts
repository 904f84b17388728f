/** Describes what a ring without regions stores for the commands that a linked ring treats differently. */

import { keyFamilies, parseDataKey } from '../../lib/storage/engine/keys.ts';
import { decodeRecordRow } from '../../lib/storage/records/stored-record.ts';
import { SimRing } from './sim-ring.ts';

const many = Array.from({ length: 1500 }, (_, at) => `m${at}`).join(' ');
const scripts = [
  ['SET string value', 'SET deleted value', 'DEL deleted'],
  ['INCRBY counter 5', 'INCRBY reset 5', 'DEL reset'],
  ['RPUSH list a b c', 'RPUSH list d', 'LPOP list', 'LREM list 0 d'],
  ['RPUSH emptied a', 'LPOP emptied'],
  ['SADD set a b c', 'SREM set a', 'SADD dropped a b', 'DEL dropped'],
  ['ZADD zset 1 a 2 b', 'ZINCRBY zset 1 a', 'ZPOPMIN zset'],
  ['HSET hash a 1 b 2', 'HINCRBY hash a 1', 'HDEL hash a', 'HEXPIRE hash 900 FIELDS 1 b'],
  ['XADD stream 1-1 a 1', 'XGROUP CREATE stream g 0', 'XREADGROUP GROUP g c STREAMS stream >'],
  ['PFADD visitors a b c'],
  [`RPUSH large ${many}`, 'COPY large chunks', 'LPOP chunks', 'LTRIM large 0 0'],
  ['SADD source a b', 'RENAME source renamed'],
];

/** Returns one line for each of a node's records and metadata rows, without actors and timestamps. */
export async function describeUnlinkedRows(): Promise<readonly string[]> {
  const ring = await new SimRing(95, { nodes: 3 }).bootstrap();
  const session = ring.session(0);
  for (const command of scripts.flat())
    await ring.time.run(ring.begin(0, session, ...command.split(' ')));
  await ring.time.advance(5000);
  return [...ring.at(0).disk.rows].flatMap(([name, row]) => describeRow(name, row)).sort();
}

function describeRow(name: string, row: Buffer): readonly string[] {
  if (name.charCodeAt(0) === keyFamilies.meta) return [`metadata ${name.slice(1)}`];
  if (name.charCodeAt(0) !== keyFamilies.data) return [];
  const { key, element } = parseDataKey(Buffer.from(name, 'latin1'));
  const { record, state } = decodeRecordRow(row);
  const siblings = record.siblings.map(
    ({ kind, bytes, counter }) => `${kind}:${bytes.length}${counter ? '+counter' : ''}`,
  );
  const part = element.length === 0 ? 'key' : 'element';
  return [`${key} ${part} ${state} actors=${record.vv.length} [${siblings.sort()}]`];
}
