/** Compares every hash command with redis-server, including errors and boundary values. */
import * as fc from 'fast-check';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { arbitraryCommand } from './random-commands.ts';

const { raw } = String;

const scenarios = {
  'HSET, HGET, HDEL and related commands': raw`
    HSET h f v
    HSET h f w
    HSET h f x g y g z
    HGET h f
    HGET h g
    HGET h none
    HGET missing f
    HMGET h f none g f
    HMGET missing f g
    HSETNX h f 1
    HSETNX h n 1
    HSETNX new n 1
    HLEN h
    HLEN missing
    HEXISTS h f
    HEXISTS h none
    HEXISTS missing f
    HSTRLEN h f
    HSTRLEN h none
    HSTRLEN missing f
    HMSET h a 1 b 2
    HGETALL h
    HKEYS h
    HVALS h
    HGETALL missing
    HKEYS missing
    HVALS missing
    HDEL h none
    HDEL h f f a
    HDEL missing f
    TYPE h
    HDEL h g n b
    EXISTS h
    HSET h "" "" "\x00\xff\r\n" "\xff\x00"
    HGET h ""
    HGET h "\x00\xff\r\n"
    HSTRLEN h "\x00\xff\r\n"
    HGETALL h`,
  'hash commands with the wrong number of arguments': raw`
    HSET h
    HSET h f
    HSET h f v g
    HMSET h f
    HMSET h f v g
    HSETNX h f
    HGET h
    HGET h f g
    HMGET h
    HGETALL
    HGETALL h f
    HKEYS
    HVALS
    HLEN
    HEXISTS h
    HDEL h
    HSTRLEN h
    HINCRBY h f
    HINCRBYFLOAT h f
    HRANDFIELD
    HSCAN h
    EXISTS h
    SET s v
    HSET s f
    HSET s f v g`,
  'hash commands on keys of the wrong type': raw`
    SET s v
    SADD t x
    HSET s f v
    HSET t f v
    HMSET s f v
    HSETNX s f v
    HGET s f
    HMGET s f
    HGETALL t
    HKEYS s
    HVALS s
    HLEN s
    HEXISTS s f
    HDEL s f
    HSTRLEN s f
    HINCRBY s f 1
    HINCRBY s f x
    HINCRBYFLOAT s f 1
    HINCRBYFLOAT s f x
    HRANDFIELD s
    HRANDFIELD s 1
    HRANDFIELD s x
    HRANDFIELD s 1 x
    HSCAN s 0
    HSCAN s x
    HSCAN s 0 COUNT 0
    HSET h f v
    GET h
    SADD h x
    INCR h
    SET h v NX
    SET h v GET
    SET h v
    GET h`,
  'the TTL of a hash across updates and deletes': raw`
    HSET h f v
    EXPIRE h 100
    HSET h g v
    HDEL h f
    TTL h
    HDEL h g
    HSET h f v
    TTL h
    PEXPIREAT h 1
    HGETALL h
    HSET h g v
    HGETALL h
    DEL h
    HLEN h
    HSET h g v
    FLUSHALL
    HGETALL h
    HSET h f v
    HGETALL h`,
  HINCRBY: raw`
    HINCRBY h n 5
    HINCRBY h n -7
    HINCRBY h n 0
    HINCRBY h n x
    HINCRBY h n 1.5
    HINCRBY h n " 1"
    HINCRBY h n 9223372036854775808
    HSET h n 9223372036854775807 m -9223372036854775808 t text e "" f 1.5 s " 1" z 01
    HINCRBY h n 1
    HINCRBY h n -1
    HINCRBY h m -1
    HINCRBY h m 9223372036854775807
    HINCRBY h t 1
    HINCRBY h e 1
    HINCRBY h f 1
    HINCRBY h s 1
    HINCRBY h z 1
    HINCRBY missing n x
    EXISTS missing
    HGETALL h`,
  HINCRBYFLOAT: raw`
    HINCRBYFLOAT h n 1.5
    HINCRBYFLOAT h n 0.1
    HINCRBYFLOAT h n -1.6
    HINCRBYFLOAT h n 3.0e3
    HINCRBYFLOAT h n 1e-17
    HINCRBYFLOAT h n x
    HINCRBYFLOAT h n inf
    HINCRBYFLOAT h n nan
    HINCRBYFLOAT h n " 1"
    HINCRBYFLOAT h n "1 "
    HINCRBYFLOAT h n ""
    HINCRBYFLOAT h big 1e4000
    HINCRBYFLOAT h big 1e4000
    HSET h t text e "" s " 1" i 10 p "1 "
    HINCRBYFLOAT h t 1
    HINCRBYFLOAT h e 1
    HINCRBYFLOAT h s 1
    HINCRBYFLOAT h p 1
    HINCRBYFLOAT h i 0.25
    HSET h inf inf
    HINCRBYFLOAT h inf 1
    HINCRBYFLOAT missing n x
    EXISTS missing
    @HGETALL h`,
  HRANDFIELD: raw`
    HRANDFIELD missing
    HRANDFIELD missing 3
    HRANDFIELD missing 3 WITHVALUES
    HRANDFIELD missing -3 WITHVALUES
    HSET h f v
    HRANDFIELD h
    HRANDFIELD h 0
    HRANDFIELD h 0 WITHVALUES
    HRANDFIELD h 5
    HRANDFIELD h 5 WITHVALUES
    HRANDFIELD h -3
    HRANDFIELD h -3 withvalues
    HRANDFIELD h x
    HRANDFIELD h 1 x
    HRANDFIELD h 1 WITHVALUES x
    HRANDFIELD h x WITHVALUES
    HRANDFIELD h 9223372036854775807
    HRANDFIELD h 9223372036854775807 WITHVALUES
    HRANDFIELD h 4611686018427387903 WITHVALUES
    HRANDFIELD h 4611686018427387904 WITHVALUES
    HRANDFIELD h -4611686018427387904 WITHVALUES
    HRANDFIELD h -9223372036854775808
    HRANDFIELD h 9223372036854775808
    HSET h g w
    HRANDFIELD h 2
    HRANDFIELD h 9 WITHVALUES`,
  HSCAN: raw`
    HSCAN missing 0
    HSCAN missing x
    HSCAN missing 0 COUNT 0
    HSET h a 1 b 2 c 3 ab 4
    HSCAN h 0
    HSCAN h 0 COUNT 1
    HSCAN h 7
    HSCAN h 0 MATCH a*
    HSCAN h 0 MATCH none
    HSCAN h 0 MATCH a* COUNT 2
    HSCAN h 0 MATCH
    HSCAN h 0 COUNT
    HSCAN h 0 COUNT 0
    HSCAN h 0 COUNT -1
    HSCAN h 0 COUNT x
    HSCAN h 0 FOO
    HSCAN h x
    HSCAN h ""
    HSCAN h 18446744073709551616`,
  'hash commands in transactions and scripts': raw`
    MULTI
    HSET h f 1
    HINCRBY h f 2
    HGETALL h
    HSET h f
    SET h v
    HGET h f
    EXEC
    MULTI
    HSET i f 1 g 2
    HINCRBY i f 2
    HDEL i g
    HGETALL i
    HINCRBY i f x
    DEL i
    HGETALL i
    HSET i n 1
    HGETALL i
    EXEC
    EVAL "redis.call('HSET', KEYS[1], 'a', 1, 'b', 2); return redis.call('HGETALL', KEYS[1])" 1 k
    EVAL "redis.setresp(3); return redis.call('HGETALL', KEYS[1])" 1 k
    EVAL "return redis.call('HGET', KEYS[1], 'none')" 1 k
    EVAL "redis.call('HSET', KEYS[1], 'x', 1); return redis.call('HINCRBY', KEYS[1], 'x', 'y')" 1 k
    HGETALL k
    EVAL "return redis.pcall('HGET', KEYS[1], 'x', 'y')" 1 k`,
};

const key = fc.constantFrom('a', 'b', 'c');
const field = fc.constantFrom('f', 'g', '""', '"\\x00\\xff"', '17');
const value = fc.constantFrom('v', '""', '5', '-3', '2.5', '9223372036854775807', '"\\r\\n"');
const pairs = fc
  .array(fc.tuple(field, value), { minLength: 1, maxLength: 4 })
  .map((all) => all.flat());
const fields = fc.array(field, { minLength: 1, maxLength: 4 });

/** Field order is ignored, because fields reloaded from disk are returned in name order. */
const random = fc.array(
  fc.oneof(
    { arbitrary: arbitraryCommand(['HSET', key, pairs]), weight: 6 },
    arbitraryCommand(['HMSET', key, pairs]),
    arbitraryCommand(['HSETNX', key, field, value]),
    arbitraryCommand([fc.constantFrom('HGET', 'HEXISTS', 'HSTRLEN'), key, field]),
    arbitraryCommand([fc.constantFrom('HMGET', 'HDEL'), key, fields]),
    arbitraryCommand([fc.constantFrom('@HGETALL', '@HKEYS', '@HVALS', 'HLEN'), key]),
    arbitraryCommand(['HINCRBY', key, field, value]),
    arbitraryCommand(['HINCRBYFLOAT', key, field, value]),
    arbitraryCommand(['@HRANDFIELD', key, '100', fc.constantFrom('', 'WITHVALUES')]),
    arbitraryCommand(['@HSCAN', key, '0', fc.constantFrom('', 'MATCH f')]),
    arbitraryCommand([fc.constantFrom('DEL', 'TYPE', 'GET', 'SCARD', 'TTL', 'PERSIST'), key]),
    arbitraryCommand(['EXPIRE', key, '1000']),
    arbitraryCommand(['SET', key, value]),
    arbitraryCommand(['SADD', key, 'x']),
    arbitraryCommand([fc.constantFrom('MULTI', '@EXEC', 'DISCARD')]),
  ),
  { minLength: 1, maxLength: 60, size: 'max' },
);

compareWithRedis('Hashes', { scenarios, random, events: 'An' });
