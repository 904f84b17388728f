/** Tests that the default suite of redis-benchmark 7 runs cleanly. */
import { expect } from 'chai';
import { describeIfInstalled, run, useServer } from '../support/server-process.ts';

describeIfInstalled('redis-benchmark', 'redis-benchmark', () => {
  const server = useServer();
  const tests =
    'PING_INLINE PING_MBULK SET GET INCR LPUSH RPUSH LPOP RPOP SADD HSET SPOP ZADD ZPOPMIN LPUSH ' +
    'LRANGE_100 LRANGE_300 LRANGE_500 LRANGE_600 MSET';

  for (const options of [[], ['-3', '-r', '1000', '-d', '100', '--threads', '2']]) {
    it(`runs all its tests ${options.join(' ')} without an error or a warning`, async () => {
      const { code, stdout, stderr } = await run('redis-benchmark', [
        ...['-p', String(server().port), '-n', '1000', '-c', '20', '-P', '16'],
        '--csv',
        ...options,
      ]);
      expect({ code, stderr }).to.deep.equal({ code: 0, stderr: '' });
      expect(stdout).not.to.match(/err|warn/i);
      const [header, ...rows] = stdout.trim().split('\n');
      expect(header).to.match(/^"test","rps"/);
      expect(rows.map((row) => /\w+/.exec(row)?.[0]).join(' ')).to.equal(tests);
    });
  }
});
