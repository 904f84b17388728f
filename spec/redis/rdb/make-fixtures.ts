/**
 * Generates the files in fixtures/NAME by running a real Redis or Valkey server:
 *
 *   node spec/redis/rdb/make-fixtures.ts NAME PATH-TO-SERVER
 *
 * The same data is stored as a dump, as an AOF with an RDB base and later commands, and as an AOF
 * rewritten as commands. keys.txt records the server's own keyspace. Commands that the server does
 * not support are printed and skipped. Keys named `unsupported:*` use features that Redis 7.0 lacks.
 */
import { cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { splitInline } from '../../../lib/redis/resp/inline.ts';
import { reservePorts } from '../../support/ports.ts';
import { RawClient } from '../../support/raw-client.ts';
import { until } from '../../support/ring-process.ts';
import { root } from '../../support/root.ts';
import { Child, createTempDirectory, removeDirectories } from '../../support/server-process.ts';
import { snapshotKeyspace } from './keyspace-snapshot.ts';

const future = 4_000_000_000_123;
const streamWithGroups = (key: string): string =>
  `${[1, 2, 3, 4, 5, 6].map((id) => `XADD ${key} ${id} f v`).join(';')}
  XGROUP CREATE ${key} g 0; XREADGROUP GROUP g c COUNT 5 STREAMS ${key} >`;

const base = String.raw`
  SET counter 10; SET deleted v; SET "\xff\x00\r\n" "\xa0\r\n"; SET "" ""
  SET far v PXAT 9223372036854775807; SET dated v PXAT ${future}
  RPUSH list c a b 1; SADD integers 1 2 3; SADD words a b c; ZADD scores 1.5 a -inf b 3 c
  HSET hash a 1 b 2 c 3; PEXPIREAT hash ${future}; PFADD visitors a b c
  XADD boundary 1 f ${'x'.repeat(16_378)}; XADD boundary 2 f v
  ${streamWithGroups('stream')}; XNACK stream g FAIL IDS 1 2
  XGROUP CREATE empty g $ MKSTREAM
  HSET persisted a 1; HPEXPIREAT persisted ${future} FIELDS 1 a; HPERSIST persisted FIELDS 1 a
  HSET wide a ${'y'.repeat(100)}; HPEXPIREAT wide ${future} FIELDS 1 a; HPERSIST wide FIELDS 1 a
  HSETEX unsupported:table PXAT ${future} FIELDS 1 a ${'y'.repeat(100)}
  ARSET array 0 text 1 2.5 "a longer string"; ARINSERT array x; ARSET dropped 0 x
  FUNCTION LOAD "#!lua name=lib\nredis.register_function('answer', function() return 42 end)"
  SELECT 1; SET one 1; SELECT 3; SET flushed 1; SELECT 0
  SET extended v PX 3000; RPUSH kept a; PEXPIRE kept 3000`;

const tail = `
  PEXPIREAT extended ${future} GT; RPUSH kept b; PERSIST kept
  SET session 1 PX 3000; INCR session; GETEX session PXAT ${future}
  INCRBY counter 5; INCRBYFLOAT float 1.5; DEL deleted dropped; APPEND dated w
  MULTI; LMOVE list other LEFT RIGHT; SPOP integers; SUNIONSTORE union words integers; EXEC
  EVAL "redis.call('INCR', KEYS[1]) redis.call('SADD', KEYS[2], 'z')" 2 counter words
  SORT list ALPHA STORE sorted; BLPOP list 0; ZPOPMAX scores; PFADD visitors d; PFCOUNT visitors
  GEOADD places 13.4 52.5 berlin; SETBIT bits 9 1; BITFIELD bits INCRBY u8 16 7
  SWAPDB 1 2; COPY hash copied DB 1; MOVE float 2; SELECT 3; FLUSHDB; SELECT 0
  SET cas 1; SET cas ex IFEQ 1; SET cas 3 IFEQ ex; SET cas 4 IFNE 1; SET gone 1; DELEX gone
  DELIFEQ gone 1; MSETEX 2 m1 a m2 b NX PXAT ${future}; MSETEX 1 m1 c KEEPTTL
  MSET b1 abc b2 xy b3 1234; BITOP DIFF diff b1 b2 b3; BITOP DIFF1 diff1 b1 b2 b3
  BITOP ANDOR andor b1 b2 b3; BITOP ONE once b1 b2 b3
  ZUNIONSTORE counts 2 scores words WEIGHTS 2 3 AGGREGATE COUNT
  ZINTERSTORE common 2 scores words AGGREGATE COUNT
  HINCRBYFLOAT hash a 1.5; HGETDEL hash FIELDS 1 b; HSETEX hash FNX FIELDS 1 d 4
  HSETEX hash PXAT ${future} FIELDS 3 x 1 y 2 z 3; HDEL hash x; HSET hash y 5
  HGETEX hash PERSIST FIELDS 1 z; HSETEX unsupported:hash PXAT ${future} FIELDS 1 a 1
  RENAME array unsupported:array
  XACK stream g 1; XAUTOCLAIM stream g d 0 4; XADD stream MAXLEN ~ 100 LIMIT 5 7 f v; XDEL stream 6
  ${streamWithGroups('nacks')}; XNACK nacks g SILENT IDS 1 1; XNACK nacks g FATAL IDS 1 2
  XNACK nacks g FAIL IDS 1 3 RETRYCOUNT 7; XNACK nacks g FAIL IDS 1 6 FORCE
  ${streamWithGroups('deletes')}; XACKDEL deletes g ACKED IDS 2 1 6; XDELEX deletes DELREF IDS 1 2
  XDELEX deletes ACKED IDS 2 3 6
  ${streamWithGroups('trims')}; XACK trims g 2 4; XTRIM trims MAXLEN 1 ACKED
  XADD trims DELREF MINID 2 7 f v; XADD once-only IDMP p i * f v
  XCFGSET once-only IDMP-DURATION 1000`;

const [name, program] = process.argv.slice(2);
if (name === undefined || program === undefined) throw new Error('usage: NAME PATH-TO-SERVER');
const target = join(root, 'spec', 'redis', 'rdb', 'fixtures', name);
const dir = createTempDirectory();
const port = await reservePorts(1);
const server = new Child(program, [
  ...['--bind', '127.0.0.1', '--port', String(port), '--dir', dir],
  ...['--appendonly', 'yes', '--appendfsync', 'always', '--aof-timestamp-enabled', 'yes'],
]);
await server.waitForOutput(/Ready to accept connections/);
const client = await RawClient.connect(port);

async function run(script: string): Promise<void> {
  for (const line of script.trim().split(/[;\n]/)) {
    const reply = await client.command(...(splitInline(Buffer.from(line)) ?? []));
    if (reply instanceof Error) process.stdout.write(`left out: ${line.trim().slice(0, 50)}\n`);
  }
}

async function rewrite(): Promise<void> {
  await run('BGREWRITEAOF');
  await until('the rewrite ends', async () =>
    String(await client.command('INFO')).includes('aof_rewrite_in_progress:0'),
  );
}

function keep(layout: string, file: string): void {
  cpSync(join(dir, file), join(target, layout, file), { recursive: true });
}

try {
  rmSync(target, { recursive: true, force: true });
  mkdirSync(target, { recursive: true });
  await run(base);
  await rewrite();
  await run(tail);
  keep('preamble', 'appendonlydir');
  await run('CONFIG SET aof-use-rdb-preamble no');
  await rewrite();
  keep('commands', 'appendonlydir');
  // Module values cannot be rewritten as commands.
  await run('VADD unsupported:vectors VALUES 2 1 2 e; SAVE');
  keep('dump', 'dump.rdb');
  writeFileSync(join(target, 'keys.txt'), `${(await snapshotKeyspace(port)).join('\n')}\n`);
} finally {
  await server.kill('SIGKILL');
  removeDirectories();
}
