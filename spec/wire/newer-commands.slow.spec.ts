/** The commands and options of Redis 7.2 to 8.4 and Valkey, and the `redis-version` directive. */
import { expect } from 'chai';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { RawClient } from '../support/raw-client.ts';
import { useRing } from '../support/ring-process.ts';
import {
  describeIfInstalled,
  referenceProgram,
  run,
  useServer,
} from '../support/server-process.ts';

const stream = `
    XADD s 1-1 a 1
    XADD s 2-1 a 2
    XADD s 3-1 a 3
    XADD s 4-1 a 4
    XGROUP CREATE s g 0
    XGROUP CREATE s f 0
    XREADGROUP GROUP g c COUNT 3 STREAMS s >
    XREADGROUP GROUP f c COUNT 2 STREAMS s >`;
const streamState = `
    XRANGE s - +
    XPENDING s g
    XPENDING s f`;

const redis8 = {
  'conditional SET': `
    SET k v IFEQ v
    SET k v IFNE v
    SET k w IFEQ x GET
    SET k w IFEQ v GET EX 1000
    TTL k
    SET k v IFNE v KEEPTTL
    DIGEST k
    SET k x IFDEQ F7042BE43FB80714
    SET k y IFDNE f7042be43fb80714
    SET k y IFDEQ 00
    SET k y NX IFEQ v
    SET k y IFEQ y IFNE y
    HSET h a 1
    SET h v IFNE v
    DIGEST h
    DIGEST none`,
  DELEX: `
    MSET a v b v c v d v e v
    DELEX a IFEQ x
    DELEX a IFEQ v
    DELEX b IFNE v
    DELEX b IFNE x
    DELEX c IFDEQ f7042be43fb80714
    DELEX d IFDNE f7042be43fb80714
    DELEX d IFDNE 0
    DELEX d IFGT 0
    DELEX d IFEQ
    DELEX e
    DELEX none IFNE v
    HSET h a 1
    DELEX h IFNE v
    DELEX h`,
  MSETEX: `
    MSETEX 2 a 1 b 2 XX
    MSETEX 2 a 1 b 2 NX EX 1000
    MSETEX 2 b 3 c 3 NX
    MSETEX 2 a 4 b 4 XX KEEPTTL
    MSETEX 1 b 5
    MGET a b c
    TTL a
    TTL b
    MSETEX 0 a 1
    MSETEX 2 a 1
    MSETEX 1 a 1 EX 0
    MSETEX 1 a 1 GET
    COMMAND GETKEYS MSETEX 2 a 1 b 2 NX`,
  BITOP: String.raw`
    MSET a "\xf0\x0f\xff" b "\xcc" c "\xaa\x55\x01\x80"
    BITOP DIFF d a b c
    BITOP DIFF1 e a b c
    BITOP ANDOR f a b c
    BITOP ONE g a b c none
    MGET d e f g
    BITOP DIFF d a
    BITOP ONE d none`,
  XDELEX: `${stream}
    XDELEX s ACKED IDS 3 1-1 4-1 0-1
    XACK s g 1-1
    XACK s f 1-1
    XDELEX s IDS 2 1-1 1-1 ACKED
    XDELEX s DELREF IDS 1 2-1
    XDELEX s KEEPREF IDS 1 3-1
    XDELEX s IDS 1 x
    XDELEX none IDS 1 1-1
    ${streamState}`,
  XACKDEL: `${stream}
    XACKDEL s g ACKED IDS 2 1-1 4-1
    XACKDEL s f ACKED IDS 1 1-1
    XACKDEL s g IDS 1 2-1
    XACKDEL s f IDS 1 2-1
    XACKDEL s g DELREF IDS 1 3-1
    XACKDEL s none IDS 1 4-1
    ${streamState}`,
  'trimming with a reference policy': `${stream}
    XACK s g 2-1
    XACK s f 2-1
    XTRIM s MAXLEN 0 ACKED
    ${streamState}
    XADD s DELREF MINID 3 5-1 a 5
    XTRIM s KEEPREF MAXLEN 2
    XTRIM s MAXLEN ~ 1 LIMIT 1 DELREF
    XTRIM s MAXLEN ~ 1 DELREF
    ${streamState}`,
  'XREADGROUP CLAIM': `${stream}
    XCLAIM s g c 0 2-1 IDLE 900000 JUSTID
    XCLAIM s g c 0 1-1 3-1 IDLE 800000 JUSTID
    XDEL s 3-1
    ?XREADGROUP GROUP g d CLAIM 700000 COUNT 1 STREAMS s >
    ?XREADGROUP GROUP g e CLAIM 700000 STREAMS s >
    XREADGROUP GROUP g e CLAIM 700000 STREAMS s >
    XREADGROUP GROUP g e CLAIM 700000 BLOCK 150 STREAMS s >
    XREADGROUP GROUP g d CLAIM 0 STREAMS s 0
    XPENDING s g
    XCLAIM s g c 0 1-1 IDLE 699700 JUSTID
    ?XREADGROUP GROUP g d CLAIM 700000 BLOCK 0 STREAMS s >
    XREADGROUP GROUP g d CLAIM -1 STREAMS s >
    XREAD CLAIM 1 STREAMS s 0`,
  'XREAD +': `${stream}
    XREAD COUNT 3 STREAMS s none + +
    XREAD BLOCK 0 STREAMS s +
    XREAD BLOCK 10 STREAMS none +
    XREADGROUP GROUP g c STREAMS s +`,
  'smaller additions': `
    ZADD z 0.1 a 2 b
    ZRANK z a WITHSCORE
    ZREVRANK z a withscore
    ZRANK z none WITHSCORE
    ZRANK z a WITHSCORES
    ZRANK z a WITHSCORE WITHSCORE
    ZSCAN z 0 NOVALUES
    CLIENT KILL MAXAGE 100000
    CLIENT KILL MAXAGE 0
    CLUSTER MYSHARDID
    WAITAOF 2 0 0
    WAITAOF 0 -1 0
    WAITAOF 0 0 -1`,
  'a full server': `
    SET a 1
    HSET h a 1
    CONFIG SET maxmemory 1
    SET b 1
    HSETEX h FIELDS 1 a 2
    GET a
    EXPIRE a 1000
    HDEL h none
    MULTI
    SET b 1
    EXEC
    EVAL "return redis.pcall('SET', KEYS[1], 1)" 1 b
    EVAL "#!lua flags=allow-oom\\nreturn redis.call('SET', KEYS[1], 1)" 1 b
    CONFIG SET maxmemory 0
    SET b 2`,
  'OBJECT FREQ and IDLETIME': `
    CONFIG SET maxmemory-policy allkeys-lfu
    SET a 1
    OBJECT FREQ a
    GET a
    EXISTS a
    OBJECT FREQ a
    OBJECT IDLETIME a
    RESTORE b 0 "\\x00\\xc0\\x01\\t\\x00\\xf6\\x8a\\xb6z\\x85\\x87rM" FREQ 100
    OBJECT FREQ b
    CONFIG SET maxmemory-policy allkeys-lru
    OBJECT FREQ a
    OBJECT IDLETIME none
    CONFIG SET maxmemory-policy lru
    CONFIG SET maxmemory-policy noeviction`,
};
/** CONFIG SET reaches one node only. */
const { 'a full server': _, 'OBJECT FREQ and IDLETIME': __, ...onAnyRing } = redis8;

for (const nodes of [1, 4]) {
  const scenarios = nodes === 1 ? redis8 : onAnyRing;
  compareWithRedis(`Newer commands on ${nodes} node(s)`, {
    reference: 'redis-8',
    nodes,
    scenarios,
    events: 'An',
  });
}

compareWithRedis('Commands of Valkey', {
  reference: 'valkey-9',
  events: 'A',
  scenarios: {
    DELIFEQ: `
      SET k v
      SET k w IFEQ v GET
      DELIFEQ k v
      DELIFEQ k w
      DELIFEQ k w
      HSET h a 1
      DELIFEQ h a`,
  },
});

compareWithRedis('redis-version 7.4', {
  reference: 'redis-7.4',
  scenarios: {
    'formats numbers with the fewest digits': `
      ZADD z 0.1 a 1e21 b 1e17 c 1e-5 d 1.5e-7 e 0.00001234 f 5e18 g 12345.678901234567 h -inf i
      ZRANGE z 0 -1 WITHSCORES
      ZSCAN z 0
      ZINCRBY z 0.2 a
      EVAL "return redis.call('ZSCORE', KEYS[1], 'd')" 1 z
      EVAL "redis.call('RPUSH', KEYS[1], 0.1, 1e17, 1e19) return redis.call('LRANGE', KEYS[1], 0, -1)" 1 l`,
    'announces itself to scripts': `
      EVAL "return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM}" 0`,
    'reports when consumers were active': `${stream}
      XGROUP CREATECONSUMER s g idle
      XREADGROUP GROUP g last STREAMS s >
      XREADGROUP GROUP g empty STREAMS s >
      XAUTOCLAIM s g claimer 900000 0
      ?XINFO CONSUMERS s g
      ?XINFO STREAM s FULL`,
    'reports listpack encodings': `
      RPUSH l a
      SADD u a
      OBJECT ENCODING l
      OBJECT ENCODING u
      RPUSH l ${'x'.repeat(9000)}
      SADD u ${'x'.repeat(65)}
      OBJECT ENCODING l
      OBJECT ENCODING u`,
  },
});

const cachingClient = `
import sys, time, redis
from redis.cache import CacheConfig
port = int(sys.argv[1])
reader = redis.Redis('127.0.0.1', port, protocol=3, cache_config=CacheConfig())
writer = redis.Redis('127.0.0.1', port)
writer.set('k', 'old')
print([reader.get('k') for _ in range(3)], writer.info('commandstats')['cmdstat_get']['calls'])
writer.set('k', 'new')
deadline = time.monotonic() + 30
while reader.get('k') != b'new' and time.monotonic() < deadline: pass
print(reader.get('k'), writer.info('commandstats')['cmdstat_get']['calls'])
`;

describeIfInstalled('redis-py', 'A current redis-py under redis-version 7.4', () => {
  const server = useServer('--redis-version', '7.4');

  it('caches on the client and receives invalidations', async () => {
    const { stdout, stderr } = await run(referenceProgram('redis-py'), [
      '-c',
      cachingClient,
      `${server().port}`,
    ]);
    expect(stdout, stderr).to.equal("[b'old', b'old', b'old'] 1\nb'new' 2\n");
  });
});

describe('A ring with maxmemory', () => {
  const limits = ['--maxmemory', '100kb', '--maxmemory-policy', 'volatile-lru'];
  const ring = useRing({ nodes: 3, directives: [...limits, '--notify-keyspace-events', 'Ee'] });

  it('explains the limit at startup', () => {
    expect(ring().node(0).log).to.match(
      /maxmemory limits the data .* does not limit RAM: cache-bytes/,
    );
  });

  it('publishes an eviction once, and invalidates the key in client caches', async () => {
    const { port, host, client: reader } = ring().node(0);
    const listener = await RawClient.connect(port, { host });
    try {
      await reader.set('victim', 'x'.repeat(50_000), 'EX', 1000);
      const redirect = Number(await listener.command('CLIENT', 'ID'));
      await reader.call('CLIENT', 'TRACKING', 'ON', 'REDIRECT', redirect);
      for (const channel of ['__keyevent@0__:evicted', '__redis__:invalidate', 'end'])
        await listener.command('SUBSCRIBE', channel);
      await reader.strlen('victim');
      await ring().node(1).client.set('other', 'x'.repeat(60_000));
      expect(await listener.nextReplies(2)).to.have.deep.members([
        ['message', '__keyevent@0__:evicted', 'victim'],
        ['message', '__redis__:invalidate', ['victim']],
      ]);
      await reader.publish('end', 'now');
      expect(await listener.next()).to.deep.equal(['message', 'end', 'now']);
    } finally {
      await listener.close();
    }
  });
});
