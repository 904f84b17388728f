import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

describe('SCRIPT LOAD in a ring', () => {
  it('keeps a loaded script available across a rolling restart', async () => {
    const ring = await new SimRing(45, { nodes: 3 }).bootstrap();
    const sha1 = String(await ring.run(0, 'SCRIPT', 'LOAD', 'return 7'));
    for (const node of ring.present) {
      ring.crash(node, 'process');
      await ring.time.advance(1000);
      await ring.startAll();
    }
    for (const node of ring.present) expect(await ring.run(node, 'EVALSHA', sha1, 0)).to.equal(7);
  });

  it('does not wait for a paused member that is marked down', async () => {
    const ring = await new SimRing(46, { nodes: 3 }).bootstrap();
    ring.pause(2);
    await ring.time.advance(1200);
    const startedMs = ring.time.nowMs;
    const sha1 = String(await ring.run(0, 'SCRIPT', 'LOAD', 'return 7'));
    expect(await ring.run(1, 'SCRIPT', 'EXISTS', sha1, 'a'.repeat(40))).to.deep.equal([1, 0]);
    expect(ring.time.nowMs - startedMs, 'simulated ms').to.be.below(100);
  });
});

describe('a script that derives a key name from a nondeterministic reply', () => {
  const scripts = {
    'the time': "local now = redis.call('TIME') return redis.call('INCR', now[1] .. now[2])",
    'a stream entry id': "return redis.call('INCR', redis.call('XADD', 'log', '*', 'a', 'b'))",
    'a random member': "return redis.call('INCR', 'of:' .. redis.call('SPOP', 'many'))",
    'random members': `local all = redis.call('SRANDMEMBER', 'many', 20)
      for _, one in ipairs(all) do redis.call('INCR', 'of:' .. one) end
      return redis.call('GET', 'of:' .. all[1])`,
  };
  for (const [source, script] of Object.entries(scripts)) {
    it(`completes promptly when the key name depends on ${source}`, async () => {
      const ring = await new SimRing(46, { nodes: 3 }).bootstrap();
      await ring.run(0, 'SADD', 'many', ...Array.from({ length: 2000 }, (_, member) => member));
      const startedMs = ring.time.nowMs;
      expect(Number(await ring.run(0, 'EVAL', script, 0))).to.equal(1);
      expect(ring.time.nowMs - startedMs).to.be.below(200);
    });
  }
});
