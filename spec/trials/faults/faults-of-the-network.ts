/** Network faults: partitions, latency, low bandwidth, connection resets and packet loss. */
import { cut, mend } from '../namespaces.ts';
import type { Condition } from '../peer-links.ts';
import { pick, sleep } from '../trial.ts';
import { type Fault, nodesCount, only, repeatedly } from './fault.ts';

const all = Array.from({ length: nodesCount }, (_, index) => index);
const isCut: Condition = { isCut: true };

const without = (victims: readonly number[]): number[] =>
  all.filter((index) => !victims.includes(index));

/** Creates a fault that applies `condition` to all links between two groups of nodes. */
function split(
  name: string,
  summary: string,
  victims: number,
  condition: Condition,
  sides: (victims: readonly number[]) => readonly [readonly number[], readonly number[]] = (
    victims,
  ) => [victims, without(victims)],
): Fault {
  return {
    name,
    summary,
    equipment: ['links'],
    victims,
    strike: async ({ links }, victims) => {
      const [ones, others] = sides(victims);
      links.between(ones, others, condition);
      return async () => links.between(ones, others);
    },
  };
}

export const networkFaults: readonly Fault[] = [
  split('isolated', 'one node is partitioned from all others', 1, isCut),
  split('halves', 'two nodes are partitioned from the other three', 0, isCut, () => [
    [0, 1],
    [2, 3, 4],
  ]),
  split(
    'bridge',
    'two pairs of nodes are partitioned from each other; the fifth node reaches both',
    0,
    isCut,
    () => [
      [0, 1],
      [3, 4],
    ],
  ),
  {
    name: 'one-way',
    summary: 'one node can receive but cannot send',
    equipment: ['links'],
    victims: 1,
    strike: async ({ links }, victims) => {
      const set = (condition?: Condition): void => {
        for (const other of without(victims)) links.set(only(victims), other, condition);
      };
      set(isCut);
      return async () => set();
    },
  },
  {
    name: 'flapping',
    summary: 'one node is isolated for 1 s out of every 2 s',
    equipment: ['links'],
    victims: 1,
    strike: async ({ links }, victims) =>
      repeatedly(1000, async () => {
        links.between(victims, without(victims), isCut);
        await sleep(1000);
        links.between(victims, without(victims));
      }),
  },
  split('slow-link', '100 ms of extra latency to and from one node', 1, { delayMs: 100 }),
  split('narrow-link', '50 KB/s each way for each connection of one node', 1, {
    bytesPerSecond: 50_000,
  }),
  {
    name: 'lossy',
    summary: 'every 100 ms, a random link stalls for 250 ms',
    equipment: ['links'],
    victims: 0,
    strike: async ({ links }) =>
      repeatedly(100, async () => {
        const one = pick(all);
        const other = pick(without([one]));
        links.set(one, other, isCut);
        setTimeout(() => links.set(one, other), 250);
      }),
  },
  {
    name: 'resets',
    summary: 'every 200 ms, the connections between two random nodes are reset',
    equipment: ['links'],
    victims: 0,
    strike: async ({ links }) =>
      repeatedly(200, async () => {
        const pair = [pick(all), pick(all)];
        links.reset((from, to) => from !== to && pair.includes(from) && pair.includes(to));
      }),
  },
  {
    name: 'cable-pulled',
    summary: 'all peer packets of one node are dropped, including connection attempts',
    equipment: ['cables'],
    victims: 1,
    strike: async (_, victims) => {
      cut(victims);
      return async () => mend(victims);
    },
  },
  {
    name: 'switch-fails',
    summary: 'all packets between two nodes and the other three are dropped',
    equipment: ['cables'],
    victims: 0,
    strike: async () => {
      cut([0, 1]);
      return async () => mend([0, 1]);
    },
  },
];
