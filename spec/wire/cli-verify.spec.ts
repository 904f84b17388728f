import { expect } from 'chai';
import { Redis } from 'ioredis';
import { Connection } from '../../lib/server/cli/connection.ts';
import { FingerprintReader } from '../../lib/server/cli/fingerprint.ts';
import { useRing } from '../support/ring-process.ts';
import { redynamo } from '../support/run-tool.ts';
import { describeIfInstalled, useRedis, useServer } from '../support/server-process.ts';

const series = (item: (at: number) => string): string =>
  Array.from({ length: 600 }, (_, at) => item(at)).join(' ');
const stream =
  'XADD @ 1-1 f v|XADD @ 2-1 f v|XGROUP CREATE @ g 0|XREADGROUP GROUP g c COUNT 1 STREAMS @ >';
const longStream = `${series((at) => `XADD @ 1-${at} f v|`)}XGROUP CREATE @ g 0|XREADGROUP GROUP g c STREAMS @ >`;

/** Commands for both servers, a further command for the ring, and the difference that it makes. */
const cases: readonly (readonly [both: string, change: string, kind: string])[] = [
  ['SET @ v', 'DEL @', 'missing'],
  [stream, 'DEL @', 'missing'],
  ['DEL @', 'SADD @ v', 'extra'],
  ['RPUSH @ v', 'SET @ v', 'type'],
  ['SET @ v', 'DEL @|SADD @ v', 'type'],
  ['SET @ \xfe', 'SET @ \xff', 'value'],
  ['SETRANGE @ 300000 a', 'SETRANGE @ 300000 b', 'value'],
  ['SETRANGE @ 131071 a', 'APPEND @ b', 'value'],
  ['PFADD @ a b|PFCOUNT @', 'PFADD @ c', 'value'],
  ['SET @ v PXAT 99999999999000', 'PEXPIREAT @ 99999999999001', 'expiry'],
  ['SADD @ v|PEXPIREAT @ 9000000000000000000', 'PERSIST @', 'expiry'],
  ['RPUSH @ a bc', 'LSET @ 0 ab|LSET @ 1 c', 'value'],
  ['RPUSH @ a b', 'LMOVE @ @ LEFT RIGHT', 'value'],
  ['HSET @ a 1 b 2', 'HSET @ a 2 b 1', 'value'],
  ['ZADD @ -inf a 0.1 b inf c', 'ZADD @ 0.10000000000000002 b', 'value'],
  [`RPUSH @ ${series(String)}`, 'LSET @ -1 x', 'value'],
  [`SADD @ ${series((at) => `m${at}`)}`, 'SREM @ m599|SADD @ x', 'value'],
  [`HSET @ ${series((at) => `f${at} v`)}`, 'HSET @ f599 x', 'value'],
  [`ZADD @ ${series((at) => `${at} m${at}`)}`, 'ZINCRBY @ 1 m599', 'value'],
  [`${longStream}|XDEL @ 1-599`, 'XDEL @ 1-598', 'value'],
  [longStream, 'XACK @ g 1-599', 'groups'],
  [stream, 'XSETID @ 9-9', 'value'],
  [stream, 'XGROUP SETID @ g $', 'groups'],
  [stream, 'XCLAIM @ g other 0 1-1 JUSTID', 'groups'],
  [stream, 'XGROUP CREATECONSUMER @ g idle', 'consumers'],
  [stream, 'XCLAIM @ g c 0 1-1', 'deliveries'],
];

/** Runs commands that are separated by `|`, with `@` standing for the key. */
async function send(port: number, script: string, key = ''): Promise<void> {
  const client = new Redis({ host: '127.0.0.1', port });
  const call = (line: string) => {
    const [name = '', ...args] = line.trim().split(' ');
    return client.call(
      name,
      args.map((arg) => Buffer.from(arg === '@' ? key : arg, 'latin1')),
    );
  };
  await Promise.all(script.split('|').map(call)).finally(() => client.disconnect());
}

describeIfInstalled('redis-server', 'redynamo verify', () => {
  const redis = useRedis();
  const server = useServer();
  const line = (...flags: (string | number)[]) => [
    'verify',
    `redis://127.0.0.1:${redis().port}`,
    '-p',
    server().port,
    '--settle',
    0,
    ...flags,
  ];
  const verify = async (...flags: (string | number)[]) => {
    const { code, stdout } = await redynamo(line('--json', ...flags));
    return { code, ...JSON.parse(stdout) };
  };
  const sendToBoth = (script: string, key?: string) =>
    Promise.all([redis(), server()].map(({ port }) => send(port, script, key)));
  beforeEach(() => sendToBoth('FLUSHALL'));

  it('accepts equal keys of every type, and finds each change to them', async () => {
    const keyOf = (at: number): string => `key${100 + at}`;
    for (const [at, [both]] of cases.entries()) await sendToBoth(both, keyOf(at));
    expect(await verify()).to.deep.include({ findings: [], code: 0, sourceKeys: cases.length - 1 });
    for (const [at, [, change]] of cases.entries()) await send(server().port, change, keyOf(at));
    const { code, findings } = await verify();
    expect(findings.map(({ key, kind }: Record<string, string>) => [key, kind])).to.deep.equal(
      cases.map(([, , kind], at) => [keyOf(at), kind]),
    );
    expect(code).to.equal(1);
    expect(await verify('--ignore', 'expiry,Consumers')).to.include({
      different: cases.length - 3,
    });
    expect(await verify('--max-differences', 2)).to.include({ different: 2, isComplete: false });
  });

  it('covers databases that only one side uses, and quotes binary keys', async () => {
    await send(redis().port, 'SELECT 3|SET @ v', '\xff\x1b\n');
    await send(server().port, 'SELECT 12|SET @ v', '');
    expect((await redynamo(line())).stdout.split('\n')).to.deep.equal([
      'db3 "\\xff\\x1b\\n": missing from the ring',
      'db12 "": only in the ring',
      'different: compared 1 key in 3 databases; found 2 differences',
      '',
    ]);
    expect(await verify('--db', 1)).to.include({ status: 'equal' });
  });

  it('accepts a write that reaches the ring after the first comparison', async () => {
    await send(redis().port, 'SET late v');
    let written: Promise<void> | undefined;
    const onStderr = (text: string): void => {
      if (text.includes('extra keys')) written ??= send(server().port, 'SET late v');
    };
    expect((await redynamo(line('--settle', 60), { onStderr })).code).to.equal(0);
    await written;
  });

  it('brackets the expiry time on a source without PEXPIRETIME', async () => {
    const atMs = 99_999_999_999_000;
    await send(redis().port, `SET key v PXAT ${atMs}`);
    const connection = await Connection.open({ host: '127.0.0.1', port: redis().port }, 0);
    const options = { hasExpireTime: false, hasStreamCounters: false, hasFieldExpiry: false };
    const { expiry } = await new FingerprintReader(connection, options).read(Buffer.from('key'));
    connection.close();
    expect(atMs).to.be.within(...expiry);
  });

  it('refuses swapped addresses, and comparing a node with itself', async () => {
    const args = ['verify', `127.0.0.1:${server().port}`, '-p'];
    expect((await redynamo([...args, redis().port])).stderr).to.include('is not a Redynamo node');
    expect((await redynamo([...args, server().port])).code).to.equal(2);
  });

  describe('in cluster mode', () => {
    const ring = useRing({ nodes: 2, directives: ['--cluster-enabled', 'yes'] });

    it('finds extra keys in the slots of every node', async () => {
      const { port } = ring().node(0);
      await send(port, `${series((at) => `SET key${at} v|`)}PING`);
      expect(await verify('-p', port, '--max-differences', 0)).to.include({ different: 600 });
    });
  });
});
