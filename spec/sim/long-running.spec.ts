/** A ring's storage use must depend on its live data, not on its history. */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

const months = 3;
const nodes = 3;
const permanentKeys = 20;
const everyMs = 200;
const downMs = 8000;
const changeTimeoutMs = 120_000;
/** Time allowed for the owners to purge all dead records. */
const purgeTimeoutMs = 300_000;

/**
 * Starts background traffic through all live nodes: expiring sessions, deleted jobs and a counter.
 * Returns a function that stops it.
 */
function startTraffic(ring: SimRing): () => void {
  let count = 0;
  let isStopped = false;
  const next = (): void => {
    if (isStopped) return;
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
    isStopped = true;
  };
}

async function awaitStableLayout(ring: SimRing): Promise<void> {
  const isSettled = async (): Promise<boolean> => {
    const all = await Promise.all(ring.present.map((index) => ring.info(index)));
    return all.every(
      (info) => info.get('members') === `${all.length}` && info.get('ring_transition') === '0',
    );
  };
  await ring.until(isSettled, changeTimeoutMs, 'the layout is stable');
}

/** Simulates a month of operations: a crash, a join, a leave, a flush and a clean restart. */
async function simulateMonth(ring: SimRing, count: number): Promise<void> {
  const [killed, restarted] = count % 2 === 0 ? [1, 2] : [2, 1];
  const guest = nodes + count;
  ring.crash(killed, 'process');
  const other = ring.session(0);
  const send = (...words: string[]) => ring.time.run(ring.begin(0, other, ...words));
  await send('SELECT', '1');
  for (let at = 0; at < permanentKeys; at += 1) await send('SET', `flushed:${at}`, 'x');
  await ring.time.advance(downMs);
  void ring.start(killed);
  await ring.time.run(ring.join(guest, [0]));
  await awaitStableLayout(ring);
  expect(await ring.run(0, 'DYN.RING', 'LEAVE', `n${guest + 1}`)).to.equal('+OK');
  expect(await send('FLUSHDB')).to.equal('+OK');
  ring.leave(guest);
  await awaitStableLayout(ring);
  await ring.time.run(ring.stop(guest));
  await ring.time.run(ring.stop(restarted));
  await ring.time.run(ring.start(restarted));
  await awaitStableLayout(ring);
}

describe('a ring after repeated crashes, membership changes and flushes', () => {
  it('retains only live records, with no tombstones or hints', async () => {
    const ring = await new SimRing(41, { nodes, machines: nodes + months }).bootstrap();
    const stop = startTraffic(ring);
    for (let count = 0; count < months; count += 1) await simulateMonth(ring, count);
    stop();
    const jobs = (await ring.run(0, 'KEYS', 'job:*')) as string[];
    for (const job of jobs) await ring.run(0, 'DEL', job);
    for (let at = 0; at < permanentKeys; at += 1) await ring.run(0, 'SET', `lasting:${at}`, 'x');
    const readCounts = async (): Promise<string[]> => {
      const all = await Promise.all(ring.present.map((index) => ring.info(index)));
      return all.map((info) =>
        ['records', 'tombstones', 'hints_pending'].map((field) => info.get(field)).join(),
      );
    };
    const expected = `${permanentKeys + 1},0,0`;
    const isClean = async (): Promise<boolean> =>
      (await readCounts()).every((one) => one === expected);
    await ring.until(isClean, purgeTimeoutMs, 'only live records remain').catch(() => {});
    expect(await readCounts()).to.deep.equal([expected, expected, expected]);
  });
});
