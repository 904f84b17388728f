/** A node comes back with a copy of its disk, at an awkward moment or from one. */
import { expect } from 'chai';
import type { SimMachine } from './sim-machine.ts';
import { SimRing } from './sim-ring.ts';

const keys = Array.from({ length: 40 }, (_, at) => `key ${at}`);
const [deleted, kept] = [keys.slice(0, 20), keys.slice(20)];
/** Tombstones are forgotten by then. */
const longMs = 200_000;
const restored = 1;

async function filledRing(nodes: number): Promise<SimRing> {
  const ring = await new SimRing(9, { nodes }).found();
  for (const key of keys) await ring.run(0, 'SET', key, 'old');
  await ring.time.advance(2000);
  return ring;
}

async function changeAll(ring: SimRing, thenMs: number): Promise<void> {
  await ring.run(0, 'DEL', ...deleted);
  for (const key of kept) await ring.run(0, 'SET', key, 'new');
  await ring.time.advance(thenMs);
}

function restore(ring: SimRing, backup: SimMachine): void {
  ring.crash(restored, 'process');
  ring.at(restored).disk.copyOf(backup.disk);
  ring.discard(backup);
  void ring.start(restored);
}

async function isChanging(ring: SimRing): Promise<boolean> {
  return (await ring.info(restored)).get('ring_transition') !== '0';
}

async function expectChanged(ring: SimRing): Promise<void> {
  await ring.time.advance(60_000);
  expect(await isChanging(ring)).to.equal(false);
  const wanted = [...deleted.map(() => null), ...kept.map(() => 'new')];
  for (const node of ring.present) {
    expect(await ring.run(node, 'MGET', ...keys)).to.deep.equal(wanted);
  }
}

describe('a node with a restored disk', () => {
  it('brings nothing back though no member has seen it down', async () => {
    const ring = await filledRing(2);
    const backup = ring.clone(restored);
    await changeAll(ring, longMs);
    ring.pause(0);
    await ring.time.advance(600);
    restore(ring, backup);
    await ring.time.advance(1000);
    ring.resume(0);
    await expectChanged(ring);
  });

  for (const nodes of [3, 4]) {
    for (const ageMs of [0, longMs]) {
      it(`ends a LEAVE that its copy was in the middle of (${nodes} nodes, ${ageMs} ms)`, async () => {
        const ring = await filledRing(nodes);
        void ring.begin(0, ring.session(0), 'DYN.RING', 'LEAVE', `n${nodes}`);
        for (let ms = 0; ms < 5000 && !(await isChanging(ring)); ms += 1) {
          await ring.time.advance(1);
        }
        expect(await isChanging(ring)).to.equal(true);
        const backup = ring.clone(restored);
        await ring.time.advance(40_000);
        ring.crash(nodes - 1, 'process');
        ring.leave(nodes - 1);
        await changeAll(ring, ageMs);
        restore(ring, backup);
        await expectChanged(ring);
      });
    }
  }
});
