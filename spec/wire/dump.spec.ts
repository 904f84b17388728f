/** DUMP and RESTORE move every type between redis-server and Redynamo, and back. */
import { expect } from 'chai';
import { ListpackWriter } from '../../lib/redis/rdb/listpack-writer.ts';
import { dumpPayload, rdbString, ziplist, zipmap } from '../redis/rdb/old-encodings.ts';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { RawClient, type RawReply } from '../support/raw-client.ts';
import { describeIfInstalled, useRedis, useServer } from '../support/server-process.ts';

const long = 'abcdefgh'.repeat(100);
const scores = ['ZRANGE', 'k', '0', '-1', 'WITHSCORES'];
const streamInfoCommands = [
  ['XINFO', 'STREAM', 'k', 'FULL'],
  ['XINFO', 'STREAM', 'k'],
  ['XINFO', 'GROUPS', 'k'],
];
const many = Array.from({ length: 700 }, (_, at) => at);

/**
 * One case per Redis 7.0 encoding. The last command reads the key `k`, and the others create it.
 */
const keys: { readonly [title: string]: readonly (readonly (string | number)[])[] } = {
  'a string': [
    ['SET', 'k', 'hello'],
    ['GET', 'k'],
  ],
  'an empty string': [
    ['SET', 'k', ''],
    ['GET', 'k'],
  ],
  'an 8-bit integer': [
    ['SET', 'k', '-100'],
    ['GET', 'k'],
  ],
  'a 16-bit integer': [
    ['SET', 'k', '30000'],
    ['GET', 'k'],
  ],
  'a 32-bit integer': [
    ['SET', 'k', '-2147483648'],
    ['GET', 'k'],
  ],
  'a 64-bit integer': [
    ['SET', 'k', '9223372036854775807'],
    ['GET', 'k'],
  ],
  'a string that looks like an integer': [
    ['SET', 'k', '007'],
    ['GET', 'k'],
  ],
  'a compressed string': [
    ['SET', 'k', long],
    ['GET', 'k'],
  ],
  'a long string of zeros': [
    ['SETBIT', 'k', 8_000_000, 1],
    ['GET', 'k'],
  ],
  'a small hash': [
    ['HSET', 'k', 'a', 1, 'b', -5000, '', long.slice(0, 60), 'n', 2 ** 40],
    ['HGETALL', 'k'],
  ],
  'a large hash': [
    ['HSET', 'k', ...many.flatMap((at) => [`f${at}`, at])],
    ['HLEN', 'k'],
  ],
  'a hash of long values': [
    ['HSET', 'k', 'a', long, 'b', ''],
    ['HGETALL', 'k'],
  ],
  'a set of 16-bit integers': [
    ['SADD', 'k', 3, 1, -2],
    ['SMEMBERS', 'k'],
  ],
  'a set of 32-bit integers': [
    ['SADD', 'k', 70_000, 1],
    ['SMEMBERS', 'k'],
  ],
  'a set of 64-bit integers': [
    ['SADD', 'k', '-9223372036854775808', 1],
    ['SMEMBERS', 'k'],
  ],
  'a set of strings': [
    ['SADD', 'k', 'one'],
    ['SMEMBERS', 'k'],
  ],
  'a large set': [
    ['SADD', 'k', ...many.map((at) => `m${at}`)],
    ['SCARD', 'k'],
  ],
  'a short list': [
    ['RPUSH', 'k', 'b', 'a', 1, -70_000, 2 ** 33, '', long],
    ['LRANGE', 'k', 0, -1],
  ],
  'a long list': [
    ['LPUSH', 'k', ...many, ...many.map(() => long)],
    ['LRANGE', 'k', 0, -1],
  ],
  'a list with an element that fills a quicklist node': [
    ['RPUSH', 'k', 'a', long.repeat(20), 'b'],
    ['LRANGE', 'k', 0, -1],
  ],
  'a small sorted set': [
    ['ZADD', 'k', '-inf', 'a', '1.5', 'b', '3', 'c', 'inf', 'd', '1e300', 'e', '3', 'bb'],
    ['ZRANGE', 'k', 0, -1, 'WITHSCORES'],
  ],
  'a large sorted set': [
    ['ZADD', 'k', ...many.flatMap((at) => [at / 7, `m${at}`])],
    ['ZRANGE', 'k', 0, -1, 'WITHSCORES'],
  ],
  'a stream': [
    ['XADD', 'k', '5-1', 'a', 1, 'b', long],
    ['XADD', 'k', '5-2', 'a', 2, 'b', ''],
    ['XADD', 'k', '5-3', 'c', -1],
    ['XADD', 'k', '1526919030474-55', 'a', 2, 'b', 3],
    ['XDEL', 'k', '5-2'],
    ['XGROUP', 'CREATE', 'k', 'g', 0],
    ['XGROUP', 'CREATE', 'k', 'h', '5-3'],
    ['XREADGROUP', 'GROUP', 'g', 'one', 'COUNT', 2, 'STREAMS', 'k', '>'],
    ['XREADGROUP', 'GROUP', 'g', 'two', 'STREAMS', 'k', '>'],
    ['XGROUP', 'CREATECONSUMER', 'k', 'h', 'idle'],
    ['XACK', 'k', 'g', '5-3'],
    ['XRANGE', 'k', '-', '+'],
  ],
  'a stream without entries': [
    ['XADD', 'k', '7-7', 'a', 1],
    ['XDEL', 'k', '7-7'],
    ['XLEN', 'k'],
  ],
};

describeIfInstalled('redis-server', 'DUMP and RESTORE between redis-server and Redynamo', () => {
  const server = useServer();
  const redis = useRedis('--list-max-listpack-size', '-1');
  let theirs: RawClient;
  let ours: RawClient;
  before(async () => {
    theirs = await RawClient.connect(redis().port, { buffers: true });
    ours = await RawClient.connect(server().port, { buffers: true });
  });
  after(() => Promise.all([theirs?.close(), ours?.close()]));

  for (const [title, commands] of Object.entries(keys)) {
    it(`round-trips ${title} through DUMP and RESTORE`, async () => {
      await theirs.command('FLUSHALL');
      await ours.command('FLUSHALL');
      for (const command of commands.slice(0, -1)) await theirs.command(...command);
      const dump = bytesOf(await theirs.command('DUMP', 'k'));
      expect(String(await ours.command('RESTORE', 'k', 0, dump))).to.equal('OK');
      const read = commands.at(-1) ?? [];
      const reads = title.includes('a stream') ? [read, ...streamInfoCommands] : [read];
      for (const command of reads) {
        expect(normalize(await ours.command(...command))).to.equal(
          normalize(await theirs.command(...command)),
        );
      }
      const back = bytesOf(await ours.command('DUMP', 'k'));
      expect(String(await theirs.command('RESTORE', 'back', 0, back))).to.equal('OK');
      const digests = await theirs.command('DEBUG', 'DIGEST-VALUE', 'k', 'back');
      const [before, after] = digests as RawReply[];
      expect(String(after)).to.equal(String(before));
      expect(String(await theirs.command('OBJECT', 'ENCODING', 'back'))).to.equal(
        String(await theirs.command('OBJECT', 'ENCODING', 'k')),
      );
      if (!title.includes('a stream')) return;
      await theirs.command('RENAME', 'back', 'k');
      for (const command of reads) {
        expect(normalize(await theirs.command(...command))).to.equal(
          normalize(await ours.command(...command)),
        );
      }
    });
  }

  it('accepts keys and their TTLs from MIGRATE on redis-server', async () => {
    await ours.command('FLUSHALL');
    await theirs.command('FLUSHALL');
    await theirs.command('HSET', 'k', 'a', 1);
    await theirs.command('SET', 's', 'v', 'EX', 1000);
    const sent = ['MIGRATE', '127.0.0.1', server().port, '', 0, 5000, 'KEYS', 'k', 's'];
    expect(String(await theirs.command(...sent))).to.equal('OK');
    expect(await theirs.command('EXISTS', 'k', 's')).to.equal(0);
    expect(normalize(await ours.command('HGETALL', 'k'))).to.equal('["a","1"]');
    expect(await ours.command('TTL', 's')).to.be.within(900, 1000);
  });

  /** Payloads in the encodings of older Redis versions, which redis-server 7 also accepts. */
  const fields = ['a', '1', 'long', 'x'.repeat(250)] as const;
  const legacyPayloads: readonly (readonly [string, Buffer, readonly string[]])[] = [
    [
      'a hash encoded as a zipmap',
      dumpPayload(
        9,
        rdbString(
          zipmap([
            ['a', '1'],
            ['b', ''],
          ]),
        ),
      ),
      ['HGETALL', 'k'],
    ],
    [
      'a hash encoded as a ziplist',
      dumpPayload(13, rdbString(ziplist(...fields))),
      ['HGETALL', 'k'],
    ],
    [
      'a sorted set encoded as a ziplist',
      dumpPayload(12, rdbString(ziplist('a', 1, 'b', '1.5'))),
      scores,
    ],
    [
      'a sorted set with scores stored as text',
      dumpPayload(3, Buffer.from('\x02\x01a\x031.5\x01b\xff', 'latin1')),
      scores,
    ],
    [
      'a list encoded as a ziplist',
      dumpPayload(
        10,
        rdbString(
          ziplist(
            ...[0, 12, 13, -1, 127, -129, 32_767, 40_000, -8_000_000, 8_400_000, 2 ** 31 - 1],
            ...[2n ** 40n, -(2n ** 63n), '', 'x'.repeat(300), 'after', 'y'.repeat(20_000), 'end'],
          ),
        ),
      ),
      ['LRANGE', 'k', '0', '-1'],
    ],
    [
      'a quicklist of ziplists',
      dumpPayload(
        14,
        Buffer.concat([Buffer.of(2), rdbString(ziplist(1, 'b')), rdbString(ziplist('c'))]),
      ),
      ['LRANGE', 'k', '0', '-1'],
    ],
    [
      'consumer groups without an entries-read counter',
      dumpPayload(15, oldStream()),
      ['XINFO', 'GROUPS', 'k'],
    ],
  ];
  for (const [title, dump, read] of legacyPayloads) {
    it(`restores ${title}`, async () => {
      const replies: string[] = [];
      for (const client of [theirs, ours]) {
        await client.command('FLUSHALL');
        expect(String(await client.command('RESTORE', 'k', 0, dump))).to.equal('OK');
        replies.push(normalize(await client.command(...read)));
      }
      expect(replies[1]).to.equal(replies[0]);
    });
  }
});

/**
 * Builds an old-format stream with entries 1-1 to 1-3, and groups whose last delivered IDs are 0-0,
 * 1-1, 1-2, 1-3 and 2-0.
 */
function oldStream(): Buffer {
  const entries = new ListpackWriter().integer(3).integer(0).integer(1).string(Buffer.from('a'));
  entries.integer(0);
  for (const sequence of [0, 1, 2]) {
    for (const part of [2, 0, sequence, 7, 4]) entries.integer(part);
  }
  const first = Buffer.alloc(16);
  first[7] = first[15] = 1;
  const lastIds = [0, 0, 1, 1, 1, 2, 1, 3, 2, 0];
  const groups = [0, 2, 4, 6, 8].flatMap((at) => [
    1,
    0x61 + at,
    ...lastIds.slice(at, at + 2),
    0,
    0,
  ]);
  const rest = Buffer.from([3, 1, 3, 5, ...groups]);
  return Buffer.concat([Buffer.of(1), rdbString(first), rdbString(entries.done()), rest]);
}

/** Returns the source of a library whose functions all return the library's name. */
function library(name: string, ...functions: readonly string[]): string {
  const filler = '-- what makes Redis compress it'.repeat(5);
  const lines = functions.map(
    (one) => `redis.register_function('${one}', function() return '${name}' end)`,
  );
  return [`#!lua name=${name}`, filler, ...lines].join('\n');
}

describeIfInstalled('redis-server', 'FUNCTION DUMP and FUNCTION RESTORE', () => {
  const redis = useRedis();
  const server = useServer();
  let theirs: RawClient;
  let ours: RawClient;

  before(async () => {
    theirs = await RawClient.connect(redis().port, { buffers: true });
    ours = await RawClient.connect(server().port, { buffers: true });
  });
  after(async () => {
    await theirs.close();
    await ours.close();
  });

  const clear = async (client: RawClient, ...libraries: readonly string[]): Promise<void> => {
    await client.command('FUNCTION', 'FLUSH');
    for (const source of libraries) await client.command('FUNCTION', 'LOAD', source);
  };

  it('transfer libraries to and from redis-server', async () => {
    for (const [from, to] of [
      [ours, theirs],
      [theirs, ours],
    ] as const) {
      await clear(from, library('one', 'a'), library('two', 'c'));
      await clear(to, library('old', 'd'));
      const dump = bytesOf(await from.command('FUNCTION', 'DUMP'));
      expect(String(await to.command('FUNCTION', 'RESTORE', dump, 'FLUSH'))).to.equal('OK');
      for (const name of ['one', 'two', 'old']) {
        const list = ['FUNCTION', 'LIST', 'LIBRARYNAME', name, 'WITHCODE'];
        const expected = name === 'old' ? [] : await from.command(...list);
        expect(await to.command(...list)).to.deep.equal(expected);
      }
      expect(String(await to.command('FCALL', 'c', 0))).to.equal('two');
    }
  });

  it('apply the APPEND, REPLACE and FLUSH policies to existing libraries as Redis does', async () => {
    await clear(theirs, library('one', 'a'), library('two', 'b'));
    const dump = bytesOf(await theirs.command('FUNCTION', 'DUMP'));
    await clear(theirs);
    const empty = bytesOf(await theirs.command('FUNCTION', 'DUMP'));
    const string = dumpPayload(0, Buffer.from([1, 0x76]));
    const results: string[][] = [];
    for (const client of [theirs, ours]) {
      const replies: string[] = [];
      for (const present of [library('other', 'x'), library('one', 'x'), library('other', 'A')]) {
        for (const policy of [[], ['append'], ['REPLACE'], ['flush'], ['x'], ['flush', 'x']]) {
          for (const given of [dump, empty, string, dump.subarray(1), '']) {
            await clear(client, present);
            replies.push(String(await client.command('FUNCTION', 'RESTORE', given, ...policy)));
            const calls = ['a', 'b', 'x'].map((name) => client.command('FCALL', name, 0));
            replies.push((await Promise.all(calls)).map(String).join());
          }
        }
      }
      results.push(replies);
    }
    expect(results[1]).to.deep.equal(results[0]);
  });
});

/** Serializes a reply for comparison, omitting radix tree statistics and idle times. */
function normalize(reply: RawReply): string {
  if (reply instanceof Error) return reply.message;
  return JSON.stringify(reply, bufferReplacer).replaceAll(
    /"(radix-tree-(keys|nodes)|idle)",\d+/g,
    '',
  );
}

function bufferReplacer(_: string, value: unknown): unknown {
  const { type, data } = (value ?? {}) as { type?: string; data?: number[] };
  return type === 'Buffer' ? Buffer.from(data ?? []).toString('latin1') : value;
}

function bytesOf(reply: RawReply): Buffer {
  if (!Buffer.isBuffer(reply)) throw new Error(`expected a dump, got ${reply}`);
  return reply;
}

const { raw } = String;
/** DUMP payloads of the string `v` and of the hash `a 1`. */
const v = raw`"\x00\x01\x76\x0a\x00\x91\x08\xce\xb2\x19\x38\x8a\xce"`;
const hash = raw`"\x04\x01\x01\x61\xc0\x01\x0a\x00\x40\x91\x1a\x90\xcb\x07\x8b\x45"`;

compareWithRedis('DUMP and RESTORE', {
  scenarios: {
    'DUMP of strings and missing keys': raw`
      DUMP missing
      SET a v
      DUMP a
      SET a -129
      DUMP a
      SET a 70000
      DUMP a
      DUMP
      DUMP a b
      MULTI
      SET a v
      DUMP a
      RESTORE b 0 ${v}
      GET b
      EXEC
      EVAL "redis.call('hset', KEYS[1], 'x', 'y'); redis.call('restore', KEYS[2], 0, redis.call('dump', KEYS[1])); return redis.call('hgetall', KEYS[2])" 2 h i`,
    'RESTORE of a stream with the maximum entries-added counter': raw`
      RESTORE a 0 "\x13\x00\x00\x01\x00\x00\x00\x07\x01\x81\x7f\xff\xff\xff\xff\xff\xff\xff\x00\x0a\x00\x16\x50\x3c\x27\x01\x27\x71\x20"
      XLEN a`,
    'RESTORE with its options': raw`
      RESTORE a 0 ${v}
      GET a
      TTL a
      RESTORE a 0 ${hash}
      RESTORE a 0 ${hash} REPLACE
      HGETALL a
      RESTORE-ASKING asked 0 ${v}
      GET asked
      RESTORE-ASKING asked 0 ${v}
      RESTORE a 1000000 ${v} replace
      TTL a
      RESTORE a 1000000 ${hash} REPLACE
      TTL a
      HGETALL a
      RESTORE a 33177117420001 ${hash} REPLACE ABSTTL
      PEXPIRETIME a
      RESTORE a 1 ${hash} ABSTTL REPLACE
      EXISTS a
      RESTORE a 1 ${v} ABSTTL
      EXISTS a
      RESTORE b 0 ${v} IDLETIME 10
      RESTORE c 0 ${v} FREQ 10
      MGET b c`,
    'RESTORE with invalid arguments': raw`
      RESTORE a 0
      RESTORE a 0 ${v} IDLETIME -1
      RESTORE a 0 ${v} IDLETIME x
      RESTORE a 0 ${v} IDLETIME
      RESTORE a 0 ${v} FREQ 256
      RESTORE a 0 ${v} FREQ 1 IDLETIME 1
      RESTORE a 0 ${v} NONSENSE
      RESTORE a -1 ${v}
      RESTORE a x ${v}
      RESTORE a 0 x
      RESTORE a 0 ""
      RESTORE a 0 "\x00\x01\x77\x0a\x00\x91\x08\xce\xb2\x19\x38\x8a\xce"
      EXISTS a
      SET a 1
      RESTORE a -1 x
      RESTORE a -1 ${v} REPLACE
      GET a`,
  },
  events: 'An',
});
