import { expect } from 'chai';
import { simulateDatabases } from './databases.ts';
import { loadReleasedNode } from './released-program.ts';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

const outOfRange = '-ERR DB index is out of range';
const library = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)";

async function restart(ring: SimRing, node: number, databases?: number): Promise<void> {
  if (ring.at(node).isUp) await ring.time.run(ring.stop(node));
  ring.reconfigured.set(`n${node + 1}`, databases ? { databases: `${databases}` } : {});
  await ring.time.run(ring.start(node));
  await ring.time.advance(1000);
}

async function inDb(
  ring: SimRing,
  node: number,
  db: number,
  ...words: CommandArg[]
): Promise<unknown> {
  const session = ring.session(node);
  const selected = await ring.time.run(ring.begin(node, session, 'SELECT', db));
  return selected === '+OK' ? ring.time.run(ring.begin(node, session, ...words)) : selected;
}

describe('changing the number of databases', () => {
  for (const nodes of [1, 3]) {
    const last = nodes - 1;

    it(`keeps added databases and their flushes across restarts of ${nodes} node(s)`, async () => {
      const ring = await new SimRing(1, { nodes }).bootstrap();
      await ring.run(0, 'FLUSHALL');
      await ring.run(0, 'SET', 'old', 'v');
      await restart(ring, 0, 32);
      await inDb(ring, 0, 20, 'SET', 'flushed', 'v');
      expect(await inDb(ring, last, 20, 'FLUSHDB')).to.equal('+OK');
      await inDb(ring, 0, 20, 'HSET', 'kept', 'f', 'v');
      for (const node of ring.present) ring.crash(node, 'process');
      ring.reconfigured.clear();
      await ring.bootstrap();
      expect(await ring.run(last, 'GET', 'old')).to.equal('v');
      expect(await inDb(ring, last, 20, 'KEYS', '*')).to.deep.equal(['kept']);
      expect(await inDb(ring, last, 31, 'DBSIZE')).to.equal(0);
      expect(await inDb(ring, last, 32, 'DBSIZE')).to.equal(outOfRange);
    });

    it(`never mixes function libraries with keys on ${nodes} node(s)`, async () => {
      const ring = await new SimRing(1, { nodes }).bootstrap();
      await ring.run(0, 'FUNCTION', 'LOAD', library);
      await restart(ring, 0, 256);
      expect(await inDb(ring, last, 254, 'FLUSHALL')).to.equal('+OK');
      expect(await inDb(ring, 0, 255, 'DBSIZE')).to.equal(outOfRange);
      expect(await ring.run(0, 'FCALL', 'seven', 0)).to.equal(7);
      await ring.run(0, 'FUNCTION', 'FLUSH');
      await restart(ring, 0, 256);
      expect(await inDb(ring, last, 255, 'SET', 'lib', 'v')).to.equal('+OK');
      expect(await ring.run(0, 'FUNCTION', 'LIST')).to.deep.equal([]);
      await ring.run(0, 'FUNCTION', 'DELETE', 'lib');
      await ring.run(0, 'FUNCTION', 'FLUSH');
      expect(await inDb(ring, 0, 255, 'GET', 'lib')).to.equal('v');
    });
  }

  it('serves all databases on a member that is configured with fewer', async () => {
    const ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    await inDb(ring, 0, 9, 'SET', 'k', 'v');
    await restart(ring, 1, 4);
    expect(await inDb(ring, 1, 9, 'GET', 'k')).to.equal('v');
    expect(await ring.run(1, 'CONFIG', 'GET', 'databases')).to.deep.equal({ databases: '16' });
  });

  it('gives a joining node the database count of the ring', async () => {
    const ring = new SimRing(1, { nodes: 1, machines: 2 });
    ring.reconfigured.set('n1', { databases: '32' });
    await ring.bootstrap();
    await inDb(ring, 0, 20, 'SET', 'k', 'v');
    await ring.time.run(ring.join(1, [0]));
    await ring.time.advance(5000);
    expect(await inDb(ring, 1, 20, 'GET', 'k')).to.equal('v');
  });

  it('adds databases while a member still runs the previous release', async function () {
    const released = await loadReleasedNode();
    if (released === undefined) this.skip();
    const program = (node: number) => (node === 2 ? released : undefined);
    const ring = await new SimRing(1, { nodes: 3, program }).bootstrap();
    await restart(ring, 0, 32);
    expect(await inDb(ring, 0, 20, 'SET', 'k', 'v')).to.equal('+OK');
    expect(await inDb(ring, 2, 20, 'GET', 'k')).to.equal('v');
  });

  it('converges when a member misses the change or a flush', async () => {
    for (const seed of [1, 2, 3, 4]) {
      expect((await simulateDatabases(seed)).failures, `seed ${seed}`).to.deep.equal([]);
    }
  });
});
