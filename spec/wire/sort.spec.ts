/** Compares SORT and SORT_RO with redis-server. */
import * as fc from 'fast-check';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { arbitraryCommand } from './random-commands.ts';

const { raw } = String;

const scenarios = {
  'sorting lists, sets and sorted sets': raw`
    RPUSH l 3 1 2 10 -5 1.5 1e1 " 4" 0x10
    SORT l
    SORT l DESC
    SORT l ALPHA
    SORT l ALPHA DESC ASC
    SORT l LIMIT 1 2
    SORT l LIMIT -1 2
    SORT l LIMIT 2 -1
    SORT l LIMIT 100 5
    SORT l LIMIT 0 0
    SORT l BY nosort
    SORT l BY nosort BY w_*
    SORT l BY nosort DESC LIMIT 1 3
    SORT l BY nosort LIMIT 1 2
    SORT l BY nosort LIMIT 1 0
    SORT l BY nosort LIMIT -1 -1
    SORT l BY nosort DESC LIMIT 2 -1
    SORT l BY nosort DESC LIMIT 2 99
    SORT l BY nosort DESC LIMIT 99 1
    SORT l BY nosort GET #
    SADD s 3 1 2 10
    SORT s
    SORT s BY nosort
    SORT s BY nosort STORE d
    LRANGE d 0 -1
    ZADD z 3 a 1 c 2 b
    SORT z ALPHA
    SORT z BY nosort
    SORT z BY nosort DESC
    SORT z BY nosort DESC LIMIT 0 1
    SORT z
    SORT missing
    SORT missing STORE d
    EXISTS d
    SORT_RO l LIMIT 0 3 DESC
    SORT_RO l STORE d
    EVAL "return redis.call('sort', KEYS[1], 'by', 'nosort')" 1 s`,
  'SORT with BY and GET patterns': raw`
    RPUSH l 1 2 3 4
    MSET w_1 30 w_2 10 w_3 20 n_1 one n_2 two n_3 three
    SORT l BY w_*
    SORT l BY w_* DESC GET # GET n_* GET missing_*
    SORT l BY w_* ALPHA
    SORT l BY w_* ALPHA DESC LIMIT 0 2
    SORT l BY n_*
    HSET h_1 age 5 name a
    HSET h_2 age 1 name b
    HSET h_3 age 3
    SORT l BY h_*->age GET h_*->name GET h_*->
    SORT l BY h_*->none
    SORT l GET constant GET *
    SORT l GET w_*->x
    SORT l GET h_*
    SORT l BY w_* GET n_* STORE d
    LRANGE d 0 -1
    TYPE d
    SORT l BY w_* STORE l
    LRANGE l 0 -1
    SET d x EX 100
    SORT l STORE d
    TTL d
    MULTI
    SORT l BY w_* GET n_*
    SET w_4 1
    SORT l BY w_* DESC STORE e
    LRANGE e 0 -1
    EXEC`,
  mistakes: raw`
    SET str v
    HSET h a 1
    RPUSH l a b
    SORT l
    SORT str
    SORT h
    SORT l ALPHA LIMIT 1
    SORT l LIMIT x 1
    SORT l LIMIT 0 x
    SORT l NONSENSE
    SORT l BY
    SORT l GET
    SORT l STORE
    SORT
    RPUSH e ""
    SORT e
    RPUSH n nan
    SORT n
    RPUSH s "1 "
    SORT s`,
};

const element = fc.oneof(fc.nat(30).map(String), fc.constantFrom('a', 'b', '""', '-1.5'));
const key = fc.constantFrom('l', 's', 'z');
const limit = arbitraryCommand([
  'LIMIT',
  fc.integer({ min: -2, max: 8 }).map(String),
  fc.integer({ min: -1, max: 6 }).map(String),
]);
const option = fc.oneof(
  limit,
  fc.constantFrom('DESC', 'ASC', 'GET #', 'GET w_*', 'GET h_*->a', 'STORE d'),
);
/** ALPHA is not combined with BY, because elements without a weight then have no defined order. */
const by = fc.constantFrom('', 'ALPHA', 'BY w_*', 'BY h_*->a');
const random = fc.array(
  fc.oneof(
    arbitraryCommand(['RPUSH l', fc.array(element, { minLength: 1, maxLength: 6 })]),
    arbitraryCommand(['SADD s', fc.array(element, { minLength: 1, maxLength: 6 })]),
    arbitraryCommand(['ZADD z', fc.nat(9).map(String), element]),
    arbitraryCommand(['SET', element.map((name) => `w_${name}`), fc.nat(9).map(String)]),
    arbitraryCommand(['HSET', element.map((name) => `h_${name}`), 'a', fc.nat(9).map(String)]),
    arbitraryCommand(['SORT', key, by, fc.array(option, { maxLength: 4 })]),
    fc.constant('LRANGE d 0 -1'),
  ),
  { minLength: 1, maxLength: 40, size: 'max' },
);

compareWithRedis('SORT', { scenarios, random });
