/** Fills a real Redis with mixed keys, keeps writing to it, and breaks the links to it. */

import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import type { Redis } from 'ioredis';
import { randomStream } from '../sim/seeded-random.ts';
import { until } from './ring-process.ts';

/** Half strings, and a tenth of each other type with five elements. Every seventh key has a TTL. */
const fillScript = `
for i = tonumber(ARGV[1]), tonumber(ARGV[2]) do
  local key, kind = 'key:' .. i, i % 10
  if kind < 5 then redis.call('SET', key, string.rep('v', 50) .. i) end
  for n = 1, 5 do
    local text = 'value-' .. i .. '-' .. n
    if kind == 5 then redis.call('HSET', key, 'field' .. n, text)
    elseif kind == 6 then redis.call('RPUSH', key, text)
    elseif kind == 7 then redis.call('SADD', key, text)
    elseif kind == 8 then redis.call('ZADD', key, n / 3, text)
    elseif kind == 9 then redis.call('XADD', key, n .. '-1', 'field', text) end
  end
  if i % 7 == 0 then redis.call('EXPIRE', key, 86400 + i) end
end`;

export async function fillSource(source: Redis, keys: number): Promise<void> {
  for (let from = 0; from < keys; from += 10_000)
    await source.eval(fillScript, 0, from, Math.min(from + 10_000, keys) - 1);
}

/** `#` stands for a digit, and `@` for a multiple of ten within the filled keys. */
const writes = `
  INCR n#; INCRBYFLOAT f# 0.1; APPEND s# #; SETRANGE s# # x; SETBIT s# ## 1; GETDEL s#; SET s# v EX 9000
  MSET s# a s# b; MSETNX s# a s# b; DEL s# l# key:@0; UNLINK h# z#; BITOP XOR s# s# s#; GETEX s# PX 9000000
  BITFIELD s# INCRBY u8 0 #; RENAME s# s#; RENAME h# h#; RENAMENX l# l#; COPY z# z# REPLACE; MOVE s# 2
  COPY l# l# DB 2 REPLACE; EXPIRE l# 9000; PERSIST l#; EXPIRE h# 9000 NX; PFADD p# ##; PFMERGE p# p#; PFCOUNT p#
  HSET h# f# #; HINCRBY h# n 2; HINCRBYFLOAT h# g 1.5; HDEL h# f#; RPUSH l# # # #; LPUSH l# ##; LPOP l#
  LMOVE l# l# LEFT RIGHT; RPOPLPUSH l# l#; LREM l# 1 #; LINSERT l# BEFORE # 7; LSET l# 0 #; LTRIM l# 0 20
  LMPOP 2 l# l# RIGHT COUNT 2; SORT l# STORE l#; SADD t# # ##; SPOP t#; SMOVE t# t# #; SUNIONSTORE t# t# t#
  ZADD z# # m#; ZINCRBY z# 0.1 m#; ZPOPMIN z#; ZUNIONSTORE z# 2 z# t#; ZRANGESTORE z# z# 0 5; GEOADD g # # m#
  XADD x# * f #; XADD x# MAXLEN ~ 20 * f #; XTRIM x# MAXLEN 9; XGROUP CREATE x# g 0 MKSTREAM
  XREADGROUP GROUP g c# COUNT 2 STREAMS x# >; XAUTOCLAIM x# g c# 0 0 COUNT 1; XGROUP DELCONSUMER x# g c#
  APPEND key:@1 x; HINCRBY key:@5 n 1; RPUSH key:@6 #; SPOP key:@7; ZINCRBY key:@8 1 m; XDEL key:@9 #-1
  SET s# w IFEQ v; MSETEX 2 s# a s# b EX 9000; HGETDEL h# FIELDS 1 f#; HSETEX h# FIELDS 1 f# #; DELEX s#
  BITOP DIFF s# s# s#; XDELEX key:@9 DELREF IDS 1 #-1; DELIFEQ s# a`
  .trim()
  .split(/\s*[;\n]\s*/);

/** Sends random writes. Those that the source rejects, such as newer commands, have no effect. */
export async function writeRandomly(
  source: Redis,
  seed: number,
  count: number,
  filledKeys: number,
): Promise<void> {
  const random = randomStream(seed, 'source writes');
  const batch = source.pipeline();
  for (let sent = 0; sent < count; sent += 1) {
    const [name = '', ...args] = random
      .pick(writes)
      .replace(
        /[#@]/g,
        (sign) => `${sign === '#' ? random.below(10) : 1 + random.below(filledKeys / 10 - 1)}`,
      )
      .split(' ');
    batch.call(name, ...args);
  }
  await batch.eval("redis.call('INCR', 'scripted') redis.call('RPUSH', 'log', 1)", 0).exec();
}

export async function replicationInfo(client: Redis): Promise<Record<string, string>> {
  const fields = (await client.info('replication')).matchAll(/^(\w+):(.*)$/gm);
  return Object.fromEntries([...fields].map(([, name, value]) => [name, value]));
}

/** Waits until the ring has applied everything that the source has written so far. */
export async function waitForImport(source: Redis, node: Redis, timeoutMs?: number): Promise<void> {
  const target = await replicationInfo(source);
  let info: Record<string, string> = {};
  const isDone = async (): Promise<boolean> => {
    info = await replicationInfo(node);
    const isCurrent = Number(info['slave_repl_offset']) >= Number(target['master_repl_offset']);
    return info['import_status'] === 'failed' || (info['master_link_status'] === 'up' && isCurrent);
  };
  await until('the import has caught up', isDone, timeoutMs, 0.01);
  if (info['import_status'] === 'failed') throw new Error(info['import_last_error']);
}

/** A TCP proxy whose connections can be cut. */
export async function startBreakableLink(targetPort: number) {
  const sockets = new Set<Socket>();
  let isBroken = false;
  const server = createServer((socket) => {
    sockets.add(socket);
    pipeline(socket, connect(targetPort, '127.0.0.1'), socket, () => sockets.delete(socket));
    if (isBroken) socket.destroy();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const setBroken = (broken: boolean): void => {
    isBroken = broken;
    if (broken) for (const socket of sockets) socket.destroy();
  };
  const close = async (): Promise<void> => {
    setBroken(true);
    await once(server.close(), 'close');
  };
  return { port: (server.address() as AddressInfo).port, setBroken, close };
}
