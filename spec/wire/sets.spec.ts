/** Compares every set command with redis-server, including errors and boundary values. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { useServer } from '../support/server-process.ts';
import { transcribe } from '../support/transcript.ts';
import { arbitraryCommand } from './random-commands.ts';

const { raw } = String;

const scenarios = {
  'SADD, SREM, SCARD and membership': raw`
    SADD a x
    SADD a x
    SADD a x y y "" "\x00\xff"
    SCARD a
    SCARD missing
    SISMEMBER a x
    SISMEMBER a "\x00\xff"
    SISMEMBER a none
    SISMEMBER missing x
    SMISMEMBER a x none y x
    SMISMEMBER missing x y
    @SMEMBERS a
    SMEMBERS missing
    SREM a none
    SREM a x x none
    SREM missing x
    TYPE a
    SREM a y "" "\x00\xff"
    EXISTS a
    TYPE a
    SADD a
    SADD
    SREM a
    SCARD
    SCARD a b
    SISMEMBER a
    SISMEMBER a b c
    SMISMEMBER a
    SMEMBERS
    SMEMBERS a b`,
  'integer members are returned in numeric order': raw`
    SADD a 10 9 -1 -10 0 100 9223372036854775807 -9223372036854775808 -9223372036854775807 99
    SMEMBERS a
    SRANDMEMBER a 100
    SSCAN a 0
    SSCAN a 7 COUNT 1
    SSCAN a 0 MATCH 9*
    SADD b 9 10 3
    SUNION a b
    SUNION b missing a
    SINTER a b
    SDIFF a b
    SADD wide 1 2 3 4 5 6 7 8 9
    SADD one 2
    SADD most 3 4 5 6
    SDIFF wide one most missing
    SUNIONSTORE c a b
    SMEMBERS c
    SPOP c 100
    EXISTS c
    SADD b 01
    @SMEMBERS b
    SADD d 9223372036854775808 1
    @SMEMBERS d
    SADD e -0 1
    @SMEMBERS e`,
  'set commands on keys of the wrong type': raw`
    SET s v
    HSET h f v
    SADD a x
    SADD s x
    SADD h x
    SREM s x
    SISMEMBER s x
    SMISMEMBER s x
    SMEMBERS s
    SCARD h
    SPOP s
    SPOP s 1
    SPOP s 0
    SPOP s -1
    SRANDMEMBER s
    SRANDMEMBER s 1
    SSCAN s 0
    SSCAN s x
    SSCAN s 0 COUNT 0
    SINTER a s
    SINTER missing s
    SINTER s missing
    SUNION a h
    SDIFF missing s
    SDIFF a s
    SINTERCARD 2 missing s
    SINTERSTORE a missing s
    SUNIONSTORE a a s
    SDIFFSTORE a s a
    SINTERSTORE s a a
    TYPE s
    SMOVE missing s x
    SMOVE a s x
    SMOVE a s none
    SMOVE h a x
    GET a
    HGET a x
    APPEND a x
    SMEMBERS a`,
  'SPOP and SRANDMEMBER': raw`
    SPOP missing
    SPOP missing 1
    SPOP missing 0
    SRANDMEMBER missing
    SRANDMEMBER missing 3
    SRANDMEMBER missing -3
    SADD a x
    SRANDMEMBER a
    SRANDMEMBER a 0
    SRANDMEMBER a 1
    SRANDMEMBER a -3
    SRANDMEMBER a 9223372036854775807
    SRANDMEMBER a -9223372036854775808
    SRANDMEMBER a x
    SRANDMEMBER a 1 1
    SPOP a 0
    SPOP a -1
    SPOP a x
    SPOP a 1 1
    SPOP a 9223372036854775808
    SPOP a
    EXISTS a
    SADD a 1 2 3
    EXPIRE a 100
    SPOP a 3
    TTL a
    SADD a 1
    TTL a
    SPOP a 9223372036854775807
    SPOP a
    SPOP
    SRANDMEMBER`,
  SMOVE: raw`
    SADD a 1 2 3
    SADD b 3
    SMOVE a b 1
    SMOVE a b 1
    SMOVE a b 3
    SMOVE a a 2
    SMOVE a a 9
    SMEMBERS a
    SMEMBERS b
    EXPIRE a 100
    SMOVE a c 2
    EXISTS a
    SMEMBERS c
    TTL c
    SMOVE c
    SMOVE c b`,
  'SINTER, SUNION and SDIFF': raw`
    SADD a 1 2 3 4
    SADD b 3 4 5
    SADD c 4 x
    SINTER a
    SINTER a b
    SINTER a b c
    SINTER a missing
    SINTER a a
    SUNION a b
    @SUNION a b c
    SUNION missing
    SDIFF a b
    SDIFF a b c
    SDIFF a missing
    SDIFF missing a
    SDIFF a a
    SDIFF c a
    SINTER
    SUNION
    SDIFF
    SINTERCARD 2 a b
    SINTERCARD 2 a b LIMIT 1
    SINTERCARD 2 a b limit 0
    SINTERCARD 2 a b LIMIT 9
    SINTERCARD 1 a LIMIT 3 LIMIT 2
    SINTERCARD 2 a missing
    SINTERCARD 0 a
    SINTERCARD -1 a
    SINTERCARD x a
    SINTERCARD 2 a
    SINTERCARD 1 a b
    SINTERCARD 1 a LIMIT
    SINTERCARD 1 a LIMIT -1
    SINTERCARD 1 a LIMIT x
    SINTERCARD 1`,
  'SINTERSTORE, SUNIONSTORE and SDIFFSTORE': raw`
    SADD a 1 2 3 4
    SADD b 3 4 5
    SINTERSTORE d a b
    SMEMBERS d
    EXPIRE d 100
    SUNIONSTORE d a b
    SMEMBERS d
    TTL d
    SDIFFSTORE d a b
    SMEMBERS d
    SDIFFSTORE d a a
    EXISTS d
    SINTERSTORE d a missing
    EXISTS d
    SET s v
    SUNIONSTORE s a
    TYPE s
    HSET h f v
    SUNIONSTORE h missing
    EXISTS h
    SUNIONSTORE a a b
    SMEMBERS a
    SDIFFSTORE a a b
    SMEMBERS a
    SINTERSTORE a a a
    SMEMBERS a
    SINTERSTORE a
    SUNIONSTORE a
    SDIFFSTORE a`,
  SSCAN: raw`
    SSCAN missing 0
    SSCAN missing x
    SSCAN missing 0 COUNT 0
    SSCAN missing 0 FOO
    SADD a 1 2 3
    SSCAN a 0
    SSCAN a 0 COUNT 1
    SSCAN a 0 MATCH [12]
    SSCAN a 0 MATCH none
    SSCAN a 0 MATCH
    SSCAN a 0 COUNT
    SSCAN a 0 COUNT 0
    SSCAN a 0 COUNT x
    SSCAN a 0 FOO
    SSCAN a x
    SSCAN a ""
    SSCAN a 1.5
    SSCAN a 18446744073709551615
    SSCAN a 18446744073709551616
    SSCAN a
    SADD b x y z
    @SSCAN b 0
    @SSCAN b 0 MATCH [xy] COUNT 100`,
  'set commands in transactions and scripts': raw`
    MULTI
    SADD a 1 2
    SADD a 2 3
    SMEMBERS a
    SPOP a 9
    EXISTS a
    SADD a 7
    SINTERSTORE b a a
    SMOVE a b 7
    SET s x
    SADD s 1
    SMEMBERS b
    EXEC
    EVAL "redis.call('SADD', KEYS[1], 3, 1, 2); return redis.call('SMEMBERS', KEYS[1])" 1 k
    EVAL "return redis.call('SPOP', KEYS[1], 5)" 1 k
    EVAL "return redis.call('SISMEMBER', KEYS[1], 1)" 1 k
    EVAL "redis.setresp(3); redis.call('SADD', KEYS[1], 3, 1); return redis.call('SMEMBERS', KEYS[1])" 1 k
    WATCH b
    SADD b 9
    MULTI
    SCARD b
    EXEC
    WATCH b
    SADD b 9
    SREM b none
    MULTI
    SCARD b
    EXEC`,
};

const key = fc.constantFrom('a', 'b', 'c', 'd');
const member = fc.constantFrom('1', '2', '3', '-4', '50', '600');
const members = fc.array(member, { minLength: 1, maxLength: 4 });
const keys = fc.array(key, { minLength: 1, maxLength: 3 });

/** Uses only integer members, because Redis returns other sets in an unspecified order. */
const random = fc.array(
  fc.oneof(
    { arbitrary: arbitraryCommand(['SADD', key, members]), weight: 6 },
    arbitraryCommand(['SREM', key, members]),
    arbitraryCommand(['SMOVE', key, key, member]),
    arbitraryCommand(['SMEMBERS', key]),
    arbitraryCommand(['SCARD', key]),
    arbitraryCommand(['SMISMEMBER', key, members]),
    arbitraryCommand(['SPOP', key, '100']),
    arbitraryCommand(['SRANDMEMBER', key, '100']),
    arbitraryCommand(['SSCAN', key, '0']),
    arbitraryCommand([fc.constantFrom('SINTER', 'SUNION', 'SDIFF'), keys]),
    arbitraryCommand([fc.constantFrom('SINTERSTORE', 'SUNIONSTORE', 'SDIFFSTORE'), key, keys]),
    arbitraryCommand(['SINTERCARD 2', key, key, fc.constantFrom('', 'LIMIT 1')]),
    arbitraryCommand([fc.constantFrom('DEL', 'TYPE', 'GET', 'HLEN', 'TTL'), key]),
    arbitraryCommand(['EXPIRE', key, '1000']),
    arbitraryCommand(['SET', key, 'v']),
    arbitraryCommand(['HSET', key, 'f v']),
    arbitraryCommand([fc.constantFrom('MULTI', 'EXEC', 'DISCARD')]),
  ),
  { minLength: 1, maxLength: 60, size: 'max' },
);

compareWithRedis('Sets', { scenarios, random, events: 'An' });

describe('Random sampling with a negative count', () => {
  const server = useServer();

  for (const [fill, pick] of [
    ['SADD a x', 'SRANDMEMBER a -2000001'],
    ['HSET b x 1', 'HRANDFIELD b -2000001 WITHVALUES'],
    ['ZADD c 1 x', 'ZRANDMEMBER c -2000001 WITHSCORES'],
  ]) {
    it(`rejects a request for more than two million elements: ${pick}`, async () => {
      const replies = await transcribe(server().port, 2, `${fill}\n${pick}`);
      expect(replies.at(-1)).to.contain('at most 2000000 elements can be returned at once');
    });
  }
});
