/** The end of a live import, and the loading of files, in simulated rings (rule: complete import). */
import { expect } from 'chai';
import { SimRedis, sourceKeys } from './sim-redis.ts';
import { SimRing } from './sim-ring.ts';

const range = (length: number) => Array.from({ length }, (_, at) => at);
const notEnded = '^-ERR the import was not ended: ';

async function startImport(nodes: number, directives: Readonly<Record<string, string>> = {}) {
  const source = new SimRedis();
  for (const key of sourceKeys)
    source.lists.set(key, { items: range(100).map(String), expireAtMs: 0 });
  const ring = await new SimRing(nodes, { nodes, source, directives }).bootstrap();
  const last = nodes - 1;
  const field = async (name: string, node = last) =>
    (await ring.info(node, 'replication')).get(name);
  const untilStatus = (status: string) =>
    ring.until(async () => (await field('import_status')) === status, 60_000, status);
  const end = (...option: string[]) => ring.run(last, 'DYN.REPLICAOF', 'NO', 'ONE', ...option);
  const expectRefusal = async (cause: string, ...option: string[]) => {
    expect(await end(...option)).to.match(new RegExp(notEnded + cause));
    expect(await ring.run(last, 'SET', 'k', 'v')).to.match(/^-READONLY/);
  };
  const expectEnded = async (status: string, error: RegExp) => {
    for (const node of ring.present.filter((at) => ring.at(at).isUp)) {
      expect(await field('import_status', node)).to.equal(status);
      expect(await field('import_last_error', node)).to.match(error);
    }
  };
  expect(await ring.run(0, 'REPLICAOF', 'source', 6379)).to.equal('+OK');
  return { ring, source, field, untilStatus, end, expectRefusal, expectEnded };
}

for (const nodes of [1, 3]) {
  describe(`ending an import on ${nodes} node(s)`, () => {
    it('is refused in every spelling while a member would evict, until it has room', async () => {
      const { ring, field, untilStatus, end, expectEnded } = await startImport(nodes);
      const small = Math.min(1, nodes - 1);
      await ring.run(small, 'CONFIG', 'SET', 'maxmemory', 9000, 'maxmemory-policy', 'allkeys-lru');
      await untilStatus('streaming');
      const cause = `n${small + 1} holds .* more than its maxmemory of .* would evict keys`;
      for (const node of ring.present)
        for (const command of ['REPLICAOF', 'SLAVEOF', 'DYN.REPLICAOF'])
          expect(await ring.run(node, command, 'no', 'one')).to.match(new RegExp(notEnded + cause));
      expect(await end('SOURCESTOPPED')).to.match(new RegExp(notEnded + cause));
      const used = (await ring.info(small, 'memory')).get('used_memory_dataset');
      expect(await field('import_projected_bytes')).to.equal(used);
      expect(await field('import_maxmemory')).to.equal('9000');
      await ring.run(small, 'CONFIG', 'SET', 'maxmemory', '1mb');
      expect(await end()).to.equal('+OK');
      await ring.time.advance(1000);
      expect(await ring.run(0, 'DBSIZE')).to.equal(sourceKeys.length);
      await expectEnded('ended', /^$/);
    });

    it('keeps a sign of FORCE across restarts', async () => {
      const limited = await startImport(nodes, { maxmemory: '9000' });
      await limited.untilStatus('streaming');
      await limited.expectRefusal('.* would refuse writes');
      expect(await limited.end('FORCE')).to.equal('+OK');
      for (const node of limited.ring.present) limited.ring.crash(node, 'power');
      await limited.ring.startAll();
      await limited.expectEnded('failed', /FORCE although .* maxmemory/);
    });

    it('is refused while the link is down, unless the source has stopped', async () => {
      const { source, untilStatus, end, expectRefusal, expectEnded } = await startImport(nodes);
      await untilStatus('streaming');
      source.isReachable = false;
      await untilStatus('connecting');
      await expectRefusal('the link to the source is down.*SOURCESTOPPED');
      expect(await end('SOURCESTOPPED')).to.equal('+OK');
      await expectEnded('ended', /SOURCESTOPPED/);
    });

    it('is refused while a silent link holds back writes, and then continues', async () => {
      const { ring, source, field, untilStatus, end, expectRefusal } = await startImport(nodes);
      await untilStatus('streaming');
      source.isStalled = true;
      source.push('a');
      await expectRefusal(`the ring is ${source.offset} bytes behind`);
      await expectRefusal('the ring is .* behind', 'SOURCESTOPPED');
      expect(await field('import_full_syncs')).to.equal('1');
      source.isStalled = false;
      for (const _ of range(49)) source.push('a');
      expect(await end()).to.equal('+OK');
      expect(await ring.run(0, 'LLEN', 'a')).to.equal(150);
    });

    it('is refused before the snapshot has been loaded', async () => {
      const { ring, source, untilStatus, expectRefusal, end, expectEnded } =
        await startImport(nodes);
      await untilStatus('streaming');
      source.isReachable = false;
      ring.crash(0, 'process');
      await ring.startAll();
      await expectRefusal('the snapshot has not been loaded', 'SOURCESTOPPED');
      await end('FORCE');
      await expectEnded('failed', /FORCE/);
    });
  });
}

describe('ending an import while a member is down', () => {
  it('needs FORCE without the importing node', async () => {
    const { ring, untilStatus, end, expectRefusal, expectEnded } = await startImport(3);
    await untilStatus('streaming');
    ring.crash(0, 'process');
    await untilStatus('connecting');
    await expectRefusal('the importing node is down', 'SOURCESTOPPED');
    expect(await end('FORCE')).to.equal('+OK');
    await expectEnded('failed', /the importing node is down/);
  });

  it('is refused if that member would evict once it has caught up', async () => {
    const { ring, source, field, untilStatus, expectRefusal } = await startImport(3);
    await untilStatus('streaming');
    const limit = Number(await field('import_projected_bytes')) + 2000;
    await ring.run(1, 'CONFIG', 'SET', 'maxmemory', limit, 'maxmemory-policy', 'allkeys-lru');
    await ring.time.advance(1000);
    ring.crash(1, 'process');
    for (const _ of range(100)) source.push('a');
    await expectRefusal('n2 holds .* would evict keys');
  });
});

describe('loading a file beyond maxmemory', () => {
  it('fails if any member evicts, unless EVICT allows that', async () => {
    const ring = await new SimRing(1, { nodes: 3, source: new SimRedis() }).bootstrap();
    await ring.run(0, 'MSET', ...range(100).flatMap((at) => [at, 'x'.repeat(900)]));
    expect(await ring.run(0, 'SAVE')).to.equal('+OK');
    await ring.run(0, 'FLUSHALL');
    await ring.time.advance(1000);
    await ring.run(2, 'CONFIG', 'SET', 'maxmemory', 50_000, 'maxmemory-policy', 'allkeys-lru');
    expect(await ring.run(0, 'DYN.LOAD')).to.match(/^-OOM n3 has reached its maxmemory .* EVICT/);
    expect(await ring.run(0, 'DYN.LOAD', 'REPLACE', 'EVICT')).to.equal(100);
    await ring.run(2, 'CONFIG', 'SET', 'maxmemory', 200_000);
    await ring.time.advance(1000);
    expect(await ring.run(0, 'DYN.LOAD', 'REPLACE')).to.equal(100);
  });
});
