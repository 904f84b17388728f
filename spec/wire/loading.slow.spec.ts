/** DYN.LOAD of dumps and append-only files, both real and constructed. */
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { maxU48 } from '../../lib/base/bytes.ts';
import { finishDump } from '../../lib/redis/rdb/dump.ts';
import { RdbWriter } from '../../lib/redis/rdb/rdb-writer.ts';
import { splitInline } from '../../lib/redis/resp/inline.ts';
import { snapshotKeyspace } from '../redis/rdb/keyspace-snapshot.ts';
import { encodeRequest, RawClient } from '../support/raw-client.ts';
import { useRing } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { useServer } from '../support/server-process.ts';

const fixtures = join(root, 'spec', 'redis', 'rdb', 'fixtures');
const wordsOf = (line: string): Buffer[] => splitInline(Buffer.from(line)) ?? [];
const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');

/** Encodes commands as an AOF. These helpers represent file contents as latin1 strings. */
const log = (...lines: string[]): string =>
  lines.map((line) => encodeRequest(...wordsOf(line)).toString('latin1')).join('');
const rdb = (...parts: string[]): string => `REDIS0009${parts.join('')}\xff${'\0'.repeat(8)}`;
const text = (value: string): string => String.fromCharCode(value.length) + value;
const stringKey = (key: string, value: string): string => `\0${text(key)}${text(value)}`;
const createdAt = (seconds: number): string => `\xfa${text('ctime')}${text(String(seconds))}`;

function expiresAt(ms: bigint): string {
  const time = Buffer.alloc(8);
  time.writeBigInt64LE(ms);
  return `\xfc${time.toString('latin1')}`;
}

/** Gives each test an empty server without files to load. */
function useTarget(node: () => { readonly port: number; readonly dir: string }) {
  const ask = async (line: string, ...more: Buffer[]): Promise<unknown> => {
    const client = await RawClient.connect(node().port);
    const reply = await client.command(...wordsOf(line), ...more);
    await client.close();
    return reply instanceof Error ? reply.message : reply;
  };
  const write = (path: string, contents: string): void => {
    mkdirSync(dirname(join(node().dir, path)), { recursive: true });
    writeFileSync(join(node().dir, path), contents, 'latin1');
  };
  beforeEach(async () => {
    for (const name of readdirSync(node().dir).filter((one) => /^(append|dump\.rdb)/.test(one))) {
      rmSync(join(node().dir, name), { recursive: true });
    }
    await ask('FLUSHALL');
    await ask('FUNCTION FLUSH');
  });
  return { ask, write };
}

function itLoadsFixtures(
  node: () => { readonly port: number; readonly dir: string },
  ask: (line: string) => Promise<unknown>,
): void {
  for (const server of readdirSync(fixtures)) {
    for (const layout of ['dump', 'preamble', 'commands']) {
      it(`loads the same keys, values and expiry times as ${server} (${layout})`, async () => {
        cpSync(join(fixtures, server, layout), node().dir, { recursive: true });
        const all = readFileSync(join(fixtures, server, 'keys.txt'), 'utf8')
          .trimEnd()
          .split('\n');
        const supported = all.filter((line) => !/"unsupported:(array|vectors)/.test(line));
        const option = supported.length < all.length ? 'SKIPUNSUPPORTED' : '';
        expect(await ask(`DYN.LOAD ${option}`)).to.equal(supported.length);
        expect(await snapshotKeyspace(node().port)).to.deep.equal(supported);
        expect(await ask('FCALL answer 0')).to.equal(42);
      });
    }
  }
}

describe('DYN.LOAD into a ring', () => {
  const ring = useRing({ nodes: 4 });
  const node = () => ring().nodes[0] ?? expect.fail('the ring has no nodes');
  itLoadsFixtures(node, useTarget(node).ask);
});

describe('DYN.LOAD', () => {
  const server = useServer();
  const { ask, write } = useTarget(server);
  itLoadsFixtures(server, ask);

  it('names unsupported keys and their types, and logs those that it skips', async () => {
    cpSync(join(fixtures, 'redis-8.8', 'dump'), server().dir, { recursive: true });
    expect(await ask('DYN.LOAD'))
      .to.include('"unsupported:array" in database 0 (array)')
      .and.include('"unsupported:vectors" in database 0 (module type vectorset)');
    expect(await ask('DBSIZE')).to.equal(0);
    await ask('DYN.LOAD SKIPUNSUPPORTED');
    await server().child.waitForOutput(/skipped the unsupported key .*unsupported:vectors/);
  });

  it('treats extreme expiry times as Redis does', async () => {
    const times = [0n, -1n, -2n, -(2n ** 63n), 2n ** 63n - 1n];
    write('dump.rdb', rdb(...times.map((ms, at) => expiresAt(ms) + stringKey(`k${at}`, 'v'))));
    expect(await ask('DYN.LOAD')).to.equal(2);
    expect([await ask('PEXPIRETIME k1'), await ask('PEXPIRETIME k4')]).to.deep.equal([-1, maxU48]);
  });

  it('skips empty collections, auxiliary module data and key metadata', async () => {
    const empty = [...'\x01\x02\x04\x05\x12'].map(
      (type) => `${expiresAt(5n)}${type}${text('e')}\0`,
    );
    const moduleData = `\xf7\x81moduleid\x02\x02\x01\x07\x03four\x04eight...\x05${text('s')}\0`;
    write('dump.rdb', rdb(moduleData, ...empty, '\xf3\x01meta\x02\x05\0', stringKey('k', 'v')));
    expect(await ask('DYN.LOAD')).to.equal(1);
    expect(await ask('TTL k')).to.equal(-1);
  });

  it('shares the reader with RESTORE, which accepts both listpack back-lengths', async () => {
    for (const backLength of ['\0\xff\xff', '\x7f\xff']) {
      const pack = bytes(`size\x01\0\xf0\xfa\x3f\0\0${'x'.repeat(16_378)}${backLength}\xff`);
      pack.writeUInt32LE(pack.length);
      expect(await ask('RESTORE k 0', finishDump(new RdbWriter().byte(20).string(pack)))).to.equal(
        'OK',
      );
      expect(await ask('SPOP k')).to.equal('x'.repeat(16_378));
    }
    const array = finishDump(new RdbWriter().bytes(bytes('\x1c\x01\0\0\x03\x01x')));
    expect(await ask('RESTORE k 0', array)).to.match(/^ERR Bad data format.*array/);
  });

  it('replays the commands after a preamble, and expires keys only at the end', async () => {
    const old = ['extended', 'expired'].map((key) => expiresAt(5n) + stringKey(key, '1'));
    const tail = log('INCR extended', 'INCR expired', 'PERSIST extended', 'SETEX relative 9000 v');
    write('appendonly.aof', rdb(...old) + tail);
    expect(await ask('DYN.LOAD')).to.equal(2);
    expect(await ask('MGET extended expired')).to.deep.equal(['2', null]);
    expect(await ask('TTL relative')).to.be.within(1, 9000);
    expect(existsSync(join(server().dir, 'dyn-load.tmp'))).to.equal(false);
  });

  it('never applies the log to existing keys, and can be repeated', async () => {
    await ask('MSET mine 1 n 100');
    write('appendonly.aof', log('FLUSHALL', 'DEL mine', 'INCR n', 'INCR m'));
    expect(await ask('DYN.LOAD')).to.equal(1);
    expect(await ask('MGET mine n m')).to.deep.equal(['1', '100', '1']);
    expect(await ask('DYN.LOAD REPLACE')).to.equal(2);
    expect(await ask('MGET mine n m')).to.deep.equal(['1', '1', '1']);
  });

  it('runs scripts that were logged verbatim, including one that failed halfway', async () => {
    const script = `"redis.call('INCR', 'n') redis.call('PEXPIREAT', 'n', 5)"`;
    const sha = await ask(`SCRIPT LOAD ${script}`);
    const failing = `EVAL "redis.call('INCR', 'n') error('stop')" 0`;
    write('appendonly.aof', log(`SCRIPT LOAD ${script}`, `EVALSHA ${sha} 0`, failing, 'PERSIST n'));
    expect(await ask('DYN.LOAD')).to.equal(1);
    expect(await ask('GET n')).to.equal('2');
  });

  it('wraps the index of LSET as newer servers do', async () => {
    write('appendonly.aof', log('RPUSH l a b', 'LSET l 9223372036854775807 c'));
    expect(await ask('DYN.LOAD')).to.equal(1);
    expect(await ask('LRANGE l 0 -1')).to.deep.equal(['a', 'c']);
  });

  it('deletes the slots that a cluster node gave away', async () => {
    write(
      'appendonly.aof',
      log('MSET a 1 b 2 c 3', 'CLUSTER FLUSHSLOT 15495', 'TRIMSLOTS RANGES 1 0 4000'),
    );
    expect(await ask('DYN.LOAD')).to.equal(1);
    expect(await ask('GET c')).to.equal('3');
  });

  it('drops a truncated final transaction, unless aof-load-truncated is off', async () => {
    write('appendonly.aof', log('SET a 1', 'MULTI', 'SET a 2', 'EXEC').slice(0, -3));
    await ask('CONFIG SET aof-load-truncated no');
    const refusal = await ask('DYN.LOAD');
    await ask('CONFIG SET aof-load-truncated yes');
    expect(refusal).to.match(/^ERR nothing was loaded: the file is truncated.* at byte 27/);
    expect(await ask('DYN.LOAD')).to.equal(1);
    expect(await ask('GET a')).to.equal('1');
  });

  it('loads nothing from a log that it cannot replay', async () => {
    for (const [tail, reason] of [
      ['noise', 'malformed command at byte 27'],
      [log('INCRBY a x'), '"INCRBY" at byte 27'],
      [log('SHUTDOWN NOSAVE'), 'not allowed'],
      [log('SELECT 99', 'SET b 1'), 'database 99'],
      [log('JSON.SET doc . 1'), '"doc" in database 0 (written by the unknown command "JSON.SET")'],
    ]) {
      write('appendonly.aof', log('SET a 1') + tail);
      expect(await ask('DYN.LOAD'))
        .to.match(/^ERR nothing was loaded/)
        .and.include(reason);
      expect(await ask('DBSIZE')).to.equal(0);
    }
  });

  it('finds a manifest under any name, and needs all of its files intact', async () => {
    write('appended/my.manifest', 'file one seq 1 type i\nfile two seq 2 type i\n');
    write('appended/one', log('SET a 1').slice(0, -1));
    expect(await ask('DYN.LOAD')).to.include('"two" is missing');
    write('appended/two', log('INCR a'));
    expect(await ask('DYN.LOAD')).to.include('truncated');
    write('appended/one', log('SET a 1', 'SELECT 1'));
    expect(await ask('DYN.LOAD FILE appended/')).to.equal(1);
    expect(await ask('GET a')).to.equal('2');
    expect(await ask('DYN.LOAD FILE ../dump.rdb')).to.include('inside');
  });

  it('prefers the AOF, unless the dump was created after its last write', async () => {
    write('appendonly.aof', log('SET from aof'));
    write('dump.rdb', rdb(createdAt(1_600_000_000), stringKey('from', 'dump')));
    for (const [modifiedAt, option, expected] of [
      [1_600_000_100, '', 'aof'],
      [1_600_000_100, 'RDB', 'dump'],
      [0, '', 'aof'],
      [1_500_000_000, '', 'dump'],
      [1_500_000_000, 'AOF', 'aof'],
    ] as const) {
      utimesSync(join(server().dir, 'appendonly.aof'), modifiedAt, modifiedAt);
      expect(await ask(`DYN.LOAD REPLACE ${option}`)).to.equal(1);
      expect(await ask('GET from')).to.equal(expected);
    }
  });

  it('refuses to guess when the dump may not be the newest data', async () => {
    await ask('SAVE');
    write('appendonlydir/appendonly.aof.1.incr.aof', log('SET a 1'));
    expect(await ask('DYN.LOAD')).to.match(/the manifest .* is missing/);
    write('appendonly.aof', log('SET a 1'));
    expect(await ask('DYN.LOAD')).to.include('choose with DYN.LOAD RDB or DYN.LOAD AOF');
  });
});
