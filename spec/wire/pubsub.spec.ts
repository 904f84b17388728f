/**
 * Compares pub/sub and other pushed messages with redis-server, byte for byte on every connection.
 */
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { BasicClientSideCache, createClient } from 'redis';
import { splitInline } from '../../lib/redis/resp/inline.ts';
import { encodeRequest, RawClient } from '../support/raw-client.ts';
import { until, useRing } from '../support/ring-process.ts';
import { describeIfInstalled, run, useRedis, useServer } from '../support/server-process.ts';
import { type Protocol, transcribe } from '../support/transcript.ts';

/**
 * Runs a script and records what every connection receives after each line. A line consists of a
 * one-letter connection name and requests separated by `;`.
 */
async function observe(port: number, protocol: Protocol, script: string): Promise<string[]> {
  const lines = script
    .trim()
    .split('\n')
    .map((line) => line.trim());
  const clients = new Map<string, RawClient>();
  try {
    for (const name of new Set(lines.map((line) => line.slice(0, 1)))) {
      const client = await RawClient.connect(port, { undecoded: true });
      clients.set(name, client);
      client.send(encodeRequest('HELLO', protocol));
    }
    const seen: string[] = [];
    /** Connections inside MULTI, where a marker PING would be queued. */
    const inMulti = new Set<string>();
    for (const [at, line] of ['- start', ...lines].entries()) {
      const requests = line.slice(2).split(' ; ');
      const words = requests.map((request) => splitInline(Buffer.from(request)) ?? []);
      const sent = Buffer.concat(words.map((request) => encodeRequest(...request)));
      clients.get(line.slice(0, 1))?.send(sent);
      // Ping the sender first. Once it has replied, any resulting messages have been sent to the
      // others.
      if (line.endsWith(' MULTI')) inMulti.add(line.slice(0, 1));
      else if (/ (EXEC|RESET)$/.test(line)) inMulti.delete(line.slice(0, 1));
      const order = [...clients].sort(([a], [b]) => Number(b === line[0]) - Number(a === line[0]));
      for (const [name, client] of order) {
        if (inMulti.has(name)) continue;
        client.send(encodeRequest('PING', `mark ${at}`));
        const bytes = await client.receiveUntil(`mark ${at}\r\n`);
        const text = normalize(line, bytes.toString('latin1'));
        if (at > 0) seen.push(`${line} | ${name}: ${JSON.stringify(text)}`);
      }
    }
    return seen;
  } finally {
    for (const client of clients.values()) await client.close();
  }
}

/** Connection `e` subscribes to all keyspace notifications, and connection `a` triggers them. */
const events = `
    a CONFIG SET notify-keyspace-events KEA
    a CONFIG GET notify-keyspace-events
    e PSUBSCRIBE __key*
    a SET k v
    a SET k v EX 100
    a SET k v KEEPTTL
    a SET k v NX
    a SET n v NX GET
    a SET n v XX PX 100000
    a SETNX k v
    a SETNX fresh v
    a SETEX k 100 v
    a PSETEX k 100000 v
    a GETSET k v
    a GETEX k
    a GETEX k EX 100
    a GETEX k PERSIST
    a GETEX k PERSIST
    a GETEX k EXAT 1
    a GETDEL n
    a GETDEL n
    a MSET a 1 b 2
    a MSETNX a 1 c 2
    a MSETNX c 1 d 2
    a INCR a
    a DECR a
    a INCRBY a 5
    a DECRBY a 5
    a INCRBYFLOAT a 1.5
    a INCR a
    a APPEND a x
    a SETRANGE a 1 y
    a SETRANGE a 1 ""
    a SETBIT a 1 1
    a SETBIT a 1 1
    a SETBIT a 1 0
    a EXPIRE a 100
    a EXPIRE a 100 NX
    a PEXPIRE a 100000
    a PERSIST a
    a PERSIST a
    a EXPIREAT a 1
    a EXPIRE a 100
    a RENAME b r
    a RENAME r r
    a RENAMENX r fresh
    a RENAMENX r q
    a COPY q p
    a COPY q p
    a COPY q p REPLACE
    a COPY q p DB 3
    a MOVE q 2
    a MOVE p 3
    a DEL p none
    a UNLINK c d
    a HSET h x 1 y 2
    a EXPIRE h 100
    a COPY h g
    a RENAME h r
    a MOVE r 2
    a GETDEL g
    a HDEL g x y
    a HSET g x 1
    a DEL g
    a SELECT 2
    a MULTI
    a SET t 1
    a INCR t
    a DEL t
    a EXEC
    a SELECT 0
    a CONFIG SET notify-keyspace-events KEAmn
    a SET made 1
    a SET made 2
    a INCR counted
    a INCR counted
    a APPEND made x
    a APPEND text x
    a GET none
    a MGET none made
    a EXISTS none
    a TTL none
    a STRLEN none
    a DEL none
    a HSET h x 1
    a HSET h x 1
    a HGET none x
    a HGET h none
    a SMEMBERS none
    a SINTER none none
    a SPOP none
    a HDEL none x
    a SADD s 1
    a SPOP s
    a XADD t MAXLEN 0 1-1 x 1
    a XADD u MINID 5-0 1-1 x 1
    a XADD u MAXLEN 1 6-1 x 1
    a XADD u MAXLEN 1 7-1 x 1
    a COPY h g
    a RENAME h i
    a RENAME made renamed
    a RENAMENX renamed made
    a COPY made copied
    a MOVE copied 3
    a CONFIG SET notify-keyspace-events Kg
    a SET k v
    a DEL k
    a CONFIG SET notify-keyspace-events E$
    a SET k v
    a DEL k
    a CONFIG SET notify-keyspace-events bad
    a CONFIG SET notify-keyspace-events ""
    a SET k v`;

/** Masks timestamps, durations and client addresses. */
function normalize(line: string, text: string): string {
  const shown = text.replaceAll(/\d+\.\d{6} \[(\d+) 127[\d.:]+\]/g, 'TIME [$1 ADDRESS]');
  if (!/SLOWLOG GET|HISTOGRAM/.test(line)) return shown;
  return shown.replaceAll(/:\d+\r\n/g, ':N\r\n').replaceAll(/127[\d.:]+/g, 'ADDRESS');
}

const scenarios: Readonly<Record<string, string>> = {
  'channels and patterns': `
    a SUBSCRIBE one two one
    a SUBSCRIBE one
    a PSUBSCRIBE o* [t]w? x*
    b PUBLISH one hello
    b PUBLISH none ""
    b PUBSUB CHANNELS o*
    b PUBSUB CHANNELS x*
    b PUBSUB NUMSUB one two three
    b PUBSUB NUMSUB
    b PUBSUB NUMPAT
    c PSUBSCRIBE x*
    b PUBSUB NUMPAT
    b PUBLISH two x
    a UNSUBSCRIBE one three
    b PUBLISH one again
    a PUNSUBSCRIBE o*
    a PUNSUBSCRIBE [t]w? *
    a UNSUBSCRIBE
    a UNSUBSCRIBE
    a PUNSUBSCRIBE
    b PUBLISH one gone`,
  'shard channels': `
    a SSUBSCRIBE one
    a SUBSCRIBE one
    b SPUBLISH one shard
    b PUBLISH one plain
    b PUBSUB SHARDCHANNELS
    b PUBSUB SHARDNUMSUB one two
    b PUBSUB CHANNELS
    a SUNSUBSCRIBE
    a SUNSUBSCRIBE
    b SPUBLISH one shard`,
  'keyspace events': events,
  'client-side caching': `
    a CLIENT TRACKINGINFO
    a CLIENT GETREDIR
    a CLIENT CACHING YES
    a CLIENT TRACKING ON
    a CLIENT TRACKINGINFO
    a CLIENT GETREDIR
    a CLIENT CACHING YES
    a GET x ; GET x
    a MGET y z
    b SET x 1
    b SET x 2
    b DEL y z
    a GET x
    b SET other 1
    a MULTI ; GET x ; EXEC
    b MULTI ; SET x 5 ; SET y 5 ; EXEC
    a GET x ; GET y
    b FLUSHDB
    a CLIENT TRACKING ON BCAST
    a CLIENT TRACKING OFF
    a CLIENT TRACKING ON BCAST PREFIX q: PREFIX p:
    a CLIENT TRACKING ON BCAST PREFIX p:a
    a CLIENT TRACKING ON PREFIX p:
    a CLIENT TRACKINGINFO
    b SET p:1 1
    b SET r:1 1
    b SET q:1 1
    b MSET q:2 1 p:3 1 r:1 1 p:2 1
    b MULTI ; INCR p:1 ; INCR q:1 ; INCR p:0 ; EXEC
    b FLUSHALL
    a CLIENT TRACKING OFF
    b SET p:1 1
    a CLIENT TRACKING ON OPTIN NOLOOP
    a CLIENT TRACKING ON OPTOUT
    a CLIENT TRACKING ON OPTIN OPTOUT
    a CLIENT TRACKING ON BCAST OPTIN
    a CLIENT CACHING NO
    a CLIENT CACHING MAYBE
    a GET x
    b SET x 1
    a CLIENT CACHING YES ; GET x ; GET y
    b SET x 2
    b SET y 2
    a CLIENT CACHING YES ; GET x
    a SET x 3
    a RESET
    a CLIENT TRACKINGINFO
    a CLIENT TRACKING ON OPTOUT
    a CLIENT CACHING NO ; GET x ; GET y
    b SET x 1
    b SET y 1
    a CLIENT TRACKING MAYBE
    a CLIENT TRACKING ON REDIRECT 999999
    a CLIENT TRACKING ON REDIRECT x
    a CLIENT TRACKING ON WHAT`,
  'MONITOR output': `
    m MONITOR
    m MONITOR ; MONITOR
    a SET key "a \\"b\\" \\x00\\n\\r\\t\\\\"
    a set key x
    a SELECT 3 ; GET key ; SELECT 0
    a CONFIG GET databases
    a AUTH secret
    a AUTH some secret
    a GET
    a NOTHING
    a MULTI ; SET x 1 ; EXEC
    m RESET
    a GET key`,
  'SLOWLOG and LATENCY': `
    a CONFIG SET slowlog-log-slower-than 0
    a SLOWLOG RESET
    a SLOWLOG LEN
    a SLOWLOG GET 0
    a GET key ; AUTH secret ; SLOWLOG GET 2
    a CONFIG SET slowlog-max-len 1 ; GET y ; SLOWLOG GET
    a SLOWLOG GET -1
    a SLOWLOG GET -2
    a SLOWLOG GET x
    a SLOWLOG
    a SLOWLOG WHAT
    a CONFIG SET slowlog-log-slower-than -1
    a SLOWLOG RESET
    a GET key
    a SLOWLOG LEN
    a CONFIG SET slowlog-max-len 128
    a CONFIG SET slowlog-log-slower-than 10000
    a LATENCY LATEST
    a LATENCY HISTORY command
    a LATENCY RESET
    a LATENCY RESET command
    a LATENCY HISTOGRAM nothing
    a LATENCY WHAT`,
  'commands allowed while subscribed': `
    a SUBSCRIBE one
    a GET x
    a CLIENT ID x
    a NOTHING
    a PING
    a PING x y
    a PUBLISH one self
    a RESET
    a GET x
    b PUBLISH one gone`,
  'pub/sub in transactions, and invalid arguments': `
    a MULTI
    a SUBSCRIBE one
    a EXEC
    b MULTI
    b SET x 1
    b PUBLISH one x
    b EXEC
    a UNSUBSCRIBE one
    c SUBSCRIBE
    c PUBLISH one
    c PUBSUB
    c PUBSUB NOTHING
    c PUBSUB NUMPAT x`,
  'COMMAND INFO for pub/sub and monitoring commands': `
    a COMMAND INFO subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe
    a COMMAND INFO publish spublish
    a COMMAND INFO monitor slowlog|get slowlog|len slowlog|reset latency|latest latency|reset`,
};

describeIfInstalled('redis-server', 'pub/sub compared with redis-server', () => {
  const server = useServer();
  const redis = useRedis();

  beforeEach(async () => {
    for (const { port } of [redis(), server()]) await transcribe(port, 2, 'FLUSHALL');
  });

  for (const protocol of [2, 3] satisfies Protocol[]) {
    for (const [title, script] of Object.entries(scenarios)) {
      it(`sends identical bytes in RESP${protocol}: ${title}`, async () => {
        const theirs = await observe(redis().port, protocol, script);
        expect(await observe(server().port, protocol, script)).to.deep.equal(theirs);
      });
    }
  }

  for (const [name, port] of [
    ['redis-server', () => redis().port],
    ['Redynamo', () => server().port],
  ] as const) {
    it(`${name} sends invalidations for a RESP2 client to its REDIRECT connection`, async () => {
      const [reader, listener] = await Promise.all([
        RawClient.connect(port()),
        RawClient.connect(port()),
      ]);
      const id = await listener.command('CLIENT', 'ID');
      await listener.command('SUBSCRIBE', '__redis__:invalidate');
      expect(await reader.command('CLIENT', 'TRACKING', 'ON', 'REDIRECT', `${id}`)).to.equal('OK');
      expect(await reader.command('CLIENT', 'GETREDIR')).to.equal(id);
      await reader.command('GET', 'kept');
      await reader.command('SET', 'kept', 'v');
      expect(await listener.next()).to.deep.equal(['message', '__redis__:invalidate', ['kept']]);
      await Promise.all([reader.close(), listener.close()]);
    });
  }
});

describe('a transaction that subscribes', () => {
  const server = useServer();

  it('receives the EXEC reply before the first published message', async () => {
    const client = await RawClient.connect(server().port, { undecoded: true });
    const lines = ['MULTI', 'SUBSCRIBE news', 'SET k v', 'PUBLISH news first', 'EXEC'];
    client.send(Buffer.from(lines.map((line) => `${line}\r\n`).join('')));
    const received = String(await client.receiveUntil('first\r\n'));
    await client.close();
    expect(received).to.match(/\bsubscribe\b[\s\S]*\bmessage\b/);
  });
});

describe('pub/sub in a ring with real client libraries', function () {
  this.timeout(30_000);
  const ring = useRing({ nodes: 3 });
  const portOf = (node: number): number => ring().node(node).port;

  it('delivers messages to ioredis and node-redis subscribers on different nodes', async () => {
    const messages: string[] = [];
    const [first, second] = [new Redis(portOf(0)), createClient({ socket: { port: portOf(1) } })];
    second.on('error', () => {});
    await second.connect();
    first.on('pmessage', (_pattern, channel, message) => messages.push(`${channel} ${message}`));
    await first.psubscribe('news:*');
    await second.subscribe('news:2', (message, channel) => messages.push(`${channel} ${message}`));
    const publisher = ring().node(2).client;
    expect(await publisher.publish('news:1', 'a')).to.equal(1);
    expect(await publisher.publish('news:2', 'b')).to.equal(2);
    await until('all messages have arrived', async () => messages.length === 3);
    expect(messages.sort()).to.deep.equal(['news:1 a', 'news:2 b', 'news:2 b']);
    first.disconnect();
    second.destroy();
  });

  it('counts only the channels and patterns of local subscribers in INFO', async () => {
    const [first, second, remote] = [
      new Redis(portOf(2)),
      new Redis(portOf(2)),
      new Redis(portOf(1)),
    ];
    const counts = async (): Promise<string> => {
      const stats = await ring().node(2).client.info('stats');
      return `${stats.match(/pubsub\w+:\d+/g)}`;
    };
    await Promise.all([first.subscribe('a', 'b'), second.subscribe('b'), remote.subscribe('c')]);
    await second.psubscribe('d*');
    expect(await counts()).to.equal('pubsub_channels:2,pubsub_patterns:1,pubsubshard_channels:0');
    await first.unsubscribe();
    expect(await counts()).to.equal('pubsub_channels:1,pubsub_patterns:1,pubsubshard_channels:0');
    for (const client of [first, second, remote]) client.disconnect();
    await until('the subscription counts are zero', async () => !/:[1-9]/.test(await counts()));
  });

  it('invalidates the node-redis client-side cache after a write through another node', async () => {
    const cache = new BasicClientSideCache();
    const client = createClient({ socket: { port: portOf(0) }, RESP: 3, clientSideCache: cache });
    client.on('error', () => {});
    await client.connect();
    const writer = ring().node(1).client;
    await writer.set('cached', 'old');
    expect(await client.get('cached')).to.equal('old');
    expect(await client.get('cached')).to.equal('old');
    expect(cache.stats().hitCount).to.equal(1);
    await writer.set('cached', 'new');
    await until(
      'the cached value is invalidated',
      async () => (await client.get('cached')) === 'new',
    );
    client.destroy();
  });

  describeIfInstalled('python3-redis', 'redis-py', () => {
    it('receives published messages and keyspace notifications', async () => {
      const script = `
import redis
listener = redis.Redis(port=${portOf(0)}).pubsub()
other = redis.Redis(port=${portOf(1)})
assert all(redis.Redis(port=p).config_set('notify-keyspace-events', 'KEA') for p in (${portOf(0)}, ${portOf(1)}))
listener.psubscribe('__keyspace@0__:*')
listener.subscribe('news')
heard = [listener.get_message(timeout=5)['type'] for _ in range(2)]
assert heard == ['psubscribe', 'subscribe'], heard
assert other.publish('news', 'x') == 1
assert listener.get_message(timeout=5)['data'] == b'x'
other.set('k', 1)
event = listener.get_message(timeout=5)
assert (event['channel'], event['data']) == (b'__keyspace@0__:k', b'set'), event
`;
      const exit = await run('/usr/bin/python3', ['-W', 'ignore', '-'], script);
      expect(exit).to.deep.equal({ code: 0, stdout: '', stderr: '' });
    });
  });
});
