/** Process faults: kills, pauses, CPU starvation and restarts. */
import { sleep } from '../sleep.ts';
import { type Fault, nodesCount, repeatUntilEnded, singleVictim } from './fault.ts';

const downMs = 1000;
const extraDownMs = 30_000;

export const processFaults: readonly Fault[] = [
  {
    name: 'killed',
    summary: 'kill -9 of one node, restarted 10 s later',
    hasConsistentLiveness: true,
    victims: 1,
    inject: async ({ ring }, victims) => {
      await ring.node(singleVictim(victims)).kill('SIGKILL');
      return () => ring.restart(singleVictim(victims));
    },
  },
  {
    name: 'away',
    summary: 'one node is down for 40 s with hinted handoff disabled',
    directives: ['--hint-quota-bytes', '0'],
    victims: 1,
    inject: async ({ ring }, victims) => {
      await ring.node(singleVictim(victims)).kill('SIGKILL');
      await sleep(extraDownMs);
      return () => ring.restart(singleVictim(victims));
    },
  },
  {
    name: 'killed-often',
    summary: 'kill -9 of two nodes alternately, every 2 s, each down for 1 s',
    victims: 2,
    inject: async ({ ring }, victims) =>
      repeatUntilEnded(downMs, async (round) => {
        const victim = victims[round % victims.length] ?? 0;
        await ring.node(victim).kill('SIGKILL');
        await sleep(downMs);
        await ring.restart(victim);
      }),
  },
  {
    name: 'all-killed',
    summary: 'kill -9 of all nodes at once, restarted without seeds',
    hasConsistentLiveness: true,
    victims: nodesCount,
    inject: async ({ ring }) => {
      await ring.killAll('SIGKILL');
      await ring.restartAllWithoutSeeds();
      return async () => {};
    },
  },
  {
    name: 'paused',
    summary: 'SIGSTOP of one node, SIGCONT 10 s later',
    victims: 1,
    inject: async ({ ring }, victims) => {
      await ring.node(singleVictim(victims)).kill('SIGSTOP');
      return () => ring.node(singleVictim(victims)).kill('SIGCONT');
    },
  },
  {
    name: 'starved',
    summary: 'one node runs for only 50 ms out of every 500 ms',
    victims: 1,
    inject: async ({ ring }, victims) => {
      const node = ring.node(singleVictim(victims));
      return repeatUntilEnded(50, async () => {
        await node.kill('SIGSTOP');
        await sleep(450);
        await node.kill('SIGCONT');
      });
    },
  },
  {
    name: 'rolling-restart',
    summary: 'SIGTERM and start of every node, one after the other',
    hasConsistentLiveness: true,
    victims: nodesCount,
    inject: async ({ ring }) => {
      for (const [index, node] of ring.nodes.entries()) {
        await node.kill('SIGTERM');
        await ring.restart(index);
        await ring.waitUntilAllUp();
      }
      return async () => {};
    },
  },
];
