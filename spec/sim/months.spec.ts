/** A ring's storage use must depend on its live data, not on its history. */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

const months = 3;
const nodes = 3;
const lastingCount = 20;
const everyMs = 200;
const awayMs = 8000;
const changedMsMax = 120_000;
/** Time allowed for the owners to purge all dead records. */
const restMsMax = 300_000;

/**
 * Starts background traffic through all live nodes: expiring sessions, deleted jobs and a counter.
 * Returns a function that stops it.
 */
function traffic(ring: SimRing): () => void {
  let count = 0;
  let isOver = false;
  const next = (): void => {
    if (isOver) return;
    count += 1;
    const requests = [
      ['SET', `session:${count}`, 'x', 'PX', 1000 + (count % 9) * 1000],
      ['SET', `job:${count}`, 'x'],
      ['DEL', `job:${count - 1}`],
      ['INCR', 'busy'],
    ];
    const at = Math.floor(count / requests.length) % nodes;
    const request = requests[count % requests.length] ?? [];
    if (ring.at(at).isUp) void ring.begin(at, ring.session(at), ...request);
    ring.time.timers().after(everyMs, next);
  };
  next();
  return () => {
    isOver = true;
  };
}

async function settled(ring: SimRing): Promise<void> {
  const isSettled = async (): Promise<boolean> => {
    const all = await Promise.all(ring.present.map((index) => ring.info(index)));
    return all.every(
      (info) => info.get('members') === `${all.length}` && info.get('ring_transition') === '0',
    );
  };
  await ring.until(isSettled, changedMsMax, 'the layout is stable');
}

/** Simulates a month of operations: a crash, a join, a leave, a flush and a clean restart. */
async function month(ring: SimRing, count: number): Promise<void> {
  const [killed, restarted] = count % 2 === 0 ? [1, 2] : [2, 1];
  const guest = nodes + count;
  ring.crash(killed, 'process');
  const other = ring.session(0);
  const ask = (...words: string[]) => ring.time.run(ring.begin(0, other, ...words));
  await ask('SELECT', '1');
  for (let at = 0; at < lastingCount; at += 1) await ask('SET', `flushed:${at}`, 'x');
  await ring.time.advance(awayMs);
  void ring.start(killed);
  await ring.time.run(ring.join(guest, [0]));
  await settled(ring);
  expect(await ring.run(0, 'DYN.RING', 'LEAVE', `n${guest + 1}`)).to.equal('+OK');
  expect(await ask('FLUSHDB')).to.equal('+OK');
  ring.leave(guest);
  await settled(ring);
  await ring.time.run(ring.stop(guest));
  await ring.time.run(ring.stop(restarted));
  await ring.time.run(ring.start(restarted));
  await settled(ring);
}

describe('a ring after repeated crashes, membership changes and flushes', () => {
  it('retains only live records, with no tombstones or hints', async () => {
    const ring = await new SimRing(41, { nodes, machines: nodes + months }).found();
    const stop = traffic(ring);
    for (let count = 0; count < months; count += 1) await month(ring, count);
    stop();
    const jobs = (await ring.run(0, 'KEYS', 'job:*')) as string[];
    for (const job of jobs) await ring.run(0, 'DEL', job);
    for (let at = 0; at < lastingCount; at += 1) await ring.run(0, 'SET', `lasting:${at}`, 'x');
    const found = async (): Promise<string[]> => {
      const all = await Promise.all(ring.present.map((index) => ring.info(index)));
      return all.map((info) =>
        ['records', 'tombstones', 'hints_pending'].map((field) => info.get(field)).join(),
      );
    };
    const level = `${lastingCount + 1},0,0`;
    const isLevel = async (): Promise<boolean> => (await found()).every((one) => one === level);
    await ring.until(isLevel, restMsMax, 'only live records remain').catch(() => {});
    expect(await found()).to.deep.equal([level, level, level]);
  });
});
