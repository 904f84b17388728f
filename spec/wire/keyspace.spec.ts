/** Tests the generic key commands on every data type. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { RawClient } from '../support/raw-client.ts';
import { until } from '../support/ring-process.ts';
import { useServer } from '../support/server-process.ts';
import { arbitraryCommand } from './random-commands.ts';

const { raw } = String;

const scenarios = {
  'RENAME, RENAMENX, COPY and MOVE preserve hash fields and the TTL': raw`
    HSET h a 1 b 2 c 3
    EXPIRE h 1000
    RENAME h g
    HGETALL g
    TTL g
    EXISTS h
    HSET h new 1
    RENAMENX g h
    RENAMENX g f
    HGETALL f
    TTL f
    COPY f h
    COPY f h REPLACE
    HGETALL h
    HGETALL f
    TTL h
    HSET h d 4
    HDEL h a
    HGETALL f
    SET s v
    RENAME f s
    TYPE s
    HLEN s
    COPY s s
    RENAME s s
    HLEN s
    RENAMENX s s
    MOVE s 1
    EXISTS s
    SELECT 1
    HGETALL s
    TTL s
    HSET t x y
    MOVE s 0
    MOVE t 0
    SELECT 0
    HSET t2 x z
    COPY t2 t DB 1
    COPY t2 t DB 1
    COPY t2 t DB 1 REPLACE
    SELECT 1
    HGETALL t
    DBSIZE
    FLUSHDB
    SELECT 0
    SET str v
    RENAME str t2
    TYPE t2
    GET t2
    HSET t2 a b`,
  'RENAME, COPY and MOVE on lists and sets': raw`
    RPUSH l a b c 1
    SADD s 3 1 2
    SADD t x
    EXPIRE l 1000
    RENAME l k
    LRANGE k 0 -1
    TTL k
    LPUSH k z
    RPUSH k z
    COPY k l
    LRANGE l 0 -1
    LINSERT l BEFORE b m
    LRANGE k 0 -1
    LRANGE l 0 -1
    COPY s k
    COPY s k REPLACE
    SMEMBERS k
    MOVE t 3
    SELECT 3
    SMEMBERS t
    FLUSHDB
    SELECT 0
    OBJECT ENCODING s
    OBJECT ENCODING l
    SADD s x
    OBJECT ENCODING s
    TYPE s
    TYPE l
    SCAN 0 TYPE list
    WATCH l
    b: LPOP l
    MULTI
    PING
    EXEC`,
  'string commands reject other types without modifying them': raw`
    HSET h a 1
    GETDEL h
    GETEX h
    GETEX h EX 100
    GETEX h PERSIST
    EXPIRE h 1000
    GETEX h PERSIST
    TTL h
    GET h
    GETSET h v
    SET h v GET
    SET h v NX
    SETNX h v
    SETRANGE h 1 x
    APPEND h x
    INCR h
    SETBIT h 1 1
    STRLEN h
    BITCOUNT h
    GETRANGE h 0 1
    LCS h h
    MGET h missing h
    MSETNX h v other w
    EXISTS other
    HGETALL h
    MSET h v
    GET h
    HSET g a 1
    SET g v XX
    GET g`,
  'TTLs on collections': raw`
    HSET h a 1
    TTL h
    EXPIRE h 1000 XX
    EXPIRE h 1000 NX
    EXPIRE h 500 GT
    EXPIRE h 500 LT
    TTL h
    HSET h b 2
    TTL h
    PERSIST h
    PERSIST h
    TTL h
    PEXPIREAT h 33177117420001
    PEXPIRETIME h
    EXPIRETIME h
    EXPIRE h -1
    EXISTS h
    HGETALL h
    HSET h a 1
    TTL h
    PEXPIRE h 1
    sleep 20
    EXISTS h
    HGETALL h
    HSET h b 1
    HGETALL h
    TTL h`,
  'OBJECT and MEMORY USAGE on collections': raw`
    HSET h a 1
    OBJECT ENCODING h
    OBJECT REFCOUNT h
    OBJECT IDLETIME h
    OBJECT FREQ h
    HSET h b xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
    OBJECT ENCODING h
    HSET h b xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
    OBJECT ENCODING h
    CONFIG SET hash-max-ziplist-entries 1
    HSET g a 1
    OBJECT ENCODING g
    HSET g b 1
    OBJECT ENCODING g
    CONFIG SET hash-max-listpack-entries 512
    ?MEMORY USAGE g
    MEMORY USAGE g SAMPLES -1
    MEMORY USAGE g SAMPLES
    ?MEMORY USAGE g SAMPLES 0
    MEMORY USAGE missing`,
  'SCAN and TYPE': raw`
    HSET h a 1
    SET s v
    TYPE h
    TYPE s
    TYPE missing
    SCAN 0 TYPE hash
    SCAN 0 TYPE STRING
    SCAN 0 TYPE zset
    SCAN 0 TYPE nonsense
    @SCAN 0 COUNT 100
    SCAN 0 TYPE hash MATCH x*
    MULTI
    HSET i a 1
    DEL h
    SCAN 0 TYPE hash COUNT 100
    TYPE h
    EXEC
    @KEYS *
    EVAL "return redis.call('scan', 0, 'type', 'hash')" 0`,
  'SCAN TYPE sees type changes made in the same transaction': raw`
    HSET one f 1
    SET two 1
    MULTI
    DEL one
    ZADD one 1 a
    SCAN 0 TYPE zset COUNT 100
    SCAN 0 TYPE hash COUNT 100
    RENAME one two
    SCAN 0 TYPE zset COUNT 100
    SCAN 0 TYPE string COUNT 100
    EXEC
    EVAL "redis.call('del', 'two') redis.call('set', 'two', 1) return redis.call('scan', 0, 'type', 'string')" 0`,
  'WATCH detects changes to hash fields': raw`
    HSET h a 1
    WATCH h
    b: HSET h a 2
    MULTI
    HSET h a 3
    EXEC
    HGET h a
    WATCH h
    MULTI
    HSET h a 4
    EXEC
    WATCH h
    b: HDEL h none
    MULTI
    HSET h a 5
    EXEC
    WATCH h
    b: HSET h z 1
    b: HDEL h z
    MULTI
    HSET h a 6
    EXEC
    HGETALL h
    WATCH h
    b: EXPIRE h 1000
    MULTI
    PING
    EXEC
    WATCH g
    b: HSET g a 1
    MULTI
    PING
    EXEC
    SELECT 1
    HSET d a 1
    WATCH d
    SELECT 0
    b: SELECT 1
    b: HSET d a 2
    MULTI
    PING
    EXEC`,
  'key commands inside MULTI and scripts': raw`
    HSET h a 1 b 2
    MULTI
    RENAME h g
    HSET g c 3
    COPY g f
    DEL g
    HGETALL f
    GETDEL f
    OBJECT ENCODING f
    TYPE f
    EXEC
    HGETALL f
    EVAL "redis.call('rename', KEYS[1], KEYS[2]); redis.call('hset', KEYS[2], 'x', 'y'); return redis.call('hgetall', KEYS[2])" 2 f g
    HGETALL f
    EVAL "redis.call('copy', KEYS[1], KEYS[2]); return redis.error_reply('no')" 2 g f
    HLEN f
    MULTI
    EVAL "redis.call('hset', KEYS[1], 'kept', 1); return redis.error_reply('no')" 1 f
    EVAL "redis.call('hset', KEYS[1], 'too', 1); redis.call('incr', KEYS[1])" 1 f
    HINCRBY f x 1
    EXEC
    HGETALL f`,
};

const key = fc.constantFrom('a', 'b', 'c');
const word = fc.constantFrom('x', 'y', '1', '22', 'long'.repeat(20));
const words = fc.array(word, { minLength: 1, maxLength: 4 });
const option = fc.constantFrom('', 'REPLACE', 'DB 1', 'DB 1 REPLACE');
const expiry = fc.constantFrom('1000', '-1', '2000 NX', '2000 XX');

/** Random commands that keep changing the types of a few keys and read their full contents. */
const random = fc.array(
  fc.oneof(
    arbitraryCommand(['SET', key, word]),
    arbitraryCommand(['APPEND', key, word]),
    arbitraryCommand(['HSET', key, word, word]),
    arbitraryCommand(['HDEL', key, words]),
    arbitraryCommand(['@HGETALL', key]),
    arbitraryCommand(['SADD', key, words]),
    arbitraryCommand(['SREM', key, words]),
    arbitraryCommand(['@SMEMBERS', key]),
    arbitraryCommand(['RPUSH', key, words]),
    arbitraryCommand(['LPOP', key, fc.constantFrom('', '2')]),
    arbitraryCommand(['LRANGE', key, '0 -1']),
    arbitraryCommand(['ZADD', key, fc.nat(9).map(String), word]),
    arbitraryCommand(['ZREM', key, words]),
    arbitraryCommand(['ZRANGE', key, '0 -1 WITHSCORES']),
    arbitraryCommand(['XADD', key, fc.nat(30).map((at) => `${at}-1`), word, word]),
    arbitraryCommand(['XRANGE', key, '- +']),
    arbitraryCommand(['RENAME', key, key]),
    arbitraryCommand(['RENAMENX', key, key]),
    arbitraryCommand(['COPY', key, key, option]),
    arbitraryCommand(['MOVE', key, fc.constantFrom('0', '1')]),
    arbitraryCommand(['SELECT', fc.constantFrom('0', '0', '1')]),
    arbitraryCommand(['DEL', key]),
    arbitraryCommand(['TYPE', key]),
    arbitraryCommand(['EXPIRE', key, expiry]),
    arbitraryCommand(['PERSIST', key]),
    arbitraryCommand(['GETDEL', key]),
    arbitraryCommand(['MGET', key, key]),
    arbitraryCommand(['SORT', key, 'ALPHA', fc.constantFrom('', 'STORE a')]),
    fc.constantFrom('DBSIZE', 'MULTI', 'EXEC', 'DISCARD', 'UNWATCH', 'FLUSHDB'),
    arbitraryCommand(['WATCH', key]),
    arbitraryCommand([
      fc.constantFrom('b: HSET', 'b: SADD', 'b: DEL'),
      key,
      fc.constantFrom('', 'x y'),
    ]),
  ),
  { minLength: 1, maxLength: 60, size: 'max' },
);

compareWithRedis('the keyspace', { scenarios, random });

describe('a client blocked in BLPOP', () => {
  const server = useServer();
  const cases: { readonly [title: string]: readonly string[] } = {
    RENAME: ['RENAME source k'],
    COPY: ['COPY source k'],
    MOVE: ['SELECT 1', 'RPUSH k x', 'MOVE k 0', 'SELECT 0'],
    'SORT and STORE': ['SORT source ALPHA STORE k'],
    'a transaction': ['MULTI', 'DEL k', 'RENAME source k', 'EXEC'],
  };
  for (const [title, requests] of Object.entries(cases)) {
    it(`is woken when the list is created by ${title}`, async () => {
      const [writer, reader] = await Promise.all(
        [1, 2].map(() => RawClient.connect(server().port)),
      );
      if (writer === undefined || reader === undefined) throw new Error('not connected');
      await writer.command('FLUSHALL');
      await writer.command('RPUSH', 'source', 'x');
      const popped = reader.command('BLPOP', 'k', '30');
      await until('the client is blocked', async () =>
        /blocked_clients:1/.test(String(await writer.command('INFO', 'clients'))),
      );
      for (const request of requests) await writer.command(...request.split(' '));
      expect(await popped).to.deep.equal(['k', 'x']);
      await Promise.all([writer.close(), reader.close()]);
    });
  }
});
