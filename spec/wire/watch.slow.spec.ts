/** Checks that a write aborts a WATCH exactly when it does so in redis-server. */

import { expect } from 'chai';
import { Redis, ReplyError } from 'ioredis';
import { commandTable } from '../../lib/commands/dispatch/table.ts';
import { splitInline } from '../../lib/redis/resp/inline.ts';
import { useComparedServer } from '../support/compare-with-redis.ts';
import { patient, useRing } from '../support/ring-process.ts';
import { describeIfInstalled, useRedis, useReference } from '../support/server-process.ts';

const future = 4_000_000_000;
const generic = `RENAME $k $k | RENAMENX $k $k | RENAME $none $k | COPY $k $k | COPY $k $new
  COPY $none $k REPLACE | SET $new 1; RENAMENX $k $new | SET $new 1; RENAMENX $new $k
  SET $new 1; COPY $new $k | COPY $k $new; COPY $new $k REPLACE | RENAME $k $new; RENAME $new $k
  MOVE $k 0 | MOVE $k 1 | COPY $k $k DB 1; MOVE $k 1 | PERSIST $k | EXPIRE $k 99 XX | PEXPIRE $k 99999 GT
  EXPIRE $k 99 NX | EXPIRE $k -1 | EXPIRE $k -1 XX | EXPIREAT $k ${future} | EXPIREAT $k ${future} LT
  PEXPIREAT $k ${future}000 GT | EXPIRE $k 99; PERSIST $k | DEL $k | UNLINK $k | TOUCH $k
  RESTORE $k 0 bad | RESTORE $k 0 bad REPLACE | RESTORE $k 0 $dump | RESTORE $k 1 $dump ABSTTL REPLACE
  SETNX $k 1 | SET $k 1 NX | SET $k 1 XX | SET $k 1 GET | SET $k 1 PXAT 1 | MSETNX $k 1 $new 1 | GETDEL $k
  GETEX $k | GETEX $k PERSIST | GETEX $k EXAT ${future} | GETEX $k PXAT 1 | INCRBY $k 0 | APPEND $k ""
  SETRANGE $k 0 "" | HDEL $k x | LPUSHX $k a | RPUSHX $k a | LTRIM $k 0 -1 | SREM $k x | ZADD $k XX 1 x
  PFADD $k | PFMERGE $k | XADD $k NOMKSTREAM * f v | XADD $k 0-0 f v | XGROUP CREATE $k g 0 MKSTREAM
  BITFIELD $k GET u8 0 | BITFIELD $k OVERFLOW FAIL INCRBY u2 0 9 | BITOP OR $k $none
  SINTERSTORE $k $none | SUNIONSTORE $k $none | SDIFFSTORE $k $none | SORT $none STORE $k
  ZUNIONSTORE $k 1 $none | ZINTERSTORE $k 1 $none | ZDIFFSTORE $k 1 $none | ZRANGESTORE $k $none 0 -1
  GEOSEARCHSTORE $k $none FROMLONLAT 0 0 BYRADIUS 1 m | GEORADIUS $none 0 0 1 m STORE $k
  LMOVE $none $k LEFT LEFT | SMOVE $none $k a | EVAL "return 1" 1 $k`;

/**
 * Maps the commands that run before `WATCH $k` to the cases that run after it. Cases are separated
 * by `|` or a line break, and commands by `;`. Each case has its own keys.
 */
const cases: { readonly [setup: string]: string } = {
  'DEL $k': `${generic}
    LPOP $k | RPOP $k | LMPOP 1 $k LEFT | BLPOP $k 0.01 | BRPOP $k 0.01 | BLMPOP 0.01 1 $k LEFT
    BLMOVE $k $new LEFT LEFT 0.01 | BRPOPLPUSH $k $new 0.01 | SPOP $k | ZMPOP 1 $k MIN
    BZPOPMIN $k 0.01 | BZPOPMAX $k 0.01 | BZMPOP 0.01 1 $k MIN | LSET $k 0 a | XTRIM $k MAXLEN 0
    SETBIT $k 0 0 | SET $k 1; DEL $k | SADD $k a; SREM $k a | MULTI; SADD $k a; SREM $k a; EXEC
    MULTI; SET $k 1; DEL $k; EXEC | FLUSHDB | FLUSHALL`,
  'SET $k 1': `${generic}
    SET $k 1 | SET $k 1 KEEPTTL | GETSET $k 1 | MSET $k 1 | SETEX $k 0 1 | PSETEX $k 0 1 | DECRBY $k 0
    INCR $k; DECR $k | INCRBYFLOAT $k 0 | INCRBYFLOAT $k inf | INCRBY $k 9223372036854775807
    SETRANGE $k 0 1 | SETBIT $k 0 0 | SETBIT $k 0 1 | SETBIT $k 99 0 | BITFIELD $k SET u8 0 49
    BITFIELD $k INCRBY u8 0 0 | BITFIELD $k SET u8 8 0 | BITFIELD $k SET u8 0 1 SET u8 0 49
    BITFIELD $k OVERFLOW FAIL INCRBY u2 80 9 | BITOP OR $k $k | FLUSHDB`,
  [`SET $k text EXAT ${future}`]: generic,
  'PFADD $k a':
    'PFADD $k a | PFADD $k b | PFADD $k | PFMERGE $k $k | PFCOUNT $k | PFCOUNT $k $none',
  'PFADD $k a; PFCOUNT $k': 'PFADD $k a | PFCOUNT $k | PFMERGE $k $none | PFMERGE $new $k',
  [`HSET $k a 1 b text; EXPIREAT $k ${future}`]: `${generic}
    HSET $k a 1 | HMSET $k a 1 | HSETNX $k a 2 | HINCRBY $k a 0 | HINCRBY $k b 1 | HINCRBYFLOAT $k a 0
    HINCRBYFLOAT $k b 1 | HSET $k x 1; HDEL $k x | FLUSHALL`,
  'RPUSH $k a': 'RPOPLPUSH $k $k | LMOVE $k $k LEFT LEFT | LTRIM $k 0 0 | SORT $k ALPHA STORE $k',
  'RPUSH $k a b': `LSET $k 0 a | LSET $k 9 a | LTRIM $k 0 -1 | LTRIM $k 0 0 | LREM $k 0 x | LPOP $k 0
    RPOP $k 0 | LINSERT $k BEFORE x y | LMOVE $k $k RIGHT RIGHT | LPUSH $k x; LPOP $k
    RPUSH $k x; RPOP $k | SET $new 1; RPOPLPUSH $k $new | SORT $k STORE $k`,
  'SADD $k a b; SADD $other a': `${generic}
    SADD $k a | SADD $k a b; SADD $k b; SADD $k a | SADD $k a x | SADD $k x a | SPOP $k 0
    SREM $k a; SADD $k a | SADD $k a; SADD $k x; SREM $k x; SADD $k a | SADD $k a; EXPIRE $k 99
    SMOVE $k $k a | SMOVE $k $other x | SMOVE $k $other a | SMOVE $other $k a | SUNIONSTORE $k $k
    MULTI; SADD $k a; SADD $other a; EXEC | EVAL "redis.call('SADD', KEYS[1], 'a')" 1 $k
    EVAL "redis.call('SADD', KEYS[1], 'x') error('failed')" 1 $k`,
  'SADD $k a; WATCH $k; SADD $k a; UNWATCH': 'SADD $k a | SADD $k b | DEL $k; SADD $k a',
  'ZADD $k 1 a inf b': `ZADD $k 1 a | ZADD $k CH 1 a | ZADD $k XX 1 a | ZADD $k NX 2 a | ZADD $k GT 1 a
    ZADD $k LT 2 a | ZADD $k GT 2 a | ZADD $k INCR 0 a | ZADD $k 2 a 1 a | ZADD $k 2 a inf b
    ZINCRBY $k 0 a | ZINCRBY $k 0 x | ZINCRBY $k 1 b | ZINCRBY $k -inf b | ZREM $k x | ZPOPMIN $k 0
    ZPOPMAX $k 0 | ZREMRANGEBYRANK $k 5 9 | ZREMRANGEBYSCORE $k 5 9 | ZREMRANGEBYLEX $k [x [y
    ZUNIONSTORE $k 1 $k | ZRANGESTORE $k $k 0 -1`,
  'GEOADD $k 1 1 a': `GEOADD $k 1 1 a | GEOADD $k 2 2 a | GEOADD $k NX 2 2 a | GEOADD $k XX 1 1 x
    GEORADIUS $k 1 1 9 m | GEORADIUSBYMEMBER $k a 9 m STORE $k | GEORADIUSBYMEMBER $k x 9 m STORE $k`,
  'XGROUP CREATE $k g 0 MKSTREAM': 'XGROUP DESTROY $k g | XADD $k MAXLEN 0 1 f v | XSETID $k 5',
  'XADD $k 1 f v; XADD $k 2 f v; XGROUP CREATE $k g 0; XREADGROUP GROUP g c COUNT 1 STREAMS $k >': `XADD $k 1 f v
    XADD $k 3 f v | XADD $k 3 f v; XDEL $k 3 | XADD $k 3 f v; XACK $k g 1 | XDEL $k 9 | XDEL $k 1
    XTRIM $k MAXLEN 9 | XTRIM $k MINID 1 | XTRIM $k MAXLEN ~ 1 | XTRIM $k MAXLEN 1 | XSETID $k 2
    XSETID $k 9 ENTRIESADDED 9 | XACK $k g 1 | XACK $k g 9 | XGROUP CREATE $k g 0 | XGROUP CREATE $k h 0
    XGROUP SETID $k g 0 | XGROUP DESTROY $k g | XGROUP DESTROY $k h | XGROUP CREATECONSUMER $k g d
    XGROUP DELCONSUMER $k g c | XREADGROUP GROUP g d STREAMS $k > | XREADGROUP GROUP g c STREAMS $k 0
    XREADGROUP GROUP g c NOACK STREAMS $k > | XCLAIM $k g d 0 1 | XCLAIM $k g d 0 9
    XAUTOCLAIM $k g d 0 0 | XREADGROUP GROUP g d STREAMS $k >; XACK $k g 1 2`,
};

/** By setup, the case whose outcome differs. See docs/reference/compatibility.md. */
const knownDifferences: { readonly [setup: string]: string } = {
  // Redis creates or extends the string, but does not report the change.
  'DEL $k': 'BITFIELD $k OVERFLOW FAIL INCRBY u2 0 9',
  'SET $k 1': 'BITFIELD $k OVERFLOW FAIL INCRBY u2 80 9',
  // Redis writes the cardinality into the value.
  'PFADD $k a': 'PFCOUNT $k',
};

function splitCases(text: string): string[] {
  return text.split(/[|\n]/).map((item) => item.trim());
}

let nextTag = 0;

async function isAborted(
  watcher: Redis,
  writer: Redis,
  setup: string,
  writes: string,
): Promise<boolean> {
  const tag = `{${nextTag++}}`;
  const dump = async (): Promise<Buffer> => {
    await writer.set(tag, 1);
    return writer.dumpBuffer(tag);
  };
  const send = async (line: string): Promise<unknown> => {
    const [name, ...words] = splitInline(Buffer.from(line.replaceAll('$', tag))) ?? [];
    const args = await Promise.all(
      words.map((word) => (`${word}` === `${tag}dump` ? dump() : word)),
    );
    return writer.call(String(name), args);
  };
  for (const line of setup.split(';')) await send(line);
  await watcher.watch(`${tag}k`);
  for (const line of writes.split(';')) {
    await send(line).catch((error: Error) => {
      expect(error).to.be.instanceOf(ReplyError);
      expect(error.message, line).to.not.match(/unknown command|wrong number|syntax|^UN/);
    });
  }
  return (await watcher.multi().exists(`${tag}k`).exec()) === null;
}

/** Commands that Redis 7.0 lacks. Each case runs on a hash, a string and a stream. */
const newerCases = `HEXPIRE $k 99 FIELDS 1 a | HPEXPIRE $k 99999 NX FIELDS 1 a | HEXPIREAT $k 1 FIELDS 1 x
  HPEXPIREAT $k 1 FIELDS 1 b | HPERSIST $k FIELDS 1 a | HPERSIST $k FIELDS 1 b | HGETDEL $k FIELDS 1 x
  HGETEX $k FIELDS 1 a | HGETEX $k PERSIST FIELDS 1 b | HSETEX $k FNX FIELDS 1 a 1 | HSETEX $k FIELDS 1 b 1
  MSETEX 1 $k 1 NX | MSETEX 1 $k 1 XX | DELEX $k IFEQ 1 | DELEX $k IFNE 1 | SET $k 1 IFNE 1
  XDELEX $k IDS 1 1 | XDELEX $k ACKED IDS 1 1 | XACKDEL $k g IDS 1 1`;

/** Runs the cases and returns those that abort. Watcher and writer rotate through the servers. */
async function findAborting(
  servers: readonly { readonly port: number }[],
  setup: string,
  text: string,
): Promise<string[]> {
  const clients = [...servers, ...servers].map(({ port }) => new Redis(port, '127.0.0.1'));
  const clientAt = (at: number): Redis => clients[at % clients.length] as Redis;
  const aborting: string[] = [];
  try {
    for (const [at, writes] of splitCases(text).entries())
      if (await isAborted(clientAt(at), clientAt(at + 1), setup, writes)) aborting.push(writes);
  } finally {
    for (const client of clients) client.disconnect();
  }
  return aborting;
}

describeIfInstalled('redis-server', 'WATCH compared with redis-server', () => {
  const redis = useRedis();
  const server = useComparedServer();
  const ring = useRing({ nodes: 3, directives: patient });
  const targets = { 'one node': () => [server()], 'a ring': () => ring().nodes };

  it('has a case for every write command', () => {
    const words = new Set(
      [...Object.values(cases), newerCases].join(' ').toLowerCase().split(/\s/),
    );
    const missing = commandTable
      .filter(({ name, flags }) => flags.includes('write') && !words.has(name))
      .map(({ name }) => name);
    expect(missing.filter((name) => !/^dyn\.|-asking$|^delifeq$/.test(name))).to.deep.equal([]);
  });

  it('leaves a watched list unchanged after an LTRIM that removes nothing', async () => {
    const { client } = ring().node(0);
    await client
      .pipeline()
      .rpush('list', 'a', 'b')
      .watch('list')
      .ltrim('list', 0, -1)
      .unwatch()
      .exec();
    expect(await ring().node(1).client.lrange('list', 0, -1)).to.deep.equal(['a', 'b']);
  });

  for (const [name, servers] of Object.entries(targets)) {
    for (const [setup, text] of Object.entries(cases)) {
      it(`aborts for the same writes on ${name} after ${setup}`, async () => {
        const inRedis = await findAborting([redis()], setup, text);
        const expected = splitCases(text).filter(
          (writes) => inRedis.includes(writes) !== (writes === knownDifferences[setup]),
        );
        expect(await findAborting(servers(), setup, text)).to.deep.equal(expected);
      });
    }
  }
});

describeIfInstalled('redis-8', 'WATCH compared with Redis 8', () => {
  const redis = useReference('redis-8');
  const server = useComparedServer({ reference: 'redis-8' });

  for (const setup of [
    `HSET $k a 1 b 1; HEXPIREAT $k ${future} FIELDS 1 a`,
    'SET $k 1',
    'XADD $k 1 f v; XGROUP CREATE $k g 0',
  ]) {
    it(`aborts for the same writes after ${setup}`, async () => {
      const expected = await findAborting([redis()], setup, newerCases);
      expect(expected).not.to.deep.equal([]);
      expect(await findAborting([server()], setup, newerCases)).to.deep.equal(expected);
    });
  }
});
