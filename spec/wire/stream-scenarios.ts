/** Stream scenarios for differential tests, in the format of `scenarios.ts`. */
import * as fc from 'fast-check';
import { arbitraryCommand } from './random-commands.ts';

const { raw } = String;

export const streamEntryScenarios: { readonly [title: string]: string } = {
  'XADD and the ids of entries': raw`
    XADD a 1-1 f v
    XADD a 1-1 f v
    XADD a 1 f v
    XADD a 1-* f v
    XADD a 2-* f v g w
    XADD a 1-* f v
    XADD a 3 f v
    XADD a 3-* f v
    XADD a 0 f v
    XADD a 0-0 f v
    XADD new 0-0 f v
    XADD new 0-* f v
    XADD new 0-* f v
    XADD a x f v
    XADD a 1-x f v
    XADD a 1-2-3 f v
    XADD a 1-2-* f v
    XADD a - f v
    XADD a + f v
    XADD a *-1 f v
    XADD a -1 f v
    XADD a "" f v
    XADD a 18446744073709551616 f v
    XADD a 007-01 f v
    XADD a 8 f
    XADD a 8 f v g
    XADD a 8
    XADD a
    XADD a 18446744073709551615-18446744073709551614 "" "\x00\xff\r\n"
    XADD a * f v
    XADD a 18446744073709551615-* f v
    XADD a * f v
    XADD a 9-9 f v
    XLEN a
    XRANGE a - +
    TYPE a
    XLEN missing
    XLEN a b`,
  'XADD with auto-generated IDs': raw`
    ?XADD a * f v
    ?XADD a * f v
    XLEN a
    XADD b NOMKSTREAM * f v
    EXISTS b
    XADD b NOMKSTREAM 1-1 f v
    XADD a nomkstream 1-1 f v
    XADD b 99999999999999-5 f v
    XADD b * f v
    XADD b NOMKSTREAM * f v`,
  'XRANGE and XREVRANGE': raw`
    XADD a 1-0 n 1
    XADD a 1-5 n 2
    XADD a 2-0 n 3
    XADD a 3-7 n 4
    XRANGE a - +
    XREVRANGE a + -
    XRANGE a 1 1
    XRANGE a 1 2
    XREVRANGE a 2 1
    XREVRANGE a 1 2
    XRANGE a 2 1
    XRANGE a (1 (2
    XRANGE a (1-0 (3-7
    XREVRANGE a (3-7 (1-0
    XRANGE a 1-5 2-0
    XRANGE a 1-1 + COUNT 2
    XRANGE a - + COUNT 0
    XRANGE a - + COUNT -1
    XRANGE a - + COUNT 1 COUNT 3
    XREVRANGE a + - COUNT 1
    XREVRANGE a 3-6 - COUNT 2
    XRANGE a - + COUNT
    XRANGE a - + COUNT x
    XRANGE a - + FOO 1
    XRANGE a x +
    XRANGE a - x
    XRANGE a ( +
    XRANGE a (- +
    XRANGE a - (+
    XRANGE a (18446744073709551615-18446744073709551615 +
    XRANGE a - (0-0
    XRANGE a - (0
    XRANGE a + -
    XRANGE missing - +
    XRANGE missing - + COUNT 0
    XRANGE missing x +
    XRANGE a -`,
  'XDEL leaves a stream without entries': raw`
    XADD a 1-1 n 1
    XADD a 2-1 n 2
    XADD a 3-1 n 3
    XDEL a 2-1 2-1 9-9
    XDEL a 2-1
    XDEL a 3 x
    XDEL a
    XLEN a
    XINFO STREAM a
    XDEL a 3-1
    XINFO STREAM a
    XADD a 3-1 n 3
    XADD a 3-2 n 3
    XDEL a 1-1 3-2
    XLEN a
    EXISTS a
    TYPE a
    XRANGE a - +
    XREVRANGE a + -
    XRANGE a - + COUNT 0
    XINFO STREAM a
    XADD a 3-* n 4
    XINFO STREAM a
    XDEL missing 1-1
    XDEL missing x
    DEL a
    XADD a 1-1 n 1
    XINFO STREAM a`,
  'trimming with XTRIM and XADD': raw`
    XADD a 1-0 n 1
    XADD a 2-0 n 2
    XADD a 3-0 n 3
    XADD a 4-0 n 4
    XTRIM a MAXLEN 4
    XTRIM a MAXLEN 3
    XRANGE a - +
    XTRIM a MAXLEN = 2
    XINFO STREAM a
    XTRIM a MINID 4
    XTRIM a MINID = 4-0
    XTRIM a MINID 4-1
    XINFO STREAM a
    XADD a MAXLEN 2 5-0 n 5
    XADD a MAXLEN = 2 6-0 n 6
    XADD a MAXLEN 2 7-0 n 7
    XRANGE a - +
    XADD a MINID 7 8-0 n 8
    XADD a MINID 20 9-0 n 9
    XLEN a
    XADD a MAXLEN 0 10-0 n 10
    XINFO STREAM a
    XADD a MAXLEN ~ 0 11-0 n 11
    XLEN a
    XTRIM missing MAXLEN 0
    XADD new MAXLEN 0 1-0 n 1
    EXISTS new
    XADD a NOMKSTREAM MAXLEN 5 12-0 n 12
    XADD a MAXLEN 5 NOMKSTREAM 13-0 n 13`,
  'trimming with invalid arguments': raw`
    XADD a 1-0 n 1
    XTRIM a
    XTRIM a MAXLEN
    XTRIM a MAXLEN -1
    XTRIM a MAXLEN x
    XTRIM a MINID x
    XTRIM a MINID -
    XTRIM a FOO 1
    XTRIM a MAXLEN 1 MINID 1
    XTRIM a MINID 1 MAXLEN 1
    XTRIM a MAXLEN 1 MAXLEN 1
    XTRIM a LIMIT 1
    XTRIM a LIMIT 1 LIMIT 1
    XTRIM a LIMIT 0 LIMIT 0
    XTRIM a MAXLEN 1 LIMIT 1
    XTRIM a MAXLEN = 1 LIMIT 0
    XTRIM a MAXLEN ~ 1 LIMIT -1
    XTRIM a MAXLEN ~ 1 LIMIT x
    XTRIM a MAXLEN 1 NOMKSTREAM
    XADD a MAXLEN 1 MINID 1 2-0 n 2
    XADD a LIMIT 1 2-0 n 2
    XADD a LIMIT 0 2-0 n 2
    XADD a MAXLEN 1 LIMIT 5 2-0 n 2
    XADD a MAXLEN -1 2-0 n 2
    XADD a MAXLEN 1 2-0
    XADD a MAXLEN 1 2-0 n
    XADD a FOO 1 2-0 n 2
    XRANGE a - +`,
  'approximate trimming removes entries in blocks of 100': `
    ${Array.from({ length: 350 }, (_, at) => `XADD a ${at + 1}-0 n 1`).join('\n')}
    XTRIM a MAXLEN ~ 349
    XTRIM a MAXLEN ~ 251
    XTRIM a MAXLEN ~ 250
    XLEN a
    XTRIM a MINID ~ 200
    XTRIM a MINID ~ 201
    XTRIM a MAXLEN ~ 0 LIMIT 99
    XTRIM a MAXLEN ~ 0 LIMIT 100
    XLEN a
    XTRIM a MAXLEN ~ 0 LIMIT 0
    XINFO STREAM a`,
  'approximate trimming aligns its blocks with the first entry ever added': `
    CONFIG SET stream-node-max-entries 10
    ${Array.from({ length: 60 }, (_, at) => `XADD a ${at + 1}-0 n 1`).join('\n')}
    XTRIM a MAXLEN 57
    XTRIM a MAXLEN ~ 48
    XTRIM a MAXLEN ~ 33 LIMIT 12
    XADD a MAXLEN ~ 31 LIMIT 9 61-0 n 1
    XADD a MAXLEN ~ 31 62-0 n 1
    XLEN a
    XTRIM a MAXLEN ~ 0
    CONFIG SET stream-node-max-entries 100`,
  'approximate trimming takes shorter steps over long entries': `
    ${Array.from({ length: 30 }, (_, at) => `XADD a MAXLEN ~ 10 ${at + 1}-0 n ${'x'.repeat(900)}\nXLEN a`).join('\n')}
    XTRIM a MAXLEN ~ 3
    CONFIG SET stream-node-max-bytes 0
    ${Array.from({ length: 30 }, (_, at) => `XADD b MAXLEN ~ 10 ${at + 1}-0 n ${'x'.repeat(900)}`).join('\n')}
    XLEN b
    CONFIG SET stream-node-max-bytes 4096`,
  'XREAD and XREADGROUP cannot block in scripts': raw`
    XADD a 1-1 n 1
    EVAL "return redis.call('xread', 'STREAMS', 'a', '0')" 0
    EVAL "return redis.pcall('xread', 'BLOCK', 0, 'STREAMS', 'a', '$')" 0
    EVAL "return redis.pcall('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', 'a', '>')" 0
    EVAL "return redis.pcall('XREAD', 'BLOCK', 'x', 'STREAMS', 'a')" 0
    EVAL "return redis.pcall('XREAD', 'COUNT', 'x', 'BLOCK', 'x', 'STREAMS', 'a')" 0`,
  XSETID: raw`
    XSETID missing 1-1
    XSETID missing x
    XADD a 5-5 n 1
    XSETID a 5-4
    XSETID a 5-5
    XSETID a 9
    XADD a 9-0 n 1
    XADD a 8-0 n 1
    XADD a 9-* n 1
    XSETID a 10-0 ENTRIESADDED 1
    XSETID a 10-0 ENTRIESADDED 7 MAXDELETEDID 3-3
    XINFO STREAM a
    XSETID a 10-0 ENTRIESADDED -1
    XSETID a 10-0 ENTRIESADDED x
    XSETID a 10-0 ENTRIESADDED
    XSETID a 10-0 MAXDELETEDID 10-1
    XSETID a 10-0 MAXDELETEDID x
    XSETID a 10-0 FOO 1
    XSETID a x
    XSETID a -
    XSETID a
    XTRIM a MAXLEN 0
    XSETID a 2-0
    XINFO STREAM a
    XADD a 2-* n 1
    XINFO STREAM a`,
  'type errors and TTLs on streams': raw`
    SET s v
    HSET h f v
    XADD a 1-1 f v
    XADD s 1-1 f v
    XADD s x f v
    XADD s NOMKSTREAM 1-1 f v
    XLEN s
    XRANGE h - +
    XRANGE h - + COUNT 0
    XDEL s 1-1
    XDEL s x
    XTRIM s MAXLEN 0
    XTRIM s FOO 0
    XSETID s 1-1
    XREAD STREAMS s 0
    XINFO STREAM s
    GET a
    HGET a f
    APPEND a x
    EXPIRE a 100
    XADD a 2-1 f v
    TTL a
    XTRIM a MAXLEN 0
    TTL a
    PERSIST a
    SET a v
    GET a
    DEL a
    XLEN a`,
};

/**
 * Trimming most of a stream takes a special path: the remaining entries are rewritten, and all
 * others are deleted with one write.
 */
const mostlyTrimmed = `
    ${Array.from({ length: 1200 }, (_, at) => `XADD a ${at + 1}-0 n 1`).join('\n')}
    EXPIRE a 1000
    XGROUP CREATE a g 0
    XREADGROUP GROUP g c COUNT 2 STREAMS a >
    XTRIM a MAXLEN 3
    TTL a
    XINFO STREAM a
    XINFO GROUPS a
    XPENDING a g
    XREADGROUP GROUP g c COUNT 1 STREAMS a >
    XADD a 1200-0 n 1
    XADD a 1200-* n 1
    XLEN a
    DEL a
    XADD a 1-1 f v
    XINFO STREAM a
    TTL a`;

export const consumerGroupScenarios: { readonly [title: string]: string } = {
  'trimming most entries of a long stream': mostlyTrimmed,
  'XREAD options and errors': raw`
    XADD a 1-1 n 1
    XADD a 2-1 n 2
    XADD b 1-1 n 1
    XREAD STREAMS a 0
    XREAD STREAMS a 1-1
    XREAD STREAMS a 2-1
    XREAD STREAMS a 18446744073709551615-18446744073709551615
    XREAD STREAMS a $
    XREAD COUNT 1 STREAMS a b 0 0
    XREAD COUNT 0 STREAMS a b 0 1
    XREAD COUNT -1 STREAMS b a missing 0 2-1 0
    XREAD COUNT 1 BLOCK 10 STREAMS a b 1 2
    XREAD STREAMS missing 0
    XREAD STREAMS missing $
    XREAD BLOCK 5 STREAMS a $
    XDEL a 2-1
    XREAD STREAMS a 1-1
    XREAD BLOCK -1 STREAMS a 0
    XREAD BLOCK x STREAMS a 0
    XREAD BLOCK 1.5 STREAMS a 0
    XREAD COUNT x STREAMS a 0
    XREAD COUNT STREAMS a 0
    XREAD STREAMS a b 0
    XREAD STREAMS a b c 0 0
    XREAD STREAMS a
    XREAD COUNT 1 STREAMS
    XREAD COUNT 1 FOO a 0
    XREAD COUNT 1 COUNT
    XREAD GROUP g c STREAMS a 0
    XREAD NOACK STREAMS a 0
    XREAD STREAMS a >
    XREAD STREAMS a -
    XREAD STREAMS a x
    SET s v
    XREAD STREAMS a s 0 0
    XREAD STREAMS a s x 0
    COMMAND GETKEYS XREAD COUNT 1 STREAMS a b 0 0
    COMMAND GETKEYS XREADGROUP GROUP streams c STREAMS a b 0 0
    COMMAND GETKEYS XREAD a b 0 0
    COMMAND GETKEYS XREAD STREAMS a
    COMMAND GETKEYS XREAD STREAMS a b 0
    COMMAND INFO xread xreadgroup`,
  'XGROUP subcommands and errors': raw`
    XGROUP CREATE a g 0
    XGROUP CREATE a g x MKSTREAM
    EXISTS a
    XGROUP CREATE a g $ MKSTREAM
    XGROUP CREATE a g $ MKSTREAM
    XINFO STREAM a
    XGROUP CREATE a h 5-5 ENTRIESREAD 3
    XGROUP CREATE a i 5 ENTRIESREAD -1 MKSTREAM
    XINFO GROUPS a
    XGROUP CREATE a j 0 ENTRIESREAD -2
    XGROUP CREATE a j 0 ENTRIESREAD x
    XGROUP CREATE a j 0 ENTRIESREAD
    XGROUP CREATE a j 0 MKSTREAM ENTRIESREAD 1 MKSTREAM
    XGROUP SETID a g 0 ENTRIESREAD 1 ENTRIESREAD 1
    XGROUP CREATE a j 0 FOO
    XGROUP create a j - MKSTREAM
    XGROUP CREATE a
    XGROUP SETID a g 7
    XGROUP SETID a g 7-7 ENTRIESREAD 9
    XGROUP SETID a g $ ENTRIESREAD 0
    XGROUP SETID a g -
    XINFO GROUPS a
    XGROUP SETID a g +
    XINFO GROUPS a
    XGROUP SETID a g x
    XGROUP SETID a g (1
    XGROUP SETID a none 0
    XGROUP SETID missing g 0
    XGROUP SETID a g 0 MKSTREAM
    XGROUP SETID a g 0 ENTRIESREAD
    XGROUP CREATECONSUMER a g c
    XGROUP CREATECONSUMER a g c
    XGROUP CREATECONSUMER a g ""
    XGROUP CREATECONSUMER a none c
    XGROUP CREATECONSUMER missing g c
    ?XINFO CONSUMERS a g
    XINFO CONSUMERS a none
    XINFO CONSUMERS missing g
    XINFO CONSUMERS a
    XGROUP DELCONSUMER a g c
    XGROUP DELCONSUMER a g c
    XGROUP DELCONSUMER a none c
    XGROUP DELCONSUMER missing g c
    XGROUP DESTROY a g
    XGROUP DESTROY a g
    XGROUP DESTROY a h
    XGROUP DESTROY a i
    XGROUP DESTROY missing g
    EXISTS a
    XLEN a
    XINFO GROUPS a
    XINFO GROUPS missing
    XINFO GROUPS a b
    XINFO STREAM a FULL
    XINFO STREAM a FOO
    XINFO STREAM a FULL COUNT
    XINFO STREAM a FULL COUNT x
    XINFO STREAM a FULL COUNT 1 2
    XINFO STREAM a FULL COUNT COUNT 1
    XINFO STREAM a FULL FOO 1
    XINFO FOO a
    XGROUP FOO a g
    XGROUP
    XINFO
    SET s v
    XGROUP CREATE s g 0 MKSTREAM
    XGROUP DESTROY s g
    XINFO GROUPS s
    XGROUP`,
  'several consumers reading from one group': raw`
    XADD a 1-1 n 1
    XADD a 2-1 n 2
    XADD a 3-1 n 3
    XADD a 4-1 n 4
    XGROUP CREATE a g 0
    XREADGROUP GROUP g c COUNT 2 STREAMS a >
    XREADGROUP GROUP g d COUNT 1 STREAMS a >
    XREADGROUP GROUP g c STREAMS a 0
    XREADGROUP GROUP g c COUNT 1 STREAMS a 1-1
    XREADGROUP GROUP g d STREAMS a 3-1
    XREADGROUP GROUP g e STREAMS a 0
    XREADGROUP GROUP g e NOACK STREAMS a >
    XREADGROUP GROUP g f STREAMS a >
    XREADGROUP GROUP g e STREAMS a 18446744073709551615-18446744073709551615
    XINFO GROUPS a
    ?XINFO CONSUMERS a g
    XPENDING a g
    ?XPENDING a g - + 10
    ?XPENDING a g (1-1 3 10 c
    ?XPENDING a g IDLE 0 - + 1
    XPENDING a g IDLE 1000000 - + 10
    XPENDING a g - + 10 none
    XPENDING a g - + 0
    XPENDING a g - + -1
    XACK a g 1-1 1-1 9-9
    XACK a g 1-1
    XACK a g 2-1 x
    XACK a none 1-1
    XACK missing g 1-1
    XPENDING a g
    XDEL a 2-1
    XREADGROUP GROUP g c STREAMS a 0
    XINFO GROUPS a
    XGROUP DELCONSUMER a g c
    XPENDING a g
    XACK a g 3-1
    XPENDING a g
    XGROUP SETID a g 0
    XREADGROUP GROUP g c STREAMS a >
    XREADGROUP GROUP g d STREAMS a >
    XINFO GROUPS a
    XGROUP SETID a g 0
    XREADGROUP GROUP g d COUNT 1 STREAMS a >
    XPENDING a g
    ?XINFO STREAM a FULL
    ?XINFO STREAM a FULL COUNT 1
    ?XINFO STREAM a FULL COUNT 0
    XGROUP DESTROY a g
    XGROUP CREATE a g 0
    XPENDING a g
    ?XINFO CONSUMERS a g`,
  'XREADGROUP, XPENDING and XACK with invalid arguments': raw`
    XADD a 1-1 n 1
    XGROUP CREATE a g 0
    XREADGROUP GROUP g c STREAMS a $
    XREADGROUP GROUP g c STREAMS a x
    XREADGROUP GROUP g c STREAMS missing >
    XREADGROUP GROUP none c STREAMS a >
    XREADGROUP GROUP g c STREAMS a b 0
    XREADGROUP GROUP g c COUNT 1 STREAMS a
    XREADGROUP GROUP g c STREAMS a
    XREADGROUP COUNT 1 COUNT 1 STREAMS a >
    XREADGROUP GROUP g STREAMS a b > >
    XREADGROUP GROUP g c FOO STREAMS a >
    XREADGROUP GROUP g c BLOCK x STREAMS a >
    ?XINFO CONSUMERS a g
    XREADGROUP GROUP g c STREAMS a missing > >
    XPENDING a g
    XPENDING a
    XPENDING a none
    XPENDING missing g
    XPENDING a g -
    XPENDING a g - +
    XPENDING a g - + x
    XPENDING a g x + 1
    XPENDING a g - x 1
    XPENDING a g IDLE x - + 1
    XPENDING a g IDLE 1 - +
    XPENDING a g FOO 1 - + 1
    XPENDING a g - + 1 c d e f g
    XPENDING a none - + x
    XACK a g
    SET s v
    XACK s g 1-1
    XACK s g x
    XPENDING s g
    XREADGROUP GROUP g c STREAMS s >
    XCLAIM s g c 0 1-1
    XCLAIM s g c x 1-1
    XAUTOCLAIM s g c 0 0
    XAUTOCLAIM s g c x 0`,
  'XCLAIM and XAUTOCLAIM': raw`
    XADD a 1-1 n 1
    XADD a 2-1 n 2
    XADD a 3-1 n 3
    XADD a 4-1 n 4
    XGROUP CREATE a g 0
    XREADGROUP GROUP g c COUNT 3 STREAMS a >
    XCLAIM a g d 0 1-1
    XCLAIM a g d 1000000 2-1
    XCLAIM a g d 0 4-1
    XCLAIM a g d 0 4-1 FORCE
    XCLAIM a g d 0 9-1 FORCE
    XCLAIM a g d 0 2-1 3-1 JUSTID
    XCLAIM a g d 0 4-1 4-1 IDLE 10000
    XCLAIM a g d 5000 4-1 4-1
    XCLAIM a g d 0 4-1 4-1
    XINFO GROUPS a
    ?XPENDING a g - + 10
    XCLAIM a g e 0 1-1 2-1 IDLE 1000 RETRYCOUNT 7 LASTID 2-2
    XINFO GROUPS a
    XCLAIM a g e 0 1-1 TIME 1000 LASTID 7-7
    XINFO GROUPS a
    XPENDING a g IDLE 10000000 - + 10 none
    XDEL a 2-1
    XCLAIM a g c 0 2-1 1-1
    XPENDING a g
    XAUTOCLAIM a g d 0 0 COUNT 1
    XAUTOCLAIM a g d 0 (1-1 COUNT 1 JUSTID
    XAUTOCLAIM a g d 0 - COUNT 2
    XAUTOCLAIM a g d 1000000 0
    XDEL a 3-1
    XAUTOCLAIM a g f 0 0 COUNT 1
    XAUTOCLAIM a g f 0 1-2 COUNT 1
    XAUTOCLAIM a g f 0 0
    XAUTOCLAIM a g f 0 5
    XPENDING a g
    ?XINFO CONSUMERS a g
    XCLAIM a g c 0
    XCLAIM a g c x 1-1
    XCLAIM a g c 0 1-1 IDLE
    XCLAIM a g c 0 1-1 IDLE x
    XCLAIM a g c 0 1-1 TIME x
    XCLAIM a g c 0 1-1 RETRYCOUNT x
    XCLAIM a g c 0 1-1 LASTID x
    XCLAIM a g c 0 1-1 FOO
    XCLAIM a g c 0 x
    XCLAIM a none c 0 1-1
    XCLAIM missing g c 0 1-1
    XCLAIM missing g c x 1-1
    XAUTOCLAIM a none c 0 0
    XAUTOCLAIM missing g c 0 0
    XAUTOCLAIM a g c x 0
    XAUTOCLAIM a g c 0 x
    XAUTOCLAIM a g c 0 0 COUNT 0
    XAUTOCLAIM a g c 0 0 COUNT x
    XAUTOCLAIM a g c 0 0 COUNT
    XAUTOCLAIM a g c 0 0 FOO
    COMMAND INFO xlen xrange xrevrange xdel xtrim xsetid xack xpending xclaim xautoclaim`,
};

const key = fc.constantFrom('a', 'a', 'a', 'b');
const id = fc.oneof(
  fc.tuple(fc.nat(9), fc.nat(3)).map(([ms, sequence]) => `${ms}-${sequence}`),
  fc.nat(12).map(String),
);
const newId = fc.oneof(
  id,
  fc.nat(40).map(String),
  fc.nat(40).map((ms) => `${ms}-*`),
);
const bound = fc.oneof(
  id,
  id.map((inside) => `(${inside}`),
  fc.constantFrom('-', '+'),
);
const count = fc.constantFrom('', '', 'COUNT 1', 'COUNT 2', 'COUNT 0');
const group = fc.constantFrom('g', 'g', 'g', 'h');
const consumer = fc.constantFrom('c', 'd', 'e');
const entriesRead = fc.constantFrom('', '', 'ENTRIESREAD 2', 'ENTRIESREAD -1');
const trimming = fc.constantFrom('', '', 'MAXLEN 3', 'MAXLEN 0', 'MINID 5', 'MAXLEN ~ 4');
const claimOption = fc.constantFrom('FORCE', 'JUSTID', 'IDLE 5', 'RETRYCOUNT 3', 'LASTID 7');

/**
 * Random commands on short streams with consumer groups. Time-dependent replies are masked with
 * `?`.
 */
export const randomStreamCommands: fc.Arbitrary<string[]> = fc.array(
  fc.oneof(
    { weight: 6, arbitrary: arbitraryCommand(['XADD', key, trimming, newId, 'f v']) },
    {
      weight: 5,
      arbitrary: arbitraryCommand([
        'XREADGROUP GROUP',
        group,
        consumer,
        count,
        'STREAMS',
        key,
        '>',
      ]),
    },
    { weight: 3, arbitrary: arbitraryCommand(['XGROUP CREATE', key, group, id, entriesRead]) },
    { weight: 4, arbitrary: arbitraryCommand(['XINFO GROUPS', key]) },
    ...[
      ['XADD', key, 'NOMKSTREAM', newId, 'f v g w'],
      ['XLEN', key],
      ['XRANGE', key, bound, bound, count],
      ['XREVRANGE', key, bound, bound, count],
      ['XDEL', key, id, id],
      ['XTRIM', key, fc.constantFrom('MAXLEN 2', 'MINID 4', 'MAXLEN = 5', 'MINID ~ 3')],
      ['XSETID', key, id, fc.constantFrom('', 'ENTRIESADDED 20', 'MAXDELETEDID 3')],
      ['XREAD', count, 'STREAMS', key, key, id, fc.constantFrom('$', '0', '3')],
      ['XREADGROUP GROUP', group, consumer, count, 'STREAMS', key, id],
      ['XREADGROUP GROUP', group, consumer, 'NOACK STREAMS', key, '>'],
      ['XREADGROUP GROUP', group, consumer, count, 'STREAMS a b > >'],
      ['XGROUP CREATE', key, group, fc.constantFrom('$', '0'), 'MKSTREAM'],
      ['XGROUP SETID', key, group, fc.oneof(id, fc.constant('$')), entriesRead],
      ['XGROUP DESTROY', key, group],
      ['XGROUP CREATECONSUMER', key, group, consumer],
      ['XGROUP DELCONSUMER', key, group, consumer],
      ['XACK', key, group, id, id, id],
      ['XPENDING', key, group],
      ['?XPENDING', key, group, bound, bound, '3', fc.constantFrom('', 'c')],
      ['XCLAIM', key, group, consumer, '0', id, id, claimOption, claimOption],
      ['XAUTOCLAIM', key, group, consumer, '0', id, count, fc.constantFrom('', 'JUSTID')],
      ['?XINFO CONSUMERS', key, group],
      ['XINFO STREAM', key],
      ['?XINFO STREAM', key, 'FULL', count],
      ['DEL', key],
      ['EXISTS', key],
      ['COPY a b REPLACE'],
      ['RENAME', key, key],
    ].map((parts) => ({ weight: 1, arbitrary: arbitraryCommand(parts) })),
  ),
  { minLength: 1, maxLength: 60, size: 'max' },
);
