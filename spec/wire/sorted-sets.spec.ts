/** Compares every sorted set command with redis-server, including errors and boundary values. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { captureKeyEvents } from '../support/key-events.ts';
import { describeIfInstalled, useRedis, useServer } from '../support/server-process.ts';
import { arbitraryCommand } from './random-commands.ts';

const { raw } = String;

/** Returns the lexicographic range commands for every pair of bounds. */
function lexRangeCommands(key: string): readonly string[] {
  const bounds = ['-', '[a', '(b', '[c', '(d', '+'];
  return bounds.flatMap((min) =>
    bounds.flatMap((max) => [
      `ZRANGEBYLEX ${key} ${min} ${max}`,
      `ZREVRANGEBYLEX ${key} ${max} ${min}`,
      `ZLEXCOUNT ${key} ${min} ${max}`,
    ]),
  );
}

const scenarios = {
  'ZADD with its flags': raw`
    ZADD a 1 x
    ZADD a 1 x 2 y 3 "" 4 "\x00\xff"
    ZADD a CH 1 x 5 y 6 z
    ZADD a NX 9 x 9 new
    ZADD a XX 10 x 10 none
    ZADD a XX CH 11 x 10 none
    ZADD a GT 1 x 12 y 1 gt
    ZADD a LT CH 1 x 13 y 1 lt
    ZADD a gt xx ch 20 x 20 none
    ZADD a INCR 5 x
    ZADD a INCR 5 other
    ZADD a NX INCR 5 x
    ZADD a XX INCR 5 none
    ZADD a GT INCR -5 x
    ZADD a LT INCR -5 x
    ZADD a LT INCR 5 x
    ZRANGE a 0 -1 WITHSCORES
    ZADD missing XX 1 x
    EXISTS missing
    ZADD a 1 x 2 x 3 x
    ZSCORE a x
    ZADD a
    ZADD a 1
    ZADD a NX
    ZADD a NX 1
    ZADD a 1 x 2
    ZADD a NX XX 1 x
    ZADD a NX GT 1 x
    ZADD a NX LT 1 x
    ZADD a GT LT 1 x
    ZADD a NX XX
    ZADD a INCR 1 x 2 y
    ZADD a foo 1 x
    ZADD a 1 x foo y
    ZADD a 7 x 1 "" foo y
    ZSCORE a x`,
  'parsing and formatting of scores': raw`
    ZADD a -0 zero 0 nought 0.1 tenth .5 half 1. one +1.5e1 fifteen 0x10 sixteen 0x1p-2 quarter
    ZADD a inf most -inf least INFINITY most2 4e-324 tiny 1e17 long 123456789012345678 longer
    ZADD a 1e16 e16 0.0001 e-4 0.00001 e-5 1e21 e21 1.7976931348623157e308 huge -3.0 three
    ZADD a 1700000000.015625 tie 1700000000123456 micro 1e-200 small 100000000000.015625 tie2
    ZRANGE a 0 -1 WITHSCORES
    ZSCAN a 0
    ZMSCORE a zero none long
    ZADD a nan x
    ZADD a 1e400 x
    ZADD a 1e-400 x
    ZADD a 0x x
    ZADD a " 1" x
    ZADD a "1 " x
    ZADD a "" x
    ZADD a INCR -0 new
    ZINCRBY a -inf most
    ZADD a INCR -inf most
    ZINCRBY a inf tenth
    ZINCRBY a 0.2 half
    ZINCRBY a nx half
    ZINCRBY a incr ch
    ZINCRBY a 1e308 huge
    ZSCORE a half`,
  'ZINCRBY, ZSCORE, ZMSCORE, ZCARD, ZRANK and ZREM': raw`
    ZINCRBY a 2.5 x
    ZINCRBY a -1 x
    ZINCRBY a foo x
    ZINCRBY a 1
    ZADD a 3 y 3 z 1 w
    ZSCORE a x
    ZSCORE a none
    ZSCORE missing x
    ZSCORE a
    ZMSCORE a x none z
    ZMSCORE missing x y
    ZMSCORE a
    ZCARD a
    ZCARD missing
    ZCARD
    ZRANK a w
    ZRANK a z
    ZRANK a none
    ZRANK missing x
    ZREVRANK a w
    ZREVRANK a z
    ZREVRANK a none
    ZRANK a x y
    ZREM a none
    ZREM a w w x
    ZREM missing x
    ZREM a
    EXPIRE a 1000
    ZREM a y
    TTL a
    ZREM a z
    EXISTS a
    ZADD a 1 x
    TTL a`,
  'ZRANGE by rank': raw`
    ZADD a 1 a 2 b 3 c 3 d 5 e
    ZRANGE a 0 -1
    ZRANGE a 1 2 WITHSCORES
    ZRANGE a -2 -1
    ZRANGE a -100 100
    ZRANGE a 3 1
    ZRANGE a 5 9
    ZRANGE a 0 1 REV
    ZRANGE a 1 -2 REV WITHSCORES
    ZRANGE a 0 1 REV REV
    ZRANGE a 0 1 BYSCORE BYSCORE
    ZRANGE a 0 1 WITHSCORES WITHSCORES
    ZREVRANGE a 0 1
    ZREVRANGE a -2 -1 WITHSCORES
    ZREVRANGE a 0 -1 REV
    ZREVRANGE a 9 10
    ZRANGE a 0 9223372036854775807
    ZRANGE a -9223372036854775808 0
    ZRANGE a 0 9223372036854775808
    ZRANGE a x 1
    ZRANGE a 0 1.5
    ZRANGE a 0 1 LIMIT 0 1
    ZRANGE a 0 1 LIMIT 0 -1
    ZRANGE a 0 -1 LIMIT 1 -1
    ZRANGE a 0 -1 LIMIT -1 -1
    ZRANGE a 0 1 LIMIT 0
    ZRANGE a 0 1 LIMIT x 1
    ZRANGE a 0 1 FOO
    ZRANGE a 0
    ZRANGE missing 0 -1
    ZRANGE missing x -1
    ZREVRANGE a 0`,
  'ZRANGE by score': raw`
    ZADD a -inf low 1 a 2 b 3 c 3 d 5 e inf high
    ZRANGE a 1 3 BYSCORE
    ZRANGE a (1 3 BYSCORE WITHSCORES
    ZRANGE a 1 (3 BYSCORE
    ZRANGE a -inf +inf BYSCORE LIMIT 1 2
    ZRANGE a (-inf (inf BYSCORE LIMIT 1 -1
    ZRANGE a 3 1 BYSCORE
    ZRANGE a 3 1 BYSCORE REV
    ZRANGE a +inf -inf BYSCORE REV LIMIT 1 3 WITHSCORES
    ZRANGEBYSCORE a -inf inf
    ZRANGEBYSCORE a 2 3 WITHSCORES LIMIT 1 5
    ZRANGEBYSCORE a 2 3 LIMIT 0 0
    ZRANGEBYSCORE a 2 3 LIMIT -1 5
    ZRANGEBYSCORE a 2 3 LIMIT 0 -7
    ZRANGEBYSCORE a 2 3 LIMIT 7 1
    ZRANGEBYSCORE a (3 (3
    ZRANGEBYSCORE a 3 3
    ZRANGEBYSCORE a 3 3 REV
    ZRANGEBYSCORE a 3 3 BYSCORE
    ZRANGEBYSCORE a "" 3
    ZRANGEBYSCORE a " 1" 3
    ZRANGEBYSCORE a "1 " 3
    ZRANGEBYSCORE a ( 3
    ZRANGEBYSCORE a ((1 3
    ZRANGEBYSCORE a nan 3
    ZRANGEBYSCORE a -1e999 1e999
    ZRANGEBYSCORE a x 3
    ZRANGEBYSCORE a 1
    ZREVRANGEBYSCORE a 5 (1
    ZREVRANGEBYSCORE a 5 1 WITHSCORES LIMIT 1 2
    ZREVRANGEBYSCORE a 1 5
    ZCOUNT a 1 3
    ZCOUNT a (1 (3
    ZCOUNT a -inf +inf
    ZCOUNT a 3 1
    ZCOUNT a x 1
    ZCOUNT missing x 1
    ZCOUNT missing 0 1
    ZCOUNT a 1`,
  'ZRANGE BYLEX': raw`
    ZADD a 0 a 0 b 0 bb 0 c 0 "\xff" 0 ""
    ZRANGE a - + BYLEX
    ZRANGE a [a (c BYLEX
    ZRANGE a (a [c BYLEX LIMIT 1 1
    ZRANGE a [c [a BYLEX REV
    ZRANGE a + (b BYLEX REV LIMIT 1 9
    ZRANGE a + - BYLEX
    ZRANGE a - - BYLEX
    ZRANGE a + + BYLEX
    ZRANGE a [ ( BYLEX
    ZRANGE a [ [ BYLEX
    ZRANGE a - + BYLEX WITHSCORES
    ZRANGE a a c BYLEX
    ZRANGE a "" c BYLEX
    ZRANGE a -x + BYLEX
    ZRANGE a [a [b BYLEX BYSCORE
    ZRANGEBYLEX a [b +
    ZRANGEBYLEX a [b + LIMIT 1 1
    ZRANGEBYLEX a (b + WITHSCORES
    ZRANGEBYLEX a b +
    ZREVRANGEBYLEX a + [b
    ZREVRANGEBYLEX a [b [a LIMIT 0 1
    ZREVRANGEBYLEX a [a [b
    ZLEXCOUNT a - +
    ZLEXCOUNT a [b [c
    ZLEXCOUNT a (b (c
    ZLEXCOUNT a 1 2
    ZLEXCOUNT missing - +`,
  'lexicographic ranges over different scores': `
    ZADD a 1 a 2 b 3 c 4 d
    ZADD b 1 c 2 a 3 d 4 b
    ${lexRangeCommands('a').join('\n')}
    ${lexRangeCommands('b').join('\n')}
    ZREMRANGEBYLEX b [b [d
    ZRANGE b 0 -1`,
  'ZRANGESTORE and ZREMRANGE': raw`
    ZADD a 1 a 2 b 3 c 4 d 5 e 6 f
    ZRANGESTORE b a 1 2
    ZRANGE b 0 -1 WITHSCORES
    ZRANGESTORE b a (2 inf BYSCORE LIMIT 1 2
    ZRANGE b 0 -1 WITHSCORES
    ZRANGESTORE b a 0 1 REV
    ZRANGE b 0 -1 WITHSCORES
    ZRANGESTORE b a 0 1 WITHSCORES
    ZRANGESTORE b a 9 9
    EXISTS b
    SET b string
    ZRANGESTORE b a 0 0
    TYPE b
    ZRANGESTORE b missing 0 0
    EXISTS b
    ZRANGESTORE a a 0 -2
    ZCARD a
    ZRANGESTORE b a 0
    ZREMRANGEBYRANK a 0 0
    ZREMRANGEBYRANK a -1 -1
    ZREMRANGEBYRANK a 5 9
    ZREMRANGEBYRANK a x 9
    ZREMRANGEBYSCORE a (2 3
    ZREMRANGEBYSCORE a x 3
    ZRANGE a 0 -1
    ZREMRANGEBYLEX a [b [b
    ZREMRANGEBYLEX a b [b
    ZREMRANGEBYRANK missing 0 -1
    ZREMRANGEBYRANK a 0 -1
    EXISTS a`,
  'ZPOPMIN, ZPOPMAX and ZMPOP': raw`
    ZADD a 1 a 2 b 3 c 4 d 5 e 6 f 7 g 8 h
    ZPOPMIN a
    ZPOPMAX a
    ZPOPMIN a 2
    ZPOPMAX a 2
    ZPOPMIN a 0
    ZPOPMIN a -1
    ZPOPMIN a x
    ZPOPMIN a 1 2
    ZPOPMIN missing
    ZPOPMAX missing 3
    ZMPOP 1 a MIN
    ZMPOP 2 missing a max COUNT 5
    EXISTS a
    ZMPOP 1 a MIN
    ZADD a 1 a
    ZMPOP 0 a MIN
    ZMPOP x a MIN
    ZMPOP 1 a
    ZMPOP 1 a FOO
    ZMPOP 2 a MIN
    ZMPOP 1 a MIN COUNT
    ZMPOP 1 a MIN COUNT 0
    ZMPOP 1 a MIN COUNT x
    ZMPOP 1 a MIN COUNT 1 COUNT 1
    ZMPOP 1 a MIN FOO 1
    ZPOPMAX a 100
    EXISTS a`,
  'unions, intersections and differences': raw`
    ZADD a 1 x 2 y 3 z
    ZADD b 10 y 20 z 30 w
    SADD s y w v
    ZUNION 2 a b
    ZUNION 2 a b WITHSCORES
    ZUNION 3 a b s WEIGHTS 1 2 0.5 AGGREGATE MAX WITHSCORES
    ZUNION 2 a b AGGREGATE min WITHSCORES
    ZUNION 2 a a WITHSCORES
    ZUNION 1 missing
    ZINTER 2 a b WITHSCORES
    ZINTER 2 a s WITHSCORES
    ZINTER 3 a b s WEIGHTS 1 2 3 WITHSCORES
    ZINTER 2 a missing
    ZINTER 2 a b WEIGHTS inf -inf WITHSCORES
    ZADD endless inf x
    ZADD level 0 x 0 w
    ZUNION 1 level WEIGHTS -1 WITHSCORES
    ZINTER 2 level endless WEIGHTS -1 0 WITHSCORES
    ZUNION 2 level level WEIGHTS -1 1 WITHSCORES
    ZADD bottomless -inf x 1 y
    ZINTER 2 endless bottomless WEIGHTS 1 0 WITHSCORES
    ZINTER 2 endless bottomless WEIGHTS 0 1 WITHSCORES
    ZINTER 2 endless bottomless WEIGHTS 1 0 AGGREGATE MIN WITHSCORES
    ZUNION 2 endless bottomless WEIGHTS 1 0 WITHSCORES
    ZDIFF 2 a b WITHSCORES
    ZDIFF 2 s a WITHSCORES
    ZDIFF 2 a a
    ZDIFF 2 a missing
    ZDIFF 2 missing a
    ZINTERCARD 2 a b
    ZINTERCARD 2 a b LIMIT 1
    ZINTERCARD 2 a b LIMIT 0
    ZINTERCARD 2 a b LIMIT -1
    ZINTERCARD 2 a b LIMIT x
    ZINTERCARD 2 a b LIMIT
    ZINTERCARD 2 a b FOO 1
    ZINTERCARD 0 a
    ZUNIONSTORE d 2 a b WEIGHTS 2 3
    ZRANGE d 0 -1 WITHSCORES
    ZINTERSTORE d 2 a s AGGREGATE SUM
    ZRANGE d 0 -1 WITHSCORES
    ZDIFFSTORE d 2 a b
    ZRANGE d 0 -1 WITHSCORES
    ZINTERSTORE d 2 a missing
    EXISTS d
    ZUNIONSTORE a 2 a b
    ZRANGE a 0 -1 WITHSCORES
    SET t v
    ZUNIONSTORE t 1 s
    ZRANGE t 0 -1 WITHSCORES`,
  'invalid arguments to ZUNION, ZINTER and ZDIFF': raw`
    ZADD a 1 x
    SET t v
    ZUNION 0 a
    ZUNION -1 a
    ZUNION x a
    ZUNION 2 a
    ZUNION 1 a FOO
    ZUNION 1 a WEIGHTS
    ZUNION 1 a WEIGHTS x
    ZUNION 1 a WEIGHTS nan
    ZUNION 1 a WEIGHTS 1 2
    ZUNION 1 a AGGREGATE
    ZUNION 1 a AGGREGATE FOO
    ZUNION 1 a AGGREGATE constructor
    ZUNION 1 a WITHSCORES WITHSCORES
    ZUNION 1 t
    ZUNION 1 t FOO
    ZDIFF 1 a WEIGHTS 1
    ZDIFF 1 a AGGREGATE SUM
    ZDIFF 0 a
    ZINTER 0 a
    ZINTER 1
    ZUNIONSTORE d 1 a WITHSCORES
    ZUNIONSTORE d 0 a
    ZINTERSTORE d 2 a
    ZDIFFSTORE d 1 t
    ZDIFFSTORE d 1
    EXISTS d`,
  'ZRANDMEMBER and ZSCAN': raw`
    ZADD a 1 x
    ZRANDMEMBER a
    ZRANDMEMBER a 1
    ZRANDMEMBER a -3
    ZRANDMEMBER a -2 WITHSCORES
    ZRANDMEMBER a 0
    ZRANDMEMBER missing
    ZRANDMEMBER missing 3
    ZRANDMEMBER missing -3 WITHSCORES
    ZADD a 3 z 2 y
    ZRANDMEMBER a 9
    ZRANDMEMBER a 3 WITHSCORES
    ZRANDMEMBER a x
    ZRANDMEMBER a x WITHSCORES
    ZRANDMEMBER a 1 FOO
    ZRANDMEMBER a 1 WITHSCORES FOO
    ZRANDMEMBER a -9223372036854775808
    ZRANDMEMBER a -9223372036854775807 WITHSCORES
    ZRANDMEMBER a 9223372036854775807 WITHSCORES
    ZRANDMEMBER a 9223372036854775807
    ZSCAN a 0
    ZSCAN a 0 MATCH [xy] COUNT 1
    ZSCAN a 0 MATCH none
    ZSCAN a 0 FOO
    ZSCAN a 0 COUNT 0
    ZSCAN a x
    ZSCAN missing 0 FOO
    ZSCAN missing x`,
  'sorted set commands on keys of the wrong type': raw`
    SET s v
    HSET h f v
    ZADD s 1 x
    ZADD s foo x
    ZADD h 1 x
    ZINCRBY s 1 x
    ZREM s x
    ZSCORE s x
    ZMSCORE h x
    ZCARD s
    ZRANK s x
    ZRANGE s 0 -1
    ZRANGE s x -1
    ZRANGE s 0 -1 FOO
    ZRANGESTORE d s 0 -1
    ZCOUNT s 0 1
    ZCOUNT s x 1
    ZLEXCOUNT s - +
    ZREMRANGEBYRANK s 0 1
    ZREMRANGEBYRANK s x 1
    ZPOPMIN s
    ZPOPMIN s 0
    ZPOPMIN s x
    ZMPOP 1 s MIN
    ZMPOP 2 missing s MIN
    ZRANDMEMBER s
    ZRANDMEMBER s x
    ZSCAN s 0
    ZSCAN s x
    ZADD a 1 x
    GET a
    APPEND a v
    HGET a f
    SADD a v
    SUNION a
    TYPE a
    SET a v
    GET a`,
  'sorted set commands in transactions and scripts': raw`
    MULTI
    ZADD a 1 x 2 y
    ZINCRBY a 5 x
    ZRANGE a 0 -1 WITHSCORES
    ZPOPMIN a 9
    EXISTS a
    ZADD a 7 z
    ZUNIONSTORE b 2 a a
    ZADD b INCR -inf z
    ZADD b INCR inf z
    ZRANGE b 0 -1 WITHSCORES
    EXEC
    EVAL "redis.call('ZADD', KEYS[1], 0.1, 'a', 2, 'b'); return redis.call('ZRANGE', KEYS[1], 0, -1, 'WITHSCORES')" 1 k
    EVAL "return redis.call('ZSCORE', KEYS[1], 'a')" 1 k
    EVAL "redis.setresp(3); return redis.call('ZSCORE', KEYS[1], 'a')" 1 k
    EVAL "redis.setresp(3); return redis.call('ZRANGE', KEYS[1], 0, -1, 'WITHSCORES')" 1 k
    EVAL "return redis.call('ZMPOP', 1, KEYS[1], 'MAX')" 1 k`,
};

const key = fc.constantFrom('a', 'b', 'c');
const member = fc.constantFrom('x', 'y', 'z', 'xx', '""', '"\\xff"', '7');
const score = fc.constantFrom(
  '0',
  '-0',
  '1',
  '2',
  '2.5',
  '-3',
  '0.1',
  'inf',
  '-inf',
  '1e17',
  'foo',
);
const scored = fc.array(fc.tuple(score, member), { minLength: 1, maxLength: 5 });
const flags = fc.array(fc.constantFrom('NX', 'XX', 'GT', 'LT', 'CH', 'INCR'), { maxLength: 3 });
const rank = fc.integer({ min: -8, max: 8 }).map(String);
const scoreBound = fc.constantFrom(
  '-inf',
  'inf',
  '0',
  '(0',
  '1',
  '(1',
  '2.5',
  '(2.5',
  '-3',
  '(inf',
);
const limit = fc.constantFrom('', '', 'LIMIT 0 2', 'LIMIT 1 -1', 'LIMIT 2 1', 'LIMIT -1 3');
const withScores = fc.constantFrom('', 'WITHSCORES');
const keys = fc
  .array(fc.constantFrom('a', 'b', 'c', 's'), { minLength: 1, maxLength: 3 })
  .map((names) => `${names.length} ${names.join(' ')}`);
const weighted = fc
  .array(fc.tuple(fc.constantFrom('a', 'b', 'c', 's'), fc.constantFrom('0', '2', '-1', 'inf')), {
    minLength: 1,
    maxLength: 3,
  })
  .map((pairs) => {
    const [names, weights] = [0, 1].map((at) => pairs.map((pair) => pair[at]).join(' '));
    return `${pairs.length} ${names} WEIGHTS ${weights}`;
  });
const aggregate = fc.constantFrom('', 'AGGREGATE MIN', 'AGGREGATE MAX', 'AGGREGATE SUM');

const random = fc.array(
  fc.oneof(
    {
      arbitrary: arbitraryCommand(['ZADD', key, flags, scored.map((pairs) => pairs.flat())]),
      weight: 5,
    },
    { arbitrary: arbitraryCommand(['ZADD', key, scored.map((pairs) => pairs.flat())]), weight: 5 },
    arbitraryCommand(['ZINCRBY', key, score, member]),
    arbitraryCommand(['ZREM', key, member, member]),
    arbitraryCommand(['ZMSCORE', key, member, member]),
    arbitraryCommand([fc.constantFrom('ZRANK', 'ZREVRANK', 'ZSCORE'), key, member]),
    arbitraryCommand(['ZCARD', key]),
    arbitraryCommand([fc.constantFrom('ZRANGE', 'ZREVRANGE'), key, rank, rank, withScores]),
    arbitraryCommand(['ZRANGE', key, rank, rank, 'REV', withScores]),
    arbitraryCommand([
      ...[fc.constantFrom('ZRANGEBYSCORE', 'ZREVRANGEBYSCORE'), key],
      ...[scoreBound, scoreBound, limit, withScores],
    ]),
    arbitraryCommand(['ZRANGESTORE', key, key, scoreBound, scoreBound, 'BYSCORE', limit]),
    arbitraryCommand(['ZCOUNT', key, scoreBound, scoreBound]),
    arbitraryCommand(['ZREMRANGEBYRANK', key, rank, rank]),
    arbitraryCommand(['ZREMRANGEBYSCORE', key, scoreBound, scoreBound]),
    arbitraryCommand([fc.constantFrom('ZPOPMIN', 'ZPOPMAX'), key, fc.constantFrom('', '2')]),
    arbitraryCommand([
      'ZMPOP 2',
      key,
      key,
      fc.constantFrom('MIN', 'MAX'),
      fc.constantFrom('', 'COUNT 2'),
    ]),
    arbitraryCommand(['ZRANDMEMBER', key, '100', withScores]),
    arbitraryCommand(['ZSCAN', key, '0']),
    arbitraryCommand(['SADD s', member, member]),
    arbitraryCommand([fc.constantFrom('ZUNION', 'ZINTER'), keys, aggregate, withScores]),
    arbitraryCommand([fc.constantFrom('ZUNIONSTORE', 'ZINTERSTORE'), key, weighted, aggregate]),
    arbitraryCommand(['ZDIFF', keys, withScores]),
    arbitraryCommand([fc.constantFrom('ZUNIONSTORE', 'ZINTERSTORE'), key, keys, aggregate]),
    arbitraryCommand(['ZDIFFSTORE', key, keys]),
    arbitraryCommand(['ZINTERCARD', keys, fc.constantFrom('', 'LIMIT 1')]),
    arbitraryCommand([fc.constantFrom('DEL', 'TYPE', 'GET', 'TTL'), key]),
    arbitraryCommand(['SET', key, 'v']),
    arbitraryCommand([fc.constantFrom('MULTI', 'EXEC', 'DISCARD')]),
  ),
  { minLength: 1, maxLength: 60, size: 'max' },
);

compareWithRedis('Sorted sets', { scenarios, random });

const changes = raw`
  ZADD a 1 x 2 y 3 z
  ZADD a 1 x
  ZADD a XX 5 none
  ZADD a INCR 1 x
  ZADD a GT INCR -1 x
  ZINCRBY a 1 x
  ZINCRBY a 0 x
  ZREM a none
  ZREM a x
  ZPOPMIN a
  ZPOPMAX a
  ZPOPMIN a
  ZADD a 1 x 2 y 3 z 4 v 5 w
  ZMPOP 1 a MAX
  ZREMRANGEBYRANK a 0 0
  ZREMRANGEBYRANK a 8 9
  ZREMRANGEBYSCORE a 2 2
  ZREMRANGEBYLEX a - +
  ZADD a 1 x 2 y
  ZRANGESTORE b a 0 -1
  ZRANGESTORE b a 8 9
  ZRANGESTORE b a 8 9
  ZUNIONSTORE b 1 a
  ZINTERSTORE b 1 a
  ZDIFFSTORE b 1 a
  ZDIFFSTORE b 2 a a
  GEOADD g 1 1 x 2 2 y
  GEOADD g 1 1 x
  GEORADIUS g 1 1 1 km STORE d
  GEOSEARCHSTORE d g FROMLONLAT 1 1 BYRADIUS 1 km
  GEOSEARCHSTORE d g FROMLONLAT 5 5 BYRADIUS 1 km
  GEORADIUS g 5 5 1 km STORE d`;

describeIfInstalled('redis-server', 'Sorted set keyspace notifications', () => {
  const server = useServer();
  const redis = useRedis();

  it('match redis-server for sorted set and geo write commands', async () => {
    const theirs = await captureKeyEvents(redis().port, changes);
    expect(await captureKeyEvents(server().port, changes)).to.deep.equal(theirs);
  });
});
