/** Pops whose coordinator works for longer than the request timeout before it removes anything. */

import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

const timeoutMs = 500;
const requeueMs = 6000;
const members = Array.from({ length: 24000 }, (_, at) => `member ${at} `.padEnd(100, '.'));

describe('a slow pop', () => {
  it('delivers its elements to the client of another node, and does not requeue them', async () => {
    const directives = { 'request-timeout-ms': String(timeoutMs) };
    const ring = await new SimRing(7, { nodes: 3, directives }).bootstrap();
    const [name] = (await ring.run(0, 'DYN.RING', 'OWNERS', 'set')) as readonly string[];
    const coordinator = Number(name?.slice(1)) - 1;
    const other = (coordinator + 1) % 3;
    await ring.run(other, 'SADD', 'set', ...members);
    // Timeouts are postponed while the work that this command has announced lasts.
    await ring.time.advance(5000);
    // The coordinator copies the remaining members to its disk before it commits the pop.
    const { disk } = ring.at(coordinator);
    disk.slowness = 100;
    ring.time.timers().after(timeoutMs, () => {
      disk.slowness = 1;
    });
    const startedAtMs = ring.time.nowMs;
    const popped = (await ring.run(other, 'SPOP', 'set', members.length / 2)) as string[];
    expect(ring.time.nowMs - startedAtMs, 'virtual time').to.be.above(timeoutMs);
    expect(popped)
      .to.be.an('array')
      .with.lengthOf(members.length / 2);
    await ring.time.advance(requeueMs);
    const left = (await ring.run(other, 'SMEMBERS', 'set')) as string[];
    expect([...popped, ...left].sort()).to.deep.equal(members.toSorted());
  });
});
