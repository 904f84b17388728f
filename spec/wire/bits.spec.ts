/** Compares BITOP and BITFIELD with redis-server. */
import * as fc from 'fast-check';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { arbitraryCommand } from './random-commands.ts';

const { raw } = String;

const scenarios = {
  BITOP: raw`
    SET a abcdef
    SET b "\xff\x00\xf0"
    BITOP AND d a b
    GET d
    BITOP or d a b missing
    GET d
    BITOP XOR d a b a
    GET d
    BITOP NOT d b
    GET d
    BITOP NOT b b
    GET b
    BITOP NOT d a b
    BITOP NAND d a b
    BITOP AND d missing
    EXISTS d
    BITOP AND d missing none
    SET d x EX 100
    BITOP OR d a
    TTL d
    BITOP AND d a missing
    GET d
    HSET h a 1
    BITOP OR d a h
    BITOP OR h a b
    GET h
    BITOP AND d
    MULTI
    BITOP OR e a
    BITOP NOT e e
    EXEC
    GET e`,
  BITFIELD: raw`
    BITFIELD a SET i8 0 100 GET i8 0 GET u4 0 GET u4 #1
    GET a
    BITFIELD a INCRBY i8 0 100 GET u8 0
    BITFIELD a OVERFLOW SAT INCRBY i8 0 -100 OVERFLOW FAIL INCRBY i8 0 -1000 OVERFLOW WRAP INCRBY i8 0 -1
    BITFIELD a SET u8 8 -1 SET u8 #2 256 SET i64 3 -9223372036854775808 GET i64 3 GET u63 4
    GET a
    BITFIELD a OVERFLOW SAT SET u8 8 -1 SET i5 9 100 SET i5 9 -100 GET i5 9
    BITFIELD a INCRBY u63 0 9223372036854775807 INCRBY i64 0 -9223372036854775808
    BITFIELD a
    BITFIELD missing GET u8 0
    EXISTS missing
    BITFIELD new OVERFLOW FAIL SET u1 9 5
    GET new
    BITFIELD zero SET u8 0 0
    GET zero
    SET e x EX 100
    BITFIELD e SET u8 8 65
    TTL e
    GET e
    BITFIELD a GET u64 0
    BITFIELD a GET i0 0
    BITFIELD a GET i65 0
    BITFIELD a GET x8 0
    BITFIELD a GET I8 0
    BITFIELD a GET u 0
    BITFIELD a GET u8 -1
    BITFIELD a GET u8 #-1
    BITFIELD a GET u8 #x
    BITFIELD a GET u8 4294967296
    BITFIELD a GET u8 4294967295
    BITFIELD a GET u8
    BITFIELD a SET u8 0
    BITFIELD a SET u8 0 x
    BITFIELD a SET u64 0 x
    BITFIELD a OVERFLOW
    BITFIELD a OVERFLOW NONE
    BITFIELD a NONSENSE u8 0
    HSET h a 1
    BITFIELD h GET u8 0
    BITFIELD h SET u8 0 1
    BITFIELD_RO a GET u8 0 GET i8 #1
    BITFIELD_RO a SET u8 0 1
    BITFIELD_RO missing GET u8 0
    BITFIELD_RO h GET u8 0`,
};

const key = fc.constantFrom('a', 'b', 'c');
const type = fc.constantFrom('u1', 'u7', 'i8', 'u13', 'i16', 'i33', 'u63', 'i64');
const offset = fc.oneof(
  fc.nat(80).map(String),
  fc.nat(9).map((at) => `#${at}`),
);
/**
 * Avoids the lowest 64-bit integers, which Redis 7.0 treats as overflowing upwards: `SAT` turns
 * them into 127 in an i8.
 */
const value = fc.oneof(
  fc.integer({ min: -300, max: 70_000 }).map(String),
  fc.constantFrom('9223372036854775807', '-9000000000000000000', '4294967296'),
);
const overflow = fc.constantFrom('OVERFLOW WRAP', 'OVERFLOW SAT', 'OVERFLOW FAIL');
const part = fc.oneof(
  overflow,
  arbitraryCommand(['GET', type, offset]),
  arbitraryCommand(['SET', type, offset, value]),
  arbitraryCommand(['INCRBY', type, offset, value]),
);
const operator = fc.constantFrom('AND', 'OR', 'XOR', 'NOT');
const random = fc.array(
  fc.oneof(
    arbitraryCommand(['BITFIELD', key, fc.array(part, { minLength: 1, maxLength: 5 })]),
    arbitraryCommand(['BITOP', operator, key, fc.array(key, { minLength: 1, maxLength: 3 })]),
    arbitraryCommand(['GET', key]),
    arbitraryCommand(['SETBIT', key, fc.nat(100).map(String), '1']),
  ),
  { minLength: 1, maxLength: 40, size: 'max' },
);

compareWithRedis('BITOP and BITFIELD', { scenarios, random });
