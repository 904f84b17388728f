/** Restoring a node from a backup, where the backup or the restore coincides with another event. */
import { expect } from 'chai';
import type { SimMachine } from './sim-machine.ts';
import { SimRing } from './sim-ring.ts';

const keys = Array.from({ length: 40 }, (_, at) => `key ${at}`);
const [deleted, overwritten] = [keys.slice(0, 20), keys.slice(20)];
/** Long enough for tombstones to be purged. */
const purgeMs = 200_000;
const restored = 1;

async function createPopulatedRing(nodes: number): Promise<SimRing> {
  const ring = await new SimRing(9, { nodes, machines: nodes + 1 }).bootstrap();
  for (const key of keys) await ring.run(0, 'SET', key, 'old');
  await ring.time.advance(2000);
  return ring;
}

async function changeAll(ring: SimRing, thenMs: number): Promise<void> {
  await ring.run(0, 'DEL', ...deleted);
  for (const key of overwritten) await ring.run(0, 'SET', key, 'new');
  await ring.time.advance(thenMs);
}

function restore(ring: SimRing, backup: SimMachine): void {
  ring.crash(restored, 'process');
  ring.at(restored).disk.copyFrom(backup.disk);
  ring.discard(backup);
  void ring.start(restored);
}

async function isChanging(ring: SimRing, node = restored): Promise<boolean> {
  return (await ring.info(node)).get('ring_transition') !== '0';
}

async function until(ring: SimRing, condition: () => Promise<boolean>): Promise<void> {
  for (let ms = 0; ms < 20_000; ms += 1) {
    if (await condition()) return;
    await ring.time.advance(1);
  }
  expect.fail('timed out waiting for the condition');
}

async function expectChanged(ring: SimRing): Promise<void> {
  await ring.time.advance(60_000);
  expect(await isChanging(ring)).to.equal(false);
  const wanted = [...deleted.map(() => null), ...overwritten.map(() => 'new')];
  for (const node of ring.present) {
    expect(await ring.run(node, 'MGET', ...keys)).to.deep.equal(wanted);
  }
}

describe('a node restored from a stale backup', () => {
  it('does not resurrect deleted keys even if no member saw the node go down', async () => {
    const ring = await createPopulatedRing(2);
    const backup = ring.clone(restored);
    await changeAll(ring, purgeMs);
    ring.pause(0);
    await ring.time.advance(600);
    restore(ring, backup);
    await ring.time.advance(1000);
    ring.resume(0);
    await expectChanged(ring);
  });

  it('does not resurrect deleted keys from a backup taken during a rebuild', async () => {
    const ring = await createPopulatedRing(3);
    const first = ring.clone(restored);
    for (const key of overwritten) await ring.run(0, 'SET', key, 'old');
    await ring.time.advance(purgeMs);
    restore(ring, first);
    await ring.time.advance(1500);
    await until(ring, async () => {
      const info = await ring.info(restored);
      return info.get('transfer_partitions_pending') !== '0' && info.get('records') === '40';
    });
    ring.crash(restored, 'process');
    const backup = ring.clone(restored);
    void ring.start(restored);
    await ring.time.advance(10_000);
    await changeAll(ring, purgeMs);
    restore(ring, backup);
    await expectChanged(ring);
  });

  it('sends no stale data to a restarted peer while the peer that can detect it is paused', async () => {
    const ring = await createPopulatedRing(3);
    const backup = ring.clone(restored);
    await changeAll(ring, purgeMs);
    ring.crash(restored, 'process');
    ring.crash(0, 'process');
    void ring.start(0);
    await ring.time.advance(5000);
    ring.pause(2);
    restore(ring, backup);
    await ring.time.advance(700);
    ring.resume(2);
    await expectChanged(ring);
  });

  it('sends no stale data to a joining node', async () => {
    const ring = await createPopulatedRing(3);
    const backup = ring.clone(restored);
    await changeAll(ring, purgeMs);
    void ring.join(3, [0]);
    await until(ring, () => isChanging(ring, 0));
    ring.crash(restored, 'process');
    ring.cut(2, 3);
    ring.cut(3, 2);
    await ring.time.advance(3000);
    ring.crash(3, 'process');
    void ring.start(3);
    await ring.time.advance(3000);
    restore(ring, backup);
    await ring.time.advance(5000);
    ring.heal(2, 3);
    ring.heal(3, 2);
    await expectChanged(ring);
  });

  for (const nodes of [3, 4]) {
    for (const ageMs of [0, purgeMs]) {
      it(`completes a LEAVE that was in progress at backup time (${nodes} nodes, ${ageMs} ms)`, async () => {
        const ring = await createPopulatedRing(nodes);
        void ring.begin(0, ring.session(0), 'DYN.RING', 'LEAVE', `n${nodes}`);
        await until(ring, () => isChanging(ring));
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
