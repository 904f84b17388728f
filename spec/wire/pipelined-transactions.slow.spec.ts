/** Tests pipelined transactions, where later commands start before earlier ones have committed. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { RawClient } from '../support/raw-client.ts';
import { useRing } from '../support/ring-process.ts';
import { describeIfInstalled, useRedis, useServer } from '../support/server-process.ts';

const key = fc.nat(29).map((at) => `k${at}`);
const request: fc.Arbitrary<readonly string[]> = fc.oneof(
  key.map((name) => [`GET ${name}`]),
  fc.tuple(key, fc.nat(99)).map(([name, value]) => [`SET ${name} ${value}`]),
  key.map((name) => [`INCR ${name}`]),
  fc
    .tuple(key, key, key)
    .map(([a, b, c]) => ['MULTI', `INCR ${a}`, `GET ${b}`, `SET ${c} 7`, 'EXEC']),
  fc.tuple(key, key).map(([a, b]) => ['MULTI', `GET ${a}`, `GET ${b}`, 'EXEC']),
  key.map((name) => [`EVAL "return redis.call('incrby',KEYS[1],3)" 1 ${name}`]),
  // An undeclared key may have to be loaded while the script is running.
  fc
    .tuple(key, key)
    .map(([a, b]) => [
      `EVAL "redis.call('incr',KEYS[1]) return redis.call('incr',ARGV[1])" 1 ${a} ${b}`,
    ]),
  fc.tuple(key, key).map(([a, b]) => [`RENAME ${a} ${b}`]),
  key.map((name) => [`DEL ${name}`]),
  fc.constant(['DBSIZE']),
  // Database-wide reads that follow writes still in flight.
  fc.constantFrom(
    [`EVAL "return redis.call('dbsize')" 0`],
    [`EVAL "return #redis.call('keys','*')" 0`],
    [`EVAL "return #redis.call('scan',0,'count',100)[2]" 0`],
  ),
);

/** Multi-key collection commands. `N` is replaced by a random number. */
const multiKeyRequest = fc
  .tuple(
    fc.constantFrom(
      ...['RPUSH a N', 'LMOVE a b LEFT RIGHT', 'RPOPLPUSH b a', 'LMPOP 2 b a LEFT', 'LLEN b'],
      ...['SADD s N', 'SMOVE s t N', 'SMOVE t s N', 'SUNIONSTORE u s t', 'SINTERCARD 2 u t'],
      ...['ZADD y N N', 'ZMPOP 2 z y MIN', 'ZUNIONSTORE z 2 y t', 'ZDIFF 2 z y', 'DEL u'],
    ),
    fc.nat(3),
  )
  .map(([line, number]) => [line.replaceAll(/\bN\b/g, `${number}`)]);

async function runPipeline(port: number, lines: readonly string[]): Promise<string> {
  const client = await RawClient.connect(port, { undecoded: true });
  client.send(`${lines.join('\r\n')}\r\nQUIT\r\n`);
  return (await client.readUntilClosed()).toString();
}

describeIfInstalled('redis-server', 'pipelined transactions', () => {
  const server = useServer();
  const redis = useRedis();

  const strings = Array.from({ length: 30 }, (_, at) => `SET k${at} ${at}`);
  const collections = ['RPUSH a 1 2', 'RPUSH b 3', 'SADD s 1', 'SADD t 2', 'ZADD y 1 1'];
  for (const [what, one, setup] of [
    ['rows', request, strings],
    ['collections', multiKeyRequest, collections],
  ] as const) {
    it(`return the same replies as redis-server when ${what} must be loaded from disk`, async () => {
      const pipelines = fc.array(one, { minLength: 30, maxLength: 60 });
      await fc.assert(
        fc.property(pipelines, async (requests) => {
          for (const { port } of [redis(), server()])
            await runPipeline(port, ['FLUSHALL', ...setup]);
          await server().stop();
          await server().restart();
          const theirs = await runPipeline(redis().port, requests.flat());
          expect(await runPipeline(server().port, requests.flat())).to.equal(theirs);
        }),
        { numRuns: 4, endOnFailure: true },
      );
    });
  }

  it('are grouped into shared storage commits', async () => {
    const batches = async (): Promise<number> =>
      Number(/storage_batches:(\d+)/.exec(await runPipeline(server().port, ['INFO']))?.[1]);
    const moves = new Array<string>(200).fill('RPOPLPUSH round round');
    await runPipeline(server().port, ['RPUSH round 1 2']);
    // Until the code is compiled, a slow machine may commit each move before it has run the next.
    let commits = moves.length;
    for (let round = 0; round < 50 && commits >= moves.length; round += 1) {
      const before = await batches();
      await runPipeline(server().port, moves);
      commits = (await batches()) - before;
    }
    expect(commits).to.be.within(1, moves.length - 1);
  });
});

/** Commands that create, read and delete keys of several types. */
const mixedTypeRequest = fc
  .tuple(
    fc.constantFrom(
      ...['HSET k f 1', 'HGETALL k', 'HDEL k f', 'RPUSH k a b', 'LRANGE k 0 -1', 'LPOP k'],
      ...['SADD k a', 'SMEMBERS k', 'ZADD k 1 a', 'ZRANGE k 0 -1'],
      // The IDs are explicit, because generated ones depend on which owner coordinates the write.
      ...['XADD k 9-1 f 1', 'XADD k 9-2 f 1', 'XLEN k'],
      ...[
        'SET k 1',
        'GET k',
        'INCR k',
        'APPEND k 1',
        'GETDEL k',
        'PFADD k a',
        'BITFIELD k GET u8 0',
      ],
      ...['DEL k', 'DEL k', 'EXPIRE k 1000', 'EXPIRE k -1', 'PERSIST k', 'TYPE k', 'EXISTS k'],
    ),
    fc.constantFrom('one', 'other'),
  )
  .map(([line, name]) => line.replace(' k', ` ${name}`));

describeIfInstalled('redis-server', 'pipelines in a ring', () => {
  const ring = useRing({ nodes: 3, directives: ['--request-timeout-ms', '10000'] });
  const redis = useRedis();

  it('return the same replies as redis-server for any mix of data types', async () => {
    await fc.assert(
      fc.property(
        fc.array(mixedTypeRequest, { minLength: 4, maxLength: 20, size: 'max' }),
        fc.nat(2),
        async (lines, at) => {
          const requests = ['DEL one other', ...lines];
          const theirs = await runPipeline(redis().port, requests);
          const ours = await runPipeline(ring().node(at).port, requests);
          expect(ours.slice(ours.indexOf('\n'))).to.equal(theirs.slice(theirs.indexOf('\n')));
        },
      ),
      { numRuns: 200 },
    );
  });
});
