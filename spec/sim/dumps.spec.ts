/** SAVE and DYN.LOAD in a ring, with concurrent clients and with members down. */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

describe('SAVE in a ring with more than N members', () => {
  it('saves each value with its expiry while clients set and delete the keys', async () => {
    const ring = await new SimRing(71, { nodes: 5 }).bootstrap();
    const keys = Array.from({ length: 24 }, (_, n) => `lock:${n}`);
    let isStopped = false;
    const churn = (key: string, session = ring.session(1)): void => {
      if (isStopped) return;
      const next = (): void => churn(key, session);
      ring.begin(1, session, 'SET', key, 'mine', 'PX', 600_000).listen(() => {
        ring.begin(1, session, 'DEL', key).listen(next, next);
      }, next);
    };
    let loaded = 0;
    for (let round = 0; round < 5; round += 1) {
      isStopped = false;
      for (const key of keys) churn(key);
      expect(await ring.run(0, 'SAVE')).to.equal('+OK');
      isStopped = true;
      await ring.time.advance(1000);
      loaded += Number(await ring.run(0, 'DYN.LOAD'));
      for (const key of keys) expect(await ring.run(2, 'PTTL', key), key).not.to.equal(-1);
    }
    expect(loaded).to.be.above(0);
  });

  for (const downCount of [2, 3]) {
    it(`fails and keeps the previous dump while ${downCount} owners of a key are down`, async () => {
      const ring = await new SimRing(2, { nodes: 7 }).bootstrap();
      await ring.run(0, 'SET', 'only', 'v');
      await ring.time.advance(500);
      const holds = (node: number): boolean =>
        [...ring.at(node).disk.rows.keys()].some((name) => name.endsWith('only'));
      await ring.until(
        () => ring.present.filter(holds).length === 3,
        10_000,
        'all owners have stored the key',
      );
      const other = ring.present.find((node) => !holds(node)) ?? 0;
      expect(await ring.run(other, 'SAVE')).to.equal('+OK');
      for (const node of ring.present.filter(holds).slice(0, downCount))
        ring.crash(node, 'process');
      await ring.time.advance(3000);
      expect(await ring.run(other, 'SAVE')).to.match(/^-UNAVAILABLE/);
      await ring.startAll();
      await ring.run(other, 'FLUSHALL');
      expect(await ring.run(other, 'DYN.LOAD')).to.equal(1);
    });
  }
});

describe('DYN.LOAD', () => {
  it('fails while too few owners are up, and loads every key once they return', async () => {
    const ring = await new SimRing(72, { nodes: 3 }).bootstrap();
    const keys = Array.from({ length: 30 }, (_, n) => `page:${n}`);
    // Incompressible values make the dump larger than a single disk read.
    const random = ring.time.stream('pages');
    const page = Buffer.from(Array.from({ length: 100_000 }, () => random.below(256)));
    for (const key of keys) await ring.run(0, 'SET', key, page);
    expect(await ring.run(0, 'SAVE')).to.equal('+OK');
    await ring.run(0, 'FLUSHALL');
    for (const index of [1, 2]) await ring.time.run(ring.stop(index));
    expect(await ring.run(0, 'DYN.LOAD')).to.match(/ \(0 keys were loaded: try again\)$/);
    await ring.time.run(Promise.all([ring.start(1), ring.start(2)]));
    const loads = async (): Promise<boolean> => (await ring.run(0, 'DYN.LOAD')) === keys.length;
    await ring.until(loads, 20_000, 'all keys are loaded');
  });
});
