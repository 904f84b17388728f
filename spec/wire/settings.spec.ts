import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { Redis, type RedisOptions } from 'ioredis';
import { reservePorts } from '../support/ports.ts';
import { RingProcess } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { runRedynamo, ServerProcess, useServer } from '../support/server-process.ts';

describe('directives that clients can observe', () => {
  const shared = useServer('--latency-tracking', 'no', '--enable-protected-configs', 'no');
  const clients: Redis[] = [];
  let ring: RingProcess | undefined;
  let own: ServerProcess | undefined;

  function connect(options: Pick<RedisOptions, 'port' | 'tls' | 'db' | 'path'> = {}): Redis {
    const client = new Redis({
      host: '127.0.0.1',
      port: shared().port,
      retryStrategy: () => null,
      ...options,
    });
    clients.push(client);
    return client;
  }

  afterEach(async () => {
    for (const client of clients.splice(0)) client.disconnect();
    await own?.remove();
    await ring?.remove();
    own = undefined;
    ring = undefined;
  });

  it('records latencies only while latency-tracking is on', async () => {
    const client = connect();
    await client.set('k', 'v');
    expect(await client.call('LATENCY', 'HISTOGRAM')).to.deep.equal([]);
    await client.config('SET', 'latency-tracking', 'yes');
    await client.config('SET', 'latency-tracking-info-percentiles', '0.0 75.50 1e2');
    await client.set('k', 'v');
    expect(await client.info('latencystats')).to.match(
      /_set:p0=[\d.]+,p75\.5=[\d.]+,p100=[\d.]+\r/,
    );
    await client.config('SET', 'latency-tracking', 'no');
    await client.set('k', 'v');
    expect(await client.info('latencystats')).to.equal('# Latencystats\r\n');
    expect(`${await client.call('LATENCY', 'HISTOGRAM', 'set')}`).to.match(/^set,calls,1,/);
  });

  it('truncates SLOWLOG entries at the configured limits', async () => {
    const client = connect();
    const logged = async (argc: number, length: number, ...args: string[]): Promise<unknown> => {
      await client.config(
        'SET',
        'slowlog-entry-max-argc',
        argc,
        'slowlog-entry-max-string-len',
        length,
      );
      await client.call('mset', ...args);
      const entries = (await client.slowlog('GET', 1)) as [number, number, number, string[]][];
      return entries[0]?.[3].filter((word) => !word.startsWith('... (waited'));
    };
    await client.config('SET', 'slowlog-log-slower-than', 0);
    expect(await logged(3, 4, 'abcdef', '1', 'b', '2')).to.deep.equal([
      'mset',
      'abcd... (2 more bytes)',
      '... (3 more arguments)',
    ]);
    const long = Array.from({ length: 40 }, (_, at) => `${at}`.repeat(2000));
    expect(await logged(100, 100_000, ...long)).to.deep.equal(['mset', ...long]);
  });

  it('keeps passwords out of truncated SLOWLOG entries', async () => {
    const client = connect();
    await client.config('SET', 'slowlog-log-slower-than', 0, 'slowlog-entry-max-argc', 32);
    await client.config('SET', 'slowlog-entry-max-string-len', 3);
    await client.config('SET', 'masterauth', 'xyz');
    await client.call('HELLO', 2, 'AUTH', 'default', 'xyz');
    expect(`${await client.slowlog('GET', 2)}`)
      .to.contain('(redacted)')
      .and.not.contain('xyz');
  });

  it('sorts by locale-collate unless the result is stored', async () => {
    const client = connect();
    await client.rpush('words', 'z', 'ä', 'B', 'a');
    for (const [locale, order] of Object.entries({
      C: 'B,a,z,ä',
      'de_DE.UTF-8': 'a,ä,B,z',
      'sv_SE.utf8': 'a,B,z,ä',
    })) {
      await client.config('SET', 'locale-collate', locale);
      expect(`${await client.sort('words', 'ALPHA')}`).to.equal(order);
    }
    await client.sort('words', 'ALPHA', 'STORE', 'sorted');
    expect(`${await client.lrange('sorted', 0, -1)}`).to.equal('B,a,z,ä');
  });

  it('rejects invalid and protected settings', async () => {
    const client = connect();
    for (const [name, value, reason] of [
      ['latency-tracking-info-percentiles', '50 x', 'Invalid latency-tracking'],
      ['latency-tracking-info-percentiles', '100.1', 'between [0.0,100.0]'],
      ['cluster-announce-hostname', 'a_b', 'may only contain'],
      ['cluster-announce-hostname', 'a'.repeat(256), 'less than 256'],
      ['cluster-announce-ip', 'a\nb', 'must be an IP address'],
      ['cluster-preferred-endpoint-type', 'dns', 'ip, hostname, unknown-endpoint'],
      ['locale-collate', 'xx_XX', 'Invalid locale name'],
      ['enable-protected-configs', 'yes', 'immutable'],
      ['DBfilename', 'other.rdb', 'protected config'],
    ] as const) {
      expect(await client.config('SET', name, value).catch(String), name).to.contain(reason);
    }
  });

  it('announces the TLS port to TLS clients and the plain port to others', async () => {
    const port = await reservePorts(1);
    const files = join(root, 'spec', 'support', 'certificates', 'server');
    const directives = [
      ...['--cluster-enabled', 'yes', '--tls-port', `${port}`, '--tls-auth-clients', 'no'],
      ...['--tls-cert-file', `${files}.crt`, '--tls-key-file', `${files}.key`],
    ];
    ring = await RingProcess.start({ nodes: 1, directives });
    const plainPort = ring.node(0).port;
    const secure = connect({ port, tls: { ca: readFileSync(`${files}.crt`) } });
    expect(await secure.cluster('NODES')).to.contain(` 127.0.0.1:${port}@`);
    await secure.config('SET', 'cluster-announce-tls-port', 8);
    expect(await secure.cluster('NODES')).to.contain(' 127.0.0.1:8@');
    expect(`${await secure.cluster('SHARDS')}`).to.contain(`port,${plainPort},tls-port,8,`);
    expect(await connect({ port: plainPort }).cluster('NODES')).to.contain(`:${plainPort}@`);
  });

  it('lowers databases on a single node only if no keys would be hidden', async () => {
    own = await ServerProcess.start();
    await connect({ port: own.port, db: 9 }).hset('k', 'f', 'v');
    await own.stop();
    const line = ['--port', '0', '--bind', '127.0.0.1', '--dir', own.dir];
    const refused = await runRedynamo(...line, '--databases', '9');
    expect(refused.stderr).to.contain('database 9 has keys');
    await own.restart('--databases', '10');
    const client = connect({ port: own.port, db: 9 });
    expect(await client.hget('k', 'f')).to.equal('v');
    expect(await client.select(10).catch(String)).to.contain('out of range');
  });
});
