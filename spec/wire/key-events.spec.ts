/** Compares the `new` and `keymiss` keyspace notifications with redis-server. */
import { compareWithRedis } from '../support/compare-with-redis.ts';

const { raw } = String;

compareWithRedis('Keyspace notifications', {
  events: 'Amn',
  scenarios: {
    'reads of missing keys emit keymiss': raw`
      GET a
      GETEX b PERSIST
      GETDEL c
      GETSET d 1
      SET e 1 GET
      SET f 1 XX GET
      STRLEN g
      TYPE h
      TTL i
      EXISTS j k
      BITFIELD l GET u8 0
      PFCOUNT m
      PFMERGE n o
      HGET p a
      SMEMBERS q
      LRANGE r 0 -1
      ZRANGE s 0 -1
      XLEN t
      XRANGE u - +
      XACK v g 1
      COPY x y
      SINTERSTORE z a1 b1`,
    'writes and OBJECT do not emit keymiss': raw`
      APPEND a ""
      SETNX b 1
      MSETNX c 1 d 1
      INCR e
      SETRANGE f 0 ""
      BITFIELD g SET u8 0 1
      PFADD h 1
      DEL i
      PERSIST j
      RENAMENX k l
      MOVE m 1
      OBJECT ENCODING n
      MEMORY USAGE o
      HDEL p a
      SPOP q
      LPOP r
      ZREM s a
      XDEL t 1
      XTRIM u MAXLEN 1`,
    'lookups of external keys by SORT BY and GET': raw`
      RPUSH list 1 2 3
      MSET weight_1 3 weight_3 1
      HSET object_1 name one
      SORT list BY weight_* GET object_*->name GET #
      SORT list BY nosort GET weight_*`,
    'commands that overwrite an existing key': raw`
      MSET a 1 b 1
      RPUSH c 1
      RPUSH d 1
      SET a 2
      RENAME a b
      COPY b c REPLACE
      COPY d b REPLACE
      RENAME d c
      SUNIONSTORE b none
      SORT c STORE c
      RENAMENX c e`,
  },
});
