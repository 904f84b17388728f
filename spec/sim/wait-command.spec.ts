/** Tests WAIT in a ring after each kind of write that a connection can issue. */

import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { maxWrittenKeys } from '../../lib/commands/session/written-keys.ts';
import { repairKinds } from '../support/repair-kinds.ts';
import { SimRing } from './sim-ring.ts';

type Request = readonly [string, ...(string | number)[]];

/** Longer than the slowest round trip of the simulated network. */
const waitMs = 500;
const setScript = "redis.call('SET', KEYS[1] or ARGV[1], 1)";
const library = `#!lua name=waits
redis.register_function('put', function(keys) return redis.call('SET', keys[1], 1) end)`;

/** Requests for each kind of write. The key initially holds a list. */
const writeKinds: { readonly [writeKind: string]: (key: string) => readonly Request[] } = {
  SET: (key) => [['SET', key, 1]],
  MSETNX: (key) => [['MSETNX', `${key}:a`, 1, `${key}:b`, 2]],
  DEL: (key) => [['DEL', key]],
  EXPIRE: (key) => [['EXPIRE', key, 1000]],
  RENAME: (key) => [['RENAME', key, `${key}:new`]],
  COPY: (key) => [['COPY', key, `${key}:new`]],
  MOVE: (key) => [['MOVE', key, 1]],
  SORT: (key) => [['SORT', key, 'STORE', `${key}:new`]],
  RPUSH: (key) => [['RPUSH', key, 3]],
  BLPOP: (key) => [['BLPOP', key, 1]],
  BLMOVE: (key) => [['BLMOVE', key, `${key}:new`, 'LEFT', 'LEFT', 1]],
  XADD: (key) => [['XADD', `${key}:new`, '*', 'f', 1]],
  PFADD: (key) => [['PFADD', `${key}:new`, 1]],
  'a transaction': (key) => [['MULTI'], ['SET', key, 1], ['EXEC']],
  'a script': (key) => [['EVAL', setScript, 1, key]],
  'a script that declares no key': (key) => [['EVAL', setScript, 0, key]],
  'a script in a transaction': (key) => [['MULTI'], ['EVAL', setScript, 1, key], ['EXEC']],
  'a function': (key) => [['FCALL', 'put', 1, key]],
};

function clientAt(ring: SimRing, node: number): (request: Request) => Promise<unknown> {
  const session = ring.session(node);
  return (request) => ring.time.run(Promise.resolve(ring.begin(node, session, ...request)));
}

describe('WAIT in a ring with a node down', () => {
  let ring: SimRing;
  before(async () => {
    ring = await new SimRing(47, { nodes: 3 }).bootstrap();
    await ring.run(0, 'FUNCTION', 'LOAD', library);
    ring.crash(2, 'process');
    await ring.time.advance(5000);
  });

  it('ignores keys that the connection has only read', async () => {
    await ring.run(0, 'HSET', 'read', 'field', 1);
    for (const node of [0, 1]) {
      const run = clientAt(ring, node);
      expect(await run(['HLEN', 'read'])).to.equal(1);
      expect(await run(['WAIT', 2, waitMs]), `at n${node + 1}`).to.equal(2);
    }
  });

  for (const [writeKind, requests] of Object.entries(writeKinds)) {
    it(`counts one replica when the first write of the connection is ${writeKind}`, async () => {
      for (const node of [0, 1]) {
        const key = `key of ${writeKind}`;
        await ring.run(node, 'FLUSHALL');
        await ring.run(node, 'RPUSH', key, 1, 2);
        const run = clientAt(ring, node);
        for (const request of requests(key)) expect(String(await run(request))).not.to.match(/^-/);
        expect(await run(['WAIT', 2, waitMs]), `at n${node + 1}`).to.equal(1);
      }
    });
  }
});

describe('WAIT after a collection update', () => {
  it('counts a replica only once it has the new element, not just the key', async () => {
    const ring = await new SimRing(48, { nodes: 3 }).bootstrap();
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'cart')) as readonly string[];
    const [first = 0, second = 0, third = 0] = owners.map((name) => Number(name.slice(1)) - 1);
    const run = clientAt(ring, second);
    await run(['SADD', 'cart', 'milk']);
    expect(await run(['WAIT', 2, 1000])).to.equal(2);
    ring.cut(first, third);
    await run(['SADD', 'cart', 'bread']);
    expect(await run(['WAIT', 2, waitMs])).to.equal(1);
    ring.heal(first, third);
    expect(await run(['WAIT', 2, 30_000])).to.equal(2);
  });
});

describe('WAIT in a ring with a lagging replica', () => {
  it('does not count a reachable owner that has only an older value', async () => {
    const ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    const run = clientAt(ring, 0);
    await run(['SET', 'key', 'old']);
    expect(await run(['WAIT', 2, waitMs])).to.equal(2);
    ring.crash(2, 'process');
    await ring.time.advance(2000);
    await run(['SET', 'key', 'new']);
    for (const kind of [...repairKinds, peerKinds.replicate, peerKinds.commit])
      ring.droppedKinds.add(kind);
    await ring.time.run(ring.start(2));
    await ring.untilAllConnected();
    expect(await run(['WAIT', 2, waitMs])).to.equal(1);
    ring.droppedKinds.clear();
    expect(await run(['WAIT', 2, 120_000])).to.equal(2);
  });
});

describe('WAIT after writing more keys than a connection tracks', () => {
  async function clientWithManyWrites(
    ring: SimRing,
    node: number,
  ): Promise<ReturnType<typeof clientAt>> {
    const run = clientAt(ring, node);
    const pairs = Array.from({ length: maxWrittenKeys + 1 }, (_, at) => [`key ${at}`, at]);
    expect(await run(['MSET', ...pairs.flat()])).to.equal('+OK');
    return run;
  }

  async function ownersOf(ring: SimRing, key: string): Promise<readonly number[]> {
    const names = (await ring.run(0, 'DYN.RING', 'OWNERS', key)) as readonly string[];
    return names.map((name) => Number(name.slice(1)) - 1);
  }

  for (const nodes of [3, 5]) {
    it(`counts a lagging replica only once it has the latest write (${nodes} nodes)`, async () => {
      const ring = await new SimRing(49, { nodes }).bootstrap();
      const [first = 0, second = 0, third = 0] = await ownersOf(ring, 'last');
      const run = await clientWithManyWrites(ring, second);
      ring.droppedKinds.add(peerKinds.roots);
      await ring.time.advance(1000);
      ring.cut(first, third);
      await run(['SET', 'last', 1]);
      expect(await run(['WAIT', 2, waitMs])).to.equal(1);
      ring.heal(first, third);
      ring.droppedKinds.clear();
      expect(await run(['WAIT', 2, 60_000])).to.equal(2);
    });
  }

  it('does not count owners that match each other while the write exists only as hints', async () => {
    const ring = await new SimRing(50, { nodes: 5 }).bootstrap();
    const owners = await ownersOf(ring, 'last');
    const run = await clientWithManyWrites(
      ring,
      [0, 1, 2, 3, 4].find((node) => !owners.includes(node)) ?? 0,
    );
    await ring.time.advance(1000);
    for (const owner of owners) await ring.time.run(ring.stop(owner));
    await ring.time.advance(5000);
    expect(await run(['SET', 'last', 1])).to.equal('+OK');
    ring.droppedKinds.add(peerKinds.replicate).add(peerKinds.commit);
    await ring.time.run(Promise.all(owners.map((owner) => ring.start(owner))));
    expect(await run(['WAIT', 2, 10_000])).to.equal(1);
    ring.droppedKinds.clear();
    expect(await run(['WAIT', 2, 120_000])).to.equal(2);
  });
});
