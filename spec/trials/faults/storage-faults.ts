/**
 * Storage faults: power loss, and full, slow, corrupt, wiped, cloned, swapped or rolled-back disks.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { reservePorts } from '../../support/ports.ts';
import { RingNode, type RingProcess } from '../../support/ring-process.ts';
import { DiskImages } from '../disk-images.ts';
import { sleep } from '../sleep.ts';
import type { TrialHarness } from '../trial-harness.ts';
import { type EndFault, type Fault, nodesCount, repeatUntilEnded, singleVictim } from './fault.ts';

const downMs = 3000;
const cutOffMs = 5000;
const damagedBytes = 8;
/**
 * Age of the restored backup. It is old enough for peers to detect that the disk was rolled back.
 */
const backupAgeMs = 100_000;
const nothingToEnd: EndFault = async () => {};

export const storageFaults: readonly Fault[] = [
  {
    name: 'power-cut',
    summary: 'one node loses power and its unsynced writes',
    fixtures: ['disks'],
    victims: 1,
    inject: (lab, victims) => cutPower(lab, victims),
  },
  {
    name: 'power-cut-of-all',
    summary: 'all nodes lose power at once, with appendfsync always',
    fixtures: ['disks'],
    directives: ['--appendfsync', 'always'],
    victims: nodesCount,
    inject: async (lab) => {
      const restart = await cutPower(
        lab,
        lab.ring.nodes.map((_, index) => index),
      );
      await restart();
      return nothingToEnd;
    },
  },
  {
    name: 'disk-full',
    summary: 'the disk of one node fills up completely, then space is freed',
    fixtures: ['disks'],
    victims: 1,
    inject: async ({ ring }, victims) => {
      const filler = join(DiskImages.mountOf(ring.node(singleVictim(victims))), 'filler');
      const fill = async (): Promise<void> => {
        // Also consume any space that the node frees.
        execFileSync('sh', ['-c', `cat /dev/zero >> ${filler} || true`], { stdio: 'ignore' });
      };
      await fill();
      const stop = repeatUntilEnded(200, fill);
      return async () => {
        await stop();
        rmSync(filler);
      };
    },
  },
  {
    name: 'disk-slow',
    summary: 'the disk of one node blocks writes for 400 ms out of every 500 ms',
    fixtures: ['disks'],
    victims: 1,
    inject: async ({ ring }, victims) => {
      const mount = DiskImages.mountOf(ring.node(singleVictim(victims)));
      return repeatUntilEnded(100, async () => {
        execFileSync('fsfreeze', ['--freeze', mount]);
        await sleep(400);
        execFileSync('fsfreeze', ['--unfreeze', mount]);
      });
    },
  },
  ...['log', 'ldb', 'MANIFEST', 'CURRENT'].map((kind) =>
    offlineFault({
      name: `damaged-${kind.toLowerCase()}`,
      summary: `one node is killed and ${damagedBytes} bytes are corrupted in each ${kind} file`,
      change: ({ dir }) => corruptFiles(join(dir, 'level'), kind),
    }),
  ),
  offlineFault({
    name: 'damaged-commit-log',
    summary: `one node is killed and ${damagedBytes} bytes are corrupted in each commit log file`,
    change: ({ dir }) => corruptFiles(dir, 'commit-log'),
  }),
  offlineFault({
    name: 'wiped',
    summary: 'one node is killed and restarts with an empty disk',
    change: ({ dir }) => wipe(dir),
  }),
  {
    name: 'cut-off-and-lost',
    summary: 'one node is isolated for 5 s and then loses its disk',
    fixtures: ['links'],
    victims: 1,
    inject: async ({ ring, links }, victims) => {
      const node = ring.node(singleVictim(victims));
      const others = [...ring.nodes.keys()].filter((index) => !victims.includes(index));
      links.setBetween(victims, others, { isCut: true });
      await sleep(cutOffMs);
      await node.kill('SIGKILL');
      wipe(node.dir);
      links.reset((from, to) => victims.includes(from) || victims.includes(to));
      links.setBetween(victims, others);
      return () => restartOrWipe(ring, singleVictim(victims));
    },
  },
  {
    name: 'gone-back',
    summary: 'one node is killed and restarts from a backup that is 100 s old',
    victims: 1,
    inject: async ({ ring }, victims) => {
      const node = ring.node(singleVictim(victims));
      const backup = `${node.dir}-backup`;
      await node.kill('SIGTERM');
      cpSync(node.dir, backup, { recursive: true });
      await ring.restart(singleVictim(victims));
      await sleep(backupAgeMs);
      await node.kill('SIGKILL');
      rmSync(node.dir, { recursive: true });
      renameSync(backup, node.dir);
      return () => restartOrWipe(ring, singleVictim(victims));
    },
  },
  {
    name: 'exchanged',
    summary: 'two nodes are killed and restart with their disks swapped',
    victims: 2,
    inject: async ({ ring }, victims) => {
      const [one, other] = victims.map((index) => ring.node(index));
      if (one === undefined || other === undefined)
        throw new Error('swapping disks needs two nodes');
      for (const node of [one, other]) await node.kill('SIGKILL');
      renameSync(one.dir, `${one.dir}-aside`);
      renameSync(other.dir, one.dir);
      renameSync(`${one.dir}-aside`, other.dir);
      return async () => {
        for (const index of victims) await ring.restart(index);
      };
    },
  },
  {
    name: 'cloned',
    summary: 'a second process starts from a copy of the disk of a running node',
    victims: 1,
    inject: async ({ ring }, victims) => {
      const node = ring.node(singleVictim(victims));
      const twin = new RingNode(singleVictim(victims), await reservePorts(1), { nodes: 1 });
      await node.kill('SIGTERM');
      cpSync(node.dir, twin.dir, { recursive: true });
      await ring.restart(singleVictim(victims));
      twin.spawn(['--seeds', ring.seeds]);
      return async () => {
        await twin.kill('SIGKILL');
        await node.kill('SIGTERM');
        await ring.restart(singleVictim(victims));
      };
    },
  },
];

async function cutPower(
  { ring, disks }: TrialHarness,
  victims: readonly number[],
): Promise<EndFault> {
  const nodes = victims.map((index) => ring.node(index));
  for (const node of nodes) await node.kill('SIGSTOP');
  const images = nodes.map((node) => disks.copy(node));
  for (const [at, node] of nodes.entries()) {
    await node.kill('SIGKILL');
    disks.replace(node, images[at] ?? '');
  }
  return async () => {
    await Promise.all(victims.map((index) => ring.restart(index)));
  };
}

/** Creates a fault that kills a node and applies `change` to its data directory. */
function offlineFault({
  name,
  summary,
  change,
}: {
  readonly name: string;
  readonly summary: string;
  change(node: RingNode): void;
}): Fault {
  return {
    name,
    summary,
    victims: 1,
    inject: async ({ ring }, victims) => {
      const node = ring.node(singleVictim(victims));
      await node.kill('SIGKILL');
      change(node);
      await sleep(downMs);
      return () => restartOrWipe(ring, singleVictim(victims));
    },
  };
}

/**
 * Restarts a node. If it refuses to start on its data, wipes the directory as the error message
 * advises and tries again. A node that is running but not yet ready is left to rebuild from its
 * peers.
 */
async function restartOrWipe(ring: RingProcess, index: number): Promise<void> {
  const node = ring.node(index);
  try {
    await ring.restart(index);
  } catch {
    if (node.child.process.exitCode === null) return;
    console.log(`        ${node.name} failed to start: ${node.child.stderr.trim()}`);
    wipe(node.dir);
    await ring.restart(index);
  }
}

function wipe(directory: string): void {
  for (const name of readdirSync(directory)) rmSync(join(directory, name), { recursive: true });
}

function corruptFiles(directory: string, kind: string): void {
  for (const name of readdirSync(directory).filter((one) => one.includes(kind))) {
    const bytes = readFileSync(join(directory, name));
    for (let count = 0; count < damagedBytes && bytes.length > 0; count += 1) {
      const at = Math.floor(Math.random() * bytes.length);
      bytes[at] = (bytes[at] ?? 0) ^ 255;
    }
    writeFileSync(join(directory, name), bytes);
  }
}
