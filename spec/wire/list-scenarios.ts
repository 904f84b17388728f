/** List scenarios for differential tests, in the format of `scenarios.ts`. */
import * as fc from 'fast-check';

const { raw } = String;

export const listScenarios: { readonly [title: string]: string } = {
  'pushing and popping at both ends': raw`
    RPUSH a 1 2 3
    LPUSH a 0 -1
    LRANGE a 0 -1
    LLEN a
    LPOP a
    RPOP a
    LRANGE a 0 -1
    LPUSHX a x y
    RPUSHX a z
    LRANGE a 0 -1
    LPUSHX none x
    RPUSHX none x
    EXISTS none
    RPUSH b "" "\x00\xff\r\n"
    LRANGE b 0 -1
    TYPE b
    LPOP b
    LPOP b
    LPOP b
    EXISTS b
    LPUSH a
    LPOP
    lpush a x`,
  'LPOP and RPOP with a count': raw`
    RPUSH a 1 2 3 4 5 6 7
    LPOP a 2
    RPOP a 3
    LPOP a 0
    RPOP a 0
    LPOP a 10
    EXISTS a
    LPOP a 1
    RPOP a 0
    LPOP a -1
    LPOP a x
    LPOP a 1 2
    RPOP a 1 2
    LPOP a 9223372036854775807
    LPOP a 9223372036854775808
    SET s 1
    LPOP s -1
    LPOP s 1
    LPOP s`,
  'reading by index with LINDEX and LRANGE': raw`
    RPUSH a 0 1 2 3 4
    LINDEX a 0
    LINDEX a -1
    LINDEX a 4
    LINDEX a 5
    LINDEX a -5
    LINDEX a -6
    LINDEX a x
    LINDEX none x
    LINDEX none 0
    LRANGE a 1 3
    LRANGE a -2 -1
    LRANGE a -100 100
    LRANGE a 3 1
    LRANGE a 5 9
    LRANGE a 0 9223372036854775807
    LRANGE a -9223372036854775808 -9223372036854775808
    LRANGE a 0 x
    LRANGE a x 0
    LRANGE none 0 x
    LRANGE none 0 -1
    LLEN none
    SET s 1
    LINDEX s x
    LRANGE s 0 x
    LRANGE s 0 1
    LLEN s`,
  'LSET and LINSERT': raw`
    RPUSH a 0 1 2 1
    LSET a 0 zero
    LSET a -1 last
    LSET a 4 x
    LSET a -5 x
    LSET a x x
    LSET none 0 x
    LSET none x x
    LINSERT a BEFORE 1 before
    LINSERT a after 1 after
    LINSERT a BEFORE zero first
    LINSERT a AFTER last end
    LINSERT a AFTER nothing x
    LINSERT none AFTER nothing x
    LINSERT none NEAR nothing x
    LINSERT a NEAR 1 x
    LRANGE a 0 -1
    SET s 1
    LSET s x x
    LINSERT s BEFORE 1 1
    LINSERT s NEAR 1 1`,
  'LREM and LTRIM': raw`
    RPUSH a x 1 x 2 x 3 x
    LREM a 1 x
    LREM a -2 x
    LRANGE a 0 -1
    LREM a 0 nothing
    LREM a x x
    LREM a -9223372036854775808 x
    LREM a 9223372036854775807 x
    LREM none 0 x
    LREM none x x
    LRANGE a 0 -1
    LREM a 0 1
    LREM a 0 2
    LREM a 0 3
    EXISTS a
    RPUSH a 0 1 2 3 4 5
    LTRIM a 1 -2
    LRANGE a 0 -1
    LTRIM a -100 100
    LRANGE a 0 -1
    LTRIM a x 1
    LTRIM a 1 x
    LTRIM none 1 x
    LTRIM none 1 2
    LTRIM a 2 1
    EXISTS a
    SET s 1
    LREM s x x
    LREM s 1 x
    LTRIM s x 1
    LTRIM s 1 1`,
  LPOS: raw`
    RPUSH a a b c 1 2 3 c c
    LPOS a c
    LPOS a c RANK 2
    LPOS a c RANK -1
    LPOS a c RANK -3
    LPOS a c RANK 4
    LPOS a c COUNT 2
    LPOS a c COUNT 0
    LPOS a c RANK -1 COUNT 2
    LPOS a c RANK 2 COUNT 0
    LPOS a c MAXLEN 2
    LPOS a c MAXLEN 3
    LPOS a c COUNT 0 MAXLEN 7
    LPOS a c RANK -2 COUNT 0 MAXLEN 2
    LPOS a x
    LPOS a x COUNT 1
    LPOS none x
    LPOS none x COUNT 1
    LPOS a c RANK 0
    LPOS a c RANK x
    LPOS a c RANK -9223372036854775807
    LPOS a c COUNT -1
    LPOS a c COUNT x
    LPOS a c MAXLEN -1
    LPOS a c RANK
    LPOS a c FOO 1
    LPOS none c RANK 0
    SET s 1
    LPOS s c RANK 0
    LPOS s c`,
  'removing most of a long list': raw`
    EVAL "for i = 1, 3000 do redis.call('RPUSH', KEYS[1], i) end" 1 a
    EXPIRE a 1000
    LTRIM a 10 1800
    LLEN a
    LTRIM a 100 104
    LRANGE a 0 -1
    TTL a
    RPUSH a x
    LPOP a 5
    LRANGE a 0 -1
    EVAL "for i = 1, 3000 do redis.call('LPUSH', KEYS[1], i % 500) end" 1 b
    EVAL "return #redis.call('LPOP', KEYS[1], 2500)" 1 b
    LRANGE b 0 3
    LLEN b
    EVAL "return #redis.call('RPOP', KEYS[1], 500)" 1 b
    EXISTS b`,
  'moving elements with LMOVE and RPOPLPUSH': raw`
    RPUSH a 1 2 3
    LMOVE a b LEFT RIGHT
    LMOVE a b RIGHT LEFT
    RPOPLPUSH a b
    EXISTS a
    LRANGE b 0 -1
    RPOPLPUSH b b
    LMOVE b b LEFT RIGHT
    LMOVE b b LEFT LEFT
    LRANGE b 0 -1
    LMOVE none b LEFT RIGHT
    RPOPLPUSH none b
    LMOVE a b UP DOWN
    LMOVE a b LEFT
    SET s 1
    LMOVE none s LEFT RIGHT
    LMOVE s b LEFT RIGHT
    LMOVE b s LEFT RIGHT
    RPOPLPUSH b s
    LRANGE b 0 -1
    RPUSH one 1
    EXPIRE one 1000
    LMOVE one one LEFT RIGHT
    TTL one
    RPUSH other 1
    RPOPLPUSH one other
    TTL other
    EXISTS one`,
  LMPOP: raw`
    RPUSH b 1 2 3 4 5
    LMPOP 2 a b LEFT
    LMPOP 2 a b RIGHT COUNT 2
    LMPOP 1 b left count 10
    EXISTS b
    LMPOP 2 a b LEFT
    LMPOP 0 a LEFT
    LMPOP -1 a LEFT
    LMPOP x a LEFT
    LMPOP 1 a UP
    LMPOP 2 a LEFT
    LMPOP 3 a LEFT
    LMPOP 1 a LEFT COUNT 0
    LMPOP 1 a LEFT COUNT x
    LMPOP 1 a LEFT COUNT
    LMPOP 1 a LEFT COUNT 1 COUNT 1
    LMPOP 1 a LEFT FOO 1
    LMPOP 9223372036854775807 a LEFT
    SET s 1
    LMPOP 2 s b LEFT
    RPUSH b 1
    LMPOP 2 b s LEFT
    LMPOP 2 b s LEFT`,
  'type errors and TTLs on lists': raw`
    SET s 1
    LPUSH s 1
    RPUSHX s 1
    RPUSH a 1 2
    GET a
    APPEND a x
    EXPIRE a 1000
    RPUSH a 3
    LPOP a
    TTL a
    SET a text
    GET a
    LLEN a
    DEL a
    RPUSH a 1
    TTL a
    LRANGE a 0 -1
    DEL a
    LRANGE a 0 -1`,
  'lists in transactions and scripts': raw`
    MULTI
    RPUSH a 1 2 3
    LPOP a 2
    LSET a 5 x
    LRANGE a 0 -1
    RPOPLPUSH a b
    LLEN a
    LLEN b
    EXEC
    EVAL "redis.call('RPUSH', KEYS[1], 'x', 'y') return redis.call('LRANGE', KEYS[1], 0, -1)" 1 b
    EVAL "return redis.call('LPOP', KEYS[1], 1)" 1 none
    EVAL "return redis.call('LMPOP', 1, KEYS[1], 'LEFT', 'COUNT', 2)" 1 b
    LRANGE b 0 -1`,
};

/** Runs every list-modifying command, for comparing keyspace notifications. */
export const listWritesScript = raw`
  RPUSH a 1 2 3 4 5 6
  LPUSH a 0
  LPUSHX a 0
  LPOP a
  RPOP a 2
  LPOP a 0
  LSET a 0 x
  LINSERT a BEFORE x y
  LINSERT a BEFORE none y
  LREM a 1 y
  LREM a 1 y
  LTRIM a 0 -1
  LTRIM a 0 1
  LMOVE a b LEFT RIGHT
  RPOPLPUSH a b
  RPOPLPUSH b b
  LMPOP 1 b LEFT COUNT 9
  RPUSH b 1
  LREM b 0 1
  RPUSH b 1
  LPOP b
  RPUSH a 1
  LTRIM a 5 9`;

const key = fc.constantFrom('a', 'b', 'c');
const item = fc.constantFrom('x', 'y', 'z', '""', '"\\x00\\xff"', '1');
const index = fc.oneof(fc.integer({ min: -8, max: 8 }).map(String), fc.constantFrom('x', '99'));
const count = fc.constantFrom('0', '1', '2', '3', '50', '-1');
const end = fc.constantFrom('LEFT', 'RIGHT');
const items = fc.array(item, { minLength: 1, maxLength: 5 });

type Part = string | fc.Arbitrary<string | readonly string[]>;

const commands: readonly (readonly Part[])[] = [
  [fc.constantFrom('LPUSH', 'RPUSH'), key, items],
  [fc.constantFrom('LPUSH', 'RPUSH'), key, items],
  [fc.constantFrom('LPUSHX', 'RPUSHX'), key, items],
  [fc.constantFrom('LPOP', 'RPOP'), key, fc.constantFrom('', '1', '2', '0', '9', '-1')],
  ['LLEN', key],
  ['LRANGE', key, index, index],
  ['LRANGE', key, '0 -1'],
  ['LINDEX', key, index],
  ['LSET', key, index, item],
  ['LINSERT', key, fc.constantFrom('BEFORE', 'AFTER'), item, item],
  ['LINSERT', key, fc.constantFrom('BEFORE', 'AFTER'), item, item],
  ['LREM', key, count, item],
  ['LTRIM', key, index, index],
  ['LPOS', key, item, fc.constantFrom('', 'RANK 2', 'RANK -1'), fc.constantFrom('', 'COUNT 0')],
  ['LMOVE', key, key, end, end],
  ['RPOPLPUSH', key, key],
  ['LMPOP', '2', key, key, end, fc.constantFrom('', 'COUNT 3')],
  ['SET', key, item],
  ['DEL', key],
  ['TYPE', key],
  ['EXPIRE', key, '1000'],
  ['TTL', key],
  ['MULTI'],
  ['EXEC'],
];

/** Random command sequences on a few lists. */
export const randomListCommands: fc.Arbitrary<string[]> = fc.array(
  fc.oneof(
    ...commands.map((parts) =>
      fc
        .tuple(...parts.map((part) => (typeof part === 'string' ? fc.constant(part) : part)))
        .map((words) => words.flat().filter(Boolean).join(' ')),
    ),
  ),
  { minLength: 1, maxLength: 60, size: 'max' },
);
