/**
 * One node announces long work and then stays silent for that time, as during a large transaction.
 * Nobody may take this for a failure (rule: announced work).
 */

import { isError } from './requests.ts';
import type { SimRing } from './sim-ring.ts';
import type { SimOutcome } from './simulate.ts';
import { runWorkload } from './workload-harness.ts';

const keys = 6;

export function simulateLongWork(seed: number): Promise<SimOutcome> {
  return runWorkload(
    seed,
    'long work',
    async ({ ring }, random) => {
      await ring.time.advance(3000);
      const failures: string[] = [];
      const counts = new Array<number>(keys).fill(0);
      const round = async (node: number, key: number): Promise<void> => {
        const connection = ring.connect(node);
        counts[key] = (counts[key] ?? 0) + 1;
        const replies = await Promise.all([
          connection.send('INCR', `count${key}`),
          connection.send('RPUSH', `{${key}}in`, 'job'),
          connection.send('LMOVE', `{${key}}in`, `{${key}}out`, 'LEFT', 'RIGHT'),
          connection.send('LPOP', `{${key}}out`),
          connection.send('GET', `count${key}`),
        ]);
        for (const reply of replies) if (isError(reply)) failures.push(`W1: ${reply}`);
      };
      const startAll = (): Promise<unknown> =>
        Promise.all(
          ring.present.flatMap((node) =>
            ring.at(node).paused ? [] : counts.map((_, key) => round(node, key)),
          ),
        );
      // Cleaning up an emptied list is a transaction too, which would add elections.
      for (const key of counts.keys())
        for (const list of ['in', 'out']) await ring.run(0, 'RPUSH', `{${key}}${list}`, 'job');
      await ring.time.run(startAll());
      const before = await readLeadership(ring);

      const busyMs = random.between(1000, 20_000);
      const machine = ring.at(random.pick(ring.present));
      const inFlight = startAll();
      await ring.time.advance(3 * random.unit());
      machine.transport?.announceBusy(busyMs);
      machine.pause();
      const during = startAll();
      await ring.time.advance(busyMs);
      machine.resume();
      await ring.time.run(Promise.all([inFlight, during]));
      await ring.time.advance(3000);
      await ring.time.run(startAll());

      for (const [key, count] of counts.entries()) {
        const found = await ring.run(0, 'GET', `count${key}`);
        if (found !== `${count}`) failures.push(`W2: a counter is ${found} after ${count} INCRs`);
      }
      const after = await readLeadership(ring);
      if (after !== before)
        failures.push(`W3: terms and elections went from ${before} to ${after}`);
      return { failures, counts: new Map() };
    },
    {
      members: seed % 4 < 2 ? 3 : 5,
      directives: { 'quorum-strict': seed % 2 === 0 ? 'yes' : 'no' },
    },
  );
}

async function readLeadership(ring: SimRing): Promise<string> {
  const states: string[] = [];
  for (const node of ring.present) {
    const info = await ring.info(node);
    states.push(`${info.get('leadership_term')}/${info.get('slot_elections')}`);
  }
  return states.join(' ');
}
