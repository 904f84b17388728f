/**
 * Starts one node while clients use the others, on a network with constant latency.
 *
 *   ST  no request fails or is slow (rule: probe before acquiring), and the node is soon ready
 */

import type { SeededRandom } from './seeded-random.ts';
import type { SimRing } from './sim-ring.ts';
import type { SimOutcome } from './simulate.ts';
import { runWorkload } from './workload-harness.ts';

const commands: readonly ((key: number) => readonly string[])[] = [
  (key) => ['SET', `string${key}`, 'value'],
  (key) => ['INCR', `counter${key}`],
  (key) => ['HSET', `hash${key}`, 'field', 'value'],
  (key) => ['GET', `string${key}`],
  (key) => ['EVAL', 'return redis.call("INCR", KEYS[1])', '1', `script${key}`],
];
const requestIntervalMs = 5;
/** Below the 80 ms after which a request is hedged. */
const maxLatencyMs = 60;
/** Time allowed for a restart if all members are reachable. */
const maxRestartMs = 300;

/** Starts a node and returns the violations. `last` is the index of the last member. */
type Scenario = (ring: SimRing, last: number, random: SeededRandom) => Promise<string[]>;

const scenarios = {
  'restarts after a shutdown': async (ring, last) => {
    await ring.time.run(ring.stop(last));
    return withClients(ring, () => restartPromptly(ring, last));
  },
  'restarts after a crash': async (ring, last, random) => {
    ring.crash(last, 'process');
    await ring.time.advance(random.between(100, 2000));
    return withClients(ring, () => restartPromptly(ring, last));
  },
  'returns to pending hints after a long absence': async (ring, last, random) => {
    await ring.time.run(ring.stop(last));
    await ring.time.advance(random.between(8000, 10_000));
    return withClients(ring, async () => {
      await ring.time.advance(500);
      await restartPromptly(ring, last);
    });
  },
  'cannot reach one member at first': async (ring, last, random) => {
    await ring.time.run(ring.stop(last));
    ring.cut(1, last);
    ring.time.timers().after(random.between(1500, 2000), () => ring.heal(1, last));
    return withClients(ring, () => ring.time.run(ring.start(last)));
  },
  'joins the ring': (ring, last) =>
    withClients(ring, async () => {
      await ring.time.run(ring.join(last + 1, [0]));
      await ring.time.advance(3000);
    }),
} satisfies Record<string, Scenario>;

type StartupScenario = keyof typeof scenarios;
export const startupScenarios = Object.keys(scenarios) as readonly StartupScenario[];

export function simulateStartups(
  seed: number,
  name: StartupScenario = startupScenarios[seed % startupScenarios.length] ?? 'joins the ring',
  members: number = seed % 2 === 0 ? 3 : 5,
): Promise<SimOutcome> {
  return runWorkload(
    seed,
    'startups',
    async ({ ring }, random) => {
      await ring.time.advance(1000);
      return { failures: await scenarios[name](ring, members - 1, random), counts: new Map() };
    },
    { members, delayMs: 0.3 },
  );
}

async function restartPromptly(ring: SimRing, node: number): Promise<void> {
  void ring.start(node);
  await ring.until(() => ring.at(node).isUp, maxRestartMs, 'the restarted node is ready');
}

/** Sends commands through the first two nodes during `action`. Returns the slow and failed ones. */
async function withClients(ring: SimRing, action: () => Promise<void>): Promise<string[]> {
  const { time } = ring;
  const failures: string[] = [];
  const replies: PromiseLike<void>[] = [];
  const timer = time.timers().every(requestIntervalMs, () => {
    const count = replies.length;
    const words = commands[count % commands.length]?.(count % 97) ?? [];
    const node = count % 2;
    const sentAtMs = time.nowMs;
    const record = (reply: unknown): void => {
      const tookMs = Math.round(time.nowMs - sentAtMs);
      const isError = reply instanceof Error || /^-[A-Z]/.test(String(reply));
      if (isError || tookMs > maxLatencyMs)
        failures.push(`ST: ${words[0]} on n${node + 1} returned ${reply} after ${tookMs} ms`);
    };
    replies.push(ring.begin(node, ring.session(node), ...words).then(record, record));
  });
  await action();
  await time.advance(1000);
  timer.cancel();
  await time.run(Promise.all(replies));
  return failures;
}
