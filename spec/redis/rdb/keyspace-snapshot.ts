/** Reads every key of a server into plain data that can be compared across implementations. */
import { createHash } from 'node:crypto';
import { maxU48 } from '../../../lib/base/bytes.ts';
import { RawClient, type RawReply } from '../../support/raw-client.ts';

type Plain = string | number | null | Plain[];
type SendCommand = (...args: readonly (string | number | Buffer)[]) => Promise<Plain[]>;

/** Number of databases that the fixtures use. */
const databases = 4;

/** One sorted line per key: database, name, type, expiry time and value. */
export async function snapshotKeyspace(port: number): Promise<string[]> {
  const client = await RawClient.connect(port, { buffers: true });
  const send: SendCommand = async (...args) => plain(await client.command(...args)) as Plain[];
  const lines: string[] = [];
  for (let db = 0; db < databases; db += 1) {
    await send('SELECT', db);
    for (const key of (await client.command('KEYS', '*')) as Buffer[]) {
      const type = String(await send('TYPE', key));
      const value = JSON.stringify(await contentsOf(send, type, key));
      const shown = value.length > 400 ? createHash('sha256').update(value).digest('hex') : value;
      const expiry = Math.min(Number(await send('PEXPIRETIME', key)), maxU48);
      lines.push(`${db} ${JSON.stringify(plain(key))} ${type} ${expiry} ${shown}`);
    }
  }
  await client.close();
  return lines.sort();
}

async function contentsOf(send: SendCommand, type: string, key: Buffer): Promise<Plain> {
  switch (type) {
    case 'string':
      return send('GET', key);
    case 'list':
      return send('LRANGE', key, 0, -1);
    case 'set':
      return (await send('SMEMBERS', key)).sort();
    case 'zset':
      return send('ZRANGE', key, 0, -1, 'WITHSCORES');
    case 'hash':
      return pairsOf(await send('HGETALL', key)).sort();
    case 'stream':
      return streamOf(send, key);
    default:
      return null;
  }
}

async function streamOf(send: SendCommand, key: Buffer): Promise<Plain> {
  const info = Object.fromEntries(pairsOf(await send('XINFO', 'STREAM', key, 'FULL', 'COUNT', 0)));
  const groups = (info.groups as Plain[][]).map((flat) => {
    const group = Object.fromEntries(pairsOf(flat));
    // Delivery times are left out: XCLAIM limits them to the clock of the machine.
    const pending = (group.pending as Plain[][]).map((entry) => [
      ...entry.slice(0, 2),
      Math.min(Number(entry[3]), Number.MAX_SAFE_INTEGER),
    ]);
    return [group.name, group['last-delivered-id'], pending];
  });
  return [
    info['last-generated-id'],
    info['max-deleted-entry-id'],
    info['entries-added'],
    info.entries,
    groups,
  ];
}

function pairsOf(flat: readonly Plain[]): Plain[][] {
  return flat.flatMap((name, at) => (at % 2 === 0 ? [[name, flat[at + 1] ?? null]] : []));
}

function plain(reply: RawReply): Plain {
  if (reply instanceof Error) throw reply;
  if (Array.isArray(reply)) return reply.map(plain);
  return Buffer.isBuffer(reply) ? reply.toString('latin1') : reply;
}
