/**
 * Deletes or corrupts records on the disk of a stopped node. It picks only records that another
 * node also holds, so the damage stays within what the ring must tolerate.
 */
import { encodedRecordInRow } from '../../lib/storage/records/stored-record.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { SimRing } from './sim-ring.ts';

/** Returns the number of rows deleted or corrupted. */
export function loseRows(ring: SimRing, node: number, random: SeededRandom): number {
  const { disk, host } = ring.at(node);
  const others = ring.present.filter((other) => other !== node).map((other) => ring.at(other).disk);
  const isRedundant = ([name, row]: readonly [string, Buffer]): boolean =>
    name.startsWith('d') &&
    others.some(({ rows }) => {
      const copy = rows.get(name);
      return copy !== undefined && encodedRecordInRow(copy).equals(encodedRecordInRow(row));
    });
  const share = random.pick([0.2, 0.5, 1]);
  const lost = [...disk.rows].filter(isRedundant).filter(() => random.chance(share));
  const isFlipped = random.chance(0.5);
  for (const [name] of lost) {
    const isTarget = (key: Buffer): boolean => key.toString('latin1') === name;
    if (isFlipped) disk.flipBit(isTarget);
    else disk.drop(isTarget);
    ring.trace.add(host, `${isFlipped ? 'damaged' : 'lost'}: ${JSON.stringify(name.slice(8))}`);
  }
  return lost.length;
}
