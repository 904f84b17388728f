/** Operational faults: wrong clocks, low resource limits, misbehaving clients and ring changes. */
import { execFileSync } from 'node:child_process';
import { readdirSync, rmSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import type { RingNode } from '../../support/ring-process.ts';
import { sleep } from '../sleep.ts';
import { type EndFault, type Fault, repeatUntilEnded, singleVictim } from './fault.ts';

const hourMs = 3_600_000;
const idleClients = 500;
const changeTimeoutMs = 120_000;
const nothingToEnd: EndFault = async () => {};

export const operationalFaults: readonly Fault[] = [
  clockSkewFault('clock-ahead', 'the clock of one node is an hour ahead', hourMs),
  clockSkewFault('clock-behind', 'the clock of one node is an hour behind', -hourMs),
  {
    name: 'clock-jumps',
    summary: 'the clock of one node alternates every second between 30 s ahead and 30 s behind',
    fixtures: ['clocks'],
    victims: 1,
    inject: async ({ clocks }, victims) => {
      const stop = repeatUntilEnded(1000, async (round) =>
        clocks.set(singleVictim(victims), round % 2 === 0 ? 30_000 : -30_000),
      );
      return async () => {
        await stop();
        clocks.set(singleVictim(victims), 0);
      };
    },
  },
  {
    name: 'no-descriptors',
    summary: `${idleClients} clients connect to a node with only 30 spare file descriptors`,
    victims: 1,
    inject: async ({ ring }, victims) => {
      const node = ring.node(singleVictim(victims));
      const open = readdirSync(`/proc/${node.pid}/fd`).length;
      const limit = readFileLimit(node);
      setFileLimit(node, String(open + 30));
      const clients = Array.from({ length: idleClients }, () => socketTo(node));
      return async () => {
        for (const client of clients) client.destroy();
        setFileLimit(node, limit);
      };
    },
  },
  {
    name: 'abused',
    summary: 'clients of one node send garbage, ignore large replies and reconnect rapidly',
    victims: 1,
    inject: async ({ ring }, victims) => abuse(ring.node(singleVictim(victims))),
  },
  {
    name: 'node-joins',
    summary: 'a sixth node joins and then leaves',
    victims: 0,
    inject: async ({ ring }) => {
      const node = await ring.add();
      await ring.waitUntilStable(changeTimeoutMs);
      return () => ring.leave(node, changeTimeoutMs);
    },
  },
  {
    name: 'node-replaced',
    summary: 'one node is killed permanently and replaced by an empty node',
    victims: 1,
    inject: async ({ ring }, victims) => {
      const node = ring.node(singleVictim(victims));
      await node.kill('SIGKILL');
      rmSync(node.dir, { recursive: true });
      await ring.restart(singleVictim(victims), '--replace-node', node.name);
      return nothingToEnd;
    },
  },
  {
    name: 'weights',
    summary: 'the weight of one node is doubled and then restored',
    victims: 0,
    inject: async ({ ring }) => {
      const setWeight = async (weight: string): Promise<void> => {
        await ring.node(1).client.call('DYN.RING', 'WEIGHT', ring.node(0).name, weight);
        await ring.waitUntilStable(changeTimeoutMs);
      };
      await setWeight('2');
      return () => setWeight('1');
    },
  },
];

function clockSkewFault(name: string, summary: string, offsetMs: number): Fault {
  return {
    name,
    summary,
    fixtures: ['clocks'],
    victims: 1,
    inject: async ({ clocks }, victims) => {
      clocks.set(singleVictim(victims), offsetMs);
      return async () => clocks.set(singleVictim(victims), 0);
    },
  };
}

/** Returns the soft limit on open files. Unlike the hard limit, it can be raised again. */
function readFileLimit({ pid }: RingNode): string {
  const options = ['--nofile', '--output', 'SOFT', '--noheadings', '--raw', '--pid'];
  return execFileSync('prlimit', [...options, String(pid)], { encoding: 'utf8' }).trim();
}

function setFileLimit({ pid }: RingNode, limit: string): void {
  execFileSync('prlimit', [`--nofile=${limit}:`, '--pid', String(pid)]);
}

function socketTo({ host, port }: RingNode): Socket {
  return connect({ host, port }).on('error', () => {});
}

/** Cycles through several kinds of client misbehaviour until the fault ends. */
async function abuse(node: RingNode): Promise<EndFault> {
  const greedy = socketTo(node);
  greedy.pause();
  const large = 'x'.repeat(1024 * 1024);
  greedy.write(`*3\r\n$3\r\nSET\r\n$5\r\nlarge\r\n$${large.length}\r\n${large}\r\n`);
  const stop = repeatUntilEnded(20, async (round) => {
    const socket = socketTo(node);
    const noise = Buffer.from(Array.from({ length: 1000 }, () => Math.random() * 256));
    const tricks = [
      () => socket.write(noise),
      () => socket.write('*3\r\n$3\r\nSET\r\n$4\r\nhalf\r\n$1000000\r\nand no more'),
      () => socket.write('GET large\r\n'.repeat(100)),
      () => socket.write(`*${1e9}\r\n`),
      () => greedy.write('GET large\r\n'.repeat(100)),
    ];
    tricks[round % tricks.length]?.();
    await sleep(10);
    socket.resetAndDestroy();
  });
  return async () => {
    await stop();
    greedy.destroy();
  };
}
