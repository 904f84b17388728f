/** Strings that are long enough for segments, compared with redis-server. */

import * as fc from 'fast-check';
import { compareWithRedis } from '../support/compare-with-redis.ts';

/** Offsets around the size at which a string is split, and around the ends of its segments. */
const offset = fc.oneof(
  fc.nat(80_000),
  fc
    .tuple(fc.constantFrom(0, 4096, 65_536, 69_632), fc.nat(6))
    .map(([at, by]) => Math.max(0, at + by - 3)),
);
const index = fc.oneof(
  offset,
  offset.map((at) => -1 - at),
);
const bitOffset = fc.tuple(offset, fc.nat(7)).map(([byte, bit]) => 8 * byte + bit);
const key = fc.constantFrom('a', 'b');
const text = fc.constantFrom('""', 'x', 'abcdefgh', '"\\xff\\x00\\x80"', 'y'.repeat(9000));
const bit = fc.nat(1);
const field = fc.constantFrom('u1', 'i13', 'u32', 'i64');
const unit = fc.constantFrom('BYTE', 'BIT');
const line = (...parts: (string | fc.Arbitrary<unknown>)[]) =>
  fc
    .tuple(...parts.map((part) => (typeof part === 'string' ? fc.constant(part) : part)))
    .map((words) => words.join(' '));

const command = fc.oneof(
  { weight: 4, arbitrary: line('SETRANGE', key, offset, text) },
  line('APPEND', key, text),
  line('SETBIT', key, bitOffset, bit),
  line('BITFIELD', key, 'INCRBY', field, bitOffset, '77', 'GET', field, bitOffset),
  line('BITFIELD_RO', key, 'GET', field, bitOffset),
  line('GETBIT', key, bitOffset),
  line('GETRANGE', key, index, index),
  line('BITCOUNT', key, index, index, unit),
  line('BITPOS', key, bit, index),
  line('BITOP', fc.constantFrom('AND', 'XOR'), key, key, key),
  line(fc.constantFrom('STRLEN', 'GET', 'GETDEL', 'BITCOUNT', 'TYPE'), key),
  line(fc.constantFrom('COPY a b REPLACE', 'RENAME b a', 'MGET a b')),
);

const scenarios = {
  'every command takes it for a string': `
    SETRANGE a 70000 tail
    SETRANGE a 0 head
    TYPE a
    OBJECT ENCODING a
    OBJECT REFCOUNT a
    EXISTS a
    STRLEN a
    GET a
    MGET a missing a
    SET a x NX
    SET a x NX GET
    SETNX a x
    MSETNX a x c y
    GETEX a EX 1000
    TTL a
    APPEND a more
    APPEND a ""
    TTL a
    GETEX a PERSIST
    INCR a
    INCRBYFLOAT a 1
    HSET a f v
    LPUSH a v
    SORT a
    SUNION a
    ZUNION 1 a
    PFADD a v
    SCAN 0 TYPE string COUNT 1000
    RPUSH l a
    SORT l BY nosort GET *
    SET s head
    LCS a s LEN
    EVAL "return #redis.call('GET', KEYS[1])" 1 a
    GETSET a short
    GET a`,
  'replacing or deleting it leaves nothing of it': `
    SETRANGE a 70000 first
    SETRANGE a 10 first
    SET a second
    SETRANGE a 80000 second
    GET a
    DEL a
    SETBIT a 700000 1
    BITCOUNT a
    PEXPIRE a 0
    STRLEN a
    SETRANGE a 66000 third
    GET a
    TTL a
    SET a fourth KEEPTTL GET
    DBSIZE`,
  'splitting keeps the value and its expiry': `
    SET a ${'0123456789'.repeat(7000)} EX 1000
    APPEND a end
    TTL a
    GET a
    SET b ${'0123456789'.repeat(7000)}
    EXPIRE b 1000
    EXPIRE b 2000
    EXPIRE b 3000 NX
    TTL b
    GET b
    RENAME b c
    TTL c
    MOVE c 1
    SELECT 1
    GET c`,
  'it reaches the largest size': `
    SETBIT a 4294967295 1
    STRLEN a
    GETBIT a 4294967295
    BITPOS a 1 -100
    APPEND a x
    SETRANGE a 536870911 xy
    SETRANGE a 536870910 xy
    GETRANGE a -3 -1
    DEL a`,
  'transactions see their own edits, and WATCH sees those of others': `
    MULTI
    SETRANGE a 70000 one
    APPEND a two
    GETRANGE a -6 -1
    INCR a
    GET a
    EXEC
    WATCH a
    b: SETBIT a 9 0
    MULTI
    STRLEN a
    EXEC
    WATCH a
    b: SETBIT a 9 1
    MULTI
    STRLEN a
    EXEC`,
};

compareWithRedis('large strings', {
  scenarios,
  events: 'An',
  random: fc.array(command, { maxLength: 14 }),
});
compareWithRedis('large strings on five nodes', { scenarios, nodes: 5 });
