/** Network faults: partitions, latency, low bandwidth, connection resets and packet loss. */

import { partitionNodes, reconnectNodes } from '../namespaces.ts';
import type { LinkCondition } from '../peer-links.ts';
import { sleep } from '../sleep.ts';
import { pickRandom } from '../trial.ts';
import { type Fault, nodesCount, repeatUntilEnded, singleVictim } from './fault.ts';

const all = Array.from({ length: nodesCount }, (_, index) => index);
const isCut: LinkCondition = { isCut: true };

const without = (victims: readonly number[]): number[] =>
  all.filter((index) => !victims.includes(index));

/** Creates a fault that applies `condition` to all links between two groups of nodes. */
function linkFault(
  name: string,
  summary: string,
  victims: number,
  condition: LinkCondition,
  sides: (victims: readonly number[]) => readonly [readonly number[], readonly number[]] = (
    victims,
  ) => [victims, without(victims)],
): Fault {
  return {
    name,
    summary,
    fixtures: ['links'],
    victims,
    inject: async ({ links }, victims) => {
      const [ones, others] = sides(victims);
      links.setBetween(ones, others, condition);
      return async () => links.setBetween(ones, others);
    },
  };
}

export const networkFaults: readonly Fault[] = [
  linkFault('isolated', 'one node is partitioned from all others', 1, isCut),
  linkFault('halves', 'two nodes are partitioned from the other three', 0, isCut, () => [
    [0, 1],
    [2, 3, 4],
  ]),
  linkFault(
    'bridge',
    'two pairs of nodes are partitioned from each other; the fifth node reaches both',
    0,
    isCut,
    () => [
      [0, 1],
      [3, 4],
    ],
  ),
  linkFault('one-link', 'the link between two nodes is cut', 0, isCut, () => [[0], [1]]),
  {
    name: 'one-way',
    summary: 'one node can receive but cannot send',
    fixtures: ['links'],
    victims: 1,
    inject: async ({ links }, victims) => {
      const set = (condition?: LinkCondition): void => {
        for (const other of without(victims)) links.set(singleVictim(victims), other, condition);
      };
      set(isCut);
      return async () => set();
    },
  },
  {
    name: 'flapping',
    summary: 'one node is isolated for 1 s out of every 2 s',
    fixtures: ['links'],
    victims: 1,
    inject: async ({ links }, victims) =>
      repeatUntilEnded(1000, async () => {
        links.setBetween(victims, without(victims), isCut);
        await sleep(1000);
        links.setBetween(victims, without(victims));
      }),
  },
  linkFault('slow-link', '100 ms of extra latency to and from one node', 1, { delayMs: 100 }),
  linkFault('narrow-link', '50 KB/s each way for each connection of one node', 1, {
    bytesPerSecond: 50_000,
  }),
  {
    name: 'lossy',
    summary: 'every 100 ms, a random link stalls for 250 ms',
    fixtures: ['links'],
    victims: 0,
    inject: async ({ links }) =>
      repeatUntilEnded(100, async () => {
        const one = pickRandom(all);
        const other = pickRandom(without([one]));
        links.set(one, other, isCut);
        setTimeout(() => links.set(one, other), 250);
      }),
  },
  {
    name: 'resets',
    summary: 'every 200 ms, the connections between two random nodes are reset',
    fixtures: ['links'],
    victims: 0,
    inject: async ({ links }) =>
      repeatUntilEnded(200, async () => {
        const pair = [pickRandom(all), pickRandom(all)];
        links.reset((from, to) => from !== to && pair.includes(from) && pair.includes(to));
      }),
  },
  {
    name: 'cable-pulled',
    summary: 'all peer packets of one node are dropped, including connection attempts',
    fixtures: ['cables'],
    victims: 1,
    inject: async (_, victims) => {
      partitionNodes(victims);
      return async () => reconnectNodes(victims);
    },
  },
  {
    name: 'switch-fails',
    summary: 'all packets between two nodes and the other three are dropped',
    fixtures: ['cables'],
    victims: 0,
    inject: async () => {
      partitionNodes([0, 1]);
      return async () => reconnectNodes([0, 1]);
    },
  },
];
