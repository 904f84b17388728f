/**
 * Bootstraps a ring of three zones with two nodes each, weighted 1 and 2. Every partition must have
 * a replica in each zone, and every node must own its weighted share to within one partition.
 */
import { slotCount, slotOf } from '../../lib/model/ring/slots.ts';
import type { Trial, TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const zoneNames = ['a', 'b', 'c'];
const weights = [1, 2];
const nodesCount = zoneNames.length * weights.length;
const partitions = 1024;
const replicas = 3;

const zoneOf = (index: number): string => zoneNames[index % zoneNames.length] ?? '';
const weightOf = (index: number): number => weights[Math.floor(index / zoneNames.length)] ?? 1;

export const zonesTrial: Trial = {
  name: 'zones',
  summary: `${zoneNames.length} zones of two nodes, weights ${weights.join(' and ')}`,

  async run(report: TrialReport, lab: TrialHarness) {
    const ring = await lab.start({
      nodes: nodesCount,
      nodeDirectives: (index) => ['--zone', zoneOf(index), '--weight', String(weightOf(index))],
    });
    const { version, members } = await ring.waitUntilStable();
    report.check(version === 1, 'all nodes are in the initial layout', `layout ${version}`);
    const totalWeight = members.reduce((sum, { weight }) => sum + weight, 0);
    const violations: string[] = [];
    for (const { name, zone, weight, partitions: owned, first } of members) {
      const share = (partitions * replicas * weight) / totalWeight;
      const firstShare = (partitions * weight) / totalWeight;
      report.log(
        `${name} zone ${zone} weight ${weight}: ${owned} partitions (${share.toFixed(1)}), ` +
          `first for ${first} (${firstShare.toFixed(1)})`,
      );
      if (Math.abs(owned - share) >= 1)
        violations.push(`${name} has ${owned}, not ${share.toFixed(1)}`);
      if (Math.abs(first - firstShare) >= 1)
        violations.push(`${name} is the preferred coordinator of ${first} partitions`);
    }
    report.checkNone(
      'each node owns and coordinates its weighted share, to within one partition',
      violations,
    );

    const zoneAt = new Map(members.map(({ name, zone }) => [name, zone]));
    const narrow: string[] = [];
    for (const [partition, key] of keyPerPartition()) {
      const owners = await ring.node(0).ownersOf(key);
      const found = new Set(owners.map((name) => zoneAt.get(name)));
      if (owners.length !== replicas || found.size !== zoneNames.length) {
        narrow.push(`partition ${partition} has owners ${owners} in zones ${[...found]}`);
      }
    }
    report.checkNone(`each of ${partitions} partitions has a replica in every zone`, narrow);
  },
};

/** Returns one key for each partition. */
function keyPerPartition(): ReadonlyMap<number, string> {
  const found = new Map<number, string>();
  for (let count = 0; found.size < partitions; count += 1) {
    const key = `key:${count}`;
    found.set(Math.floor((slotOf(Buffer.from(key)) * partitions) / slotCount), key);
  }
  return found;
}
